"""Options that several commands share, their defaults from the project file, and the parsers of their values."""

import json
import os
import re
import shutil
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.formatting import PLACEHOLDER
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import MASK
from meshkit_chaos.ci.jobs.variables import changed_variables
from meshkit_chaos.cli.escaping import escape_ci_commands_in_json
from meshkit_chaos.history.worktrees import with_history_folder
from meshkit_chaos.scenario.input_files import named_environment_file, read_document
from meshkit_chaos.scenario.project.lookup import current_project, default_environment, project_or_defaults, reading_project_at
from meshkit_chaos.scenario.project.settings import (
    DEFAULT_REMOTE,
    PROJECT_FILE,
    ProjectSettings,
    is_remote,
    parse_jobs,
)
from meshkit_chaos.slo.quantities import Duration

Callback = Callable[[click.Context, click.Parameter, Any], Any]


def from_project(choose: Callable[[ProjectSettings], object], *, needs_file: bool = True) -> Callback:
    """Return a callback that replaces a parameter's built-in default with the project's value, if that is not empty."""

    def fill_in(context: click.Context, parameter: click.Parameter, value: Any) -> Any:
        if is_given(context, parameter.name or "") or context.resilient_parsing:
            return value
        # These commands must clean up even if the project file is invalid. A CI job reports that itself.
        cleans_up = context.command.name == "recover" or (context.parent is not None and context.parent.command.name == "ci")
        project = project_or_defaults() if cleans_up else current_project()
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


FILE = click.option(
    "--file",
    "-f",
    "file",
    type=click.Path(path_type=Path),
    default=Path("chaos-scenarios.yaml"),
    callback=SCENARIO_FILE,
    show_default=True,
    help="The scenario file.",
)
JOBS = click.option(
    "--jobs",
    type=parse_jobs,
    default="1",
    metavar="N|auto",
    callback=from_project(lambda project: project.jobs),
    help="Have up to N runs in progress at once, if each deploys its own environment. `auto` starts another run while the "
    "machine has room.  [default: `jobs` in the project file, or 1]",
)
ENVIRONMENT = click.option(
    "--env",
    "environment",
    metavar="FILE|ID",
    callback=from_project(fallback_environment),
    help="Use this environment instead of the one named in the scenario file. Pass an environment file, or the id of a "
    "running environment.",
)
VARS = click.option(
    "--var",
    "given",
    metavar="KEY=VALUE",
    multiple=True,
    help="Set a variable that the environment file declares in `vars`. Can be repeated.",
)
SEED = click.option(
    "--seed",
    type=click.IntRange(0, 2**63 - 1),
    help="The seed for all random choices. It is printed and recorded, so that you can repeat a run.  [default: random]",
)
NIGHT = click.option(
    "--night",
    metavar="N",
    type=click.IntRange(0, 10**12),
    help="The sequence number of the nightly run, used instead of --seed. If N increases by one each night, the injection "
    "times of successive runs cover the scenario's `spread` window evenly.",
)
TAGS = click.option("--tag", "tags", metavar="TAG", multiple=True, help="Select only scenarios with this tag. Can be repeated.")
ALLOW = click.option(
    "--allow-commands",
    "allow",
    is_flag=True,
    envvar="MESHKIT_CHAOS_ALLOW_COMMANDS",
    show_envvar=True,
    help="Allow the commands in scenario and environment files to run. Without this option, they are listed and not run.",
)
_CONTEXT_VARIABLE = "MESHKIT_CHAOS_CONTEXT"


def _export_context(context: click.Context, parameter: click.Parameter, name: str | None) -> None:
    """Set the option's variable until the command ends, so that nested commands and the watchdog use the same cluster."""
    if name is None:
        return
    if not name.strip():
        raise click.BadParameter("expected the name of a kubeconfig context", context, parameter)
    context.find_root().with_resource(changed_variables({_CONTEXT_VARIABLE: name}))


