"""Propose scenario tests for a new scenario: one in which it passes, and one that fails each objective.

Candidate simulated behaviours (``world``) are run against the scenario, and a test is proposed only if it was seen to have the
expected result. If no candidate fits, that test is omitted.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, assert_never, cast

from meshkit_chaos.run.scenario_tests.runner import ScenarioTestResult, deciding_sentence, run_scenario_test
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import FaultStep, Scenario
from meshkit_chaos.scenario.testing.loading import load_tests
from meshkit_chaos.scenario.testing.model import BUILT_IN_METRICS
from meshkit_chaos.slo import Band, Duration, Indicator, promql
from meshkit_chaos.slo.promql.syntax_tree import COMPARISONS, Binary, Number, walk
from meshkit_chaos.slo.threshold import Comparison

_SECOND: Final = Duration(10**9)
_LATE_FACTOR: Final = 2  # this multiple of a limit is certainly too late


@dataclass(frozen=True, slots=True, kw_only=True)
class ProposedTests:
    """The tests that are proposed for one scenario.

    ``tests`` holds the items of the ``tests`` list as unindented YAML. ``never_failed`` lists the objectives for which no
    failing test was found. If no passing test was found, ``obstacle`` is why the scenario does not pass on a healthy system.
    """

    tests: tuple[str, ...]
    never_failed: tuple[str, ...]
    obstacle: str = ""


def propose_tests(
    scenario: Scenario, description: EnvironmentDescription, *, folder: Path, shared: Mapping[str, Any] | None = None
) -> ProposedTests:
    """Generate unit tests for a scenario by simulating it: one in which it passes, and one that fails each objective.

    The records of the simulated runs are written to ``folder``. ``shared`` holds the test file's settings for all tests, as
    plain values.
    """
    simulator = _WorldSimulator(scenario, description, folder, shared or {})
    exported = {name for text in (shared or {}).get("series", {}) for name in promql.parse(text).metric_names}
    candidates = tuple(_series_candidates(scenario, frozenset(exported)))
    for series in candidates:
        passing = next(
            (text for text in _passing_world_candidates(scenario, series) if simulator.has_verdict(text, "pass")), None
        )
        if passing is None:
            continue
        failing = dict(_find_failing_worlds(simulator, scenario, series))
        missed = tuple(name for name in _required_objective_ids(scenario) if name not in failing)
        tests = [simulator.format_test(passing, "pass"), *(_format_failing_tests(simulator, failing))]
        return ProposedTests(tests=tuple(tests), never_failed=missed)
    healthy = simulator.run(_format_world("", candidates[0])).verdict
    return ProposedTests(tests=(), never_failed=_required_objective_ids(scenario), obstacle=deciding_sentence(healthy))


def _required_objective_ids(scenario: Scenario) -> tuple[str, ...]:
    """Return the ids of the objectives that count towards the verdict."""
    return tuple(objective.id for objective in scenario.objectives if not objective.informational)


def _format_failing_tests(simulator: _WorldSimulator, failing: dict[str, str]) -> Iterator[str]:
    """Yield a YAML scenario test for each distinct simulated system behaviour that made objectives fail.

    ``failing`` maps each objective to that behaviour as YAML. Each test expects all objectives that were seen to fail with it.
    """
    for world in dict.fromkeys(failing.values()):
        names = [name for name, found in failing.items() if found == world]
        blamed = names[0] if len(names) == 1 else f"[{', '.join(names)}]"
        yield simulator.format_test(world, f"{{verdict: fail, objective: {blamed}}}")


class _WorldSimulator:
    """A runner of one scenario against simulated system behaviours ("worlds") given as YAML, which caches the results."""

    def __init__(
        self, scenario: Scenario, description: EnvironmentDescription, folder: Path, shared: Mapping[str, Any]
    ) -> None:
        self._scenario, self._description, self._folder = scenario, description, folder
        self._shared = "".join(f"{key}: {json.dumps(value)}\n" for key, value in shared.items())  # JSON is YAML
        self._seen: dict[str, ScenarioTestResult] = {}

    def format_test(self, world: str, expected: str) -> str:
        """Return a YAML list item that tests the scenario against the simulated behaviour ``world``, expecting ``expected``."""
        return f"- scenario: {self._scenario.id}\n  world: {world}\n  expect: {expected}\n"

    def run(self, world: str) -> ScenarioTestResult:
        """Run the scenario against a simulated system behaviour that is given as YAML, or return the cached result."""
        if world not in self._seen:
            document = f"version: 1\nscenarios: here\n{self._shared}tests:\n{self.format_test(world, 'pass')}"
            loaded = load_tests(document.encode(), path="proposal")
            assert loaded.value is not None, loaded.problems
            folder = self._folder / str(len(self._seen))
            test = loaded.value.tests[0]
            self._seen[world] = run_scenario_test(test, self._scenario, self._description, folder=folder, base=self._folder)
        return self._seen[world]

    def has_verdict(self, world: str, verdict: str) -> bool:
        """Return whether the scenario gets this verdict in the simulated world."""
        return self.run(world).verdict.verdict == verdict

    def fails_objective(self, world: str, objective: str) -> bool:
        """Return whether the scenario fails in the simulated world, with this objective among the failures."""
        verdict = self.run(world).verdict
        failed = {finding.id for finding in verdict.findings if finding.verdict == "fail"}
        return verdict.verdict == "fail" and objective in failed


def _find_failing_worlds(simulator: _WorldSimulator, scenario: Scenario, series: str) -> Iterator[tuple[str, str]]:
    """Yield each required objective with the first simulated system behaviour, as YAML, that makes it fail, if any.

    ``series`` is the YAML for any additional simulated metrics.
    """
    worlds = tuple(_failing_world_candidates(scenario, series))
    for name in _required_objective_ids(scenario):
        found = next((world for world in worlds if simulator.fails_objective(world, name)), None)
        if found is not None:
            yield name, found


def _time_limit_range(scenario: Scenario) -> tuple[Duration, Duration]:
    """Return the shortest and the longest time limit of the objectives, or 4 s for both if there are none."""
    limits = [objective.within for objective in scenario.objectives if objective.within is not None]
    return min(limits, default=_SECOND * 4), max(limits, default=_SECOND * 4)


def _total_hold_time(scenario: Scenario) -> Duration:
    holds = [step.hold for step in scenario.steps if isinstance(step, FaultStep) and step.hold is not None]
    return Duration(sum(hold.ns for hold in holds))


def _passing_world_candidates(scenario: Scenario, series: str) -> Iterator[str]:
    """Yield simulated behaviours, as YAML, in which the system recovers fast enough that the scenario may pass."""
    shortest, _ = _time_limit_range(scenario)
    half = _scale_and_round(shortest, 0.5)
    yield _format_world(f"leader back after: {half}", series)
    yield _format_world(f"out of order: {{for: {half}}}", series)
    yield _format_world(f"out of order: {{for: {_total_hold_time(scenario) + half}}}", series)
    yield _format_world("", series)
    yield _format_world("leader back after: 100ms", series)


def _failing_world_candidates(scenario: Scenario, series: str) -> Iterator[str]:
    """Yield simulated behaviours, as YAML, in which the system misbehaves so that an objective may fail."""
    _, longest = _time_limit_range(scenario)
    late, held = _scale_and_round(longest, _LATE_FACTOR), _total_hold_time(scenario)
    yield _format_world(f"leader back after: {late}", series)
    yield _format_world(f"out of order: {{for: {late}}}", series)
    yield _format_world(f"out of order: {{for: {held + late}}}", series)
    yield _format_world("leader back after: never", series)
    yield _format_world(f"out of order: {{from: 500ms, for: {max(held, _SECOND * 3)}}}", series)
    yield _format_world("out of order: {after: revert}", series)
    yield _format_world(f"members back after: {late}", series)
    if any(objective.on_proxy for objective in scenario.objectives):
        yield _format_world("retry storm: {from: 0s}", series)
    yield _format_world("member dies: {at: 500ms}", series)


def _scale_and_round(limit: Duration, factor: float) -> Duration:
    """Return ``factor`` times the limit, rounded to 1 s, 100 ms or 1 ms depending on its size."""
    ns = limit.ns * factor
    unit = 10**9 if ns >= 2 * 10**9 else 10**8 if ns >= 2 * 10**8 else 10**6
    return Duration(max(unit, round(ns / unit) * unit))


def _format_world(behaviour: str, series: str) -> str:
    """Build the YAML flow mapping that describes a simulated system, from its ``behaviour`` and its metric ``series``.

    Either may be empty.
    """
    return "{" + ", ".join(part for part in (behaviour, series) if part) + "}"


def _series_candidates(scenario: Scenario, exported: frozenset[str]) -> Iterator[str]:
    """Yield alternative ``series`` entries, as YAML, that simulate the metrics that the scenario lacks.

    Yields one empty string if every queried metric is built in or already ``exported``.
    """
    missing = [
        (indicator, selector)
        for indicator in scenario.indicators
        if indicator.source == "scrape"
        for selector in promql.parse(indicator.query).selectors
        if selector.metric and not _is_exported(selector, exported)
    ]
    if not missing:
        yield ""
        return
    for shape in ("follows", "first", "each", "leads"):
        named = {
            _format_series_key(selector): _format_series_behaviour(shape, indicator, selector)
            for indicator, selector in missing
        }
        yield "series: {" + ", ".join(f"{key}: {value}" for key, value in named.items()) + "}"


def _is_exported(selector: promql.Selector, exported: frozenset[str]) -> bool:
    """Return whether the simulated system already exports the series that a PromQL selector reads.

    ``exported`` holds the metric names that the test file adds. Built-in metrics have no labels other than the member's.
    """
    if selector.metric in exported or selector.metric == "up":
        return True
    return selector.metric in BUILT_IN_METRICS and not _equality_matchers(selector)


def _format_series_key(selector: promql.Selector) -> str:
    """Return the metric name and its equality labels as a YAML key for ``series``."""
    labels = [f'{matcher.name}="{matcher.value}"' for matcher in _equality_matchers(selector)]
    return f"'{selector.metric}{{{','.join(labels)}}}'" if labels else selector.metric


def _equality_matchers(selector: promql.Selector) -> Sequence[promql.Matcher]:
    """Return the selector's ``=`` label matchers, except those for the metric name, member and instance."""
    matchers = (matcher for matcher in selector.matchers if matcher.name not in {"__name__", "member", "instance"})
    return [matcher for matcher in matchers if matcher.op == "=" and matcher.value and "'" not in matcher.value]


