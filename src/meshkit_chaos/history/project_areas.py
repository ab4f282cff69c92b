"""The registry of the projects that share an index or a remote, and the file stores for their areas."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final, Generic, TypeVar

import msgspec

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history import layout, sql
from meshkit_chaos.history.file_store import FileStore, Store
from meshkit_chaos.history.projects import MAIN, PROJECT_VARIABLE, Project, area_of, current, new_entry, recognised
from meshkit_chaos.slo.codec import decode, encode

if TYPE_CHECKING:
    from meshkit_chaos.history.database import Database

AREAS: Final = "projects"
_ENTRY: Final = re.compile(rf"{AREAS}/\d{{6}}\.json")
_Whole = TypeVar("_Whole", bound=FileStore)


class UnknownProject(HistoryProblem):
    """The error for a history that exists, but has no data of this project."""


def in_index(connection: sql.AnyConnection) -> list[Project]:
    """Return the projects that are registered in an index, in order of registration."""
    if not layout.readable(connection, "projects"):
        return []
    return [_entry(text.encode()) for text in sql.column(connection, "SELECT project FROM projects ORDER BY position")]


def register_in_index(database: Database, project: Project) -> list[Project]:
    """Register a project in the index unless it is known, and return all entries.

    Raises HistoryProblem if the registry cannot be written.
    """
    from meshkit_chaos.history import additions, tables, writing  # noqa: PLC0415  # slow to import

    with database.writing() as connection:
        writing.lock(connection, "projects")
        registered = in_index(connection)
        entry = project if project.by_operator else new_entry(project, registered)
        if entry is not None and additions.writable(connection, tables.projects):
            sql.insert(connection, tables.projects, [{"position": len(registered), "project": encode(entry).decode()}])
            return [*registered, entry]
    if project.by_operator or area_of(project, registered) is None:
        raise HistoryProblem(
            f"the project {project} cannot be added to the history in {database.name}: this user may not register it",
            hint="run the command once as the owner of the database",
        )
    return registered


def in_remote(remote: FileStore) -> list[Project]:
    """Return the projects that are registered in a remote, in order of registration."""
    return [_entry(remote.read(name)) for name in sorted(filter(_ENTRY.fullmatch, remote.names()))]


def register_in_remote(remote: FileStore, project: Project) -> list[Project]:
    """Register a project in a remote unless it is known, and return all entries.

    Files are never replaced, so one of two concurrent writers gets the next number and the other retries.
    """
    while True:
        registered = in_remote(remote)
        entry = project if project.by_operator else new_entry(project, registered)
        if entry is None:
            return registered
        if remote.add({f"{AREAS}/{len(registered):06d}.json": encode(entry)}):
            return [*registered, entry]
        if len(in_remote(remote)) == len(registered):
            raise HistoryProblem(
                f"one of the numbered project files in {remote.where}/{AREAS} is missing", hint="restore the missing file"
            )


def require_identity(project: Project, registered: Sequence[Project], *, where: str, writes: bool) -> None:
    """Raise HistoryProblem if it is unclear whether a project is the one that owns the main area."""
    entries = current(registered)
    owners = [one for one in entries if one.area == MAIN]
    if not owners or recognised(project, entries) or area_of(project, registered) != MAIN:
        return
    if not (project.name or project.repository):
        if writes and len(owners) < len(entries):
            known = ", ".join(dict.fromkeys(str(one) for one in entries))
            raise HistoryProblem(
                f"the history in {where} has several projects ({known}), and this directory does not belong to any of them",
                hint=f"run the command in the project's checkout, or set {PROJECT_VARIABLE} to the project's name",
            )
    elif not any(one.by_operator for one in owners):
        name_one = (
            "give this project a name"
            if owners[0].name
            else "name the existing project by running `history project NAME` in its checkout"
        )
        raise HistoryProblem(
            f"the history in {where} belongs to the project {owners[0]}, and it is not clear whether {project} is the same "
            "project",
            hint=f"if they are the same, set {PROJECT_VARIABLE} to {owners[0]}; if not, {name_one}",
        )


def existing_area(project: Project, registered: Sequence[Project], *, where: str) -> str:
    """Return the storage area from which a project reads. Raises HistoryProblem if it has none."""
    require_identity(project, registered, where=where, writes=False)
    area = area_of(project, registered)
    if area is not None:
        return area
    entries = current(registered)
    known = ", ".join(dict.fromkeys(str(one) for one in entries))
    raise UnknownProject(
        f"the history in {where} has no project {project}; its projects are {known}",
        hint=f"after a rename, set {PROJECT_VARIABLE} to one of those; after a restore, run `history rebuild`; "
        "for a new project, import a result first",
    )


def _entry(data: bytes) -> Project:
    """Decode and validate one entry of the project registry. Raises HistoryProblem."""
    try:
        entry = decode(data, Project)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise HistoryProblem(f"the list of projects is damaged: {error}", hint="restore it from a backup") from error
    if not re.fullmatch(r"[a-z0-9_]{0,40}", entry.area):
        raise HistoryProblem(
            f"the history's list of projects contains the invalid storage area name {entry.area[:80]!r}",
            hint="restore the list from a backup",
        )
    return entry


class RemoteArea(Generic[_Whole]):
    """A view of one project's files in a store that several projects share."""

    def __init__(self, whole: _Whole, area: str) -> None:
        self._whole, self._prefix = whole, f"{AREAS}/{area}/"

    @property
    def where(self) -> str:
        return f"{self._whole.where}/{self._prefix[:-1]}"

    def names(self) -> frozenset[str]:
        return self._inside(self._whole.names())

    def read(self, name: str) -> bytes:
        return self._whole.read(self._prefix + name)

    def add(self, files: Mapping[str, bytes]) -> int:
        return self._whole.add({self._prefix + name: data for name, data in files.items()})

    def _inside(self, names: frozenset[str]) -> frozenset[str]:
        """Keep the names inside this project's area, with the area's prefix removed."""
        return frozenset(name.removeprefix(self._prefix) for name in names if name.startswith(self._prefix))


class StoreArea(RemoteArea[Store]):
    """A view of one project's files in a history's own artifact store, which also supports removing files."""

    def names(self, below: str = "") -> frozenset[str]:
        return self._inside(self._whole.names((self._prefix + below).rstrip("/")))

    def remove(self, name: str) -> None:
        self._whole.remove(self._prefix + name)
