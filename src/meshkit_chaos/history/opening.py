"""Open the current project's history, or a remote, given its location.

A history is a directory (with ``index.sqlite`` and ``artifacts/``), ``sqlite:///FILE`` or ``postgresql://…``. A remote is a
directory, ``s3://bucket/prefix`` or ``git:PLACE#BRANCH``. Other locations are rejected, and so is a missing history unless it
is to be created.
"""

import contextlib
import os
import re
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextvars import ContextVar
from functools import cache
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.base.errors import HistoryProblem, UsageError
from meshkit_chaos.base.files import scratch_directory
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import without_password
from meshkit_chaos.history.index.database import open_postgres, open_sqlite
from meshkit_chaos.history.projects.identity import (
    MAIN_AREA,
    NO_PROJECT,
    Project,
    active_entries,
    detect_project,
    entry_to_register,
    remote_area_of,
)
from meshkit_chaos.history.projects.registry import (
    AREAS_DIRECTORY,
    StoreArea,
    existing_area,
    projects_in_index,
    register_in_index,
    require_identity,
    warn_about_namesake,
)
from meshkit_chaos.history.retry import NO_RETRY, WAIT_VARIABLE, Retry
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores import git, s3
from meshkit_chaos.history.stores.folder import FileStore, FolderStore, Store
from meshkit_chaos.history.stores.git import GitBranchStore
from meshkit_chaos.history.stores.s3 import BucketStore
from meshkit_chaos.slo import Duration

INDEX_FILE: Final = "index.sqlite"
ARTIFACTS_DIRECTORY: Final = "artifacts"
_SQLITE: Final = "sqlite:///"
_POSTGRES: Final = ("postgresql://", "postgres://")
_SCHEME_LIKE: Final = re.compile(r"[a-z][a-z0-9+-]+:")
"""Matches anything that resembles a URL scheme, so that a misspelt scheme does not silently become a directory."""
_SHARED_BRANCHES: Final = ContextVar[Callable[[str], GitBranchStore] | None]("shared branches", default=None)


def open_history_at(
    location: str,
    clock: Clock,
    *,
    artifacts: str | None = None,
    create: bool = False,
    retry: Retry = NO_RETRY,
    project: Project = NO_PROJECT,
) -> History:
    """Open a project's part of the history at a location, and create the history if ``create`` is set.

    Raises UsageError or HistoryProblem.
    """
    main = _open_area(location, MAIN_AREA, clock, artifacts=artifacts, create=create, retry=retry)
    try:
        registered = [] if project is NO_PROJECT else retry(_load_or_register_project, main, project, create=create)
        area = existing_area(project, registered, where=main.database.name)
    except BaseException:
        main.close()
        raise
    if area == MAIN_AREA:
        main.key_area = remote_area_of(project, registered)
        return main
    main.close()
    return _open_area(location, area, clock, artifacts=artifacts, create=create, retry=retry)


def _load_or_register_project(main: History, project: Project, *, create: bool) -> list[Project]:
    """Return the history's registered projects, after registering this one if ``create`` is set and it is new."""
    with main.database.reading(snapshot=False) as connection:
        registered = projects_in_index(connection)
    require_identity(project, registered, where=main.database.name, writes=create)
    warn_about_namesake(project, registered)
    _reject_lost_registry(project, registered, main.store, where=main.database.name, writes=create)
    if create and entry_to_register(project, registered) is not None:
        registered = register_in_index(main.database, project)
    return registered


def _reject_lost_registry(project: Project, registered: Sequence[Project], store: Store, *, where: str, writes: bool) -> None:
    """Raise HistoryProblem if a new database is used with the files of several projects. It cannot know which are whose."""
    if registered or entry_to_register(project, registered) is None or not isinstance(store, FolderStore | BucketStore):
        return
    try:
        shared = store.names(AREAS_DIRECTORY)
    except HistoryProblem:
        if writes:
            raise
        return  # a command that needs only the database works while the files are unavailable
    if shared:
        raise HistoryProblem(
            f"the history in {where} has the files of several projects, but its database lists no project",
            hint="check --history; if the database was lost, run `meshkit-chaos history project NAME` for the first project, "
            "then `history rebuild` in each project",
        )


