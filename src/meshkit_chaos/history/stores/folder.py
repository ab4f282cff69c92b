"""The interface of the stores for bundles, marks and documents, and its implementation in a local directory.

A store maps names to bytes. A name is a relative path of plain words. ``add`` never replaces a file, and only repairs and
retention use ``change``. In a directory, files appear atomically and links are not followed.
"""

import contextlib
import os
import re
import secrets
import stat
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, Protocol, runtime_checkable

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.base.files import sync_folder
from meshkit_chaos.history.files.bundles import digest

MAX_FILE_BYTES: Final = 256 * 2**20
"""The size limit for one stored file. Anything larger was not written by this program."""
BATCH_BYTES: Final = 64 * 2**20
"""The size at which a batch of files in memory is full."""
FileOrProblem = tuple[str, bytes | HistoryProblem]
"""A file's name, with its bytes or the reason why it cannot be read."""
_NAME: Final = re.compile(r"[a-z0-9][A-Za-z0-9_-]*(?:/[A-Za-z0-9][A-Za-z0-9_.-]*)*")


class FileStore(Protocol):
    """A store of named files, such as a directory, an S3 bucket or a git branch."""

    @property
    def where(self) -> str:
        """The location of the store, for messages."""
        ...

    def names(self) -> frozenset[str]:
        """Return the names of all stored files."""
        ...

    def read(self, name: str) -> bytes:
        """Return a file's bytes. Raises HistoryProblem if it is missing or too large."""
        ...

    def add(self, files: Mapping[str, bytes]) -> int:
        """Store the files that do not exist yet, and return their number. All files exist afterwards."""
        ...

    def change(self, files: Mapping[str, bytes | None]) -> None:
        """Write files whether or not they exist, and then delete those whose content is None."""
        ...

    def holds(self, name: str, data: bytes) -> bool:
        """Return whether a file that was listed certainly has this content, without downloading it."""
        ...


class Store(FileStore, Protocol):
    """A file store that can also list a subdirectory."""

    def names(self, below: str = "") -> frozenset[str]:
        """Return the names of the stored files, or only of those in the directory ``below``."""
        ...


@runtime_checkable
class BatchReader(Protocol):
    """A store that reads many files together faster than one at a time."""

    def read_many(self, names: Sequence[str]) -> Iterator[FileOrProblem]:
        """Yield the named files in order."""
        ...


def read_files(store: FileStore, names: Sequence[str]) -> Iterator[FileOrProblem]:
    """Yield the named files in order, in the fastest way that the store has. Raises HistoryProblem if a whole batch fails."""
    return store.read_many(names) if isinstance(store, BatchReader) else (try_read(store, name) for name in names)


def try_read(store: FileStore, name: str) -> FileOrProblem:
    """Read a file, and return any problem instead of raising it."""
    try:
        return name, store.read(name)
    except HistoryProblem as problem:
        return name, problem


def require_content(content: bytes | HistoryProblem) -> bytes:
    """Return the bytes of a file from ``read_files``, or raise its problem."""
    if isinstance(content, HistoryProblem):
        raise content
    return content


def is_safe_name(name: str) -> bool:
    """Return whether a file name is valid and cannot escape from any kind of store."""
    return len(name) <= 400 and _NAME.fullmatch(name) is not None


def blob_name(data: bytes) -> str:
    """Return the name under which a file with this content is stored: ``sha256/`` followed by its digest."""
    return blob_path(digest(data))


def blob_path(sha256: str) -> str:
    return f"sha256/{sha256[:2]}/{sha256[2:]}"


