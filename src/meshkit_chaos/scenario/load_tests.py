"""The loader of scenario test files.

It takes a file's bytes and the path to show in messages, and returns the frozen value or all problems at once. The caller reads
the files.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from pydantic_core import ValidationError

from meshkit_chaos import promql
from meshkit_chaos.promql import Labels
from meshkit_chaos.scenario.admission import Loaded, loaded, without_echoes
from meshkit_chaos.scenario.build_world import built_tests
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.findings import At, Findings
from meshkit_chaos.scenario.grammar_lease import lint_lease
from meshkit_chaos.scenario.grammar_problems import grammar_problems, refusals
from meshkit_chaos.scenario.grammar_world import TestsText, WorldTestText
from meshkit_chaos.scenario.lint_probe_series import lint_counted_probes, lint_probe_series
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.scenario.near_names import close_names
from meshkit_chaos.scenario.scrape_labels import job_of
from meshkit_chaos.scenario.world import BUILT_IN, ScenarioTest, TestFile, World, WorldWindow
from meshkit_chaos.scenario.yaml_positions import compose
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE

_ALWAYS_THERE = frozenset({"up", *PROBE_SERIES})


def load_tests(
    data: bytes,
    *,
    path: str,
    scenarios: ScenarioFile | None = None,
    environment: EnvironmentDescription | None = None,
) -> Loaded[TestFile]:
    """Parse, validate and lint a scenario test file.

    References are checked against ``scenarios`` and ``environment`` if these are given.
    """
    composed = compose(data, path=path)
    if composed.root is None:
        return loaded(None, composed.problems)
    findings = Findings(path, composed.root)
    try:
        text = TestsText.model_validate(composed.root.data)
    except ValidationError as error:
        told = grammar_problems(refusals(error), model=TestsText, root=composed.root, path=path)
        return loaded(None, without_echoes(composed, told))
    at = At(findings, ())
    value = built_tests(text, at=at, path=path, data=composed.root.data)
    if scenarios is not None:
        lint_probe_series(text.series or {}, scenarios.scenarios, at=at.below("series"))
        for number, one in enumerate(text.tests):
            own = one.world.series if isinstance(one, WorldTestText) else None
            lint_probe_series(own or {}, scenarios.scenarios, at=at.below("tests", number, "world", "series"))
    for number, test in enumerate(value.tests):
        place = at.below("tests", number)
        if scenarios is not None:
            _lint_scenario(test, scenarios.scenarios, job=job_of(environment) if environment else "", at=place)
        if environment is not None:
            _lint_members(test.world, environment, at=place.below("world"))
        if scenarios is not None and environment is not None and test.record is None:
            about, members = scenarios_of(test, scenarios.scenarios), len(environment.members)
            lint_counted_probes(test.world, about, members=members, at=place.below("world"))
    return loaded(value, without_echoes(composed, findings.problems))


def shared_parts(data: bytes, *, path: str) -> dict[str, Any]:
    """Return the ``series``, ``roles`` and ``probes`` that a test file sets for all tests, as plain values."""
    root = compose(data, path=path).root
    written = root.data if root is not None and isinstance(root.data, dict) else {}
    return {key: written[key] for key in ("series", "roles", "probes") if key in written}


def scenarios_of(test: ScenarioTest, known: Sequence[Scenario]) -> tuple[Scenario, ...]:
    """Return the scenarios that a test applies to.

    The result is empty for a recorded run without a scenario id, because the record supplies the id.
    """
    if test.scenario is None:
        return () if test.record is not None else tuple(known)
    return tuple(scenario for scenario in known if scenario.id == test.scenario)


def _lint_scenario(test: ScenarioTest, known: Sequence[Scenario], *, job: str, at: At) -> None:
    """Report scenarios, objectives, metrics and probes that a test needs but that do not exist."""
    ids = [scenario.id for scenario in known]
    if test.scenario is not None and test.scenario not in ids:
        at.below("scenario").say("MC201", f"unknown scenario {test.scenario!r}", hint=_near(at, test.scenario, ids))
        return
    about = scenarios_of(test, known)
    if not about:
        return
    objectives = sorted({objective.id for scenario in about for objective in scenario.objectives})
    wanted: list[tuple[str, tuple[str, ...]]] = [(name, ("objective",)) for name in test.expected.blamed]
    wanted += [(name, ("objectives", name)) for name in test.expected.objectives]
    for name, place in wanted:
        if name not in objectives:
            at.below("expect", *place).say(
                "MC202", f"unknown objective {name!r}", hint=_near(at, name, objectives), of_key=True
            )
    if test.record is None:
        _lint_world(test.world, about, job=job, at=at)


def _lint_world(world: World, about: Sequence[Scenario], *, job: str, at: At) -> None:
    """Report metrics that the scenarios read but the simulation lacks, and unknown names in its time windows."""
    exported = {name_of(series.labels) for series in world.series} | set(BUILT_IN)
    for selector, indicator in _selectors(about):
        if not _fits(selector, world, job):
            wanted = _written(selector)
            message = f"the test's simulated system (`world`) does not export {wanted}, which the indicator {indicator} reads"
            near = close_names(selector.metric, exported - {selector.metric})
            hint = f"did you mean {near[0]}? If not, add " if near else ""
            key = f"'{wanted}'" if "{" in wanted else wanted
            at.below("world").say("MC203", message, hint=f"{hint}series: {{{key}: {{good: 1, bad: 0}}}}", of_key=True)
    for place, window in _named(world, ("vanish", "not_numbers", "frozen")):
        for name in window.names:
            if name not in exported:
                at.below("world", *place).say(
                    "MC203", f"the test's simulated system (`world`) does not export {name}", hint=_near(at, name, exported)
                )
    probes = {indicator.probe.name for scenario in about for indicator in scenario.indicators if indicator.probe}
    for place, window in _named(world, ("probes_fail",)):
        for name in window.names:
            if name not in probes:
                at.below("world", *place).say("MC204", f"there is no probe {name!r}", hint=_near(at, name, probes))


_KEYS = {
    "vanish": "metrics vanish",
    "not_numbers": "metrics are NaN",
    "frozen": "metrics freeze",
    "scrapes_fail": "scrapes fail",
    "probes_fail": "probes fail",
}


def _named(world: World, fields: Iterable[str]) -> Iterator[tuple[tuple[str, ...], WorldWindow]]:
    """Yield the YAML key path and the value of each time window in the given fields of a world."""
    for field in fields:
        for window in getattr(world, field):
            yield (_KEYS[field],), window


def _selectors(about: Sequence[Scenario]) -> Iterator[tuple[promql.Selector, str]]:
    """Yield each distinct selector that the simulation must provide, with the name of an indicator that reads it."""
    told: set[str] = set()
    for scenario in about:
        for indicator in scenario.indicators:
            for selector in promql.parse(indicator.query).selectors:
                scraped = indicator.source == "scrape" and selector.metric and selector.metric not in _ALWAYS_THERE
                if (scraped or selector.metric == PROBE_VALUE) and _written(selector) not in told:
                    told.add(_written(selector))
                    yield selector, indicator.name


def _own_matchers(selector: promql.Selector) -> list[promql.Matcher]:
    """Return a selector's label matchers, except those for the metric name, member and instance."""
    return [matcher for matcher in selector.matchers if matcher.name not in {"__name__", "member", "instance"}]