def _open_area(location: str, area: str, clock: Clock, *, artifacts: str | None, create: bool, retry: Retry) -> History:
    """Open the database and file store of one project's part (``area``) of a shared run history."""
    if location.startswith(_POSTGRES):
        store: Store = _open_artifact_store(artifacts, retry) if artifacts else MissingStore()
        database = open_postgres(location.replace("postgres://", "postgresql://", 1), retry=retry, area=area)
        return History(database, StoreArea(store, area) if area else store, clock, key_area=area)
    index, store = _scope_to_area(*_resolve_sqlite_location(location, artifacts, retry), area)
    _prepare_folder(index, create=create)
    return History(open_sqlite(index), store, clock, key_area=area)


def _scope_to_area(index: Path, store: Store, area: str) -> tuple[Path, Store]:
    """Return the SQLite path and file store of one project's part (``area``) of a shared history.

    ``index`` and ``store`` are those of the main part, and are returned unchanged if ``area`` is empty.
    """
    return (index.parent / AREAS_DIRECTORY / area / index.name, StoreArea(store, area)) if area else (index, store)


def _resolve_sqlite_location(location: str, artifacts: str | None, retry: Retry) -> tuple[Path, Store]:
    """Return the index path and the file store for a directory or ``sqlite:///`` location. Raises UsageError."""
    if location.startswith(_SQLITE):
        index = Path(location.removeprefix(_SQLITE))
    elif "://" in location or location.startswith(git.SCHEME):
        raise UsageError(
            f"{without_password(location)} is not a valid history location",
            hint="use a directory, sqlite:///FILE or postgresql://…; for remotes, use `history push` and `history pull`",
        )
    else:
        index = Path(location) / INDEX_FILE
    return index, _open_artifact_store(artifacts, retry) if artifacts else FolderStore(index.parent / ARTIFACTS_DIRECTORY)


def _prepare_folder(index: Path, *, create: bool) -> None:
    """Create the directory for an index. Raises HistoryProblem if the index is missing and ``create`` is not set."""
    if not create and not index.is_file():
        raise HistoryProblem(
            f"there is no history in {index.parent}",
            hint="create one with `meshkit-chaos history import OUT` or `history pull REMOTE`, or pass another location with "
            "--history",
        )
    try:
        index.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise HistoryProblem(f"{index.parent} cannot be created: {error.strerror}", hint="choose another --history") from error


def _open_artifact_store(location: str, retry: Retry) -> Store:
    """Open the directory or S3 bucket that ``--artifacts`` names. Raises UsageError for any other location."""
    if location.startswith(s3.SCHEME):
        return BucketStore(location, retry=retry)
    if "://" in location or location.startswith(git.SCHEME):
        raise UsageError(f"--artifacts {without_password(location)} is neither a directory nor s3://bucket/prefix")
    return FolderStore(Path(location))


@contextlib.contextmanager
def shared_git_stores(scratch: Path) -> Iterator[None]:
    """Let the commands of one job share what they have fetched from a history branch, in the directory ``scratch``."""
    token = _SHARED_BRANCHES.set(cache(lambda location: GitBranchStore(location, scratch=Path(tempfile.mkdtemp(dir=scratch)))))
    try:
        yield
    finally:
        _SHARED_BRANCHES.reset(token)


@contextlib.contextmanager
def open_remote_store(location: str) -> Iterator[FileStore]:
    """Open a directory, bucket or git branch to push to or pull from. Raises UsageError or HistoryProblem."""
    if location.startswith(git.SCHEME) and (shared := _SHARED_BRANCHES.get()):
        yield shared(location)
    elif location.startswith(git.SCHEME):
        with scratch_directory("git") as scratch:
            yield GitBranchStore(location, scratch=scratch)
    elif location.startswith(s3.SCHEME):
        yield BucketStore(location)
    elif "://" in location or (_SCHEME_LIKE.match(location) and not Path(location).is_dir()):
        shown = without_password(location)
        hint = f"use a directory (./{shown} if you mean one), s3://bucket/prefix, or git:PATH-OR-URL#branch"
        raise UsageError(f"{shown} is not a valid remote", hint=hint)
    else:
        yield FolderStore(Path(location))


