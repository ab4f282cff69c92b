"""Evaluates ``always`` objectives: whether an indicator was good from the baseline to the end of the run."""

from __future__ import annotations

from typing import Final

from msgspec import structs

from meshkit_chaos.judge.indicator_series import sampling_interval
from meshkit_chaos.judge.recovery_start_points import expected_sampling_end, final_read_end, observation_end, observed_points
from meshkit_chaos.judge.stay_within_threshold_objectives import judge_stay_over
from meshkit_chaos.judge.unanswered_probes import describe_unanswered_probe
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.run_journal.completed_run_data import PhaseSpan, Record, phase_spans
from meshkit_chaos.slo import Indicator, Objective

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
