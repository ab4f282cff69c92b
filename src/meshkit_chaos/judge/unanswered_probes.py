"""Finds failures of a probe that could have hidden the violation of an invariant such as "at most one leader".

A check that is wrong or times out has a ``probe_success`` of 0, so a sum counts a second leader as a follower.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.indicators.incomplete_probe_evaluation import PROBE_DURATION
from meshkit_chaos.promql import label
from meshkit_chaos.run_journal.completed_run_data import Record, fault_windows
from meshkit_chaos.slo import Indicator, Probe
from meshkit_chaos.text_formatting import format_duration

_COUNT_QUERY: Final = re.compile(r'\s*sum\s*\(\s*probe_success\s*\{\s*probe\s*=\s*["\']([^"\']+)["\']\s*\}\s*\)\s*')
_TOLERATED_ROUNDS: Final = 2
_TIMEOUT_SHARE: Final = 0.99


def is_good_without_answers(indicator: Indicator) -> bool:
    """Return whether an indicator only limits how many members pass a probe, so that a missing answer cannot make it bad."""
    return bool(_COUNT_QUERY.fullmatch(indicator.query)) and indicator.band.assess(0) == "good"


def describe_unanswered_probe(record: Record, indicator: Indicator, points: Sequence[IndicatorPoint], tolerate_ns: int) -> str:
    """Return why an invariant that counts a probe's successes may have been violated unseen, or an empty string.

    That is so if the invariant allows a success but the probe never had one, which suggests a wrong check. It is also so if
    a violation would have lasted longer than the invariant tolerates, had a member's timeouts been successes. A probe that
    crosses the faulted network is expected to time out.
    """
    counted = _COUNT_QUERY.fullmatch(indicator.query)
    indicators = record.started.plan.scenario.indicators if record.started else ()
    probe = next((one.probe for one in indicators if counted and one.probe and one.probe.name == counted[1]), None)
    if probe is not None and indicator.band.assess(1) == "good" and not any(point.value for point in points):
        return f"the probe {probe.name} never succeeded on any member"
    if probe is None:
        return ""
    at_limit = {point.tick for point in points if point.value is not None and indicator.band.assess(point.value + 1) == "bad"}
    bad = {point.tick for point in points if point.state == "bad"}
    interruptions = _find_interruptions(points)
    for member, timeouts in (("a member", set[int]()), *(() if probe.asked_from else _find_timeouts(record, probe))):
        doubtful = ((timeouts | interruptions) & at_limit) - bad
        for _, group in groupby((point.tick for point in points), key=(doubtful | bad).__contains__):
            ticks = list(group)
            if not doubtful.isdisjoint(ticks) and len(ticks) > _TOLERATED_ROUNDS and ticks[-1] - ticks[0] > tolerate_ns:
                lasting = format_duration(ticks[-1] - ticks[0])
                return f"it may have been bad for {lasting}, because {member} did not always answer the probe {probe.name}"
    return ""


def _find_interruptions(points: Sequence[IndicatorPoint]) -> set[int]:
    """Return the rounds of each very short gap between two violations, which an error such as a closed connection can cause."""
    runs = [(is_bad, [one.tick for one in group]) for is_bad, group in groupby(points, key=lambda one: one.state == "bad")]
    return {tick for is_bad, ticks in runs[1:-1] if not is_bad and len(ticks) <= _TOLERATED_ROUNDS for tick in ticks}


def _find_timeouts(record: Record, probe: Probe) -> Iterator[tuple[str, set[int]]]:
    """Yield each member with the rounds in which its probe timed out, unless a fault explains that.

    A fault does so until its target first answers after the revert, or until the revert if it never answers again.
    """
    limit = _TIMEOUT_SHARE * probe.timeout.seconds
    for series in (one for one in record.samples.named(PROBE_DURATION) if label(one.labels, "probe") == probe.name):
        member, durations = label(series.labels, "member"), dict(zip(series.times, series.values, strict=True))
        timeouts = {tick for tick, took in durations.items() if took > limit}
        for window in (one for one in fault_windows(record) if member in one.members):
            reverted = dict(window.moved).get(member) or window.reverted or record.entries[-1].t
            end = next((tick for tick, took in durations.items() if tick > reverted and took <= limit), reverted)
            timeouts = {tick for tick in timeouts if not window.intended - probe.timeout.ns <= tick <= end}
        yield member, timeouts
