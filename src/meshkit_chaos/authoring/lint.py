"""Lint files of any type. The keys or the name of a file determine its type.

The gate, the notification channels and the HTTP client are imported only for files that need them. Together they would almost
double the time that it takes to lint a scenario file.
"""

import dataclasses
import re
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import DocumentError, Problem, UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import without_password
from meshkit_chaos.environments.feasibility import find_static_rejections
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.state import load_state
from meshkit_chaos.scenario.affected import parse_module_table
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import (
    MODULES,
    OVERRIDES,
    POLICY,
    ROUTES,
    load_sibling_labels,
    parse_scenarios,
    read_document,
    read_environment_sources,
)
from meshkit_chaos.scenario.lint.exported_series import ExportedSeries
from meshkit_chaos.scenario.loading import lint_environment, load_environment
from meshkit_chaos.scenario.model import RejectionFinder, ScenarioFile
from meshkit_chaos.scenario.project.clusters import load_matrix
from meshkit_chaos.scenario.project.loader import load_project
from meshkit_chaos.scenario.project.lookup import current_project, project_or_defaults
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings
from meshkit_chaos.scenario.testing.loading import load_tests
from meshkit_chaos.scenario.yaml.parser import parse_yaml
lazy from meshkit_chaos.authoring import exported_metrics as loader
lazy from meshkit_chaos.authoring.exported_metrics import read_configured_metrics
lazy from meshkit_chaos.authoring.policy_lint import lint_policy_objectives
lazy from meshkit_chaos.gate.policy.loader import load_overrides, load_policy
lazy from meshkit_chaos.notify.routes.loader import load_routing

_ENVIRONMENT_KEYS: Final = frozenset({"members", "command", "ports", "joined", "roles"})
_INHERITANCE_KEYS: Final = frozenset({"extends", "abstract"})
_FOREIGN_KEYS: Final = {
    b"services": "a compose file",
    b"apiVersion": "a Kubernetes manifest",
    b"groups": "a Prometheus rule file, which an indicator can name under `rules`",
}
_OWN_KEYS: Final = frozenset({b"scenarios", b"members", b"tests", b"routes", b"requirements", b"overrides", b"clusters"})


def lint_files(
    files: Sequence[Path], *, environment: str | None, exposition: Path | None, live: str | None, target: bool
) -> tuple[list[Problem], dict[str, bytes]]:
    """Lint the files, and return their problems and the content of every file that was read, by path.

    PromQL queries are checked against the metrics in a saved file (``exposition``), at a URL (``live``), or of the
    environment's members (if ``target`` is set).
    """
    problems: list[Problem] = []
    sources: dict[str, bytes] = {}
    exported = _load_exported_metrics(exposition, live, environment if target else None)
    context = _LintContext(
        environment_file=_resolve_environment_file(environment), exported=exported, check_plan=find_static_rejections
    )
    if target and environment is None:
        raise UsageError("--target needs an environment whose members it can query", hint="add --env ENV")
    for file in files or _find_default_files():
        data = read_document(file)
        if file_type := _detect_foreign_file_type(data):
            logger.warning(f"{file} is {file_type}: skipped")
        else:
            problems += _lint_file(file, data, context, sources)
    if not sources:
        raise UsageError("none of the files is a meshkit-chaos file", hint="pass a scenario file or an environment file")
    problems = list(dict.fromkeys(_downgrade_cannot_run_errors(problems) if target else problems))
    return problems, sources


def summarize_lint(problems: list[Problem], sources: dict[str, bytes]) -> int:
    """Log the numbers of files, errors and warnings, and return the exit code."""
    errors = sum(problem.severity == "error" for problem in problems)
    counts = {"file": len(sources), "error": errors, "warning": len(problems) - errors}
    logger.info(", ".join(format_count(count, noun) for noun, count in counts.items()))
    return DocumentError.exit_code if errors else 0


def _downgrade_cannot_run_errors(problems: list[Problem]) -> list[Problem]:
    """Downgrade MC134 (the scenario cannot run in this environment) to a warning.

    An environment that is only queried for its metrics need not be able to run the scenarios.
    """
    return [dataclasses.replace(problem, severity="warning") if problem.rule == "MC134" else problem for problem in problems]


def _find_default_files() -> tuple[Path, ...]:
    """Return the files to lint by default: all files of the project, or else the standard scenario file and its tests."""
    try:
        project = current_project()
    except DocumentError as error:
        return (Path(error.problems[0].path),)
    return _find_project_files(project)


def _find_project_files(project: ProjectSettings) -> tuple[Path, ...]:
    """Return the files that a project lists, and those with standard names that exist."""
    standard = (project.folder / PROJECT_FILE, project.policy_file, project.overrides_file, project.folder / MODULES)
    optional = (*project.test_files, *(standard if project.found else ()))
    return tuple(dict.fromkeys((*project.listed_files, *filter(Path.is_file, optional))))


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class _LintContext:
    """The inputs that the linter checks scenario files against.

    ``environment_file`` overrides the environment that a file names, ``exported`` holds the metrics that exist, and
    ``check_plan`` finds reasons why a scenario cannot run in the environment.
    """

    environment_file: Path | None
    exported: ExportedSeries | None
    check_plan: RejectionFinder | None = None


def _resolve_environment_file(environment: str | None) -> Path | None:
    """Return the path of an environment's file, given that path or the id of a running environment."""
    if environment is None or Path(environment).exists():
        return Path(environment) if environment else None
    state = load_state(environment_folder(environment)) if environment in list_environment_ids() else None
    return Path(state.description.path) if state is not None else Path(environment)


