"""Evaluate ``always`` objectives, and find probe failures that could have hidden a violation.

A check that is wrong or times out has a ``probe_success`` of 0, so a sum counts a second leader as a follower.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.slo import Indicator, Objective, Probe
from meshkit_chaos.slo.promql import label
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.indicators.incomplete_probes import PROBE_DURATION
from meshkit_chaos.verdict.journal.record import PhaseSpan, Record, fault_windows, phase_spans
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.origins import expected_sampling_end, final_read_end, observation_end, observed_points
from meshkit_chaos.verdict.objectives.stay import judge_stay_over
from meshkit_chaos.verdict.series import sampling_interval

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


_FRESH_ROUNDS: Final = 2.5  # the last round may be in flight, and one may be skipped


def judge_always(record: Record, objective: Objective, indicator: Indicator) -> Finding:
    """Evaluate an ``always`` objective.

    Sampling never covers every instant, so if no sample was bad, a gap of up to two samples does not prevent a pass.
    """
    result = structs.replace(_judge_whole_run(record, objective, indicator), invariant=True)
    if result.verdict != "pass":
        return result
    began = whole_run_spans(record, indicator)[0].start
    points = [point for point in observed_points(record, indicator) if point.tick >= began]
    if doubt := describe_unanswered_probe(record, indicator, points, objective.tolerate.ns if objective.tolerate else 0):
        sentence = f"it is not known whether {indicator.name} stayed good: {doubt}"
        hint = "check the probe and its `timeout`"
        return structs.replace(result, verdict="inconclusive", sentence=sentence, hint=hint, lacks_evidence=True)
    if any(point.state == "bad" and point.end < began for point in observed_points(record, indicator)):
        return structs.replace(result, sentence=f"{result.sentence}; it was bad before the system became steady")
    return result


def _judge_whole_run(record: Record, objective: Objective, indicator: Indicator) -> Finding:
    spans, until = whole_run_spans(record, indicator), _find_end_of_evidence(record, indicator)
    result = judge_stay_over(spans, record, objective, indicator, until=until)
    if result.verdict != "inconclusive" or not spans:
        return result
    if any(point.state == "bad" and point.end >= spans[0].start for point in observed_points(record, indicator, until=until)):
        return result
    with_gaps = judge_stay_over(spans, record, structs.replace(objective, tolerate=None), indicator)
    return with_gaps if with_gaps.verdict == "pass" else result


def _find_end_of_evidence(record: Record, indicator: Indicator) -> int:
    """Return until when an invariant's samples count. The workloads' final read counts if a sample in it was bad.

    Otherwise it is left out, because a large read delays the sampling, and such a gap must not prevent a pass.
    """
    end, later = observation_end(record), final_read_end(record)
    is_bad = any(point.state == "bad" and point.end > end for point in observed_points(record, indicator, until=later))
    return later if is_bad else end


def whole_run_spans(record: Record, indicator: Indicator) -> tuple[PhaseSpan, ...]:
    """Return the period from the baseline to an indicator's last sample, or nothing if the run never got that far.

    If the samples end early, the period lasts as long as the run should have had samples.
    """
    first = next((span for span in phase_spans(record) if span.phase not in ("deploy", "prerequisites", "teardown")), None)
    if first is None:
        return ()
    end = expected_sampling_end(record) or observation_end(record)
    points = observed_points(record, indicator, until=_find_end_of_evidence(record, indicator))
    if points and points[-1].end + _FRESH_ROUNDS * sampling_interval(record, indicator) >= end:
        end = points[-1].tick + 1
    return (PhaseSpan(phase=first.phase, start=first.start, end=end, seq=first.seq),) if end > first.start else ()
