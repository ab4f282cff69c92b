"""The credentials of a run, saved with the environment's private state for the watchdog and ``recover``.

The record has only their masks, so a process that takes over could not otherwise redact them from the logs that it collects.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.durable_files import make_folders, write_durably
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.redaction.redactor import Redactor

_FILE: Final = "credentials"


def save_credentials(folder: Path, redactor: Redactor) -> None:
    """Save a redactor's credentials, but no declared secret, in an environment's state directory. Raises CannotRun."""
    if not (credentials := redactor.credentials):
        return
    saved = ({value.encode(errors="surrogatepass"): name for value, name in credentials.items()}, sorted(redactor.public_names))
    try:
        make_folders(folder, mode=0o700)
        write_durably(folder / _FILE, msgspec.json.encode(saved))
    except OSError as error:
        hint = "free some disk space, or choose a directory that you can write to: MESHKIT_CHAOS_STATE=/path"
        raise CannotRun(f"cannot save the state of the environment in {folder}: {error.strerror}", hint=hint) from error


def load_credentials(folder: Path, redactor: Redactor) -> None:
    """Add the saved credentials to a redactor. A missing or damaged file must not prevent a rollback."""
    with contextlib.suppress(OSError, ValueError, msgspec.MsgspecError):
        credentials, names = msgspec.json.decode((folder / _FILE).read_bytes(), type=tuple[dict[bytes, str], list[str]])
        redactor.add({value.decode(errors="surrogatepass"): name for value, name in credentials.items()}, public_names=names)