def _load_exported_metrics(exposition: Path | None, live: str | None, target: str | None) -> ExportedSeries | None:
    """Load metrics from a saved file, a live URL or an environment's members. Return None if no source is given.

    Raises UsageError if more than one source is given.
    """
    given = [
        name for name, value in (("--exposition", exposition), ("--live", live), ("--target", target)) if value is not None
    ]
    if len(given) > 1:
        raise UsageError(f"{' and '.join(given)} cannot be used together", hint="use only one of them")
    if not given:
        return None
    if target is not None:
        return loader.fetch_member_metrics(target)
    return loader.read_saved_metrics(exposition) if exposition is not None else loader.fetch_metrics(str(live))


def _detect_foreign_file_type(data: bytes) -> str:
    """Describe a YAML file that belongs to another tool, such as "a compose file". Return "" for any other file.

    The keys are found with a regular expression, because other tools allow YAML that this tool's parser rejects.
    """
    keys = set(re.findall(rb"^(\w+):", plain_utf8(data), re.MULTILINE))
    return "" if keys & _OWN_KEYS else next((file_type for key, file_type in _FOREIGN_KEYS.items() if key in keys), "")


def _lint_file(file: Path, data: bytes, context: _LintContext, sources: dict[str, bytes]) -> tuple[Problem, ...]:
    """Detect the type of one file and return its lint problems. Every file that is read is added to ``sources``."""
    sources[str(file)] = data
    if file.name == PROJECT_FILE:
        sources[str(file)] = without_password(plain_utf8(data).decode(errors="replace")).encode()
        return load_project(data, path=str(file)).problems
    if file.name == MODULES:
        return _lint_module_table(file, data)
    keys = _read_top_level_keys(file, data)
    if keys & {"requirements", "overrides"} or file.name in (POLICY, OVERRIDES):
        return _lint_gate_file(file, data)
    if "routes" in keys or file.name == ROUTES:
        name = project_or_defaults(file.parent).name
        return load_routing(data, path=str(file), labels=load_sibling_labels(file), project=name).problems
    if "clusters" in keys:
        return load_matrix(data, path=str(file)).problems
    if "tests" in keys:
        return _lint_tests(file, data, context, sources)
    if keys & _ENVIRONMENT_KEYS or (keys & _INHERITANCE_KEYS and "scenarios" not in keys):
        sources |= read_environment_sources(file) if "extends" in keys else {}
        return lint_environment(data, path=str(file), read_base=sources.get)
    return _lint_scenarios(file, data, context, sources)[0]


def _read_top_level_keys(file: Path, data: bytes) -> frozenset[str]:
    """Return the top-level keys of a YAML file, which determine its type. The set is empty if it cannot be parsed."""
    root = parse_yaml(data, path=str(file)).root
    return frozenset(root.keys or ()) if root is not None else frozenset()


def _lint_module_table(file: Path, data: bytes) -> tuple[Problem, ...]:
    labels = load_sibling_labels(file)
    try:
        parse_module_table(data, path=str(file), modules=labels.modules if labels else None)
    except DocumentError as error:
        return error.problems
    return ()


def _lint_gate_file(file: Path, data: bytes) -> tuple[Problem, ...]:
    """Return the problems of a gate policy or an overrides file, which are distinguished by their keys or names."""
    keys = _read_top_level_keys(file, data)
    if "overrides" in keys or (file.name == OVERRIDES and "requirements" not in keys):
        return load_overrides(data, path=str(file), now=SystemClock().wall_ns()).problems
    project = project_or_defaults(file.parent)
    lint = partial(lint_policy_objectives, project)
    return load_policy(data, path=str(file), labels=load_sibling_labels(file), project=project, lint=lint).problems


def _lint_scenarios(
    file: Path, data: bytes, context: _LintContext, sources: dict[str, bytes]
) -> tuple[tuple[Problem, ...], ScenarioFile | None, EnvironmentDescription | None]:
    """Lint a scenario file and its environment, and return the problems, the scenarios and the environment.

    Every file that is read is added to ``sources``.
    """
    standalone = parse_scenarios(data, path=str(file))
    named = standalone.value.environment if standalone.value else None
    environment_file = context.environment_file or (file.parent / named if named else None)
    exported = context.exported
    if environment_file is None:
        standalone = parse_scenarios(data, path=str(file), exported=exported) if exported is not None else standalone
        return standalone.problems, standalone.value, None
    sources |= read_environment_sources(environment_file)
    environment = load_environment(sources[str(environment_file)], path=str(environment_file), read_base=sources.get)
    if (
        exported is None
        and environment.value is not None
        and environment.value.metrics
        and environment.value.metrics.exposition
    ):
        exported = read_configured_metrics(environment.value)
    checked = parse_scenarios(
        data, path=str(file), environment=environment.value, exported=exported, find_rejections=context.check_plan
    )
    return (*environment.problems, *checked.problems), checked.value, environment.value


def _lint_tests(file: Path, data: bytes, context: _LintContext, sources: dict[str, bytes]) -> tuple[Problem, ...]:
    """Return the problems of a test file, and of the scenario and environment files that it refers to."""
    standalone = load_tests(data, path=str(file))
    if standalone.value is None:
        return standalone.problems
    scenario_path = file.parent / standalone.value.scenarios
    environment_path = file.parent / standalone.value.environment if standalone.value.environment else None
    sources[str(scenario_path)] = read_document(scenario_path)
    # A simulation supports every fault, so an environment that is only used for tests needs no actions.
    test_context = dataclasses.replace(
        context,
        environment_file=context.environment_file or environment_path,
        check_plan=None if environment_path else context.check_plan,
    )
    problems, scenarios, description = _lint_scenarios(scenario_path, sources[str(scenario_path)], test_context, sources)
    return (*problems, *load_tests(data, path=str(file), scenarios=scenarios, environment=description).problems)
