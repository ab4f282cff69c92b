"""Texts that name a place → an open history, or an open shelf to push to and pull from.

A history is a folder (``index.sqlite`` and ``artifacts/`` in it), ``sqlite:///FILE`` or ``postgresql://…``. A shelf is a
folder, ``s3://bucket/prefix`` or ``git:PLACE#BRANCH``. Refuses what is neither, and a history that is not there where one
is only read.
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
"""What looks like a kind of place: a misspelt one must not become a folder that nobody will look into."""


def open_place(
    location: str,
    clock: Clock,
    *,
    artifacts: str | None = None,
    make: bool = False,
    retry: Retry = NO_RETRY,
    project: Project = NO_PROJECT,
) -> History:
    """Open a project's part of a history; ``make``: begin one where there is none. Raises UsageError, HistoryProblem."""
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
    from meshkit_chaos.history.database import open_postgres, open_sqlite  # noqa: PLC0415  # SQLAlchemy is for those who need it
    from meshkit_chaos.history.index import History  # noqa: PLC0415  # as above

    if location.startswith(_POSTGRES):
        store: Store = _store(artifacts, retry) if artifacts else NoStore()
        database = open_postgres(location.replace("postgres://", "postgresql://", 1), retry=retry, area=area)
        return History(database, StoreArea(store, area) if area else store, clock, key_area=area)
    index, store = _in_area(*_in_files(location, artifacts, retry), area)
    _prepare_folder(index, make=make)
    return History(open_sqlite(index), store, clock, key_area=area)


def _in_area(index: Path, store: Store, area: str) -> tuple[Path, Store]:
    return (index.parent / AREAS / area / index.name, StoreArea(store, area)) if area else (index, store)


@contextlib.contextmanager
def read_place(
    location: str, clock: Clock, *, artifacts: str | None, retry: Retry, project: Project = NO_PROJECT
) -> Iterator[History | PlainHistory]:
    """As ``open_place``, for one short look that does not write to the index."""
    if not location.startswith(_POSTGRES):
        index, store = _in_files(location, artifacts, retry)
        with read_plainly(index, store) as plain:
            if plain is not None and existing_area(project, plain.projects(), where=str(index)) == MAIN:
                yield plain
                return
    with open_place(location, clock, artifacts=artifacts, retry=retry, project=project) as history:
        yield history


def _in_files(location: str, artifacts: str | None, retry: Retry) -> tuple[Path, Store]:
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
    if location.startswith(bucket.SCHEME):
        return BucketStore(location, retry=retry)
    if "://" in location or location.startswith(branch.SCHEME):
        raise UsageError(f"--artifacts {without_password(location)} is neither a directory nor s3://bucket/prefix")
    return FolderStore(Path(location))


@contextlib.contextmanager
def opened_shelf(location: str) -> Iterator[FileStore]:
    """Open a place to push to or to pull from. Raises UsageError, HistoryProblem."""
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
    """Stands where nobody said where artifacts lie: enough to read the index, refused for everything else."""

    where: Final = "(no artifacts)"

    def names(self, below: str = "") -> frozenset[str]:
        del below
        raise self._missing()

    def read(self, name: str) -> bytes:
        del name
        raise self._missing()

    def add(self, files: Mapping[str, bytes]) -> int:
        del files
        raise self._missing()

    def remove(self, name: str) -> None:
        del name
        raise self._missing()

    def _missing(self) -> UsageError:
        return UsageError(
            "a history in PostgreSQL needs a separate location for its evidence bundles",
            hint="pass a directory or s3://… with --artifacts",
        )
