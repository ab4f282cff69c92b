"""Evaluates ``converge`` and ``recover`` objectives by comparing the estimated recovery time with the limit.

An upper bound within the limit passes, and a lower bound over it fails. Everything else is inconclusive: a limit inside the
interval, an indicator that never saw the fault, missing rounds, or a missing injection or revert.
"""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.journal.record import Record
from meshkit_chaos.judge.estimator import Instant, MeasuredInterval, NotSeen, Question, deciding_interval, estimate
from meshkit_chaos.judge.indicators import bad_values, instants_of, near_names
from meshkit_chaos.judge.observation import Act, acts_of, later_acts, left_to_others, observed, question_of
from meshkit_chaos.judge.phrases import at_least, at_most, counted, listed, say, say_between
from meshkit_chaos.judge.slow_runner import time_lost, undo_delay
from meshkit_chaos.judge.struck import struck
from meshkit_chaos.judge.verdict import Finding, Measurement, VerdictName, worst
from meshkit_chaos.judge.windows import LaterActs, interrupted, measure
from meshkit_chaos.slo import Indicator, Objective

_DURATION: Final = re.compile(r"[\d.]+m?s\b")
"""Matches durations, so that reasons that differ only in a duration are listed once."""

HOLD_LONGER: Final = "hold the fault longer to see whether the system recovers by itself"


def judge_time(record: Record, objective: Objective, indicator: Indicator, objectives: Sequence[Objective] = ()) -> Finding:
    """Evaluate one ``converge`` or ``recover`` objective. The worst result over its injections or reverts counts."""
    if objective.within is None:
        return finding(objective, "inconclusive", f"objective {objective.id} has no limit", hint="add `within` to it")
    acts = acts_of(record, objective, objectives)
    found = _judge_acts(record, objective, indicator, acts, objectives)
    if found.verdict == "pass" and (left_out := left_to_others(record, objective, objectives)):
        note = f"{listed(left_out)} is not evaluated here, because another objective names it in `after`"
        return structs.replace(found, sentence=f"{found.sentence}; {note}")
    return found


def _judge_acts(
    record: Record, objective: Objective, indicator: Indicator, acts: Sequence[Act | str], objectives: Sequence[Objective]
) -> Finding:
    """Evaluate an objective from each injection or revert that it counts from, and return the worst finding."""
    skipped = [act for act in acts if not isinstance(act, str) and _interrupted(record, objective, indicator, act)]
    acts = tuple(act for act in acts if act not in skipped)
    found = [_judge_from(record, objective, indicator, act=act, objectives=objectives) for act in acts]
    if len(found) == 1 or all(one.measured is None for one in found):
        return _with_skipped(found[0], skipped)
    optional = structs.replace(objective, disturbance="optional")  # the indicator saw another fault, so it works
    found = [
        one if one.measured is not None else _judge_from(record, optional, indicator, act=act, objectives=objectives)
        for one, act in zip(found, acts, strict=True)
    ]
    verdict = worst(one.verdict for one in found)
    decisive = max((one for one in found if one.verdict == verdict), key=_length)
    names = listed(act.name for act in acts if not isinstance(act, str))
    return _with_skipped(_with_hint(decisive, f"evaluated after each of {names}; the worst result counts"), skipped)


def _interrupted(record: Record, objective: Objective, indicator: Indicator, act: Act) -> bool:
    """Return whether the fault was repeated within the limit, as with a flapping link, leaving no time to recover.

    That is no excuse if the plan left enough time and a slow injection, such as a draining member, used it up.
    """
    if act.repetition is None or act.restart:
        return False
    instants = instants_of(observed(record, indicator), indicator.band)
    question = question_of(record, objective, indicator, act)
    return interrupted(instants, replace(question, limit=question.limit - time_lost(record, act.node)), act.repetition)


def _with_skipped(found: Finding, skipped: Sequence[Act]) -> Finding:
    """Add a note to a finding that names the injections that were repeated before the indicator had recovered."""
    if not skipped:
        return found
    nodes = listed(act.node for act in skipped)
    return structs.replace(
        found, sentence=f"{found.sentence}; it had not recovered from {nodes} when the fault was injected again"
    )


