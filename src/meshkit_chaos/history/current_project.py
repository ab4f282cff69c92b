"""Which project a command is about."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from meshkit_chaos.history.projects import PROJECT_VARIABLE, Project, repository_of

PLACEHOLDER: Final = "the mesh"
"""What ``notify init`` writes if it knows no better name. It does not tell projects apart."""
_ROUTES: Final = "chaos-notify.yaml"


def this_project(routes_project: str | None = None) -> Project:
    """The project named in the variable, or else the one of the routes file and of the git remote ``origin``."""
    if name := os.environ.get(PROJECT_VARIABLE, "").strip():
        return Project(name=name)
    name = routes_project if routes_project is not None else _name_in(Path(_ROUTES))
    return Project(name="" if name == PLACEHOLDER else name, repository=repository_in(Path()))


def repository_in(folder: Path) -> str:
    from meshkit_chaos.git import git_text  # noqa: PLC0415  # starts git

    return repository_of(git_text(folder, "config", "--get", "remote.origin.url"))


def _name_in(file: Path) -> str:
    """Only this one key is read, so a mistake elsewhere in the file does not change the project."""
    try:
        data = file.read_bytes()
    except OSError:
        return ""
    from meshkit_chaos.scenario.yaml_positions import compose  # noqa: PLC0415  # start-up time

    root = compose(data, path=str(file)).root
    name = root.data.get("project") if root is not None and isinstance(root.data, dict) else None
    return name.strip() if isinstance(name, str) else ""
