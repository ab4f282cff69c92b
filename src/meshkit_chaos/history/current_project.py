"""Determine the current project, which selects the part of a shared history that a command uses."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from meshkit_chaos.git import directory_in_repository, git_output
from meshkit_chaos.history.project_identity_and_namespaces import PROJECT_VARIABLE, Project, normalise_repository_url
from meshkit_chaos.project.lookup import current_project
from meshkit_chaos.yaml_loading.strict_node_parser import parse_yaml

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
