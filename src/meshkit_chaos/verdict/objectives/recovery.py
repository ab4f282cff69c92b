"""Evaluates ``converge`` and ``recover`` objectives by comparing the estimated recovery time with the limit.

An upper bound within the limit passes, and a lower bound over it fails. Everything else is inconclusive: a limit inside the
interval, an indicator that never saw the fault, missing rounds, or a missing injection or revert.
"""

import math
import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, assert_never

from msgspec import UNSET, structs

from meshkit_chaos.base.formatting import (
    format_count,
    format_duration,
    format_interval,
    format_list,
    format_lower_bound,
    format_upper_bound,
)
from meshkit_chaos.slo import Indicator, Objective
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Finding, Measurement, VerdictName, worst_verdict
from meshkit_chaos.verdict.objectives.early_ends import time_cut_by_signal
from meshkit_chaos.verdict.objectives.estimator import (
    MeasuredInterval,
    NoOutageSeen,
    Reading,
    RecoveryQuery,
    estimate_recovery,
    required_sampling_interval,
)
from meshkit_chaos.verdict.objectives.false_recoveries import (
    account_for_chance,
    account_for_old_pods,
    had_old_pods,
    require_recovery_before_revert,
)
from meshkit_chaos.verdict.objectives.origins import (
    LaterActions,
    Origin,
    build_recovery_query,
    estimate_in_window,
    find_later_actions,
    find_origins,
    find_unready_origin,
    is_interrupted,
    observed_points,
    steps_left_to_others,
)
from meshkit_chaos.verdict.series import describe_bad_values, missing_metrics_hint, to_readings
from meshkit_chaos.verdict.validity.aborts import outcome_of
from meshkit_chaos.verdict.validity.late_steps import injection_overrun

_PARTICULARS: Final = re.compile(r"[\d.]+m?s\b|^no result for [^:]*: ")
"""Matches durations and probed members, so that reasons that differ only in those are listed once."""


def judge_recovery_time(
    record: Record, objective: Objective, indicator: Indicator, objectives: Sequence[Objective] = ()
) -> Finding:
    """Evaluate an objective that limits the recovery time after an injection (``converge``) or a revert (``recover``).

    If it applies to several injections or reverts, the worst result counts. ``objectives`` are all objectives of the scenario.
    """
    if objective.within is None:
        return objective_finding(objective, "inconclusive", f"objective {objective.id} has no limit", hint="add `within` to it")
    origins = find_origins(record, objective, objectives)
    result = _judge_origins(record, objective, indicator, origins, objectives)
    if result.verdict != "fail" and (unready := find_unready_origin(record, objective)):
        late = _judge_origin(record, objective, indicator, origin=unready, objectives=objectives)
        return late if late.verdict == "fail" else result
    if result.verdict == "pass" and (left_out := steps_left_to_others(record, objective, objectives)):
        note = f"{format_list(left_out)} is not evaluated here, because another objective names it in `after`"
        return structs.replace(result, sentence=f"{result.sentence}; {note}")
    return result


def _judge_origins(
    record: Record, objective: Objective, indicator: Indicator, origins: Sequence[Origin | str], objectives: Sequence[Objective]
) -> Finding:
    """Evaluate a recovery time objective once for each injection or revert in ``origins``, and return the worst finding.

    A string in ``origins`` explains why that injection or revert is missing.
    """
    skipped = [
        origin for origin in origins if not isinstance(origin, str) and _was_interrupted(record, objective, indicator, origin)
    ]
    origins = tuple(origin for origin in origins if origin not in skipped)
    results = [_judge_origin(record, objective, indicator, origin=origin, objectives=objectives) for origin in origins]
    if len(results) == 1 or all(result.measured is None for result in results):
        return _mention_skipped(results[0], skipped)
    optional = structs.replace(objective, disturbance="optional")  # the indicator saw another fault, so it works
    results = [
        one if one.measured is not None else _judge_origin(record, optional, indicator, origin=origin, objectives=objectives)
        for one, origin in zip(results, origins, strict=True)
    ]
    verdict = worst_verdict(result.verdict for result in results)
    decisive = max((result for result in results if result.verdict == verdict), key=_worst_case_time)
    names = format_list(origin.name for origin in origins if not isinstance(origin, str))
    return _mention_skipped(_add_hint(decisive, f"evaluated separately after {names}; the worst result counts"), skipped)


