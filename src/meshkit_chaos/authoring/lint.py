"""Lint files of any type. The keys or the name of a file determine its type."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.config.yaml_nodes import parse_yaml
from meshkit_chaos.errors import DocumentError, Problem, UsageError
from meshkit_chaos.input_files import MODULES, OVERRIDES, POLICY, ROUTES, SCENARIOS, TESTS, labels_beside, read_document
from meshkit_chaos.logs import logger
from meshkit_chaos.scenario.load import load_environment, load_scenarios
from meshkit_chaos.text_files import plain_utf8

if TYPE_CHECKING:
    from meshkit_chaos.scenario.environment import EnvironmentDescription
    from meshkit_chaos.scenario.lint.exported_metrics import ExportedSeries
    from meshkit_chaos.scenario.model import ScenarioFile
    from meshkit_chaos.scenario.plan_rejection import RejectionFinder

_ENVIRONMENT_KEYS: Final = frozenset({"members", "command", "ports", "joined", "roles"})
_FOREIGN_KEYS: Final = {b"services": "a compose file", b"apiVersion": "a Kubernetes manifest"}
_OWN_KEYS: Final = frozenset({b"scenarios", b"members", b"tests", b"routes", b"requirements", b"overrides", b"clusters"})


def lint_files(
    files: Sequence[Path], *, environment: str | None, exposition: Path | None, live: str | None, target: bool
) -> tuple[list[Problem], dict[str, bytes]]:
    """Lint the files, and return their problems and the content of every file that was read, by path.

    Queries are checked against a saved metrics page (``exposition``), a URL (``live``) or the members (``target``).
    """
    problems: list[Problem] = []
    sources: dict[str, bytes] = {}
    exported = _exported(exposition, live, environment if target else None)
    from meshkit_chaos.environments.static_rejections import find_static_rejections  # noqa: PLC0415  # start-up time

    linting = _Linting(place=_document_of(environment), exported=exported, refuse=find_static_rejections)
    if target and environment is None:
        raise UsageError("--target needs an environment whose members it can query", hint="add --env ENV")
    for file in files or _usual():
        data = read_document(file)
        if what := _foreign(data):
            logger.warning(f"{file} is {what}: skipped")
        else:
            problems += _lint_one(file, data, linting, sources)
    if not sources:
        raise UsageError("none of the files is a meshkit-chaos file", hint="pass a scenario file or an environment file")
    problems = list(dict.fromkeys(_only_asked(problems) if target else problems))
    return problems, sources


def _only_asked(problems: list[Problem]) -> list[Problem]:
    """Downgrade MC134 (the scenario cannot run in this environment) to a warning.

    An environment that is only queried for its metrics need not be able to run the scenarios.
    """
    return [dataclasses.replace(one, severity="warning") if one.rule == "MC134" else one for one in problems]


def _usual() -> tuple[Path, ...]:
    """Return the files to lint by default: the standard scenario file, and its test file if that exists."""
    tests = Path(TESTS)
    return (Path(SCENARIOS), tests) if tests.is_file() else (Path(SCENARIOS),)


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class _Linting:
    """What files are checked against: an overriding environment file, the exported metrics, and a check of the plan."""

    place: Path | None
    exported: ExportedSeries | None
    refuse: RejectionFinder | None = None


def _document_of(environment: str | None) -> Path | None:
    """Return the path of an environment's file, given that path or the id of a running environment."""
    if environment is None or Path(environment).exists():
        return Path(environment) if environment else None
    from meshkit_chaos.environments.registry import environment_folder, list_environment_ids  # noqa: PLC0415  # start-up time
    from meshkit_chaos.environments.state import load_state  # noqa: PLC0415  # start-up time

    state = load_state(environment_folder(environment)) if environment in list_environment_ids() else None
    return Path(state.description.path) if state is not None else Path(environment)


def _exported(exposition: Path | None, live: str | None, target: str | None) -> ExportedSeries | None:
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
    from meshkit_chaos.authoring.exported_metrics import fetched_page, saved_page, target_pages  # noqa: PLC0415  # start-up time

    if target is not None:
        return target_pages(target)
    return saved_page(exposition) if exposition is not None else fetched_page(str(live))


def _foreign(data: bytes) -> str:
    """Describe a YAML file that belongs to another tool, such as "a compose file". Return "" for any other file.

    The keys are found with a regular expression, because other tools allow YAML that this tool's parser rejects.
    """
    keys = set(re.findall(rb"^(\w+):", plain_utf8(data), re.MULTILINE))
    return "" if keys & _OWN_KEYS else next((what for key, what in _FOREIGN_KEYS.items() if key in keys), "")


