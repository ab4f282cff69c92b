"""Write files that survive a power failure, and create temporary directories that do not pile up.

A command locks its directory, and the kernel releases that lock however the command ends. An unlocked directory is a leftover.
"""

import contextlib
import errno
import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

# Creates directories and replaces small files so that they survive a power failure. Raises OSError.
#
# A synced file can still be lost until its directory, and each new parent directory, is synced too.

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


SCRATCH_PREFIX: Final = "meshkit-chaos-scratch-"


@contextlib.contextmanager
def scratch_directory(purpose: str, *, is_needed: Callable[[Path], bool] = lambda _: False) -> Iterator[Path]:
    """Yield an empty private directory, and remove it afterwards. First remove those that killed commands left.

    ``purpose`` is one word, and only leftovers with the same purpose are removed. A directory stays while it ``is_needed``.
    """
    prefix = f"{SCRATCH_PREFIX}{purpose}-"
    for leftover in Path(tempfile.gettempdir()).resolve().glob(f"{prefix}*"):
        with contextlib.suppress(OSError), _locked(leftover):
            if leftover.stat().st_uid == os.getuid() and not is_needed(leftover):
                remove_tree(leftover)
    with contextlib.ExitStack() as stack:
        while True:
            folder = Path(tempfile.mkdtemp(prefix=prefix)).resolve()
            # Until it is locked, another command can take the new directory for a leftover.
            with contextlib.suppress(BlockingIOError, FileNotFoundError):
                stack.enter_context(_locked(folder))
                break
        try:
            yield folder
        finally:
            if not is_needed(folder):
                remove_tree(folder)


def remove_tree(folder: Path) -> None:
    """Delete as much of a directory as possible."""
    shutil.rmtree(folder, ignore_errors=True)
    if folder.exists():  # some compilers leave read-only directories
        for inner in folder.rglob("*"):
            if inner.is_dir() and not inner.is_symlink():
                with contextlib.suppress(OSError):
                    inner.chmod(0o700)
        shutil.rmtree(folder, ignore_errors=True)


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Lock a directory without waiting. Raises BlockingIOError if it is in use, and FileNotFoundError if it is gone."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        folder.stat()  # the lock's last holder may have removed it
        yield
    finally:
        os.close(descriptor)
