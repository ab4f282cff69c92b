"""Creates directories and replaces small files so that they survive a power failure. Raises OSError.

A synced file can still be lost until its directory, and each new parent directory, is synced too.
"""

from __future__ import annotations

import contextlib
import errno
import os
from pathlib import Path
from typing import Final

_CANNOT_BE_SYNCED: Final = {errno.EINVAL, errno.ENOTSUP, errno.EACCES}
"""The errors from a file system that cannot sync directories, or from an unreadable directory. They are ignored."""


def make_folders(folder: Path, *, mode: int = 0o777) -> None:
    """Create a directory and its missing parents, and sync them to disk. ``mode`` applies to the last one."""
    missing = [path for path in (folder, *folder.absolute().parents) if not path.exists()]
    folder.mkdir(parents=True, exist_ok=True, mode=mode)
    for created in missing:
        sync_folder(created.absolute().parent)


def sync_folder(folder: Path) -> None:
    """Sync a directory's entries to disk, if the file system and permissions allow it."""
    try:
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except OSError as error:
        if error.errno not in _CANNOT_BE_SYNCED:
            raise


def write_durably(path: Path, data: bytes) -> None:
    """Replace a file atomically, and sync it to disk."""
    temporary = path.with_name(f".{path.name}.new")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        while data:  # a nearly full disk accepts only part of a write
            data = data[os.write(descriptor, data) :]
        os.fsync(descriptor)
    except OSError:
        with contextlib.suppress(OSError):
            temporary.unlink()
        raise
    finally:
        os.close(descriptor)
    temporary.replace(path)
    sync_folder(path.parent)


def write_derived(path: Path, data: bytes) -> None:
    """Atomically write a file that is derived from the records, such as a verdict or report.

    The results directory may come from another machine, so symbolic links at the destination are not followed.
    """
    temporary = path.with_name(f".{path.name}.new")
    try:
        temporary.unlink(missing_ok=True)
        with temporary.open("xb") as file:
            file.write(data)
        temporary.replace(path)
    except OSError:
        with contextlib.suppress(OSError):
            temporary.unlink(missing_ok=True)
        raise
