"""The registry of persistent environments: one directory each, below the user's state directory."""

import contextlib
import os
import re
import shutil
import tempfile
from pathlib import Path
from typing import Final

import platformdirs

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.files import make_folders
from meshkit_chaos.environments.state import OPEN_RUN, QUARANTINE, STATE

_ID: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,63}")


def state_root() -> Path:
    """Return the directory that holds all persistent environments.

    This is ``$XDG_STATE_HOME/meshkit-chaos/environments``. ``MESHKIT_CHAOS_STATE`` overrides the part before ``environments``.
    """
    override = os.environ.get("MESHKIT_CHAOS_STATE")
    if override:
        return Path(override) / "environments"
    return Path(platformdirs.user_state_dir("meshkit-chaos")) / "environments"


def environment_folder(environment_id: str) -> Path:
    """Return the state directory of a persistent environment. Raises UsageError if the id is malformed."""
    if not _ID.fullmatch(environment_id):
        raise UsageError(
            f"{environment_id!r} is not a valid environment id",
            hint="use lower-case letters, digits and hyphens, such as etcd-lab",
        )
    return state_root() / environment_id


def run_state_folder(run: str) -> Path:
    """Return the private state directory of the environment that one run deploys.

    It has the real values of credentials, so it lies outside the results, which CI jobs upload.
    """
    parent = state_root().with_name("runs").absolute()
    with contextlib.suppress(OSError):
        make_folders(parent, mode=0o700)
    is_usable = os.access(parent, os.W_OK)  # a container's user may have no home directory
    return (parent if is_usable else Path(tempfile.gettempdir())) / run_state_name(run)


def run_state_name(run: str) -> str:
    return f"meshkit-chaos-run-{run}"


def remove_run_state(folder: Path, run: str) -> None:
    """Delete the private state directory of a run that has left nothing to undo."""
    if folder.name == run_state_name(run):
        shutil.rmtree(folder, ignore_errors=True)


def list_environment_ids() -> tuple[str, ...]:
    """Return the ids of all environments with saved state. A directory that has only a lock file is skipped."""
    root = state_root()
    if not root.is_dir():
        return ()
    return tuple(sorted(entry.name for entry in root.iterdir() if _ID.fullmatch(entry.name) and _has_state_files(entry)))


def _has_state_files(folder: Path) -> bool:
    return any((folder / name).exists() for name in (STATE, QUARANTINE, OPEN_RUN))
