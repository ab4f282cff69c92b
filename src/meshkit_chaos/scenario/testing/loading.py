"""Load and lint a file of scenario tests.

It takes a file's bytes and the path to show in messages, and returns the frozen value or all problems at once. The caller reads
the files.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from pydantic_core import ValidationError

from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment.target_labels import job_of
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.scenario.schema.lease import lint_lease
from meshkit_chaos.scenario.testing.builder import build_test_file, parse_series_labels
from meshkit_chaos.scenario.testing.model import BUILT_IN_METRICS, ScenarioTest, TestFile, World, WorldWindow
from meshkit_chaos.scenario.testing.schema import (
    FollowsText,
    LeadsText,
    RisesText,
    SeriesText,
    StepsText,
    TestsText,
    WorldTestText,
)
from meshkit_chaos.scenario.yaml.parser import parse_yaml
from meshkit_chaos.scenario.yaml.problems import Location, ProblemCollector
from meshkit_chaos.scenario.yaml.suggestions import close_names
from meshkit_chaos.scenario.yaml.validation import LoadResult, make_load_result, merge_with_yaml_problems
from meshkit_chaos.scenario.yaml.validation_errors import to_problems, validation_errors
from meshkit_chaos.slo import promql
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE, WorkloadCheck
from meshkit_chaos.slo.promql import Labels, label

# Lint of the probe series that a scenario test defines.
#
# ``probe_success{probe="…"}`` sets the number of members on which a probe succeeds, and ``probe_value{probe="…"}`` sets the
# number that they return. Any other probe series would be ignored, so it is rejected.


def lint_probe_series(series: Mapping[str, SeriesText], scenarios: Sequence[Scenario], *, at: Location) -> None:
    """Report probe metrics, such as ``probe_success``, that a scenario test defines in a way that cannot be simulated.

    ``at`` is the location of the test's ``series`` mapping.
    """
    indicators = [indicator for scenario in scenarios for indicator in scenario.indicators]
    scraped = {
        name for candidate in indicators if candidate.source == "scrape" for name in promql.parse(candidate.query).metric_names
    }  # the queries expect members to export these metrics
    probes = sorted({candidate.probe.name for candidate in indicators if candidate.probe is not None})
    for name, text in series.items():
        labels = dict(parse_series_labels(name) or ())
        if labels.get("__name__") in set(PROBE_SERIES) - scraped:
            _lint_one_probe_series(labels, text, probes, at=at.child(name))


def _lint_one_probe_series(labels: Mapping[str, str], text: SeriesText, probes: Sequence[str], *, at: Location) -> None:
    """Report a simulated probe series with an unsupported metric, wrong labels, an unknown probe or invalid counts."""
    example = f"""write 'probe_success{{probe="{probes[0] if probes else "NAME"}"}}'"""
    if labels["__name__"] not in {PROBE_SERIES[0], PROBE_VALUE}:
        message = "a test cannot set the duration of probes, only the number of members on which they succeed"
        at.report("MC205", message, hint=example, of_key=True)
    elif set(labels) != {"__name__", "probe"}:
        at.report(
            "MC205", "this series needs exactly one label, `probe`, with the name of the probe", hint=example, of_key=True
        )
    elif labels["probe"] not in probes:
        hint = at.suggest(labels["probe"], probes) or f"known: {', '.join(probes[:8]) or 'none'}"
        at.report("MC204", f"there is no probe {labels['probe']!r}", hint=hint, of_key=True)
    elif labels["__name__"] != PROBE_VALUE and not all(
        isinstance(value, float) and value >= 0 and value.is_integer() for value in _series_values(text)
    ):
        message = "expected whole numbers, because this series counts the members on which the probe succeeds"
        at.report("MC205", message, hint="write {good: 3, bad: 2}")


def _series_values(text: SeriesText) -> Sequence[object]:
    """Return all values that a simulated metric series takes, according to its YAML. A counter gives a single None."""
    match text:
        case FollowsText():
            return (text.good, text.bad)
        case LeadsText():
            return (text.leader, text.others)
        case StepsText():
            return (text.good, *text.steps.values())
        case RisesText():
            return (None,)


def lint_counted_probes(world: World, scenarios: Sequence[Scenario], *, members: int, at: Location) -> None:
    """Warn if an indicator requires a number of successful probes that a test's healthy simulated system never has.

    ``world`` is the test's simulated behaviour, and ``members`` is the number of members.
    """
    overridden = {series.probe for series in world.series if label(series.labels, "__name__") != PROBE_VALUE}
    for indicator in {candidate.name: candidate for scenario in scenarios for candidate in scenario.indicators}.values():
        name = indicator.name
        if indicator.probe is None or name in overridden or indicator.query != f'sum(probe_success{{probe="{name}"}})':
            continue
        count = 1 if world.probes.get(name) == "leader" else members
        if indicator.band.assess(float(count)) == "bad" and indicator.band.comparison == "==":
            wanted = f"{indicator.band.value:g}"
            message = f"the probe {name} succeeds on {count} of {members} members in this test, but its threshold is {wanted}"
            hint = f"""series: {{'probe_success{{probe="{name}"}}': {{good: {wanted}, bad: 0}}}}"""
            at.report("MC203", message, hint=hint, of_key=True, severity="warning")


_BUILT_IN_METRICS = frozenset({"up", *PROBE_SERIES})


def load_tests(
    data: bytes,
    *,
    path: str,
    scenarios: ScenarioFile | None = None,
    environment: EnvironmentDescription | None = None,
) -> LoadResult[TestFile]:
    """Parse, validate and lint a scenario test file.

    References are checked against ``scenarios`` and ``environment`` if these are given.
    """
    parsed = parse_yaml(data, path=path)
    if parsed.root is None:
        return make_load_result(None, parsed.problems)
    findings = ProblemCollector(path, parsed.root)
    try:
        text = TestsText.model_validate(parsed.root.data)
    except ValidationError as error:
        problems = to_problems(validation_errors(error), model=TestsText, root=parsed.root, path=path)
        return make_load_result(None, merge_with_yaml_problems(parsed, problems))
    at = Location(findings, ())
    value = build_test_file(text, at=at, path=path, data=parsed.root.data)
    if scenarios is not None:
        lint_probe_series(text.series or {}, scenarios.scenarios, at=at.child("series"))
        for number, test_text in enumerate(text.tests):
            own = test_text.world.series if isinstance(test_text, WorldTestText) else None
            lint_probe_series(own or {}, scenarios.scenarios, at=at.child("tests", number, "world", "series"))
    for number, test in enumerate(value.tests):
        place = at.child("tests", number)
        if scenarios is not None:
            _lint_scenario_references(test, scenarios.scenarios, job=job_of(environment) if environment else "", at=place)
        if environment is not None:
            _lint_environment_references(test.world, environment, at=place.child("world"))
        if scenarios is not None and environment is not None and test.record is None:
            tested, members = scenarios_under_test(test, scenarios.scenarios), len(environment.members)
            lint_counted_probes(test.world, tested, members=members, at=place.child("world"))
    return make_load_result(value, merge_with_yaml_problems(parsed, findings.problems))


def shared_test_settings(data: bytes, *, path: str) -> dict[str, Any]:
    """Return the ``series``, ``roles`` and ``probes`` that a test file sets for all tests, as plain values."""
    root = parse_yaml(data, path=path).root
    written = root.data if root is not None and isinstance(root.data, dict) else {}
    return {key: written[key] for key in ("series", "roles", "probes") if key in written}


def scenarios_under_test(test: ScenarioTest, known: Sequence[Scenario]) -> tuple[Scenario, ...]:
    """Return the scenarios that a test applies to.

    The result is empty for a recorded run without a scenario id, because the record supplies the id.
    """
    if test.scenario is None:
        return () if test.record is not None else tuple(known)
    return tuple(scenario for scenario in known if scenario.id == test.scenario)


def _lint_scenario_references(test: ScenarioTest, known: Sequence[Scenario], *, job: str, at: Location) -> None:
    """Report scenarios, objectives, metrics and probes that a scenario test refers to but that do not exist.

    ``job`` is the Prometheus ``job`` label of the simulated members.
    """
    ids = [scenario.id for scenario in known]
    if test.scenario is not None and test.scenario not in ids:
        at.child("scenario").report(
            "MC201", f"unknown scenario {test.scenario!r}", hint=_hint_for_unknown_name(at, test.scenario, ids)
        )
        return
    tested = scenarios_under_test(test, known)
    if not tested:
        return
    objectives = sorted({objective.id for scenario in tested for objective in scenario.objectives})
    wanted: list[tuple[str, tuple[str, ...]]] = [(name, ("objective",)) for name in test.expected.blamed]
    wanted += [(name, ("objectives", name)) for name in test.expected.objectives]
    for name, place in wanted:
        if name not in objectives:
            at.child("expect", *place).report(
                "MC202", f"unknown objective {name!r}", hint=_hint_for_unknown_name(at, name, objectives), of_key=True
            )
    if test.record is None:
        _lint_world(test.world, tested, job=job, at=at)


def _lint_world(world: World, scenarios: Sequence[Scenario], *, job: str, at: Location) -> None:
    """Report metrics that the scenarios read but a test's simulated system (``world``) does not export.

    Also report unknown metrics and probes in the periods in which the simulated system misbehaves.
    """
    exported = {metric_name_of(series.labels) for series in world.series} | set(BUILT_IN_METRICS)
    for selector, indicator in _required_selectors(scenarios):
        if not _is_simulated(selector, world, job):
            wanted = _format_selector(selector)
            message = f"the test's simulated system (`world`) does not export {wanted}, which the indicator {indicator} reads"
            near = close_names(selector.metric, exported - {selector.metric})
            hint = f"did you mean {near[0]}? If not, add " if near else ""
            key = f"'{wanted}'" if "{" in wanted else wanted
            at.child("world").report("MC203", message, hint=f"{hint}series: {{{key}: {{good: 1, bad: 0}}}}", of_key=True)
    for place, window in _windows_with_paths(world, ("vanish", "not_numbers", "frozen")):
        for name in window.names:
            if name not in exported:
                at.child("world", *place).report(
                    "MC203",
                    f"the test's simulated system (`world`) does not export {name}",
                    hint=_hint_for_unknown_name(at, name, exported),
                )
    probes = {indicator.probe.name for scenario in scenarios for indicator in scenario.indicators if indicator.probe}
    for place, window in _windows_with_paths(world, ("probes_fail",)):
        for name in window.names:
            if name not in probes:
                at.child("world", *place).report(
                    "MC204", f"there is no probe {name!r}", hint=_hint_for_unknown_name(at, name, probes)
                )


_YAML_KEY_BY_FIELD = {
    "vanish": "metrics vanish",
    "not_numbers": "metrics are NaN",
    "frozen": "metrics freeze",
    "scrapes_fail": "scrapes fail",
    "probes_fail": "probes fail",
}


def _windows_with_paths(world: World, fields: Iterable[str]) -> Iterator[tuple[tuple[str, ...], WorldWindow]]:
    """Yield each period of misbehaviour in the named fields of a test's simulated system, with its YAML key path."""
    for field in fields:
        for window in getattr(world, field):
            yield (_YAML_KEY_BY_FIELD[field],), window


