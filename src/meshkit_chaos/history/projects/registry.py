"""The registry of the projects that share an index or a remote, and the file stores for their areas."""

import re
from collections.abc import Iterator, Mapping, Sequence
from posixpath import normpath
from typing import Final

import msgspec
from sqlalchemy.engine import Connection

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.base.logs import logger
from meshkit_chaos.history.index import sql, tables
from meshkit_chaos.history.index import writes as index_locks_and_writes
from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.projects.identity import (
    MAIN_AREA,
    PROJECT_VARIABLE,
    Project,
    active_entries,
    area_of,
    entry_to_register,
    find_project_entry,
)
from meshkit_chaos.history.stores.folder import FileOrProblem, FileStore, Store, read_files, require_content
from meshkit_chaos.history.stores.git import GitBranchStore
from meshkit_chaos.slo.json_codec import decode, encode

AREAS_DIRECTORY: Final = "projects"
ENTRY_NAME: Final = re.compile(rf"{AREAS_DIRECTORY}/\d{{6}}\.json")


class UnknownProject(HistoryProblem):
    """The error for a history that exists, but has no data of this project."""


def projects_in_index(connection: Connection) -> list[Project]:
    """Return the projects that are registered in an index, in order of registration."""
    return [
        decode_project(text.encode()) for text in sql.fetch_column(connection, "SELECT project FROM projects ORDER BY position")
    ]


def register_in_index(database: Database, project: Project) -> list[Project]:
    """Register a project in the index unless it is known, and return all entries."""
    with database.writing() as connection:
        index_locks_and_writes.lock(connection, "projects")
        registered = projects_in_index(connection)
        entry = project if project.by_operator else entry_to_register(project, registered)
        if entry is not None:
            connection.execute(tables.projects.insert(), {"position": len(registered), "project": encode(entry).decode()})
            registered.append(entry)
    return registered


def projects_in_remote(remote: FileStore) -> list[Project]:
    """Return the projects that are registered in a remote, in order of registration."""
    entries = read_files(remote, sorted(filter(ENTRY_NAME.fullmatch, remote.names())))
    return [decode_project(require_content(content)) for _, content in entries]


def register_in_remote(remote: FileStore, project: Project) -> list[Project]:
    """Register a project in a remote unless it is known, and return all entries.

    Files are never replaced, so one of two concurrent writers gets the next number and the other retries.
    """
    while True:
        registered = projects_in_remote(remote)
        entry = project if project.by_operator else entry_to_register(project, registered)
        if entry is None:
            return registered
        if remote.add({f"{AREAS_DIRECTORY}/{len(registered):06d}.json": encode(entry)}):
            return [*registered, entry]
        if len(projects_in_remote(remote)) == len(registered):
            raise HistoryProblem(
                f"one of the numbered project files in {remote.where}/{AREAS_DIRECTORY} is missing",
                hint="restore the missing file",
            )


def require_identity(project: Project, registered: Sequence[Project], *, where: str, writes: bool) -> None:
    """Raise HistoryProblem if it is unclear whether this project is the one that owns a shared history's main part.

    ``where`` names the history in the message. ``writes``: the caller is about to write to it.
    """
    entries = active_entries(registered)
    _reject_renamed_fork(project, entries, where=where)
    owners = [one for one in entries if one.area == MAIN_AREA]
    if not owners or find_project_entry(project, entries) or area_of(project, registered) != MAIN_AREA:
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


def _reject_renamed_fork(project: Project, entries: Sequence[Project], *, where: str) -> None:
    """Raise HistoryProblem if a repository that joined another one's project has a new name.

    It is either a fork that wants to leave the project, or a project that has moved and is now renamed.
    """
    known = find_project_entry(project, entries)
    if not project.name or known is None or not known.name or find_project_entry(Project(name=project.name), entries):
        return
    first = next((one.repository for one in reversed(entries) if one.area == known.area and one.repository), "")
    if normpath(first) != normpath(known.repository) == normpath(project.repository):
        raise HistoryProblem(
            f"in the history in {where}, {project.repository} joined the project {known} of {first}, and it is not clear "
            f"whether {project} is still that project",
            hint=f"set {PROJECT_VARIABLE} in all jobs: to {project} if it is a separate project, such as a fork, or to {known} "
            "if it is the same one",
        )


