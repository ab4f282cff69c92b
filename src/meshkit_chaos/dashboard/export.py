"""Exports the dashboard as static files, for a local disk, GitHub Pages or a CI artifact.

The target directory must be new, empty or an earlier export. A marker file lists the files that exports wrote, and only
those are ever deleted. Each file is replaced atomically, so readers never see a partial page.

Raises UsageError if the directory contains other files, is being written by another export, is not writable, or contains
symbolic links to directories. Nothing is written outside the directory.
"""

import fcntl
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import chain
from pathlib import Path
from typing import BinaryIO, Final

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.dashboard.export_selection import DEFAULT_PAGES
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DataSources

MARKER_FILE: Final = ".meshkit-chaos-dashboard"
_MARKER_HEADER: Final = b"made by meshkit-chaos dashboard export"
TEMP_FILE: Final = ".meshkit-chaos-new"
"""The name that a file has until it is completely written."""


def export_site(
    site: Site,
    folder: Path,
    *,
    progress: Callable[[int], None],
    max_runs: int = DEFAULT_PAGES,
    extra_files: Iterable[tuple[str, str | bytes]] = (),
) -> int:
    """Write the pages, their downloads and the ``extra_files`` into a directory, and return the number of files written.

    ``progress`` is called with the number of files written so far. ``max_runs`` is the number of runs that get a page.
    """
    _reject_foreign_directory(folder)
    _create_directory(folder, root=folder)
    with _export_lock(folder) as marker:
        earlier, written, folders = set(marker.read().splitlines()[1:]), set[bytes](), {folder}
        _rewrite_marker(marker, earlier, folder)
        selection = site.select(max_runs)
        for count, (path, text) in enumerate(chain(extra_files, site.downloads(selection), site.every(selection)), start=1):
            file, name = folder / path, os.fsencode(path)
            if file.parent not in folders:
                _create_directory(file.parent, root=folder)
                folders.add(file.parent)
            if name not in earlier:  # listed first, so that the files of an interrupted export are known too
                with _translate_write_errors(folder / MARKER_FILE):
                    marker.write(name + b"\n")
            _write_atomically(file, text)
            written.add(name)
            progress(count)
        _remove_files(folder, earlier - written)
        _rewrite_marker(marker, written, folder)
    return len(written)


def _rewrite_marker(marker: BinaryIO, names: Iterable[bytes], folder: Path) -> None:
    with _translate_write_errors(folder / MARKER_FILE):
        marker.seek(0)
        marker.write(b"\n".join([_MARKER_HEADER, *sorted(names), b""]))
        marker.truncate()


@contextmanager
def _export_lock(folder: Path) -> Iterator[BinaryIO]:
    """Lock the directory, because two exports would delete each other's pages, and yield the open marker file.

    The lock is released when the process exits. It is held on the marker file, because network file systems lock only files
    that are open for writing.
    """
    marker = folder / MARKER_FILE
    with _translate_write_errors(marker):
        if marker.is_symlink():
            marker.unlink()
        descriptor = os.open(marker, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o666)
    with os.fdopen(descriptor, "r+b", buffering=0) as file:
        with _translate_write_errors(marker):
            _lock_or_fail(descriptor, folder)
        yield file


def _lock_or_fail(descriptor: int, folder: Path) -> None:
    """Take an exclusive lock without waiting. Raise UsageError if another export holds it."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise UsageError(
            f"another export is writing into {folder}", hint="wait for it to finish, or choose another directory"
        ) from None


def _create_directory(directory: Path, *, root: Path) -> None:
    """Create a directory and its parents. Raise UsageError if the path below ``root`` contains a symbolic link."""
    for ancestor in (directory, *directory.parents):
        if ancestor == root:
            break
        if ancestor.is_symlink():
            raise UsageError(
                f"{ancestor} is a symbolic link, which the export does not follow",
                hint="remove the link, or choose a new directory",
            )
    with _translate_write_errors(directory):
        directory.mkdir(parents=True, exist_ok=True)


def _write_atomically(file: Path, content: str | bytes) -> None:
    """Write a temporary file and rename it into place. A symbolic link at that path is replaced, not followed."""
    temp = file.with_name(TEMP_FILE)
    with _translate_write_errors(file):
        temp.unlink(missing_ok=True)
        try:
            temp.write_bytes(content.encode() if isinstance(content, str) else content)
            temp.replace(file)
        except OSError:
            temp.unlink(missing_ok=True)
            raise


@contextmanager
def _translate_write_errors(path: Path) -> Iterator[None]:
    """Convert an OSError in the context into a UsageError which reports that ``path`` cannot be written."""
    try:
        yield
    except OSError as error:
        hint = "choose a new directory that you can write to, on a disk with free space"
        raise UsageError(f"{path} cannot be written: {error.strerror}", hint=hint) from error


def _reject_foreign_directory(folder: Path) -> None:
    """Raise UsageError if the directory is neither empty nor an earlier export."""
    if folder.is_dir() and any(folder.iterdir()) and not (folder / MARKER_FILE).is_file():
        raise UsageError(
            f"{folder} contains files that are not from a dashboard export", hint="choose a new directory, or an earlier export"
        )


def _remove_files(folder: Path, names: set[bytes]) -> None:
    """Delete the named files. The directory is searched for them, so that no name or symbolic link can lead outside it."""
    for parent, _, files in os.walk(folder) if names else ():
        for file in (Path(parent, name) for name in files):
            if os.fsencode(file.relative_to(folder)) in names:
                with _translate_write_errors(file):
                    file.unlink()


_PAGES_PER_PROGRESS_MESSAGE = 500


def export_with_badges(sources: DataSources, folder: Path, *, max_runs: int = DEFAULT_PAGES) -> int:
    """Write the pages and the badges into ``folder``, and return the number of pages."""
    badges = StatusFeeds(sources).render_all_badges()
    return export_site(Site(sources), folder, progress=_log_progress, max_runs=max_runs, extra_files=badges)


def _log_progress(count: int) -> None:
    if count % _PAGES_PER_PROGRESS_MESSAGE == 0:
        logger.info(f"{count} pages written")
