"""Convert an unhandled ``OSError`` into an error message with the affected path and a hint for the user.

An ``OSError`` that is unrelated to this machine's files, disks or resource limits is not converted, because it is a bug.
"""

from __future__ import annotations

import errno
import ssl
import tempfile
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.registry import state_root
from meshkit_chaos.errors import CannotRun

_FULL: Final = {errno.ENOSPC, errno.EDQUOT}
_OF_THE_MACHINE: Final = {errno.EROFS, errno.EIO, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EAGAIN}
"""The error codes that indicate a problem with the machine even if the error names no file."""


def as_operators(error: OSError) -> CannotRun | None:
    """Convert an operating system error that the user can fix into CannotRun. Return None for any other error."""
    place = str(error.filename) if error.filename is not None else ""
    why = error.strerror or str(error)
    if isinstance(error, ssl.SSLError):
        return CannotRun(
            f"a certificate or key cannot be used: {why}",
            hint="both must be in PEM format, and the key must belong to the certificate",
        )
    if error.errno in _FULL:
        return CannotRun(
            f"there is no space left{f' for {place}' if place else ''}",
            hint="free some disk space, or choose another directory",
        )
    if place:
        return CannotRun(f"{place} cannot be read or written: {why}", hint=_hint(Path(place)))
    return CannotRun(f"the operating system reported an error: {why}", hint=_TRACE) if error.errno in _OF_THE_MACHINE else None


_TRACE: Final = "set MESHKIT_CHAOS_TRACEBACK=1 to see the operation that failed"


def _hint(place: Path) -> str:
    """Return a hint for an inaccessible path: the environment variable that relocates it, or to check permissions."""
    if place.is_relative_to(state_root().parent):
        return "choose a directory that you can write to: MESHKIT_CHAOS_STATE=/path"
    if place.is_relative_to(tempfile.gettempdir()):
        return "choose a directory that you can write to: TMPDIR=/path"
    return f"check the current user's permissions for this path; {_TRACE}"
