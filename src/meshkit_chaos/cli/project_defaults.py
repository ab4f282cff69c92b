"""Click callbacks that fill in options from the project file, unless the command line or a variable sets them."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from meshkit_chaos.errors import UsageError
from meshkit_chaos.history.linked_worktrees import with_history_folder
from meshkit_chaos.input_files import named_environment_file, read_document
from meshkit_chaos.project.lookup import current_project, default_environment, project_or_defaults, reading_project_at
from meshkit_chaos.project.settings import DEFAULT_REMOTE, PROJECT_FILE, ProjectSettings, is_remote

Callback = Callable[[click.Context, click.Parameter, Any], Any]


def from_project(choose: Callable[[ProjectSettings], object], *, needs_file: bool = True) -> Callback:
    """Return a callback that replaces a parameter's built-in default with the project's value, if that is not empty."""

    def fill_in(context: click.Context, parameter: click.Parameter, value: Any) -> Any:
        if is_given(context, parameter.name or "") or context.resilient_parsing:
            return value
        project = project_or_defaults() if context.command.name == "recover" else current_project()
        chosen = choose(project) if project.found or not needs_file else None
        return parameter.type_cast_value(context, chosen) if chosen else value

    return fill_in


def trust_ref(context: click.Context, parameter: click.Parameter, ref: str | None) -> str | None:
    """Read the project file from ``--policy-ref`` for the rest of the command.

    The root context is used because it is also closed if parsing fails.
    """
    del parameter
    if ref is not None:
        context.find_root().with_resource(reading_project_at(ref))
    return ref


def local_history(project: ProjectSettings) -> str:
    """Return the history that commands open: the project's own, or else the local copy of its remote."""
    location = _history_setting(project)
    return with_history_folder(project, location).resolve_location(location)


def _history_setting(project: ProjectSettings) -> str:
    return project.history if project.history and not is_remote(project.history) else "chaos-history"


def artifacts_location(project: ProjectSettings) -> str:
    """Return the project's artifacts location, unless another history was chosen, which has its own artifacts."""
    chosen = str(click.get_current_context().params.get("history", ""))
    if chosen == local_history(project):
        return with_history_folder(project, _history_setting(project)).resolve_location(project.artifacts)
    same_kind = chosen == project.resolve_location(_history_setting(project)) or chosen.startswith("postgres")
    return project.resolve_location(project.artifacts) if same_kind else ""


def require_remote(context: click.Context, parameter: click.Parameter, given: str | None) -> str | None:
    """Return the given remote, or else the project's. Raises UsageError if there is neither."""
    del parameter
    if given is not None or context.resilient_parsing:
        return given
    project = current_project()
    if not is_remote(project.history):
        raise UsageError(
            "REMOTE is missing", hint=f"pass a remote such as {DEFAULT_REMOTE}, or set `history` in {PROJECT_FILE}"
        )
    return project.resolve_location(project.history)


def require_build_environment(context: click.Context, parameter: click.Parameter, given: Path | None) -> Path | None:
    """Return the given environment file, or else the one in which the project's default scenario file runs."""
    if given is not None or context.resilient_parsing:
        return given
    project = current_project()
    file = project.scenario_file
    named = named_environment_file(file, read_document(file)) if project.found and file.is_file() else None
    if named is None and not project.environments:
        raise click.MissingParameter(ctx=context, param=parameter)
    return named or project.folder / project.environments[0]


def fallback_environment(project: ProjectSettings) -> str:
    """Return the default environment of the current command's scenario file."""
    given = click.get_current_context().params
    file = given.get("file") or next(iter(given.get("scenario_files", ())), None)
    return default_environment(project, file) if isinstance(file, Path) else ""


def is_given(context: click.Context, name: str) -> bool:
    """Return whether the command line or an environment variable sets a parameter."""
    sources = click.core.ParameterSource
    return context.get_parameter_source(name) in (sources.COMMANDLINE, sources.ENVIRONMENT)


SCENARIO_FILE = from_project(lambda project: project.scenario_file)
POLICY_FILE = from_project(lambda project: project.policy_file)
LISTED_POLICY_FILE = from_project(lambda project: project.policy and project.policy_file)