def _was_interrupted(record: Record, objective: Objective, indicator: Indicator, origin: Origin) -> bool:
    """Return whether a fault was injected again before the system had its allowed time to recover from ``origin``.

    This happens with a flapping link, for example. It is no excuse if the plan left enough time and a slow injection, such as a
    draining member, used it up.
    """
    if origin.repetition is None or origin.restart:
        return False
    readings = to_readings(observed_points(record, indicator), indicator.band)
    query = build_recovery_query(record, objective, indicator, origin)
    return is_interrupted(
        readings, replace(query, limit=query.limit - injection_overrun(record, origin.node)), origin.repetition
    )


def _mention_skipped(result: Finding, skipped: Sequence[Origin]) -> Finding:
    """Add a note to a finding that names the injections that were repeated before the indicator had recovered."""
    if not skipped:
        return result
    nodes = format_list(origin.node for origin in skipped)
    return structs.replace(
        result, sentence=f"{result.sentence}; it had not recovered from {nodes} when the fault was injected again"
    )


def _add_hint(result: Finding, hint: str) -> Finding:
    return structs.replace(result, hint="; ".join(filter(None, [result.hint, hint])))


def _worst_case_time(result: Finding) -> float:
    """Return the upper bound of a finding's recovery time for sorting: infinity if unbounded, and -1 if unmeasured."""
    if result.measured is None:
        return -1
    return math.inf if result.measured.hi is None else result.measured.hi


def _judge_origin(
    record: Record, objective: Objective, indicator: Indicator, *, origin: Origin | str, objectives: Sequence[Objective]
) -> Finding:
    """Evaluate an objective's recovery time from one injection or revert.

    If ``origin`` is a string, it explains why there is none, and the finding is inconclusive.
    """
    if isinstance(origin, str):
        return objective_finding(
            objective, "inconclusive", f"the recovery time of {objective.indicator} cannot be measured: {origin}"
        )
    points = observed_points(record, indicator)
    later = find_later_actions(record, origin, objective, objectives)
    windowed = estimate_in_window(
        to_readings(points, indicator.band), build_recovery_query(record, objective, indicator, origin), later
    )
    estimate, window_query, readings = windowed.estimate, windowed.query, windowed.readings
    if isinstance(estimate, NoOutageSeen):
        return _no_outage_finding(record, objective, indicator, origin=origin, estimate=estimate, points=points)
    relapsed = window_query.cut_short and any(point.state == "bad" and point.end > window_query.ended for point in points)
    result = _measured_finding(objective, origin, estimate, query=window_query, points=points, relapsed=relapsed)
    if result.verdict == "inconclusive" and windowed.ambiguous:
        result = structs.replace(
            result, sentence=f"{result.sentence}; part of that time may be due to a later injection or revert"
        )
    if result.verdict == "fail" and objective.type.starts_at == "revert":
        early = time_cut_by_signal(record, before=origin.begun)
        if estimate.measurement.lo - early <= estimate.measurement.limit:  # the outage may have ended before the planned revert
            sentence = f"{result.sentence}; but the run was cancelled, so the revert came up to {format_duration(early)} early"
            result = structs.replace(result, verdict="inconclusive", sentence=sentence)
    if result.verdict == "fail":
        since, until = estimate.measurement.window
        values = describe_bad_values(
            record, (point for point in points if point.start >= since and point.end <= until), indicator
        )
        result = structs.replace(result, hint="; ".join(filter(None, [values, result.hint])))
    if result.verdict == "pass" and objective.type.starts_at == "injection":
        result = require_recovery_before_revert(result, record, origin.name, window_query, readings)
    if result.verdict == "pass" and origin.ready:
        query = build_recovery_query(record, objective, indicator, origin)
        if (result := account_for_old_pods(result, record, indicator, origin, query)).verdict == "pass":
            result = _account_for_readiness(
                result, origin, query, to_readings(points, indicator.band), later, old_pods=had_old_pods(record)
            )
    if result.verdict == "pass":
        return account_for_chance(result, indicator, readings, window_query)
    if objective.flaps == "allowed" or not estimate.measurement.flaps:
        return result
    first = estimate_recovery(readings, replace(window_query, flaps_allowed=True))
    return structs.replace(result, sentence=result.sentence + _describe_first_recovery(first, estimate.measurement))