def _lint_one(file: Path, data: bytes, linting: _Linting, sources: dict[str, bytes]) -> tuple[Problem, ...]:
    """Detect the type of one file and return its lint problems. Every file that is read is added to ``sources``."""
    sources[str(file)] = data
    if file.name == MODULES:
        return _lint_modules(file, data)
    keys = _keys(file, data)
    if keys & {"requirements", "overrides"} or file.name in (POLICY, OVERRIDES):
        return _lint_gate(file, data)
    if "routes" in keys or file.name == ROUTES:
        from meshkit_chaos.notify.routes_loader import load_routing  # noqa: PLC0415  # start-up time

        return load_routing(data, path=str(file), labels=labels_beside(file)).problems
    if "clusters" in keys:
        from meshkit_chaos.pipelines.cluster_matrix import load_matrix  # noqa: PLC0415  # start-up time

        return load_matrix(data, path=str(file)).problems
    if "tests" in keys:
        return _lint_tests(file, data, linting, sources)
    if keys & _ENVIRONMENT_KEYS:
        return load_environment(data, path=str(file)).problems
    return _lint_scenarios(file, data, linting, sources)[0]


def _keys(file: Path, data: bytes) -> frozenset[str]:
    """Return the top-level keys of a YAML file, which determine its type. The set is empty if it cannot be parsed."""
    root = parse_yaml(data, path=str(file)).root
    return frozenset(root.keys or ()) if root is not None else frozenset()


def _lint_modules(file: Path, data: bytes) -> tuple[Problem, ...]:
    """Return the problems of the file that maps source files to scenarios."""
    from meshkit_chaos.bisect.affected_scenarios import parse_module_table  # noqa: PLC0415  # start-up time

    labels = labels_beside(file)
    try:
        parse_module_table(data, path=str(file), modules=labels.modules if labels else None)
    except DocumentError as error:
        return error.problems
    return ()


def _lint_gate(file: Path, data: bytes) -> tuple[Problem, ...]:
    """Return the problems of a gate policy or an overrides file, which are distinguished by their keys or names."""
    from meshkit_chaos.gate.policy_loader import load_overrides, load_policy  # noqa: PLC0415  # start-up time

    keys = _keys(file, data)
    if "overrides" in keys or (file.name == OVERRIDES and "requirements" not in keys):
        return load_overrides(data, path=str(file), now=SystemClock().wall_ns()).problems
    return load_policy(data, path=str(file), labels=labels_beside(file)).problems


def _lint_scenarios(
    file: Path, data: bytes, linting: _Linting, sources: dict[str, bytes]
) -> tuple[tuple[Problem, ...], ScenarioFile | None, EnvironmentDescription | None]:
    """Lint a scenario file and its environment, and return the problems, the scenarios and the environment.

    Every file that is read is added to ``sources``.
    """
    alone = load_scenarios(data, path=str(file))
    named = alone.value.environment if alone.value else None
    place = linting.place or (file.parent / named if named else None)
    exported = linting.exported
    if place is None:
        alone = load_scenarios(data, path=str(file), exported=exported) if exported is not None else alone
        return alone.problems, alone.value, None
    sources[str(place)] = read_document(place)
    described = load_environment(sources[str(place)], path=str(place))
    if exported is None and described.value is not None and described.value.metrics and described.value.metrics.exposition:
        from meshkit_chaos.authoring.exported_metrics import described_page  # noqa: PLC0415  # start-up time

        exported = described_page(described.value)
    checked = load_scenarios(
        data, path=str(file), environment=described.value, exported=exported, find_rejections=linting.refuse
    )
    return (*described.problems, *checked.problems), checked.value, described.value


def _lint_tests(file: Path, data: bytes, linting: _Linting, sources: dict[str, bytes]) -> tuple[Problem, ...]:
    """Return the problems of a test file, and of the scenario and environment files that it refers to."""
    from meshkit_chaos.scenario.load_tests import load_tests  # noqa: PLC0415  # start-up time

    alone = load_tests(data, path=str(file))
    if alone.value is None:
        return alone.problems
    about = file.parent / alone.value.scenarios
    own = file.parent / alone.value.environment if alone.value.environment else None
    sources[str(about)] = read_document(about)
    # A simulation supports every fault, so an environment that is only used for tests needs no actions.
    here = dataclasses.replace(linting, place=linting.place or own, refuse=None if own else linting.refuse)
    problems, scenarios, described = _lint_scenarios(about, sources[str(about)], here, sources)
    return (*problems, *load_tests(data, path=str(file), scenarios=scenarios, environment=described).problems)