def _required_selectors(scenarios: Sequence[Scenario]) -> Iterator[tuple[promql.Selector, str]]:
    """Yield each distinct PromQL selector that a test's simulated system must provide, with an indicator that reads it."""
    seen: set[str] = set()
    for scenario in scenarios:
        for indicator in scenario.indicators:
            if indicator.probe is not None and isinstance(indicator.probe.check, WorkloadCheck):
                continue  # the simulated workload provides it
            for selector in promql.parse(indicator.query).selectors:
                scraped = indicator.source == "scrape" and selector.metric and selector.metric not in _BUILT_IN_METRICS
                if (scraped or selector.metric == PROBE_VALUE) and _format_selector(selector) not in seen:
                    seen.add(_format_selector(selector))
                    yield selector, indicator.name


def _series_matchers(selector: promql.Selector) -> list[promql.Matcher]:
    """Return a selector's label matchers, except those for the metric name, member and instance."""
    return [matcher for matcher in selector.matchers if matcher.name not in {"__name__", "member", "instance"}]


def _format_selector(selector: promql.Selector) -> str:
    """Format a selector as PromQL, without its member and instance matchers."""
    inner = ",".join(str(matcher) for matcher in _series_matchers(selector))
    return f"{selector.metric}{{{inner}}}" if inner else selector.metric