def _account_for_readiness(
    passed: Finding, origin: Origin, query: RecoveryQuery, readings: Sequence[Reading], later: LaterActions, *, old_pods: bool
) -> Finding:
    """Make a passed recovery objective inconclusive if its indicator was good only while a member was still starting.

    A PromQL query does not count a restarted member that is not ready. If the member became ready only after the limit, add a
    note. ``origin`` is the revert or restart that the time is measured from, and ``later`` holds the later injections and
    reverts.
    """
    starting = origin.ready - origin.acknowledged
    if query.flaps_allowed and starting > query.every:
        onset = max(query.onset_within, starting + 2 * query.every)
        answer = estimate_in_window(readings, replace(query, onset_within=onset), later).estimate
        if not isinstance(answer, NoOutageSeen) and compare_with_limit(answer.measurement) != "pass":
            sentence = (
                f"it is not known whether {passed.indicator} recovered in time: it was good while the member was starting, "
                f"and bad again by the time that the member was ready, {format_duration(starting)} after {origin.name}"
            )
            hint = "remove `flaps: allowed`, or set `onset_within` to more than the member needs to start"
            measured = structs.replace(answer.measurement, lo=passed.measured.lo if passed.measured else 0)
            return structs.replace(passed, verdict="inconclusive", sentence=sentence, hint=hint, measured=measured)
    if starting <= query.limit:
        return passed
    done = "the new pod was ready and the old pod gone" if old_pods else "the member itself was ready"
    note = f"{done} only after {format_duration(starting)}, which this indicator does not show"
    return structs.replace(passed, sentence=f"{passed.sentence}; {note}")


def objective_finding(
    objective: Objective,
    verdict: VerdictName,
    sentence: str,
    *,
    hint: str = "",
    evidence: tuple[int, ...] = (),
    measured: Measurement | None = None,
    lacks_evidence: bool = False,
) -> Finding:
    """Build a finding about an objective."""
    return Finding(
        about="objective",
        id=objective.id,
        verdict=verdict,
        sentence=sentence,
        hint=hint,
        evidence=evidence,
        indicator=objective.indicator,
        informational=objective.informational,
        measured=measured,
        lacks_evidence=lacks_evidence or UNSET,
    )


def _no_outage_finding(
    record: Record,
    objective: Objective,
    indicator: Indicator,
    *,
    origin: Origin,
    estimate: NoOutageSeen,
    points: tuple[IndicatorPoint, ...],
) -> Finding:
    """Build the inconclusive finding for a recovery objective whose indicator never turned bad after the fault.

    ``origin`` is the injection or revert that the recovery time would have been measured from.
    """
    if not estimate.instants:
        sentence = f"{indicator.name} has no samples after {origin.name}"
    else:
        sample_count = format_count(estimate.instants, "sample")
        unknown = f", {estimate.unknown} of them unknown" if estimate.unknown else ""
        sentence = f"{indicator.name} did not see the fault: none of {sample_count} after {origin.name} was bad{unknown}"
    reasons = describe_unknown_reasons(points, estimate.window)
    metrics_hint = missing_metrics_hint(record, indicator.query)
    hint = "; ".join(
        filter(None, [reasons and f"unknown because {reasons}", metrics_hint and f"query {indicator.query!r}: {metrics_hint}"])
    )
    if not hint and outcome_of(record) != "completed":
        hint = "the run ended early; run it again"
    elif not hint:
        hint = (
            f"an outage shorter than {format_duration(estimate.resolution)} cannot be detected; sample more often, or set "
            "`disturbance: optional` if the fault need not cause an outage"
        )
    return objective_finding(objective, "inconclusive", sentence, hint=hint, evidence=origin.seqs, lacks_evidence=True)


