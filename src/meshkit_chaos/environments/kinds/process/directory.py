"""Create and remove the directory in which the members of a deployed environment keep their data.

An existing path is never reused, and a directory without the environment's marker is never removed. Both operations may be
killed at any point: the next removal still recognises what is left, and finishes.
"""

import errno
import os
import shutil
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO, Final

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.kinds.process.disk import has_disk, make_disk, sync_disk, unmount_disks
from meshkit_chaos.environments.state import file_bytes

Owner = tuple[int, int]
"""A user id and a group id."""
_MARK_FILE: Final = ".meshkit-chaos-marker"


def create_data_folder(data: Path, marker: str) -> None:
    """Create an environment's data directory, with a file that holds its unique id ``marker``. Raises CannotRun."""
    try:
        data.mkdir(mode=0o700)
        (data / _MARK_FILE).write_text(marker, encoding="ascii")
    except OSError as error:
        hint = "free some disk space, or choose a directory that you can write to: TMPDIR=/path"
        raise CannotRun(f"the data directory {data} cannot be created: {error.strerror}", hint=hint) from error


def make_member_folder(folder: Path, files: Mapping[str, str], *, disk: int = 0, owner: Owner | None = None) -> None:
    """Create a member's directory with its initial files, given by relative path. An existing one is left unchanged.

    If ``disk`` is not 0, the directory is a dedicated file system of that many bytes. ``owner`` is set if the member runs as
    another user.
    """
    if has_disk(folder) if disk else folder.exists():
        return
    if disk:
        make_disk(folder, disk)
    else:
        folder.mkdir(mode=0o700)
    _write_files(folder, files)
    _change_owner(folder, owner)


def reset_member_folder(folder: Path, files: Mapping[str, str], *, keep: str, owner: Owner | None = None) -> None:
    """Reset a member's directory to its initial files, keeping only the file named ``keep``. Raises OSError."""
    folder.mkdir(mode=0o700, exist_ok=True)
    for entry in list(folder.iterdir()):
        if entry.name != keep:
            shutil.rmtree(entry) if entry.is_dir() and not entry.is_symlink() else entry.unlink()
    _write_files(folder, files)
    _change_owner(folder, owner)
    sync_disk(folder)


def open_log(path: Path, *, owner: Owner | None = None) -> BinaryIO:
    """Open a member's log for appending. Raises OSError.

    If the directory belongs to another user, a link or other file that this user put in the log's place is rejected.
    """
    if owner is None:
        return path.open("ab")
    flags = os.O_WRONLY | os.O_APPEND | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    try:
        descriptor = os.open(path, flags | os.O_CREAT | os.O_EXCL, 0o600)
        os.fchown(descriptor, *owner)
    except FileExistsError:
        descriptor = os.open(path, flags)
    found = os.fstat(descriptor)
    if not stat.S_ISREG(found.st_mode) or found.st_nlink != 1 or found.st_uid != owner[0]:
        os.close(descriptor)
        raise OSError(errno.EPERM, f"{path} is no longer the member's own log file")
    os.set_blocking(descriptor, True)
    return os.fdopen(descriptor, "ab")


def _change_owner(folder: Path, owner: Owner | None) -> None:
    """Give a directory tree to ``owner``, and let that user traverse the environment's directories above it."""
    if owner is None:
        return
    for parent in _environment_parents(folder):
        parent.chmod(0o711)
    for directory, _, names in os.walk(folder, topdown=False):
        for name in names:
            os.chown(Path(directory) / name, *owner, follow_symlinks=False)
        os.chown(directory, *owner, follow_symlinks=False)


def _environment_parents(folder: Path) -> tuple[Path, ...]:
    """Return the ancestors of a member's directory, up to and including the environment's data directory."""
    above = folder.parents[:2]
    depth = next((number for number, parent in enumerate(above, start=1) if (parent / _MARK_FILE).is_file()), 0)
    return tuple(above[:depth])


def _write_files(folder: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        path.touch(mode=0o600)
        path.write_bytes(file_bytes(text))


def remove_data_folder(data: Path, marker: str) -> tuple[str, ...]:
    """Remove an environment's data directory, and return a description of anything that remains.

    The directory is removed only if it was created for ``marker``, the environment's unique id. The file with that id is
    removed last.
    """
    marker_file = data / _MARK_FILE
    try:
        if data.is_symlink() or not _has_marker(data, marker):
            return (f"the data directory {data} does not have the marker {marker}",)
        unmount_disks(data)
        for entry in list(data.iterdir()):
            if entry != marker_file:
                shutil.rmtree(entry) if entry.is_dir() and not entry.is_symlink() else entry.unlink()
        marker_file.unlink(missing_ok=True)
        data.rmdir()
    except FileNotFoundError:
        return () if not data.exists() else (f"the data directory {data} changed while it was being removed",)
    except OSError as error:
        return (f"the data directory {data} cannot be removed: {error.strerror}",)
    return ()


def _has_marker(data: Path, marker: str) -> bool:
    """Return whether a data directory belongs to the environment whose unique id is ``marker``.

    A directory with at most an empty id file also counts, because an interrupted creation or removal leaves that.
    """
    marker_file = data / _MARK_FILE
    text = marker_file.read_text(encoding="ascii", errors="replace") if marker_file.is_file() else ""
    return text == marker or (not text and all(entry == marker_file for entry in data.iterdir()))