CONTEXT = click.option(
    "--context",
    metavar="NAME",
    envvar=_CONTEXT_VARIABLE,
    show_envvar=True,
    expose_value=False,
    callback=_export_context,
    help="Use this kubeconfig context, instead of the `context` of a Kubernetes environment.",
)
ALLOW_WRITES = click.option(
    "--allow-writes",
    is_flag=True,
    envvar="MESHKIT_CHAOS_ALLOW_WRITES",
    show_envvar=True,
    help="Allow workloads, and checks with `writes: true`, to write to a system that meshkit-chaos did not deploy.",
)
ALLOW_LOAD = click.option(
    "--allow-load",
    is_flag=True,
    envvar="MESHKIT_CHAOS_ALLOW_LOAD",
    show_envvar=True,
    help="Allow request loads to send more than 100 requests a second to a system that meshkit-chaos did not deploy.",
)
ALLOW_CORDON = click.option(
    "--allow-cordon",
    is_flag=True,
    envvar="MESHKIT_CHAOS_ALLOW_CORDON",
    show_envvar=True,
    help="Allow drain-node and zone-outage to cordon Kubernetes nodes, which affects the scheduling of other workloads too.",
)
ALLOW_UPGRADE = click.option(
    "--allow-upgrade",
    is_flag=True,
    envvar="MESHKIT_CHAOS_ALLOW_UPGRADE",
    show_envvar=True,
    help="Allow the upgrade fault on a system that is already running. An upgrade may be irreversible.",
)
FORMAT = click.option(
    "--format", "form", type=click.Choice(["text", "json"]), default="text", show_default=True, help="The output format."
)


def parse_key_values(values: Sequence[str], *, option: str) -> dict[str, str]:
    """Parse ``KEY=VALUE`` arguments into a dict.

    Raises UsageError for any other syntax, and for a key that is given twice with different values.
    """
    parsed: dict[str, str] = {}
    for value in values:
        key, equals, text = value.partition("=")
        if not equals or not key.strip():
            shown = re.sub(r"(?s)(?<=\w[: ]).+", "…", value)  # a mistyped separator may be followed by a password
            raise UsageError(f"{option} {shown!r} is not KEY=VALUE", hint=f"for example, {option} version=1.4.2")
        if placeholder := PLACEHOLDER if text == PLACEHOLDER else next(iter(MASK.findall(text)), ""):
            raise UsageError(f"{option} {value!r} still has its placeholder", hint=f"replace {placeholder} with the real value")
        if parsed.get(key, text) != text:
            raise UsageError(f"{option} {key} is given twice, with different values")
        parsed[key] = text
    return parsed


def format_json(value: Any) -> str:
    """Format a value as indented JSON that is safe to print in a CI log."""
    return escape_ci_commands_in_json(json.dumps(value, indent=2, ensure_ascii=False))


def parse_nonnegative_duration(text: str | None, *, option: str) -> Duration:
    """Parse a duration option, which defaults to zero. Raises UsageError if it is invalid or negative."""
    value = parse_duration_option(text or "0s", option=option)
    if value < Duration(0):
        raise UsageError(f"{option} {text} is negative; expected a duration such as 10s")
    return value


def parse_duration_option(text: str, *, option: str) -> Duration:
    """Parse the duration given for a command-line option. Raises UsageError if it is invalid."""
    try:
        return Duration.parse(text)
    except ValueError as error:
        raise UsageError(f"{option}: {error}") from error


BUILT = click.option(
    "--built",
    type=click.Path(path_type=Path),
    help="Run the binaries that `meshkit-chaos native build` compiled. PATH is that command's --out directory. A binary whose "
    "SHA-256 has changed since the build is rejected.",
)


SOURCE = click.option(
    "--source",
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    help="The git checkout of the system under test.  [default: the checkout that contains the scenario file]",
)
ENVIRONMENT_FILE = click.option(
    "--env",
    "environment",
    type=click.Path(path_type=Path),
    callback=from_project(fallback_environment),
    help="Use this environment file instead of the one named in the scenario file.",
)
OUT = partial(
    click.option,
    "--out",
    type=click.Path(path_type=Path, file_okay=False),
    show_default=True,
    help="The directory for builds, runs and the result.",
)


def should_use_colour() -> bool:
    """Return whether stdout is a terminal that supports colour, and NO_COLOR is not set."""
    return sys.stdout.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"


def terminal_width() -> int:
    return shutil.get_terminal_size((100, 24)).columns


def print_or_discard(output: str | bytes) -> None:
    """Print on stdout. If it is closed, discard this and all later output, so that the exit code is not lost."""
    try:
        click.echo(output, nl=False)
    except OSError as error:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if not isinstance(error, BrokenPipeError):
            logger.warning(f"the output could not be printed: {error.strerror}")
