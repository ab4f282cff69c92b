"""Conversion of a validated scenario test file into a frozen ``TestFile``, with defaults applied.

An invalid series definition is reported at its location and skipped.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from msgspec import structs

from meshkit_chaos import promql
from meshkit_chaos.promql import Labels, label, labels_of
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_values import flow
from meshkit_chaos.scenario.grammar_world import (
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
from meshkit_chaos.scenario.world import (
    Death,
    Expected,
    Follows,
    Leads,
    Rises,
    ScenarioTest,
    Steps,
    TestFile,
    World,
    WorldSeries,
    WorldWindow,
)
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE

_LONGEST_NAME = 120

_TARGET_LABEL: Final = re.compile(r"[{,]\s*(member|instance)\s*[=!]")


def built_tests(text: TestsText, *, at: At, path: str, data: Any) -> TestFile:
    """Build every test of a file. ``data`` is the parsed YAML, from which unnamed tests get their names."""
    shared = _series(text.series or {}, at=at.below("series"))
    tests = tuple(
        _test(test, shared=shared, common=text, at=at.below("tests", number), data=data["tests"][number])
        for number, test in enumerate(text.tests)
    )
    return TestFile(path=path, scenarios=text.scenarios, environment=text.environment, tests=tests)


def _test(
    text: WorldTestText | RecordTestText, *, shared: Mapping[Labels, WorldSeries], common: TestsText, at: At, data: Any
) -> ScenarioTest:
    """Build one scenario test. An unnamed test is named after its simulated behaviour or its record."""
    _expects_something(text.expect, at=at.below("expect"))
    told = text.world if isinstance(text, WorldTestText) else WorldText()
    about = flow(data["world"]) if isinstance(text, WorldTestText) else f"record {text.record}"
    about = "{healthy}" if about == "{}" else about
    return ScenarioTest(
        name=text.name or (about if len(about) <= _LONGEST_NAME else about[: _LONGEST_NAME - 1] + "…"),
        scenario=text.scenario,
        world=_world(told, shared=shared, common=common, at=at.below("world")),
        record=text.record if isinstance(text, RecordTestText) else None,
        expected=_expected(text.expect),
        line=at.line,
    )


def _expects_something(text: ExpectedText, *, at: At) -> None:
    """Report a test that expects nothing, or that names an objective without a verdict."""
    if not text.model_fields_set - {"moments"}:
        at.say("MC206", "the test has no expectation", hint="add `expect: pass`")
    if text.objective and text.verdict is None:
        at.below("objective").say(
            "MC206", "the test names an `objective`, but not the `verdict` to expect", hint="add `verdict: fail`", of_key=True
        )


def _expected(text: ExpectedText) -> Expected:
    return Expected(
        verdict=text.verdict,
        environment=text.environment,
        outcome=text.outcome,
        blamed=tuple(text.objective or ()),
        objectives=dict(text.objectives or {}),
        says=text.says,
        moments=text.moments,
    )


def _world(text: WorldText, *, shared: Mapping[Labels, WorldSeries], common: TestsText, at: At) -> World:
    """Build a test's simulated behaviour, merged with the series, roles and probes that all tests share."""
    elects = text.leader_back_after != NEVER
    own = _series(text.series or {}, at=at.below("series"))
    return filled(
        World,
        text,
        election=text.leader_back_after if isinstance(text.leader_back_after, Duration) else None,
        elects=elects,
        rejoin=text.members_back_after,
        lease=text.lease.value() if text.lease else None,
        out_of_order=_windows(text.out_of_order),
        two_leaders=_windows(text.two_leaders),
        vanish=_windows(text.metrics_vanish),
        not_numbers=_windows(text.metrics_are_nan),
        frozen=_windows(text.metrics_freeze),
        scrapes_fail=_windows(text.scrapes_fail),
        probes_fail=_windows(text.probes_fail),
        deaths=tuple(filled(Death, death, at=death.at, member=death.member) for death in text.member_dies or ()),
        roles={name: tuple(members) for name, members in {**(common.roles or {}), **(text.roles or {})}.items()},
        probes={**(common.probes or {}), **(text.probes or {})},
        series=tuple({**shared, **own}.values()),
    )


def _windows(texts: Sequence[WindowText] | None) -> tuple[WorldWindow, ...]:
    return tuple(filled(WorldWindow, text, lasting=text.lasting, names=_about(text)) for text in texts or ())


def _about(text: WindowText) -> tuple[str, ...]:
    """Return the metrics, members or probes that a time window applies to. Empty means all."""
    match text:
        case MetricsWindowText():
            return tuple(text.names or ())
        case MembersWindowText():
            return tuple(text.members or ())
        case ProbesWindowText():
            return tuple(text.probes or ())
    return ()


def _series(texts: Mapping[str, SeriesText], *, at: At) -> dict[Labels, WorldSeries]:
    """Build the simulated series by label set, and report selectors that do not name exactly one series."""
    found: dict[Labels, WorldSeries] = {}
    for written, text in texts.items():
        labels = series_labels(written)
        if labels is None and (reserved := _TARGET_LABEL.search(written)):
            message = f"the label {reserved[1]} cannot be set here, because the simulation sets it for each member"
            hint = f"write the series once, without the label {reserved[1]}; it then applies to every member that exports it"
            at.below(written).say("MC205", message, hint=hint, of_key=True)
            continue
        if labels is None:
            message = f"{written!r} is not a single series; expected a metric name, with labels given by ="
            at.below(written).say("MC205", message, hint="for example, 'my_shards{state=\"ok\"}'", of_key=True)
            continue
        probe = label(labels, "probe") if label(labels, "__name__") in {PROBE_SERIES[0], PROBE_VALUE} else ""
        series = filled(WorldSeries, text, labels=labels, value=_value(text), probe=probe or None)
        found[labels] = structs.replace(series, exporter="each") if isinstance(text, LeadsText) else series
    return found


def series_labels(written: str) -> Labels | None:
    """Return the labels of the single series that a selector names, or None if it does not name exactly one."""
    try:
        selector = promql.parse(written).plain_selector
    except promql.PromQLError:
        return None
    if selector is None or not selector.metric or selector.offset_ns:
        return None
    own = {matcher.name: matcher for matcher in selector.matchers if matcher.name != "__name__"}
    if any(matcher.op != "=" or matcher.name in {"member", "instance"} for matcher in own.values()):
        return None
    return labels_of(selector.metric, {name: matcher.value for name, matcher in own.items() if matcher.value})


def _value(text: SeriesText) -> Follows | Leads | Steps | Rises:
    """Build the rule that gives a simulated series its values over time."""
    match text:
        case FollowsText():
            return Follows(good=text.good, bad=text.bad)
        case LeadsText():
            return Leads(leader=text.leader, others=text.others)
        case StepsText():
            return Steps(good=text.good, steps=tuple(sorted(_pairs(text), key=lambda pair: pair[0])))
        case RisesText():
            return Rises(good=text.rises.good, bad=text.rises.bad)


def _pairs(text: StepsText) -> Iterable[tuple[Duration, Any]]:
    """Return the time and value of each step of a simulated series."""
    return text.steps.items()
