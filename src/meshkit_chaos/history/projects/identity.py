"""The identity of projects, the part of a shared history that belongs to each, and which one is current.

A history has one *area* for each project, with its own tables and files. The first project gets the main area, which is where
earlier versions keep everything. So their records need no migration, and their runners never see another project's data.
"""

import hashlib
import os
import re
from collections.abc import Sequence
from itertools import chain
from pathlib import Path
from posixpath import normpath
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.git import directory_in_repository, git_output
from meshkit_chaos.scenario.project.lookup import current_project
from meshkit_chaos.scenario.yaml.parser import parse_yaml

MAIN_AREA: Final = ""
PROJECT_VARIABLE: Final = "MESHKIT_CHAOS_PROJECT"
_URL: Final = re.compile(r"(?:[a-z+]+://)?(?:[^/@]*@)?(?P<host>[^/:]+)(?::\d+(?=/))?[:/]+(?P<path>.*)", re.IGNORECASE)


class Project(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A project that uses a shared run history, identified by its ``name`` or its ``repository``, so either can change.

    Both may be empty. ``area``: the project's own part of the history, with separate tables and files; the first project gets
    the main area. ``by_operator``: the operator gave the main area to this project, which cancels the earlier entries of the
    main area. ``host``: the remote is a branch of the project's own repository, and so moves with it when the repository is
    renamed. ``remote_area``: the project's area in the remote that this history pulled from, if that is not the main area.
    """

    name: str = ""
    repository: str = ""
    area: str = MAIN_AREA
    by_operator: bool = False
    host: bool = False
    remote_area: str = ""
    folder: str = ""
    """The directory of the project file that gives the name, from the repository's root."""

    def __str__(self) -> str:
        return self.name or self.repository or "(no name)"


NO_PROJECT: Final = Project()
"""Opens the main area."""


def normalise_repository_url(url: str) -> str:
    """Reduce a git remote's URL to a form without credentials that is the same for HTTPS and SSH."""
    found = None if url.startswith(("/", ".", "file:")) else _URL.fullmatch(url)
    plain = f"{found['host']}/{found['path']}".lower() if found else url.removeprefix("file://")
    return plain.rstrip("/").removesuffix(".git")


def active_entries(registered: Sequence[Project]) -> list[Project]:
    """Return the entries in a shared history's list of projects that are still in force, newest first.

    When an operator gives the history's main part to a project, the earlier entries for that part are superseded.
    """
    named = max((index for index, one in enumerate(registered) if one.by_operator), default=0)
    return [one for index, one in enumerate(registered) if index >= named or one.area != MAIN_AREA][::-1]


def find_project_entry(project: Project, entries: Sequence[Project]) -> Project | None:
    """Return the registry entry that matches a project by name or repository, or None.

    An unnamed project can be selected by giving its repository as the name. A repository that has its own project keeps it
    even under the name of another repository's project, because a fork's older commits carry the original's name.
    """
    name = project.name.casefold()
    named = next((one for one in entries if name and name in (one.name.casefold(), one.repository.casefold())), None)
    entries = _without_neighbours(project, entries)
    same_repository = (one for one in entries if project.repository and one.repository == project.repository)
    same_path = (one for one in entries if project.repository and normpath(one.repository) == normpath(project.repository))
    own = next(chain(same_repository, same_path), None)
    if own and named and own.area != named.area and any(one.repository and one.area == named.area for one in entries):
        return own
    return named or own or next((one for one in entries if one.host and project.host), None)


def _without_neighbours(project: Project, entries: Sequence[Project]) -> list[Project]:
    """Drop the projects with another name in another directory. Entries from the project's own directory come first."""
    own = {one.area for one in entries if one.folder == project.folder or one.name.casefold() == project.name.casefold()}
    neighbours = {one.area for one in entries if one.folder and project.folder} - own
    return sorted((one for one in entries if one.area not in neighbours), key=lambda one: one.folder != project.folder)


def area_of(project: Project, registered: Sequence[Project]) -> str | None:
    """Return the name of a project's own part (area) of a shared history, given the registered projects.

    Returns None if it has none yet and the main part belongs to another project.
    """
    entries = active_entries(registered)
    if known := find_project_entry(project, entries):
        return known.area
    owners = (one for one in entries if one.area == MAIN_AREA)
    return None if any((one.name and project.name) or (one.repository and project.repository) for one in owners) else MAIN_AREA


def remote_area_of(project: Project, registered: Sequence[Project]) -> str:
    """Return the name of a project's own part (area) of the shared remote that this history pulled from.

    A CI job's own history holds one project, so only the remote shows that it is one of several.
    """
    known = find_project_entry(project, [one for one in active_entries(registered) if one.remote_area])
    return known.remote_area if known else MAIN_AREA


def entry_to_register(project: Project, registered: Sequence[Project]) -> Project | None:
    """Return the entry that a project must add to a shared history's list of projects before it writes, or None."""
    area = area_of(project, registered)
    named = find_project_entry(Project(name=project.name), active_entries(registered))
    if named is not None and named.area != area:  # the name must keep selecting the other project
        return None
    entry = structs.replace(project, area=new_area_name(project) if area is None else area)
    known = (structs.replace(one, by_operator=False) for one in active_entries(registered))
    return entry if (project.name or project.repository) and entry not in known else None


def new_area_name(project: Project) -> str:
    """Return a name for a project's new part of a shared history, valid as a directory and as a PostgreSQL schema."""
    text = (project.name or project.repository).casefold()
    readable = re.sub(r"[^a-z0-9]+", "_", text.rpartition("/")[2])[:20].strip("_") or "project"
    return f"{readable}_{hashlib.sha256(text.encode()).hexdigest()[:8]}"


PLACEHOLDER_NAME: Final = "the mesh"
"""The project name that ``notify init`` writes if it finds no better one. It does not identify a project."""


def detect_project(routes_project: str | None = None) -> Project:
    """Return the project whose part of a shared run history the current command uses.

    An environment variable can name it. Otherwise it is identified by the name in the project file or the routes file, and by
    the git remote ``origin``. ``routes_project`` is the name in the routes file, if the caller has already read it.
    """
    if name := os.environ.get(PROJECT_VARIABLE, "").strip():
        return Project(name=name)
    settings = current_project()
    name = settings.name or (routes_project if routes_project is not None else _read_project_name(settings.routes_file))
    repository = origin_repository(Path())
    folder = directory_in_repository(settings.folder) if settings.name and repository else ""
    return Project(name="" if name == PLACEHOLDER_NAME else name, repository=repository, folder=folder)


def origin_repository(folder: Path) -> str:
    """Return the repository name from the git remote ``origin`` in ``folder``, or an empty string."""
    return normalise_repository_url(git_output(folder, "config", "--get", "remote.origin.url"))


def _read_project_name(file: Path) -> str:
    """Return the ``project`` key of a notification routing file (chaos-notify.yaml), or an empty string.

    Only this key is read, so that a mistake elsewhere in the file does not change the project.
    """
    try:
        data = file.read_bytes()
    except OSError:
        return ""
    root = parse_yaml(data, path=str(file)).root
    name = root.data.get("project") if root is not None and isinstance(root.data, dict) else None
    return name.strip() if isinstance(name, str) else ""
