"""Lint files of any type. The keys or the name of a file determine its type."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import DocumentError, Problem, UsageError
from meshkit_chaos.input_files import MODULES, OVERRIDES, POLICY, ROUTES, SCENARIOS, TESTS, labels_beside, read_document
from meshkit_chaos.logs import logger
from meshkit_chaos.scenario.load import load_environment, load_scenarios
from meshkit_chaos.scenario.yaml_positions import compose
from meshkit_chaos.text_files import plain_utf8

if TYPE_CHECKING:
    from meshkit_chaos.scenario.environment import EnvironmentDescription
    from meshkit_chaos.scenario.exported import Exported
    from meshkit_chaos.scenario.model import ScenarioFile
    from meshkit_chaos.scenario.refusal import Refuse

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
    from meshkit_chaos.environments.refusing import refusals_there  # noqa: PLC0415  # start-up time

    linting = _Linting(place=_document_of(environment), exported=exported, refuse=refusals_there)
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
    """A mesh whose pages are asked for need not be one that scenarios run in: what it lacks for that is a warning."""
    return [dataclasses.replace(one, severity="warning") if one.rule == "MC134" else one for one in problems]


def _usual() -> tuple[Path, ...]:
    tests = Path(TESTS)
    return (Path(SCENARIOS), tests) if tests.is_file() else (Path(SCENARIOS),)


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class _Linting:
    """What documents are checked against: another environment than their own, what is exported, and what can be planned."""

    place: Path | None
    exported: Exported | None
    refuse: Refuse | None = None


def _document_of(environment: str | None) -> Path | None:
    """The document of an environment; of one that is up, the one that it was made from."""
    if environment is None or Path(environment).exists():
        return Path(environment) if environment else None
    from meshkit_chaos.environments.registry import environment_folder, registered  # noqa: PLC0415  # start-up time
    from meshkit_chaos.environments.state import load_state  # noqa: PLC0415  # start-up time

    state = load_state(environment_folder(environment)) if environment in registered() else None
    return Path(state.description.path) if state is not None else Path(environment)


def _exported(exposition: Path | None, live: str | None, target: str | None) -> Exported | None:
    given = [
        name for name, value in (("--exposition", exposition), ("--live", live), ("--target", target)) if value is not None
    ]
    if len(given) > 1:
        raise UsageError(f"{' and '.join(given)} cannot be used together", hint="use only one of them")
    if not given:
        return None
    from meshkit_chaos.authoring.metric_pages import fetched_page, saved_page, target_pages  # noqa: PLC0415  # only asked for here

    if target is not None:
        return target_pages(target)
    return saved_page(exposition) if exposition is not None else fetched_page(str(live))


def _foreign(data: bytes) -> str:
    """What else a file is that `*.yaml` found. Told by its lines: other tools allow YAML that our documents do not."""
    keys = set(re.findall(rb"^(\w+):", plain_utf8(data), re.MULTILINE))
    return "" if keys & _OWN_KEYS else next((what for key, what in _FOREIGN_KEYS.items() if key in keys), "")


def _lint_one(file: Path, data: bytes, linting: _Linting, sources: dict[str, bytes]) -> tuple[Problem, ...]:
    sources[str(file)] = data
    if file.name == MODULES:
        return _lint_modules(file, data)
    keys = _keys(file, data)
    if keys & {"requirements", "overrides"} or file.name in (POLICY, OVERRIDES):
        return _lint_gate(file, data)
    if "routes" in keys or file.name == ROUTES:
        from meshkit_chaos.deliver.load import load_routing  # noqa: PLC0415  # only for routes

        return load_routing(data, path=str(file), labels=labels_beside(file)).problems
    if "clusters" in keys:
        from meshkit_chaos.pipelines.matrix import load_matrix  # noqa: PLC0415  # only for clusters

        return load_matrix(data, path=str(file)).problems
    if "tests" in keys:
        return _lint_tests(file, data, linting, sources)
    if keys & _ENVIRONMENT_KEYS:
        return load_environment(data, path=str(file)).problems
    return _lint_scenarios(file, data, linting, sources)[0]


def _keys(file: Path, data: bytes) -> frozenset[str]:
    """The keys of the document, however they are written: they tell what kind it is. None where it cannot be read at all."""
    root = compose(data, path=str(file)).root
    return frozenset(root.keys or ()) if root is not None else frozenset()


def _lint_modules(file: Path, data: bytes) -> tuple[Problem, ...]:
    from meshkit_chaos.culprit.changed_modules import read_table  # noqa: PLC0415  # only for this table

    labels = labels_beside(file)
    try:
        read_table(data, path=str(file), modules=labels.modules if labels else None)
    except DocumentError as error:
        return error.problems
    return ()


def _lint_gate(file: Path, data: bytes) -> tuple[Problem, ...]:
    """Problems of a gate's policy, or of its overrides: told apart by their keys, or by the usual names."""
    from meshkit_chaos.gate.load import load_overrides, load_policy  # noqa: PLC0415  # only for the gate's documents

    keys = _keys(file, data)
    if "overrides" in keys or (file.name == OVERRIDES and "requirements" not in keys):
        return load_overrides(data, path=str(file), now=SystemClock().wall_ns()).problems
    return load_policy(data, path=str(file), labels=labels_beside(file)).problems


def _lint_scenarios(
    file: Path, data: bytes, linting: _Linting, sources: dict[str, bytes]
) -> tuple[tuple[Problem, ...], ScenarioFile | None, EnvironmentDescription | None]:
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
        from meshkit_chaos.authoring.metric_pages import described_page  # noqa: PLC0415  # only where a page is named

        exported = described_page(described.value)
    checked = load_scenarios(data, path=str(file), environment=described.value, exported=exported, refuse=linting.refuse)
    return (*described.problems, *checked.problems), checked.value, described.value


def _lint_tests(file: Path, data: bytes, linting: _Linting, sources: dict[str, bytes]) -> tuple[Problem, ...]:
    """Problems of a test document and, because its tests are about them, of the documents that it names."""
    from meshkit_chaos.scenario.load_tests import load_tests  # noqa: PLC0415  # only for test documents

    alone = load_tests(data, path=str(file))
    if alone.value is None:
        return alone.problems
    about = file.parent / alone.value.scenarios
    own = file.parent / alone.value.environment if alone.value.environment else None
    sources[str(about)] = read_document(about)
    # In a world every fault can be staged: an environment that is named for tests only has no lever to lack.
    here = dataclasses.replace(linting, place=linting.place or own, refuse=None if own else linting.refuse)
    problems, scenarios, described = _lint_scenarios(about, sources[str(about)], here, sources)
    return (*problems, *load_tests(data, path=str(file), scenarios=scenarios, environment=described).problems)
