"""Parsing of location strings, and opening of the histories and remotes that they name.

A history is a directory (with ``index.sqlite`` and ``artifacts/``), ``sqlite:///FILE`` or ``postgresql://…``. A remote is a
directory, ``s3://bucket/prefix`` or ``git:PLACE#BRANCH``. Other locations are rejected, and so is a missing history unless it
is to be created.
"""

from __future__ import annotations

import contextlib
import re
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.errors import HistoryProblem, UsageError
from meshkit_chaos.git import without_password
from meshkit_chaos.history import branch, bucket
from meshkit_chaos.history.branch import GitBranch
from meshkit_chaos.history.bucket import BucketStore
from meshkit_chaos.history.file_store import FileStore, FolderStore, Store
from meshkit_chaos.history.outage import NO_RETRY, Retry
from meshkit_chaos.history.plain_reading import PlainHistory, read_plainly
from meshkit_chaos.history.project_areas import AREAS, StoreArea, existing_area, in_index, register_in_index, require_identity
from meshkit_chaos.history.projects import MAIN, NO_PROJECT, Project, current, new_entry, remote_area_of

if TYPE_CHECKING:
    from meshkit_chaos.history.index import History

INDEX: Final = "index.sqlite"
ARTIFACTS: Final = "artifacts"
_SQLITE: Final = "sqlite:///"
_POSTGRES: Final = ("postgresql://", "postgres://")
_SCHEME_LIKE: Final = re.compile(r"[a-z][a-z0-9+-]+:")
"""Matches anything that resembles a URL scheme, so that a misspelt scheme does not silently become a directory."""


def open_place(
    location: str,
    clock: Clock,
    *,
    artifacts: str | None = None,
    make: bool = False,
    retry: Retry = NO_RETRY,
    project: Project = NO_PROJECT,
) -> History:
    """Open a project's part of the history at a location, and create the history if ``create`` is set.

    Raises UsageError or HistoryProblem.
    """
    main = _open_area(location, MAIN, clock, artifacts=artifacts, make=make, retry=retry)
    try:
        registered = [] if project is NO_PROJECT else retry(_registered, main, project, make=make, warn=retry.say)
        area = existing_area(project, registered, where=main.database.name)
    except BaseException:
        main.close()
        raise
    if area == MAIN:
        main.key_area = remote_area_of(project, registered)
        return main
    main.close()
    return _open_area(location, area, clock, artifacts=artifacts, make=make, retry=retry)


def _registered(main: History, project: Project, *, make: bool, warn: Callable[[str], object]) -> list[Project]:
    """Return the history's registered projects, after registering this one if ``create`` is set and it is new."""
    with main.database.reading(snapshot=False) as connection:
        registered = in_index(connection)
    require_identity(project, registered, where=main.database.name, writes=make)
    if make and new_entry(project, registered) is not None:
        if not registered and isinstance(main.store, FolderStore | BucketStore) and main.store.names(AREAS):
            raise HistoryProblem(
                f"the history in {main.database.name} has the files of several projects, but its database lists no project",
                hint="run `meshkit-chaos history project NAME` for the first project, then `history rebuild` in each project",
            )
        namesakes = {one.repository for one in current(registered) if project.name and one.name == project.name} - {""}
        if namesakes and project.repository not in {*namesakes, ""}:
            warn(
                f"warning: {project.repository} joins the project {project} of {min(namesakes)}; if it is a different "
                "project, rename it"
            )
        registered = register_in_index(main.database, project)
    return registered


def _open_area(location: str, area: str, clock: Clock, *, artifacts: str | None, make: bool, retry: Retry) -> History:
    """Open the database and file store of one project's area in a history."""
    from meshkit_chaos.history.database import open_postgres, open_sqlite  # noqa: PLC0415  # slow to import
    from meshkit_chaos.history.index import History  # noqa: PLC0415  # as above

    if location.startswith(_POSTGRES):
        store: Store = _store(artifacts, retry) if artifacts else NoStore()
        database = open_postgres(location.replace("postgres://", "postgresql://", 1), retry=retry, area=area)
        return History(database, StoreArea(store, area) if area else store, clock, key_area=area)
    index, store = _in_area(*_in_files(location, artifacts, retry), area)
    _prepare_folder(index, make=make)
    return History(open_sqlite(index), store, clock, key_area=area)