class FolderStore:
    """A file store in a local directory, which is created with its first file."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    @property
    def where(self) -> str:
        """The path of the store's directory, for messages."""
        return str(self._folder)

    def names(self, below: str = "") -> frozenset[str]:
        """Return the names of the stored files, or only of those in the subdirectory ``below``."""
        return frozenset(filter(is_safe_name, self._walk_files(f"{below}/" if below else "")))

    def _walk_files(self, prefix: str) -> Iterator[str]:
        """Yield the names of all regular files below a prefix, without following links."""
        try:
            with os.scandir(self._folder / prefix) as entries:
                for entry in entries:
                    if entry.is_file(follow_symlinks=False):
                        yield prefix + entry.name
                    elif entry.is_dir(follow_symlinks=False):
                        yield from self._walk_files(f"{prefix}{entry.name}/")
        except FileNotFoundError:
            return
        except OSError as error:
            raise self._io_problem("read", error, prefix) from error

    def read(self, name: str) -> bytes:
        """Return a stored file's bytes. Raises HistoryProblem if it is missing, too large or not a regular file."""
        try:
            descriptor = os.open(self._safe_path(name), os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
            with os.fdopen(descriptor, "rb") as file:
                if not stat.S_ISREG(os.fstat(descriptor).st_mode):
                    raise HistoryProblem(
                        f"{self._safe_path(name)} is not a regular file",
                        hint="remove it; the history stores only regular files",
                    )
                data = file.read(MAX_FILE_BYTES + 1)
        except OSError as error:
            raise self._io_problem("read", error, name) from error
        check_file_size(len(data), f"{self.where}/{name}")
        return data

    def add(self, files: Mapping[str, bytes]) -> int:
        """Write the files that do not exist yet and sync them to disk, and return how many were written."""
        added = sum(self._add(name, data) for name, data in sorted(files.items()))
        # Sync last, so that one disk write serves all directories, including those of an interrupted attempt.
        for folder in {name.rpartition("/")[0] for name in files} if added else ():
            try:
                sync_folder(self._folder / folder)
            except OSError as error:
                raise self._io_problem("written", error, folder) from error
        return added

    def change(self, files: Mapping[str, bytes | None]) -> None:
        for name, data in sorted(files.items(), key=lambda file: file[1] is None):
            if data is None:
                self._remove(name)
            else:
                self._add(name, data, replace=True)
                sync_folder(self._safe_path(name).parent)

    def holds(self, name: str, data: bytes) -> bool:
        return try_read(self, name)[1] == data

    def _add(self, name: str, data: bytes, *, replace: bool = False) -> bool:
        """Write one file atomically, and return whether it was written."""
        path = self._safe_path(name)
        if os.path.lexists(path) and not replace:
            return False
        temporary = path.with_name(f".{path.name}.{secrets.token_hex(6)}")
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            with temporary.open("xb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            (os.replace if replace else os.link)(temporary, path)
        except FileExistsError:
            return False
        except OSError as error:
            raise self._io_problem("written", error, name) from error
        finally:
            with contextlib.suppress(OSError):
                temporary.unlink(missing_ok=True)
        return True

    def _remove(self, name: str) -> None:
        try:
            self._safe_path(name).unlink(missing_ok=True)
        except OSError as error:
            raise self._io_problem("removed", error, name) from error

    def _safe_path(self, name: str) -> Path:
        """Return the path of a stored file. Raises HistoryProblem if the name is invalid or leads outside the store."""
        if not is_safe_name(name):
            raise HistoryProblem(f"{name[:200]!r} is not a valid file name in a history")
        path = self._folder / name
        between = path.parents[: name.count("/")]
        if any(map(os.path.islink, between)) and not path.parent.resolve().is_relative_to(self._folder.resolve()):
            raise HistoryProblem(f"{path.parent} points outside {self._folder}", hint="remove that symbolic link")
        return path

    def _io_problem(self, action: str, error: OSError, name: str = "") -> HistoryProblem:
        """Convert an OS error into a HistoryProblem. ``action`` completes the message "cannot be …"."""
        return HistoryProblem(
            f"{self._folder / name} cannot be {action}: {error.strerror}",
            hint="check that it exists, its permissions, and the free disk space",
        )


def check_file_size(size: int, label: str) -> None:
    """Raise HistoryProblem if a size exceeds the limit for a stored file."""
    if size > MAX_FILE_BYTES:
        raise HistoryProblem(
            f"{label} is larger than {MAX_FILE_BYTES} bytes",
            hint="meshkit-chaos never stores a file this large, so check where the file came from",
        )