def _with_hint(found: Finding, hint: str) -> Finding:
    return structs.replace(found, hint="; ".join(filter(None, [found.hint, hint])))


def _length(found: Finding) -> float:
    """Return the upper bound of a finding's recovery time for sorting: infinity if unbounded, and -1 if unmeasured."""
    if found.measured is None:
        return -1
    return math.inf if found.measured.hi is None else found.measured.hi


def _judge_from(
    record: Record, objective: Objective, indicator: Indicator, *, act: Act | str, objectives: Sequence[Objective]
) -> Finding:
    """Evaluate an objective's recovery time from one injection or revert.

    If ``origin`` is a string, it explains why there is none, and the finding is inconclusive.
    """
    if isinstance(act, str):
        return finding(objective, "inconclusive", f"the recovery time of {objective.indicator} cannot be measured: {act}")
    points = observed(record, indicator)
    later = later_acts(record, act, objective, objectives)
    found = measure(instants_of(points, indicator.band), question_of(record, objective, indicator, act), later)
    answer, question, instants = found.answer, found.question, found.instants
    if isinstance(answer, NotSeen):
        return _not_seen(record, objective, indicator, act=act, answer=answer, points=points)
    if objective.type.starts_at == "injection" and answer.measurement.lo:
        delay = undo_delay(record, act.acknowledged, act.acknowledged + answer.measurement.lo)
        answer = replace(answer, measurement=structs.replace(answer.measurement, lo=answer.measurement.lo - delay))
    relapsed = question.cut_short and any(point.state == "bad" and point.end > question.ended for point in points)
    result = _measured(objective, act, answer, question=question, points=points, relapsed=relapsed)
    if result.verdict == "inconclusive" and found.ambiguous:
        result = structs.replace(
            result, sentence=f"{result.sentence}; part of that time may be due to a later injection or revert"
        )
    if result.verdict == "fail":
        since, until = answer.measurement.window
        values = bad_values((point for point in points if point.start >= since and point.end <= until), indicator)
        result = structs.replace(result, hint="; ".join(filter(None, [values, result.hint])))
    if objective.type.starts_at == "injection" and indicator.kind == "state" and result.verdict != "fail":
        result = structs.replace(result, sentence=result.sentence + _healed_by_undo(record, act, answer.measurement, instants))
    if result.verdict == "pass" and act.ready:
        result = _with_readiness(
            result, act, question_of(record, objective, indicator, act), instants_of(points, indicator.band), later
        )
    if result.verdict == "pass" or objective.flaps == "allowed" or not answer.measurement.flaps:
        return result
    first = estimate(instants, replace(question, flaps_allowed=True))
    return structs.replace(result, sentence=result.sentence + _first_recovery(first, answer.measurement))


def _with_readiness(passed: Finding, act: Act, question: Question, instants: Sequence[Instant], later: LaterActs) -> Finding:
    """Make a pass inconclusive if the indicator was good only while the restarted member was still starting.

    A query does not count a member that is not ready. If the member became ready only after the limit, add a note.
    """
    starting = act.ready - act.acknowledged
    if question.flaps_allowed and starting > question.every:
        onset = max(question.onset_within, starting + 2 * question.every)
        answer = measure(instants, replace(question, onset_within=onset), later).answer
        if not isinstance(answer, NotSeen) and against_limit(answer.measurement) != "pass":
            sentence = (
                f"it is not known whether {passed.indicator} recovered in time: it was good while the member was starting, "
                f"and bad again by the time that the member was ready, {say(starting)} after {act.name}"
            )
            hint = "remove `flaps: allowed`, or set `onset_within` to more than the member needs to start"
            measured = structs.replace(answer.measurement, lo=passed.measured.lo if passed.measured else 0)
            return structs.replace(passed, verdict="inconclusive", sentence=sentence, hint=hint, measured=measured)
    if starting <= question.limit:
        return passed
    note = f"the member itself was ready only after {say(starting)}, which this indicator does not show"
    return structs.replace(passed, sentence=f"{passed.sentence}; {note}")


