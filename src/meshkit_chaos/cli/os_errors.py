"""Convert an unhandled ``OSError`` into an error message with the affected path and a hint for the user.

An ``OSError`` that is unrelated to this machine's files, disks or resource limits is not converted, because it is a bug.
"""

import errno
import ssl
import tempfile
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.registry import state_root

_DISK_FULL_ERRNOS: Final = {errno.ENOSPC, errno.EDQUOT}
_MACHINE_ERRNOS: Final = {errno.EROFS, errno.EIO, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EAGAIN}
"""The error codes that indicate a problem with the machine even if the error names no file."""


def convert_os_error(error: OSError) -> CannotRun | None:
    """Convert an operating system error that the user can fix into CannotRun. Return None for any other error."""
    path = str(error.filename) if error.filename is not None else ""
    reason = error.strerror or str(error)
    if isinstance(error, ssl.SSLError):
        return CannotRun(
            f"a certificate or key cannot be used: {reason}",
            hint="both must be in PEM format, and the key must belong to the certificate",
        )
    if error.errno in _DISK_FULL_ERRNOS:
        return CannotRun(
            f"there is no space left{f' for {path}' if path else ''}",
            hint="free some disk space, or choose another directory",
        )
    if path:
        return CannotRun(f"{path} cannot be read or written: {reason}", hint=_suggest_fix(Path(path)))
    return (
        CannotRun(f"the operating system reported an error: {reason}", hint=_TRACEBACK_HINT)
        if error.errno in _MACHINE_ERRNOS
        else None
    )


_TRACEBACK_HINT: Final = "set MESHKIT_CHAOS_TRACEBACK=1 to see the operation that failed"


def _suggest_fix(path: Path) -> str:
    """Return a hint for an inaccessible path: the environment variable that relocates it, or to check permissions."""
    if path.is_relative_to(state_root().parent):
        return "choose a directory that you can write to: MESHKIT_CHAOS_STATE=/path"
    if path.is_relative_to(tempfile.gettempdir()):
        return "choose a directory that you can write to: TMPDIR=/path"
    return f"check the current user's permissions for this path; {_TRACEBACK_HINT}"