class MissingStore:
    """A placeholder store for a history without an artifacts location. Every operation raises UsageError."""

    where: Final = "(no artifacts)"

    def names(self, below: str = "") -> frozenset[str]:
        """Raise UsageError, because no artifacts location is configured."""
        del below
        raise self._not_configured_error()

    def read(self, name: str) -> bytes:
        """Raise UsageError, because no artifacts location is configured."""
        del name
        raise self._not_configured_error()

    def add(self, files: Mapping[str, bytes]) -> int:
        """Raise UsageError, because no artifacts location is configured."""
        del files
        raise self._not_configured_error()

    def change(self, files: Mapping[str, bytes | None]) -> None:
        """Raise UsageError, because no artifacts location is configured."""
        del files
        raise self._not_configured_error()

    def holds(self, name: str, data: bytes) -> bool:
        return self.read(name) == data

    def _not_configured_error(self) -> UsageError:
        """Build the error that reports that a PostgreSQL history needs an ``--artifacts`` location."""
        return UsageError(
            "a history in PostgreSQL needs a separate location for its evidence bundles",
            hint="pass a directory or s3://… with --artifacts",
        )


def check_index_not_lost(folder: Path) -> None:
    """Raise HistoryProblem if a history directory has evidence archives but its index database is missing."""
    with contextlib.suppress(OSError):  # opening the history reports other errors
        # Check in this order, because a process that is creating a history writes the index first.
        if any((folder / ARTIFACTS_DIRECTORY).glob("runs/*/*/*.tar.gz")) and not (folder / INDEX_FILE).exists():
            raise HistoryProblem(
                f"the history in {folder} has lost its index, {INDEX_FILE}",
                hint="run `meshkit-chaos history rebuild` to recreate it from the remaining evidence bundles",
            )


DEFAULT_HISTORY: Final = "chaos-history"
HISTORY_VARIABLE: Final = "MESHKIT_CHAOS_HISTORY"


def open_history(
    location: str = DEFAULT_HISTORY,
    *,
    artifacts: str | None = None,
    make: bool = False,
    rebuilding: bool = False,
    project: Project | None = None,
) -> History:
    """Open a project's history, by default the current project's. The caller must close it.

    With ``make``, a missing history is created. Raises HistoryProblem (exit code 2) if the history is missing or unusable, and
    UsageError (exit code 4) if the location is invalid.
    """
    if not rebuilding:
        check_index_not_lost(Path(location))
    return open_history_at(
        location,
        SystemClock(),
        artifacts=artifacts,
        create=make,
        retry=_retry_from_environment(),
        project=project or detect_project(),
    )


def open_project_history(location: str, *, artifacts: str | None, name: str) -> History:
    """Open the history of the project with this name.

    If no project has that name, it is treated as a display title, and the current project's history is opened.
    """
    with open_history(location, artifacts=artifacts, project=NO_PROJECT) as main, main.database.reading() as connection:
        known = any(project.name.casefold() == name.casefold() for project in active_entries(projects_in_index(connection)))
    return open_history(location, artifacts=artifacts, project=Project(name=name) if known and name else None)


def _retry_from_environment() -> Retry:
    """Return the retry policy for history outages, with the waiting time from its environment variable.

    Raises UsageError if the variable is not a valid duration.
    """
    wait = os.environ.get(WAIT_VARIABLE)
    try:
        return Retry(wait_s=Duration.parse(wait).seconds if wait else 0, warn=logger.warning)
    except ValueError as error:
        raise UsageError(f"{WAIT_VARIABLE}: {error}") from error