def finding(
    objective: Objective,
    verdict: VerdictName,
    sentence: str,
    *,
    hint: str = "",
    evidence: tuple[int, ...] = (),
    measured: Measurement | None = None,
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
    )


def _not_seen(
    record: Record, objective: Objective, indicator: Indicator, *, act: Act, answer: NotSeen, points: tuple[IndicatorPoint, ...]
) -> Finding:
    """Build the inconclusive finding for an indicator that never showed the fault."""
    if not answer.instants:
        sentence = f"{indicator.name} has no samples after {act.name}"
    else:
        rounds = counted(answer.instants, "sample")
        unknown = f", {answer.unknown} of them unknown" if answer.unknown else ""
        sentence = f"{indicator.name} did not see the fault: none of {rounds} after {act.name} was bad{unknown}"
    reasons = unknown_reasons(points, answer.window)
    near = near_names(record, indicator.query)
    hint = "; ".join(filter(None, [reasons and f"unknown because {reasons}", near and f"query {indicator.query!r}: {near}"]))
    if not hint:
        hint = (
            f"an outage shorter than {say(answer.resolution)} cannot be detected; sample more often, or set `disturbance: "
            "optional` if the fault need not cause an outage"
        )
    return finding(objective, "inconclusive", sentence, hint=hint, evidence=act.seqs)


def _measured(
    objective: Objective,
    act: Act,
    answer: MeasuredInterval,
    *,
    question: Question,
    points: tuple[IndicatorPoint, ...],
    relapsed: bool,
) -> Finding:
    """Build the finding for a measured recovery time. ``relapsed``: the indicator turned bad after its window ended."""
    measurement = answer.measurement
    verdict = against_limit(measurement)
    sentence = _sentence(objective, act, answer, verdict)
    notes = [_flaps_told(measurement, objective)] if measurement.flaps else []
    if relapsed:
        notes.append("a later outage is attributed to a later injection or revert")
    hints = ["; ".join(notes)] if verdict != "inconclusive" else [_undecided(answer, question, points), *notes]
    return finding(objective, verdict, sentence, hint="; ".join(filter(None, hints)), evidence=act.seqs, measured=measurement)


def against_limit(measurement: Measurement) -> VerdictName:
    """Compare a measured time with its limit: ``pass`` if certainly within it, ``fail`` if certainly over it.

    An interval that contains the limit, or has no upper bound and starts within it, is inconclusive.
    """
    if measurement.lo > measurement.limit:
        return "fail"
    if measurement.hi is not None and measurement.hi <= measurement.limit:
        return "pass"
    return "inconclusive"


def _sentence(objective: Objective, act: Act, answer: MeasuredInterval, verdict: VerdictName) -> str:
    """Return the sentence that reports a measured recovery time and its limit."""
    measurement = answer.measurement
    name, limit = objective.indicator, f"limit {say(measurement.limit)}"
    if measurement.hi is None:
        return _censored_sentence(name, act, answer, limit)
    if measurement.hi == 0:
        return f"{name} recovered before {act.name} ({limit})"
    if not answer.seen and not measurement.lo:
        longest = at_most(measurement.hi)
        return f"{name} stayed good after {act.name}: there was no outage longer than {longest} ({limit})"
    if verdict == "fail":
        return (
            f"{name} recovered {say_between(measurement.lo, measurement.hi)} after {act.name}, over the limit of "
            f"{say(measurement.limit)}"
        )
    return f"{name} recovered {say_between(measurement.lo, measurement.hi)} after {act.name} ({limit})"


def _censored_sentence(name: str, act: Act, answer: MeasuredInterval, limit: str) -> str:
    """Return the sentence that reports a recovery time without an upper bound, and why it has none."""
    measurement = answer.measurement
    more = f"more than {at_least(measurement.lo)}"
    match answer.censored:
        case "bad":
            return f"{name} had not recovered {at_least(measurement.lo)} after {act.name}, when observation ended ({limit})"
        case "unsettled" if not measurement.lo:
            return f"observation ended before {name} had stayed good for the settle time after {act.name} ({limit})"
        case "unsettled":
            return (
                f"{name} took {more} to recover after {act.name}; it was good when observation ended, but had not stayed good "
                f"for the settle time ({limit})"
            )
        case "unknown":
            return (
                f"{name} took {more} to recover after {act.name}; the exact time is unknown, because later samples are "
                f"unusable ({limit})"
            )
        case _:
            return f"{name} was not observed for long enough after {act.name}: it took {more} to recover ({limit})"


