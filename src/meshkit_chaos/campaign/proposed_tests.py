"""Propose scenario tests for a new scenario: one in which it passes, and one that fails each objective.

Candidate simulated behaviours (``world``) are run against the scenario, and a test is proposed only if it was seen to have the
expected result. If no candidate fits, that test is omitted.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, cast

from meshkit_chaos import promql
from meshkit_chaos.campaign.scenario_tests import Rehearsed, rehearse
from meshkit_chaos.promql.syntax_tree import COMPARISONS, Binary, Number, walk
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.load_tests import load_tests
from meshkit_chaos.scenario.model import FaultStep, Scenario
from meshkit_chaos.scenario.simulated_world import BUILT_IN_METRICS
from meshkit_chaos.slo import Band, Duration, Indicator
from meshkit_chaos.slo.threshold import Comparison

_SECOND: Final = Duration(10**9)
_OVER: Final = 2  # this multiple of a limit is certainly too late


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """The tests that are proposed for one scenario.

    ``tests`` holds the items of the ``tests`` list as unindented YAML. ``passes`` is whether a passing test was found.
    ``never_failed`` lists the objectives for which no failing test was found.
    """

    tests: tuple[str, ...]
    passes: bool
    never_failed: tuple[str, ...]


def propose(
    scenario: Scenario, description: EnvironmentDescription, *, folder: Path, shared: Mapping[str, Any] | None = None
) -> Proposal:
    """Try simulated behaviours on a scenario, and return tests that make it pass and that fail each objective.

    The records of the trial runs are written to ``folder``. ``shared`` holds the test file's settings for all tests, as plain
    values.
    """
    trial = _Trial(scenario, description, folder, shared or {})
    exported = {name for text in (shared or {}).get("series", {}) for name in promql.parse(text).metric_names}
    for series in _series_choices(scenario, frozenset(exported)):
        passing = next((text for text in _good_worlds(scenario, series) if trial.comes_to(text, "pass")), None)
        if passing is None:
            continue
        failing = dict(_failing(trial, scenario, series))
        missed = tuple(name for name in _key_objectives(scenario) if name not in failing)
        tests = [trial.test_text(passing, "pass"), *(_merged(trial, failing))]
        return Proposal(tests=tuple(tests), passes=True, never_failed=missed)
    return Proposal(tests=(), passes=False, never_failed=_key_objectives(scenario))


def _key_objectives(scenario: Scenario) -> tuple[str, ...]:
    """Return the ids of the objectives that count towards the verdict."""
    return tuple(objective.id for objective in scenario.objectives if not objective.informational)


def _merged(trial: _Trial, failing: dict[str, str]) -> Iterator[str]:
    """Yield one test as YAML for each distinct world in ``failing``, which maps objectives to worlds.

    Each test expects all objectives that were seen to fail in its world.
    """
    for world in dict.fromkeys(failing.values()):
        names = [name for name, found in failing.items() if found == world]
        blamed = names[0] if len(names) == 1 else f"[{', '.join(names)}]"
        yield trial.test_text(world, f"{{verdict: fail, objective: {blamed}}}")


class _Trial:
    """A runner of one scenario in simulated behaviours ("worlds") given as YAML text, which caches the results."""

    def __init__(
        self, scenario: Scenario, description: EnvironmentDescription, folder: Path, shared: Mapping[str, Any]
    ) -> None:
        self._scenario, self._description, self._folder = scenario, description, folder
        self._shared = "".join(f"{key}: {json.dumps(value)}\n" for key, value in shared.items())  # JSON is YAML
        self._seen: dict[str, Rehearsed] = {}

    def test_text(self, world: str, expected: str) -> str:
        """Return a test of the scenario with this world and expectation, as a YAML list item."""
        return f"- scenario: {self._scenario.id}\n  world: {world}\n  expect: {expected}\n"

    def run(self, world: str) -> Rehearsed:
        """Run the scenario in a world that is given as YAML, or return the cached result."""
        if world not in self._seen:
            document = f"version: 1\nscenarios: here\n{self._shared}tests:\n{self.test_text(world, 'pass')}"
            loaded = load_tests(document.encode(), path="proposal")
            assert loaded.value is not None, loaded.problems
            own = self._folder / str(len(self._seen))
            test = loaded.value.tests[0]
            self._seen[world] = rehearse(test, self._scenario, self._description, folder=own, base=self._folder)
        return self._seen[world]

    def comes_to(self, world: str, verdict: str) -> bool:
        """Return whether the scenario gets this verdict in the simulated world."""
        return self.run(world).verdict.verdict == verdict

    def fails(self, world: str, objective: str) -> bool:
        """Return whether the scenario fails in the simulated world, with this objective among the failures."""
        verdict = self.run(world).verdict
        failed = {finding.id for finding in verdict.findings if finding.verdict == "fail"}
        return verdict.verdict == "fail" and objective in failed


def _failing(trial: _Trial, scenario: Scenario, series: str) -> Iterator[tuple[str, str]]:
    """Yield each required objective with the first candidate world in which it fails, if there is one."""
    worlds = tuple(_bad_worlds(scenario, series))
    for name in _key_objectives(scenario):
        found = next((world for world in worlds if trial.fails(world, name)), None)
        if found is not None:
            yield name, found


def _limits(scenario: Scenario) -> tuple[Duration, Duration]:
    """Return the shortest and the longest time limit of the objectives, or 4 s for both if there are none."""
    limits = [objective.within for objective in scenario.objectives if objective.within is not None]
    return min(limits, default=_SECOND * 4), max(limits, default=_SECOND * 4)


def _held(scenario: Scenario) -> Duration:
    """Return the sum of the ``hold`` times of the scenario's top-level fault steps."""
    holds = [step.hold for step in scenario.steps if isinstance(step, FaultStep) and step.hold is not None]
    return Duration(sum(hold.ns for hold in holds))