def _in_area(index: Path, store: Store, area: str) -> tuple[Path, Store]:
    """Return the SQLite path and the file store of a project's area, given those of the main area."""
    return (index.parent / AREAS / area / index.name, StoreArea(store, area)) if area else (index, store)


@contextlib.contextmanager
def read_place(
    location: str, clock: Clock, *, artifacts: str | None, retry: Retry, project: Project = NO_PROJECT
) -> Iterator[History | PlainHistory]:
    """Open a history briefly for reading only, without importing SQLAlchemy if possible. See ``open_history_at``."""
    if not location.startswith(_POSTGRES):
        index, store = _in_files(location, artifacts, retry)
        with read_plainly(index, store) as plain:
            if plain is not None and existing_area(project, plain.projects(), where=str(index)) == MAIN:
                yield plain
                return
    with open_place(location, clock, artifacts=artifacts, retry=retry, project=project) as history:
        yield history


def _in_files(location: str, artifacts: str | None, retry: Retry) -> tuple[Path, Store]:
    """Return the index path and the file store for a directory or ``sqlite:///`` location. Raises UsageError."""
    if location.startswith(_SQLITE):
        index = Path(location.removeprefix(_SQLITE))
    elif "://" in location or location.startswith(branch.SCHEME):
        raise UsageError(
            f"{without_password(location)} is not a valid history location",
            hint="use a directory, sqlite:///FILE or postgresql://…; for remotes, use `history push` and `history pull`",
        )
    else:
        index = Path(location) / INDEX
    return index, _store(artifacts, retry) if artifacts else FolderStore(index.parent / ARTIFACTS)


def _prepare_folder(index: Path, *, make: bool) -> None:
    """Create the directory for an index. Raises HistoryProblem if the index is missing and ``create`` is not set."""
    if not make and not index.is_file():
        raise HistoryProblem(
            f"there is no history in {index.parent}",
            hint="create one with `meshkit-chaos history import OUT` or `history pull REMOTE`, or pass another location with "
            "--history",
        )
    try:
        index.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise HistoryProblem(f"{index.parent} cannot be created: {error.strerror}", hint="choose another --history") from error


def _store(location: str, retry: Retry) -> Store:
    """Open the directory or S3 bucket that ``--artifacts`` names. Raises UsageError for any other location."""
    if location.startswith(bucket.SCHEME):
        return BucketStore(location, retry=retry)
    if "://" in location or location.startswith(branch.SCHEME):
        raise UsageError(f"--artifacts {without_password(location)} is neither a directory nor s3://bucket/prefix")
    return FolderStore(Path(location))


@contextlib.contextmanager
def opened_shelf(location: str) -> Iterator[FileStore]:
    """Open a directory, bucket or git branch to push to or pull from. Raises UsageError or HistoryProblem."""
    if location.startswith(branch.SCHEME):
        with tempfile.TemporaryDirectory(prefix="meshkit-chaos-git-") as scratch:
            yield GitBranch(location, scratch=Path(scratch))
    elif location.startswith(bucket.SCHEME):
        yield BucketStore(location)
    elif "://" in location or (_SCHEME_LIKE.match(location) and not Path(location).is_dir()):
        shown = without_password(location)
        hint = f"use a directory (./{shown} if you mean one), s3://bucket/prefix, or git:PATH-OR-URL#branch"
        raise UsageError(f"{shown} is not a valid remote", hint=hint)
    else:
        yield FolderStore(Path(location))


class NoStore:
    """A placeholder store for a history without an artifacts location. Every operation raises UsageError."""

    where: Final = "(no artifacts)"

    def names(self, below: str = "") -> frozenset[str]:
        """Raise UsageError, because no artifacts location is configured."""
        del below
        raise self._missing()

    def read(self, name: str) -> bytes:
        """Raise UsageError, because no artifacts location is configured."""
        del name
        raise self._missing()

    def add(self, files: Mapping[str, bytes]) -> int:
        """Raise UsageError, because no artifacts location is configured."""
        del files
        raise self._missing()

    def remove(self, name: str) -> None:
        """Raise UsageError, because no artifacts location is configured."""
        del name
        raise self._missing()

    def _missing(self) -> UsageError:
        return UsageError(
            "a history in PostgreSQL needs a separate location for its evidence bundles",
            hint="pass a directory or s3://… with --artifacts",
        )