def _is_simulated(selector: promql.Selector, world: World, job: str) -> bool:
    """Return whether the simulated system exports a series that matches the selector."""
    label_sets = [series.labels for series in world.series if metric_name_of(series.labels) == selector.metric]
    if not label_sets and selector.metric in BUILT_IN_METRICS:
        label_sets = [promql.make_labels(selector.metric, {})]
    matchers = [
        candidate for candidate in _series_matchers(selector) if not (candidate.name == "job" and candidate.matches(job))
    ]
    return any(all(matcher.matches(promql.label(labels, matcher.name)) for matcher in matchers) for labels in label_sets)


def _lint_environment_references(world: World, environment: EnvironmentDescription, *, at: Location) -> None:
    """Report members, roles and dependencies in a test's simulated behaviour that the environment does not have."""
    lint_lease(world.lease, environment.dependency_names, at=at.child("lease"))
    members = [member.name for member in environment.members]
    wanted: list[tuple[str, tuple[str, ...]]] = [
        (death.member, ("member dies",)) for death in world.deaths if death.member is not None
    ]
    wanted += [(name, place) for place, window in _windows_with_paths(world, ("scrapes_fail",)) for name in window.names]
    wanted += [(name, ("roles", role)) for role, names in world.roles.items() for name in names]
    for name, place in wanted:
        if name not in members:
            at.child(*place).report(
                "MC204", f"there is no member {name!r}", hint=_hint_for_unknown_name(at, name, members), of_key=True
            )
    for role in world.roles:
        if role not in environment.roles:
            free = set(environment.roles) - set(world.roles)
            hint = _hint_for_unknown_name(at, role, free) if free else "remove it"
            at.child("roles", role).report("MC204", f"the environment has no role {role!r}", hint=hint, of_key=True)


def _hint_for_unknown_name(at: Location, name: str, known: Iterable[str]) -> str:
    names = sorted(known)
    return at.suggest(name, names) or f"known: {', '.join(names[:8]) or 'none'}"


def metric_name_of(labels: Labels) -> str:
    """Return the metric name (the ``__name__`` label) of a series."""
    return promql.label(labels, "__name__")