def _measured_finding(
    objective: Objective,
    origin: Origin,
    estimate: MeasuredInterval,
    *,
    query: RecoveryQuery,
    points: tuple[IndicatorPoint, ...],
    relapsed: bool,
) -> Finding:
    """Build the finding that compares a recovery time, measured from the injection or revert ``origin``, with its limit.

    ``relapsed`` is true if the indicator turned bad again after the measurement had ended at a later injection or revert.
    """
    measurement = estimate.measurement
    verdict = compare_with_limit(measurement)
    sentence = _describe_recovery(objective, origin, estimate, verdict)
    notes = [_describe_flaps(measurement, objective)] if measurement.flaps else []
    if relapsed:
        notes.append(
            "the indicator turned bad again after a later injection or revert, and this time does not include that outage"
        )
    hints = ["; ".join(notes)] if verdict != "inconclusive" else [_explain_inconclusive(estimate, query, points), *notes]
    # If the last bad sample is next to the limit, the interval straddles the limit however complete the samples are.
    has_gaps = (estimate.unknown or estimate.censored == "short") and measurement.lo + query.every < measurement.limit
    return objective_finding(
        objective,
        verdict,
        sentence,
        hint="; ".join(filter(None, hints)),
        evidence=origin.seqs,
        measured=measurement,
        lacks_evidence=verdict == "inconclusive" and bool(has_gaps),
    )


def compare_with_limit(measurement: Measurement) -> VerdictName:
    """Compare a measured time with its limit: ``pass`` if certainly within it, ``fail`` if certainly over it.

    An interval that contains the limit, or has no upper bound and starts within it, is inconclusive.
    """
    if measurement.lo > measurement.limit:
        return "fail"
    if measurement.hi is not None and measurement.hi <= measurement.limit:
        return "pass"
    return "inconclusive"


def _describe_recovery(objective: Objective, origin: Origin, estimate: MeasuredInterval, verdict: VerdictName) -> str:
    """Return the sentence that reports a recovery time, measured from an injection or revert, and its limit."""
    measurement = estimate.measurement
    name, limit = objective.indicator, f"limit {format_duration(measurement.limit)}"
    if measurement.hi is None:
        return _describe_unbounded_recovery(name, origin, estimate, limit)
    if measurement.hi == 0:
        return f"{name} recovered before {origin.name} ({limit})"
    if not estimate.seen and not measurement.lo:
        longest = format_upper_bound(measurement.hi)
        return f"{name} stayed good after {origin.name}: there was no outage longer than {longest} ({limit})"
    if verdict == "fail":
        return (
            f"{name} recovered {format_interval(measurement.lo, measurement.hi)} after {origin.name}, over the limit of "
            f"{format_duration(measurement.limit)}"
        )
    return f"{name} recovered {format_interval(measurement.lo, measurement.hi)} after {origin.name} ({limit})"


def _describe_unbounded_recovery(indicator_name: str, origin: Origin, estimate: MeasuredInterval, limit: str) -> str:
    """Return the sentence that reports a recovery time without an upper bound, and why it has none."""
    measurement = estimate.measurement
    lower_bound = f"more than {format_lower_bound(measurement.lo)}"
    match estimate.censored:
        case "bad":
            return (
                f"{indicator_name} had not recovered {format_lower_bound(measurement.lo)} after {origin.name}, when "
                f"observation ended ({limit})"
            )
        case "unsettled" if not measurement.lo:
            return (
                f"observation ended before {indicator_name} had stayed good for the settle time after {origin.name} ({limit})"
            )
        case "unsettled":
            return (
                f"{indicator_name} took {lower_bound} to recover after {origin.name} ({limit}); it was good when observation "
                "ended, but had not yet stayed good for the settle time"
            )
        case "unknown":
            return (
                f"{indicator_name} took {lower_bound} to recover after {origin.name}; the exact time is unknown, "
                f"because later samples are unusable ({limit})"
            )
        case "" | "short":
            return (
                f"{indicator_name} was not observed for long enough after {origin.name}: "
                f"it took {lower_bound} to recover ({limit})"
            )
        case _:
            assert_never(estimate.censored)