def _healed_by_undo(record: Record, act: Act, measurement: Measurement, instants: Sequence[Instant]) -> str:
    """Return a note if the indicator was still bad when the fault's revert began, or else an empty string.

    In that case, it is unknown whether the system recovers by itself.
    """
    window = next((one for one in struck(record) if one.node == act.name), None)
    undo = window.revert_intended if window is not None else None
    if window is None or undo is None or measurement.recovered is None or measurement.recovered[1] <= undo:
        return ""
    before = [one.state for one in instants if one.start >= act.since and one.end <= undo and one.state != "unknown"]
    if before[-1:] != ["bad"] or (window.fault in CATALOGUE and CATALOGUE[window.fault].momentary):
        return ""
    when = "but only after" if measurement.recovered[0] >= undo else "possibly only after"
    return f", {when} the revert had started, {say(undo - act.begun)} after the injection; {HOLD_LONGER}"


def _first_recovery(first: MeasuredInterval | NotSeen, last: Measurement) -> str:
    """Return a note on when the indicator first recovered before it flapped, or an empty string.

    A user who saw that recovery would doubt the final time alone. ``flaps: allowed`` is not suggested if it stayed bad in the
    end.
    """
    if isinstance(first, NotSeen) or first.measurement.hi is None or first.measurement.hi > last.lo:
        return ""
    between = say_between(first.measurement.lo, first.measurement.hi)
    passed = last.hi is not None and against_limit(first.measurement) == "pass"
    way_out = "; set `flaps: allowed` to measure the first recovery instead" if passed else ""
    return f"; it first recovered after {between}, but went bad again{way_out}"


def _flaps_told(measurement: Measurement, objective: Objective) -> str:
    accepted = ", which the objective allows" if objective.flaps == "allowed" else ""
    return f"it went bad again {counted(measurement.flaps, 'time')} after recovering{accepted}"


def _undecided(answer: MeasuredInterval, question: Question, points: tuple[IndicatorPoint, ...]) -> str:
    """Return a hint on why a recovery time is inconclusive, and what would decide it."""
    measurement = answer.measurement
    if answer.late_onset:
        return (
            "the first outage came after the indicator had been good for the settle time, and `flaps: allowed` does not "
            "count such an outage; if the fault can take that long to have an effect, set `onset_within`"
        )
    if measurement.hi is None and answer.censored == "short":
        watched = question.origin[1] + question.watched - measurement.window[1]
        return f"observation ended {say(max(0, watched))} too early for a verdict"
    if answer.unknown:
        reasons = unknown_reasons(points, measurement.window) or "samples are missing"
        return f"{counted(answer.unknown, 'sample')} unknown because {reasons}"
    if measurement.hi is None:
        return (
            "observation ended before a recovery was seen; if the run was interrupted, run it again, or else observe for longer"
        )
    window = [point for point in points if point.end >= question.since]
    longest = max((point.end - point.tick for point in window), default=0) if question.kind == "state" else 0
    acting = question.origin[1] - question.origin[0]
    needed = deciding_interval(measurement, fixed=longest + acting)
    if needed is not None and needed >= question.every:
        return "samples around the recovery were late or missing; run it again"
    if needed is None:
        return (
            f"sampling more often would not give a verdict: one scrape took up to {say(longest)}, and the injection or revert "
            f"itself took {say(acting)}"
        )
    return f"sampling every {say(needed)} or faster may give a verdict (the interval is now {say(question.every)})"


def unknown_reasons(points: tuple[IndicatorPoint, ...], window: tuple[int, int]) -> str:
    """List the first few distinct reasons why points in a time window are unknown."""
    inside = [point for point in points if point.state == "unknown" and point.end >= window[0] and point.start <= window[1]]
    return listed({_DURATION.sub("", point.reason): point.reason for point in inside}.values())