def _format_series_behaviour(shape: str, indicator: Indicator, selector: promql.Selector) -> str:
    """Return YAML that gives a simulated metric series its values while the system is healthy and unhealthy.

    ``shape`` selects the pattern. With ``leads``, the value is 1 on the leader only. With ``each``, it is set for each member
    separately. With ``first``, only the query's first series changes, such as the numerator of a ratio.
    """
    good, bad = _alert_example_values(indicator) if indicator.alert else _good_and_bad_values(indicator.band)
    if indicator.kind == "event":
        return "{rises: {good: 0, bad: 10}}"
    if selector.range_ns is not None:
        return f"{{rises: {{good: {max(good, 0):g}, bad: {max(bad, 0):g}}}}}"
    if shape == "leads":
        return "{leader: 1, others: 0}"
    if shape == "first" and selector != promql.parse(indicator.query).selectors[0]:
        return "{good: 1, bad: 1}"
    return f"{{good: {good:g}, bad: {bad:g}{', by: each' if shape == 'each' else ''}}}"


def _alert_example_values(indicator: Indicator) -> tuple[float, float]:
    """Return a value at which the alert is quiet and one at which it fires, by its first numeric comparison."""
    for node in walk(promql.parse(indicator.query).root):
        if isinstance(node, Binary) and node.op in COMPARISONS and isinstance(node.right, Number):
            firing, quiet = _good_and_bad_values(Band(cast("Comparison", node.op), node.right.value))
            return quiet, firing
    return 1.0, 0.0


def _good_and_bad_values(band: Band) -> tuple[float, float]:
    """Return one value that meets the threshold and one that clearly does not."""
    threshold = band.value
    margin = max(1.0, abs(threshold))
    if band.upper is not None:
        return (threshold + band.upper) / 2, band.upper + max(1.0, abs(band.upper))
    match band.comparison:
        case "==":
            return threshold, 0.0 if threshold else 1.0
        case "!=":
            return threshold + margin, threshold
        case "<" | "<=":
            return (
                threshold / 2 if threshold > 0 else threshold - margin if band.comparison == "<" or threshold < 0 else threshold
            ), threshold + margin
        case ">" | ">=":
            return threshold + margin, (0.0 if threshold > 0 else threshold - margin)
        case _:
            assert_never(band.comparison)
