"""Conversion of a validated scenario test file into a frozen ``TestFile``, with defaults applied.

An invalid series definition is reported at its location and skipped.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from msgspec import structs

from meshkit_chaos.scenario.testing.model import (
    ExpectedResult,
    HealthGauge,
    LeaderGauge,
    ScenarioTest,
    SimulatedCounter,
    SimulatedCrash,
    SteppedGauge,
    TestFile,
    World,
    WorldSeries,
    WorldWindow,
)
from meshkit_chaos.scenario.testing.schema import (
    NEVER,
    ExpectedText,
    FollowsText,
    LeadsText,
    MembersWindowText,
    MetricsWindowText,
    ProbesWindowText,
    RecordTestText,
    RisesText,
    SeriesText,
    StepsText,
    TestsText,
    WindowText,
    WorldTestText,
    WorldText,
)
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.field_types import format_flow_yaml
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration, promql
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE
from meshkit_chaos.slo.promql import Labels, label, make_labels

_MAX_TEST_NAME_LENGTH = 120

_TARGET_LABEL: Final = re.compile(r"[{,]\s*(member|instance)\s*[=!]")


def build_test_file(text: TestsText, *, at: Location, path: str, data: Any) -> TestFile:
    """Build every test of a validated scenario test file.

    ``data`` is the parsed YAML, from which unnamed tests get their names.
    """
    shared = _build_series(text.series or {}, at=at.child("series"))
    tests = tuple(
        _build_test(test, shared_series=shared, file=text, at=at.child("tests", number), data=data["tests"][number])
        for number, test in enumerate(text.tests)
    )
    return TestFile(path=path, scenarios=text.scenarios, environment=text.environment, tests=tests)


def _build_test(
    text: WorldTestText | RecordTestText,
    *,
    shared_series: Mapping[Labels, WorldSeries],
    file: TestsText,
    at: Location,
    data: Any,
) -> ScenarioTest:
    """Build one scenario test from its YAML settings: a simulated system or a recorded run, and the expected result.

    An unnamed test is named after its simulated behaviour or its recorded run.
    """
    _lint_expectation(text.expect, at=at.child("expect"))
    world_text = text.world if isinstance(text, WorldTestText) else WorldText()
    summary = format_flow_yaml(data["world"]) if isinstance(text, WorldTestText) else f"record {text.record}"
    summary = "{healthy}" if summary == "{}" else summary
    return ScenarioTest(
        name=text.name or (summary if len(summary) <= _MAX_TEST_NAME_LENGTH else summary[: _MAX_TEST_NAME_LENGTH - 1] + "…"),
        scenario=text.scenario,
        world=_build_world(world_text, shared_series=shared_series, file=file, at=at.child("world")),
        record=text.record if isinstance(text, RecordTestText) else None,
        expected=_build_expected_result(text.expect),
        line=at.line,
    )


def _lint_expectation(text: ExpectedText, *, at: Location) -> None:
    """Report a scenario test that expects nothing, or that names an objective without the verdict to expect."""
    if not text.model_fields_set - {"moments"}:
        at.report("MC206", "the test has no expectation", hint="add `expect: pass`")
    if text.objective and text.verdict is None:
        at.child("objective").report(
            "MC206", "the test names an `objective`, but not the `verdict` to expect", hint="add `verdict: fail`", of_key=True
        )


def _build_expected_result(text: ExpectedText) -> ExpectedResult:
    return ExpectedResult(
        verdict=text.verdict,
        environment=text.environment,
        outcome=text.outcome,
        blamed=tuple(text.objective or ()),
        objectives=dict(text.objectives or {}),
        says=text.says,
        moments=text.moments,
    )


def _build_world(text: WorldText, *, shared_series: Mapping[Labels, WorldSeries], file: TestsText, at: Location) -> World:
    """Build the behaviour of the simulated system (``world``) in one scenario test.

    The test's own series, roles and probes are merged with those that all tests in the file share.
    """
    elects = text.leader_back_after != NEVER
    own = _build_series(text.series or {}, at=at.child("series"))
    return build_value(
        World,
        text,
        election=text.leader_back_after if isinstance(text.leader_back_after, Duration) else None,
        elects=elects,
        rejoin=text.members_back_after,
        lease=text.lease.value() if text.lease else None,
        out_of_order=_build_time_windows(text.out_of_order),
        two_leaders=_build_time_windows(text.two_leaders),
        writes_lost=_build_time_windows(text.writes_lost),
        stale_reads=_build_time_windows(text.stale_reads),
        retry_storm=_build_time_windows(text.retry_storm),
        vanish=_build_time_windows(text.metrics_vanish),
        not_numbers=_build_time_windows(text.metrics_are_nan),
        frozen=_build_time_windows(text.metrics_freeze),
        scrapes_fail=_build_time_windows(text.scrapes_fail),
        probes_fail=_build_time_windows(text.probes_fail),
        deaths=tuple(build_value(SimulatedCrash, death, at=death.at, member=death.member) for death in text.member_dies or ()),
        roles={name: tuple(members) for name, members in {**(file.roles or {}), **(text.roles or {})}.items()},
        probes={**(file.probes or {}), **(text.probes or {})},
        series=tuple({**shared_series, **own}.values()),
    )


def _build_time_windows(texts: Sequence[WindowText] | None) -> tuple[WorldWindow, ...]:
    """Convert YAML periods of a scenario test, in which the simulated system misbehaves, to frozen values."""
    return tuple(build_value(WorldWindow, text, lasting=text.lasting, names=_affected_names(text)) for text in texts or ())


def _affected_names(text: WindowText) -> tuple[str, ...]:
    """Return the metrics, members or probes that a period of simulated misbehaviour applies to. Empty means all."""
    match text:
        case MetricsWindowText():
            return tuple(text.names or ())
        case MembersWindowText():
            return tuple(text.members or ())
        case ProbesWindowText():
            return tuple(text.probes or ())
        case _:
            pass
    return ()


def _build_series(texts: Mapping[str, SeriesText], *, at: Location) -> dict[Labels, WorldSeries]:
    """Build the metric series that a scenario test simulates, keyed by label set.

    ``texts`` is keyed by PromQL selector. A selector that does not name exactly one series is reported and skipped.
    """
    found: dict[Labels, WorldSeries] = {}
    for selector, text in texts.items():
        labels = parse_series_labels(selector)
        if labels is None and (reserved := _TARGET_LABEL.search(selector)):
            message = f"the label {reserved[1]} cannot be set here, because the simulation sets it for each member"
            hint = f"write the series once, without the label {reserved[1]}; it then applies to every member that exports it"
            at.child(selector).report("MC205", message, hint=hint, of_key=True)
            continue
        if labels is None:
            message = f"{selector!r} is not a single series; expected a metric name, with labels given by ="
            at.child(selector).report("MC205", message, hint="for example, 'my_shards{state=\"ok\"}'", of_key=True)
            continue
        probe = label(labels, "probe") if label(labels, "__name__") in {PROBE_SERIES[0], PROBE_VALUE} else ""
        series = build_value(WorldSeries, text, labels=labels, value=_build_series_values(text), probe=probe or None)
        found[labels] = structs.replace(series, exporter="each") if isinstance(text, LeadsText) else series
    return found


def parse_series_labels(text: str) -> Labels | None:
    """Return the labels of the single series that a selector names, or None if it does not name exactly one."""
    try:
        selector = promql.parse(text).plain_selector
    except promql.PromQLError:
        return None
    if selector is None or not selector.metric or selector.offset_ns:
        return None
    own = {matcher.name: matcher for matcher in selector.matchers if matcher.name != "__name__"}
    if any(matcher.op != "=" or matcher.name in {"member", "instance"} for matcher in own.values()):
        return None
    return make_labels(selector.metric, {name: matcher.value for name, matcher in own.items() if matcher.value})


def _build_series_values(text: SeriesText) -> HealthGauge | LeaderGauge | SteppedGauge | SimulatedCounter:
    """Build the rule that gives a simulated metric series its values over time, from a scenario test's YAML."""
    match text:
        case FollowsText():
            return HealthGauge(good=text.good, bad=text.bad)
        case LeadsText():
            return LeaderGauge(leader=text.leader, others=text.others)
        case StepsText():
            return SteppedGauge(good=text.good, steps=tuple(sorted(_step_items(text), key=lambda pair: pair[0])))
        case RisesText():
            return SimulatedCounter(good=text.rises.good, bad=text.rises.bad)


def _step_items(text: StepsText) -> Iterable[tuple[Duration, Any]]:
    """Return the (time since the injection, new value) pairs of a simulated metric series that changes in steps."""
    return text.steps.items()