def warn_about_namesake(project: Project, registered: Sequence[Project]) -> None:
    """Log a warning if a new repository uses the project of another one, because a fork inherits the project's name."""
    entries = active_entries(registered)
    namesakes = {one.repository for one in entries if project.name and one.name.casefold() == project.name.casefold()} - {""}
    if namesakes and project.repository and not find_project_entry(Project(repository=project.repository), entries):
        logger.warning(
            f"warning: {project.repository} shares the results of the project {project} of {min(namesakes)}; if it is a "
            "separate project, such as a fork, change `project` in chaos-notify.yaml, and use `history invalidate` in "
            f"{min(namesakes)} on any results that it has already stored there"
        )


def existing_area(project: Project, registered: Sequence[Project], *, where: str) -> str:
    """Return the name of the part (area) of a shared history from which a project reads.

    Raises HistoryProblem if it has none. ``where`` names the history in the message.
    """
    require_identity(project, registered, where=where, writes=False)
    area = area_of(project, registered)
    if area is not None:
        return area
    entries = active_entries(registered)
    known = ", ".join(dict.fromkeys(str(one) for one in entries))
    raise UnknownProject(
        f"the history in {where} has no project {project}; its projects are {known}",
        hint=f"after a rename, set {PROJECT_VARIABLE} to one of those; after a restore, run `history rebuild`; "
        "for a new project, import a result first",
    )


def decode_project(data: bytes) -> Project:
    """Decode and validate one entry of the project registry. Raises HistoryProblem."""
    try:
        entry = decode(data, Project)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise HistoryProblem(f"the list of projects is damaged: {error}", hint="run `meshkit-chaos history repair`") from error
    if not re.fullmatch(r"[a-z0-9_]{0,40}", entry.area):
        raise HistoryProblem(
            f"the history's list of projects contains the invalid storage area name {entry.area[:80]!r}",
            hint="restore the list from a backup",
        )
    return entry


class RemoteArea[StoreT: FileStore]:
    """A view of one project's files in a store that several projects share."""

    def __init__(self, store: StoreT, area: str) -> None:
        self._store, self._prefix = store, f"{AREAS_DIRECTORY}/{area}/"

    @property
    def where(self) -> str:
        """The location of this project's directory in the shared store, for messages."""
        return f"{self._store.where}/{self._prefix[:-1]}"

    def names(self) -> frozenset[str]:
        """Return the names of this project's files in the shared store."""
        return self._strip_prefix(self._store.names())

    def read(self, name: str) -> bytes:
        """Return the bytes of one of this project's files in the shared store."""
        return self._store.read(self._prefix + name)

    def read_many(self, names: Sequence[str]) -> Iterator[FileOrProblem]:
        """Yield the named files of this project in order."""
        for name, content in read_files(self._store, [self._prefix + name for name in names]):
            yield name.removeprefix(self._prefix), content

    def add(self, files: Mapping[str, bytes]) -> int:
        """Store the files that do not exist yet in this project's directory, and return how many were added."""
        return self._store.add({self._prefix + name: data for name, data in files.items()})

    def change(self, files: Mapping[str, bytes | None]) -> None:
        self._store.change({self._prefix + name: data for name, data in files.items()})

    def holds(self, name: str, data: bytes) -> bool:
        return self._store.holds(self._prefix + name, data)

    def deleted_names(self) -> frozenset[str]:
        """Return the records and announcements that someone deleted, which only a git branch shows."""
        return self._strip_prefix(self._store.deleted_names()) if isinstance(self._store, GitBranchStore) else frozenset()

    def _strip_prefix(self, names: frozenset[str]) -> frozenset[str]:
        """Keep the file names that are inside this project's directory of the shared store, with that prefix removed."""
        return frozenset(name.removeprefix(self._prefix) for name in names if name.startswith(self._prefix))


class StoreArea(RemoteArea[Store]):
    """A view of one project's files in a history's own artifact store."""

    def names(self, below: str = "") -> frozenset[str]:
        """Return the names of this project's stored files, or only of those in the subdirectory ``below``."""
        return self._strip_prefix(self._store.names((self._prefix + below).rstrip("/")))
