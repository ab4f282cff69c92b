"""Read and replace small files in a running member's directory, without following links out of it.

The member's user may have placed links there. A path that leads through a link raises OSError.
"""

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from meshkit_chaos.environments.kinds.process.disk import sync_own_change
from meshkit_chaos.environments.state import file_bytes, file_text

_DIRECTORY_FLAGS: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_MAX_FILE_BYTES: Final = 1024 * 1024


class MemberFolder:
    """A member's directory, in which paths are opened one component at a time so that no link can lead outside."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def text(self, path: str) -> str:
        """Return the content of a file below the directory, or an empty string if it does not exist."""
        with contextlib.suppress(FileNotFoundError), self.open_parent(path) as (folder, name):
            descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=folder)
            with os.fdopen(descriptor, "rb") as file:
                return file_text(file.read(_MAX_FILE_BYTES))
        return ""

    def replace(self, path: str, text: str) -> None:
        """Atomically replace a file with one that only the directory's owner can read.

        On a full disk, the file is overwritten in place instead.
        """
        try:
            self._rename_over(path, text)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            self._overwrite(path, text)

    def _overwrite(self, path: str, text: str) -> None:
        """Overwrite a file in place, which needs no new disk space. Raises OSError if the file is a link."""
        with self.open_parent(path) as (folder, name):
            descriptor = os.open(name, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, dir_fd=folder)
            with os.fdopen(descriptor, "wb") as file:
                if os.fstat(descriptor).st_nlink != 1:
                    raise OSError(errno.EPERM, f"{path} is a link to another file")
                file.write(file_bytes(text))
                file.truncate()
                sync_own_change(self._folder, descriptor)

    def _rename_over(self, path: str, text: str) -> None:
        """Write a private temporary file and rename it over ``path``."""
        with self.open_parent(path) as (folder, name):
            new, owner = f".{name}.new", os.fstat(folder)
            with contextlib.suppress(FileNotFoundError):
                os.unlink(new, dir_fd=folder)
            descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600, dir_fd=folder)
            with os.fdopen(descriptor, "wb") as file:
                file.write(file_bytes(text))
                if owner.st_uid != os.getuid():
                    os.fchown(descriptor, owner.st_uid, owner.st_gid)
                file.flush()
                sync_own_change(self._folder, descriptor)
            os.rename(new, name, src_dir_fd=folder, dst_dir_fd=folder)
            sync_own_change(self._folder, folder)

    @contextlib.contextmanager
    def open_parent(self, path: str) -> Iterator[tuple[int, str]]:
        """Yield a descriptor of a path's parent directory, opened without following links, and the file's name."""
        *steps, name = PurePosixPath(path).parts
        folder = os.open(self._folder, _DIRECTORY_FLAGS)
        try:
            for step in steps:
                below = os.open(step, _DIRECTORY_FLAGS, dir_fd=folder)
                os.close(folder)
                folder = below
            yield folder, name
        finally:
            os.close(folder)
