"""The loaders of scenario files and environment files.

Each takes a file's bytes and the path to show in messages. It returns the frozen value with any warnings, or all problems at
once. The caller reads the file.
"""

from __future__ import annotations

import hashlib
from typing import Any

from msgspec import Struct
from pydantic_core import ValidationError

from meshkit_chaos.errors import Problem
from meshkit_chaos.scenario.admission import Loaded, admitted, loaded, without_echoes
from meshkit_chaos.scenario.build import Draft, built_scenario
from meshkit_chaos.scenario.build_environment import built_environment
from meshkit_chaos.scenario.build_indicators import Surroundings, measured_indicators
from meshkit_chaos.scenario.environment import EnvironmentDescription, Metrics
from meshkit_chaos.scenario.exported import Exported
from meshkit_chaos.scenario.filling import usual
from meshkit_chaos.scenario.findings import At, Findings
from meshkit_chaos.scenario.grammar import DefaultsText, ScenariosText
from meshkit_chaos.scenario.grammar_problems import grammar_problems, refusals
from meshkit_chaos.scenario.grammar_shape import Place
from meshkit_chaos.scenario.kinds.choosing import grammar_for
from meshkit_chaos.scenario.lint import lint_plans, lint_scenarios, lint_unused
from meshkit_chaos.scenario.model import ScenarioFile
from meshkit_chaos.scenario.refusal import Refuse
from meshkit_chaos.scenario.yaml_positions import Node, compose
from meshkit_chaos.slo import Duration, Indicator

__all__ = ["Loaded", "load_environment", "load_scenarios"]


def load_scenarios(
    data: bytes,
    *,
    path: str,
    environment: EnvironmentDescription | None = None,
    round_every: Duration | None = None,
    exported: Exported | None = None,
    refuse: Refuse | None = None,
) -> Loaded[ScenarioFile]:
    """Parse, validate and lint a scenario file. Checks that need an environment run only if one is given.

    ``round_every`` is the scrape interval, by default the environment's or 200ms. Queries are checked against ``exported``, the
    series that a target exports. ``find_rejections`` finds reasons why a scenario cannot be planned, and is called only if
    there are no other errors.
    """
    composed = compose(data, path=path)
    if composed.root is None:
        return loaded(None, composed.problems)
    read = _admitted_scenarios(composed.root, path=path)
    findings = Findings(path, composed.root)
    drafts: list[Draft] = []
    indicators: tuple[Indicator, ...] = ()
    if read.text is not None:
        metrics = environment.metrics if environment is not None else None
        every = round_every or (metrics.every if metrics is not None else usual(Metrics.every))
        around = Surroundings(environment=environment, round_every=every, exported=exported)
        drafts, indicators = _linted(read, findings, around)
    right = not any(found.severity == "error" for found in (*composed.problems, *read.problems, *findings.problems))
    if refuse is not None and environment is not None and right:
        lint_plans(drafts, environment, refuse)
    problems = without_echoes(composed, (*read.problems, *findings.problems))
    scenarios = tuple(draft.scenario for draft in drafts)
    named = read.text.environment if read.text is not None else None
    written = (read.text.indicators if read.text is not None else None) or {}
    value = ScenarioFile(
        path=path,
        digest=hashlib.sha256(data).hexdigest(),
        environment=named,
        scenarios=scenarios,
        was={draft.scenario.id: draft.text.was for draft in drafts if draft.text.was},
        indicators=indicators,
        good_when_down=tuple(name for name, text in written.items() if text.good_when_down),
    )
    return loaded(value, problems)


def load_environment(data: bytes, *, path: str) -> Loaded[EnvironmentDescription]:
    """Parse, validate and lint an environment file."""
    composed = compose(data, path=path)
    if composed.root is None:
        return loaded(None, composed.problems)
    findings = Findings(path, composed.root)
    if (chosen := grammar_for(composed.root.data, At(findings, ()))) is None:
        return loaded(None, findings.problems)
    grammar, written = chosen
    text, problems = admitted(grammar, written, root=composed.root, path=path)
    value = None
    if text is not None:
        value = built_environment(text, at=At(findings, ()), path=path, digest=hashlib.sha256(data).hexdigest())
    return loaded(value, without_echoes(composed, (*problems, *findings.problems)))


class _Read(Struct, frozen=True, kw_only=True):
    """The parts of a scenario file that passed validation, and the problems of the rest.

    ``positions`` holds the original index of each valid scenario. ``broken`` names the invalid indicators, or is None if their
    names are unknown. ``defaults_broken`` means that the defaults were dropped because they are invalid.
    """

    text: ScenariosText | None
    problems: tuple[Problem, ...]
    positions: tuple[int, ...] = ()
    broken: frozenset[str] | None = frozenset()
    defaults_broken: bool = False


def _admitted_scenarios(root: Node, *, path: str) -> _Read:
    """Validate a scenario file. If that fails, validate it again without the invalid parts."""
    try:
        text = ScenariosText.model_validate(root.data)
    except ValidationError as error:
        found = refusals(error)
        problems = tuple(grammar_problems(found, model=ScenariosText, root=root, path=path))
        return _rest(root.data, [one["loc"] for one in found], problems)
    return _Read(text=text, problems=(), positions=tuple(range(len(text.scenarios))))


def _rest(data: Any, places: list[Place], problems: tuple[Problem, ...]) -> _Read:
    """Validate a scenario file without the scenarios, indicators and defaults that have errors."""
    whole = {place[0] for place in places if len(place) == 1} if all(places) else {"scenarios"}
    if "scenarios" in whole or not isinstance(data, dict):
        return _Read(text=None, problems=problems)
    failed = {place[1] for place in places if place[0] == "scenarios" and len(place) > 1}
    broken = {str(place[1]) for place in places if place[0] == "indicators" and len(place) > 1}
    positions = tuple(number for number in range(len(data["scenarios"])) if number not in failed)
    indicators = {} if "indicators" in whole else data.get("indicators", {})
    rest = {
        "version": 1,
        "indicators": {name: text for name, text in indicators.items() if name not in broken},
        "scenarios": [data["scenarios"][number] for number in positions],
    }
    defaults_broken = any(place[0] == "defaults" for place in places)
    if not defaults_broken and "defaults" in data:
        rest["defaults"] = data["defaults"]
    try:
        text = ScenariosText.model_validate(rest)
    except ValidationError:
        return _Read(text=None, problems=problems)
    unknown = None if "indicators" in whole else frozenset(broken)
    return _Read(text=text, problems=problems, positions=positions, broken=unknown, defaults_broken=defaults_broken)


def _linted(read: _Read, findings: Findings, around: Surroundings) -> tuple[list[Draft], tuple[Indicator, ...]]:
    """Build and lint the valid scenarios and indicators of a file, and return them."""
    assert read.text is not None
    at = At(findings, ())
    measured = measured_indicators(read.text.indicators or {}, at=at.below("indicators"), around=around, broken=read.broken)
    shared, defaults_at = read.text.defaults or DefaultsText(), at.below("defaults")
    drafts = [
        built_scenario(text, at=at.below("scenarios", place), shared=shared, defaults_at=defaults_at, measured=measured)
        for text, place in zip(read.text.scenarios, read.positions, strict=True)
    ]
    lint_scenarios(drafts, measured=measured, broken=read.broken, around=around)
    if not read.problems:
        lint_unused(drafts, measured, at=at.below("indicators"))
    if read.defaults_broken:
        findings.problems[:] = [found for found in findings.problems if found.rule != "MC120"]
    return drafts, tuple(one.indicator for one in measured.values())