def _describe_first_recovery(first: MeasuredInterval | NoOutageSeen, last: Measurement) -> str:
    """Return a note on when an indicator first recovered before it turned bad again, or an empty string.

    ``first`` is the estimate of the first recovery, and ``last`` that of the final one. A user who saw the first would mistrust
    the final time alone. ``flaps: allowed`` is not suggested if the indicator stayed bad in the end.
    """
    if isinstance(first, NoOutageSeen) or first.measurement.hi is None or first.measurement.hi > last.lo:
        return ""
    between = format_interval(first.measurement.lo, first.measurement.hi)
    passed = last.hi is not None and compare_with_limit(first.measurement) == "pass"
    advice = "; set `flaps: allowed` to measure the first recovery instead" if passed else ""
    return f"; it first recovered after {between}, but went bad again{advice}"


def _describe_flaps(measurement: Measurement, objective: Objective) -> str:
    """Describe how often an indicator turned bad again after recovering, and whether the objective allows that."""
    accepted = ", which the objective allows" if objective.flaps == "allowed" else ""
    return f"it went bad again {format_count(measurement.flaps, 'time')} after recovering{accepted}"


def _explain_inconclusive(estimate: MeasuredInterval, query: RecoveryQuery, points: tuple[IndicatorPoint, ...]) -> str:
    """Return a hint on why a recovery time is inconclusive, and what would decide it."""
    measurement = estimate.measurement
    if estimate.late_onset:
        return (
            "the first outage came after the indicator had been good for the settle time, and `flaps: allowed` does not "
            "count such an outage; if the fault can take that long to have an effect, set `onset_within`"
        )
    if measurement.hi is None and estimate.censored == "short":
        watched = query.origin[1] + query.watched - measurement.window[1]
        return f"observation ended {format_duration(max(0, watched))} too early for a verdict"
    if estimate.unknown:
        reasons = describe_unknown_reasons(points, measurement.window) or "samples are missing"
        return f"{format_count(estimate.unknown, 'sample')} unknown because {reasons}"
    if measurement.hi is None:
        return "no lasting recovery was seen; if the run was interrupted, run it again, or else observe for longer"
    window = [point for point in points if point.end >= query.since]
    longest = max((point.end - point.tick for point in window), default=0) if query.kind == "state" else 0
    action_time = query.origin[1] - query.origin[0]
    needed = required_sampling_interval(measurement, fixed=longest + action_time)
    if needed is not None and needed >= query.every:
        return "samples around the recovery were late or missing; run it again"
    if needed is None:
        return (
            f"sampling more often would not give a verdict: one scrape took up to {format_duration(longest)}, and the "
            "injection or revert "
            f"itself took {format_duration(action_time)}"
        )
    return (
        f"sampling every {format_duration(needed)} or faster may give a verdict (the interval is now "
        f"{format_duration(query.every)})"
    )


def describe_unknown_reasons(points: tuple[IndicatorPoint, ...], window: tuple[int, int]) -> str:
    """List the first few distinct reasons why an indicator's samples in the (start, end) ``window`` are unknown."""
    inside = [point for point in points if point.state == "unknown" and point.end >= window[0] and point.start <= window[1]]
    parts = ({_PARTICULARS.sub("", part): part for part in point.reason.split("; ")} for point in inside)
    return format_list({frozenset(distinct): "; ".join(distinct.values()) for distinct in parts}.values())