def _written(selector: promql.Selector) -> str:
    """Format a selector as PromQL, without its member and instance matchers."""
    inner = ",".join(str(matcher) for matcher in _own_matchers(selector))
    return f"{selector.metric}{{{inner}}}" if inner else selector.metric


def _fits(selector: promql.Selector, world: World, job: str) -> bool:
    """Return whether the simulated system exports a series that matches the selector."""
    told = [series.labels for series in world.series if name_of(series.labels) == selector.metric]
    if not told and selector.metric in BUILT_IN:
        told = [promql.labels_of(selector.metric, {})]
    matchers = [one for one in _own_matchers(selector) if not (one.name == "job" and one.matches(job))]
    return any(all(matcher.matches(promql.label(labels, matcher.name)) for matcher in matchers) for labels in told)


def _lint_members(world: World, environment: EnvironmentDescription, *, at: At) -> None:
    """Report members, roles and dependencies in a test's simulated behaviour that the environment does not have."""
    lint_lease(world.lease, environment.services, at=at.below("lease"))
    members = [member.name for member in environment.members]
    wanted: list[tuple[str, tuple[str, ...]]] = [
        (death.member, ("member dies",)) for death in world.deaths if death.member is not None
    ]
    wanted += [(name, place) for place, window in _named(world, ("scrapes_fail",)) for name in window.names]
    wanted += [(name, ("roles", role)) for role, names in world.roles.items() for name in names]
    for name, place in wanted:
        if name not in members:
            at.below(*place).say("MC204", f"there is no member {name!r}", hint=_near(at, name, members), of_key=True)
    for role in world.roles:
        if role not in environment.roles:
            free = set(environment.roles) - set(world.roles)
            hint = _near(at, role, free) if free else "remove it"
            at.below("roles", role).say("MC204", f"the environment has no role {role!r}", hint=hint, of_key=True)


def _near(at: At, name: str, known: Iterable[str]) -> str:
    """Return a hint with the closest known name, or else a list of known names."""
    names = sorted(known)
    return at.meant(name, names) or f"known: {', '.join(names[:8]) or 'none'}"


def name_of(labels: Labels) -> str:
    return promql.label(labels, "__name__")