def _good_worlds(scenario: Scenario, series: str) -> Iterator[str]:
    """Yield simulated behaviours, as YAML, in which the system recovers fast enough that the scenario may pass."""
    shortest, _ = _limits(scenario)
    half = _rounded(shortest, 0.5)
    yield _world(f"leader back after: {half}", series)
    yield _world(f"out of order: {{for: {half}}}", series)
    yield _world(f"out of order: {{for: {_held(scenario) + half}}}", series)
    yield _world("", series)
    yield _world("leader back after: 100ms", series)


def _bad_worlds(scenario: Scenario, series: str) -> Iterator[str]:
    """Yield simulated behaviours, as YAML, in which the system misbehaves so that an objective may fail."""
    _, longest = _limits(scenario)
    late, held = _rounded(longest, _OVER), _held(scenario)
    yield _world(f"leader back after: {late}", series)
    yield _world(f"out of order: {{for: {late}}}", series)
    yield _world(f"out of order: {{for: {held + late}}}", series)
    yield _world("leader back after: never", series)
    yield _world(f"out of order: {{from: 500ms, for: {max(held, _SECOND * 3)}}}", series)
    yield _world("out of order: {after: revert}", series)
    yield _world(f"members back after: {late}", series)
    yield _world("member dies: {at: 500ms}", series)


def _rounded(limit: Duration, factor: float) -> Duration:
    """Return ``factor`` times the limit, rounded to 1 s, 100 ms or 1 ms depending on its size."""
    ns = limit.ns * factor
    unit = 10**9 if ns >= 2 * 10**9 else 10**8 if ns >= 2 * 10**8 else 10**6
    return Duration(max(unit, round(ns / unit) * unit))


def _world(own: str, series: str) -> str:
    """Join a behaviour and a ``series`` entry into one YAML flow mapping. Either may be empty."""
    return "{" + ", ".join(part for part in (own, series) if part) + "}"


def _series_choices(scenario: Scenario, exported: frozenset[str]) -> Iterator[str]:
    """Yield alternative ``series`` entries, as YAML, that simulate the metrics that the scenario lacks.

    Yields one empty string if every queried metric is built in or already ``exported``.
    """
    missing = [
        (indicator, selector)
        for indicator in scenario.indicators
        if indicator.source == "scrape"
        for selector in promql.parse(indicator.query).selectors
        if selector.metric and not _there(selector, exported)
    ]
    if not missing:
        yield ""
        return
    for form in ("follows", "first", "each", "leads"):
        named = {_key(selector): _form(form, indicator, selector) for indicator, selector in missing}
        yield "series: {" + ", ".join(f"{key}: {value}" for key, value in named.items()) + "}"


def _there(selector: promql.Selector, exported: frozenset[str]) -> bool:
    """Return whether every simulated world already exports the series that the selector reads.

    Built-in metrics have no labels other than the member's.
    """
    if selector.metric in exported or selector.metric == "up":
        return True
    return selector.metric in BUILT_IN_METRICS and not _equalities(selector)


def _key(selector: promql.Selector) -> str:
    """Return the metric name and its equality labels as a YAML key for ``series``."""
    labels = [f'{matcher.name}="{matcher.value}"' for matcher in _equalities(selector)]
    return f"'{selector.metric}{{{','.join(labels)}}}'" if labels else selector.metric


def _equalities(selector: promql.Selector) -> Sequence[promql.Matcher]:
    """Return the selector's ``=`` label matchers, except those for the metric name, member and instance."""
    own = (matcher for matcher in selector.matchers if matcher.name not in {"__name__", "member", "instance"})
    return [matcher for matcher in own if matcher.op == "=" and matcher.value and "'" not in matcher.value]


def _form(form: str, indicator: Indicator, selector: promql.Selector) -> str:
    """Return YAML that gives a simulated series its values while the system is healthy and unhealthy.

    With the shape ``first``, only the query's first series changes, such as the numerator of a ratio.
    """
    good, bad = _alert_values(indicator) if indicator.alert else _values(indicator.band)
    if indicator.kind == "event":
        return "{rises: {good: 0, bad: 10}}"
    if selector.range_ns is not None:
        return f"{{rises: {{good: {max(good, 0):g}, bad: {max(bad, 0):g}}}}}"
    if form == "leads":
        return "{leader: 1, others: 0}"
    if form == "first" and selector != promql.parse(indicator.query).selectors[0]:
        return "{good: 1, bad: 1}"
    return f"{{good: {good:g}, bad: {bad:g}{', by: each' if form == 'each' else ''}}}"


def _alert_values(indicator: Indicator) -> tuple[float, float]:
    """Return a value at which the alert is quiet and one at which it fires, by its first numeric comparison."""
    for node in walk(promql.parse(indicator.query).root):
        if isinstance(node, Binary) and node.op in COMPARISONS and isinstance(node.right, Number):
            firing, quiet = _values(Band(cast("Comparison", node.op), node.right.value))
            return quiet, firing
    return 1.0, 0.0


def _values(band: Band) -> tuple[float, float]:
    """Return one value that meets the threshold and one that clearly does not."""
    edge = band.value
    apart = max(1.0, abs(edge))
    if band.upper is not None:
        return (edge + band.upper) / 2, band.upper + max(1.0, abs(band.upper))
    match band.comparison:
        case "==":
            return edge, 0.0 if edge else 1.0
        case "!=":
            return edge + apart, edge
        case "<" | "<=":
            return (edge / 2 if edge > 0 else edge - apart if band.comparison == "<" or edge < 0 else edge), edge + apart
        case _:
            return edge + apart, (0.0 if edge > 0 else edge - apart)
