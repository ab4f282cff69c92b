"""Determine when an objective's time starts, and the window in which its recovery is observed.

The result is a ``RecoveryQuery`` for the estimator, or a sentence that explains why there is none: the injection never
occurred, or was never acknowledged or reverted. Missing data never counts as good.
"""

import math
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Final, assert_never

from msgspec import structs

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.faults.builtin.upgrade import UPGRADE
from meshkit_chaos.plan import injections_evaluated_by, step_of
from meshkit_chaos.slo import Indicator, Objective
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.injection_windows import find_injections
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, Record, phase_spans
from meshkit_chaos.verdict.objectives.estimator import (
    MeasuredInterval,
    NoOutageSeen,
    Reading,
    RecoveryQuery,
    estimate_recovery,
    is_gap,
)
from meshkit_chaos.verdict.series import effective_kind, sampling_interval, series_of

# Determines where the window of a recovery time ends, so that each outage is attributed to one injection.
#
# The window ends at the next injection or revert if the indicator was good by then. If the samples leave that open, the lower
# bound comes from the shortest possible window, and the upper bound from the longest.


@dataclass(frozen=True, slots=True, kw_only=True)
class LaterActions:
    """The start times of later injections and reverts that can end a recovery time measurement, in monotonic ns.

    ``judged``: the injections that an objective of the same indicator evaluates. The other ``injections`` and the reverts
    (``undos``) end a measurement only if the indicator recovers from them, so a system that stays broken never passes. A revert
    ends it only after the required observation time. ``repetition``: when the fault of a ``recover`` objective is injected
    again. ``patience``: how long an outage after a revert must last to count as permanent.
    """

    judged: tuple[int, ...] = ()
    injections: tuple[int, ...] = ()
    undos: tuple[int, ...] = ()
    repetition: int | None = None
    patience: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class WindowedEstimate:
    """A recovery time estimate, with the parameters and readings of the period that it was measured over.

    That period ends at a later injection or revert, and the longest possible one is used. ``ambiguous``: the samples allow an
    earlier end too.
    """

    estimate: MeasuredInterval | NoOutageSeen
    query: RecoveryQuery
    readings: Sequence[Reading]
    ambiguous: bool = False


def estimate_in_window(readings: Sequence[Reading], query: RecoveryQuery, later: LaterActions) -> WindowedEstimate:
    """Estimate a recovery time from the readings up to the next relevant injection or revert in ``later``.

    An outage after that is attributed to the later action.
    """
    begun, acknowledged = query.origin
    shortest = _find_window_end(later, begun + query.watched, query, lambda at: not _is_certainly_bad(readings, query, at))
    longest = _find_window_end(later, acknowledged + query.watched, query, lambda at: _is_certainly_good(readings, query, at))
    if shortest is None:  # the run may have ended too soon to show the recovery from a revert
        recent = (undo for undo in later.undos if undo >= max(begun + query.watched, query.until - later.patience))
        shortest = min((undo for undo in recent if not _is_certainly_bad(readings, query, undo)), default=None)
    if later.repetition is not None:  # an outage from the next repetition never fails this one
        shortest = min(later.repetition, shortest or later.repetition)
    result = _estimate_until(readings, query, longest)
    if shortest == longest or isinstance(result.estimate, NoOutageSeen):
        return result
    shortest_estimate = _estimate_until(readings, query, shortest).estimate
    lo = min(
        result.estimate.measurement.lo, 0 if isinstance(shortest_estimate, NoOutageSeen) else shortest_estimate.measurement.lo
    )
    estimate = replace(result.estimate, measurement=structs.replace(result.estimate.measurement, lo=lo))
    return replace(result, estimate=estimate, ambiguous=True)


def is_interrupted(readings: Sequence[Reading], query: RecoveryQuery, repeated_at: int) -> bool:
    """Return whether a fault was injected again within the recovery time limit, before the indicator had recovered."""
    return repeated_at - query.origin[0] <= query.limit and not _is_certainly_good(readings, query, repeated_at)


def _find_window_end(
    later: LaterActions, observed_until: int, query: RecoveryQuery, good_at: Callable[[int], bool]
) -> int | None:
    """Return the time of the first later injection or revert that ends a recovery time measurement, or None.

    ``good_at`` returns whether the indicator was good at a time. Reverts before ``observed_until`` are ignored.
    """
    end = next(filter(good_at, sorted(later.judged)), None)
    if end is None and not good_at(query.until):
        return None
    others = sorted([*later.injections, *(undo for undo in later.undos if undo >= observed_until)])
    return next((action for action in others if (end is None or action < end) and good_at(action)), end)


def _readings_before(readings: Sequence[Reading], action_time: int) -> list[Reading]:
    """Return the readings before an injection or revert.

    A reading that was in progress may have failed because of that action, so it is included only if it is good.
    """
    return [
        reading
        for reading in readings
        if reading.end <= action_time or (reading.start < action_time and reading.state == "good")
    ]


def _is_certainly_good(readings: Sequence[Reading], query: RecoveryQuery, at: int) -> bool:
    """Return whether the readings prove that the indicator had recovered at the time ``at``."""
    before = _readings_before(readings, at)
    complete = [one for one in before if one.end <= at]  # the action may also have made a sample good by cutting it short
    if not complete or complete[-1].state != "good" or before[-1].state != "good" or before[-1].tick < query.origin[1]:
        return False
    if at < query.origin[1] + query.onset_within and not any(one.state == "bad" for one in before if one.end >= query.since):
        return False  # the disturbance may be still to come
    return _is_recent(before[-1], query, at)


def _is_recent(last: Reading, query: RecoveryQuery, at: int) -> bool:
    """Return whether the reading ``last`` is so close to the time ``at`` that no outage can hide in between.

    If observation ended before ``at``, its end is used instead.
    """
    cutoff = min(at, query.ended) if at == query.until else at
    return not is_gap(last, Reading(tick=last.tick, start=cutoff, end=cutoff, state="good"), query.every)


def _is_certainly_bad(readings: Sequence[Reading], query: RecoveryQuery, at: int) -> bool:
    """Return whether an indicator was certainly bad at the time ``at``, because the readings on both sides are bad.

    At the end of the run, the last reading decides.
    """
    first = max((index for index, one in enumerate(readings) if one.end <= at), default=None)
    if first is None:
        return False
    last = next((index for index in range(first, len(readings)) if readings[index].start >= at), len(readings) - 1)
    around = readings[first : last + 1]
    unbroken = not any(is_gap(earlier, later, query.every) for earlier, later in pairwise(around))
    return unbroken and _is_recent(around[-1], query, at) and all(one.state == "bad" for one in around)


def _estimate_until(readings: Sequence[Reading], query: RecoveryQuery, end: int | None) -> WindowedEstimate:
    """Estimate the recovery time from the readings before ``end``, or from all readings if it is None."""
    if end is not None:
        readings, query = _readings_before(readings, end), replace(query, ended=end, cut_short=True)
    return WindowedEstimate(estimate=estimate_recovery(readings, query), query=query, readings=readings)


_BACK_TO_BACK_NS: Final = 500 * 10**6


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """The starting point of a recovery time measurement: an injection, a revert or the start of a new process.

    That action lasted from ``begun`` to ``acknowledged``. The time that a started member takes to become ready counts as
    recovery time. ``since``: when the injection ``node`` began, from which an outage is attributed to it. ``repetition``: the
    time of the next injection, for a ``recover`` objective whose fault is repeated. ``ready``: when the revert was complete and
    its members were ready; 0 for an injection.
    """

    name: str
    node: str
    since: int
    begun: int
    acknowledged: int
    seqs: tuple[int, ...]
    repetition: int | None = None
    restart: bool = False
    ready: int = 0


def observed_points(record: Record, indicator: Indicator, *, until: int = 0) -> tuple[IndicatorPoint, ...]:
    """Return an indicator's evaluated samples up to ``until``. The default is ``observation_end``, before any teardown."""
    end = until or observation_end(record)
    return tuple(point for point in series_of(record, indicator) if point.end <= end)


def final_read_end(record: Record) -> int:
    """Return the time at which the last workload finished its final read, or 0 if that was not sampled."""
    finished = record.last(ev.WorkloadFinished)
    return finished[0].t if finished is not None and record.first(ev.FinalReadStarted) is not None else 0


def observation_end(record: Record) -> int:
    """Return the time at which the workloads' final read or the teardown began, or else that of the last journal entry.

    A wait for health checks beyond the rollback's time limit does not count either.
    """
    ends = [span.start for span in phase_spans(record) if span.phase == "teardown"]
    ends += [entry.t for entry, _ in record.of(ev.TeardownIntended)]
    ends += [entry.t for entry, _ in record.of(ev.FinalReadStarted)]
    ends += [entry.t for entry, event in record.of(ev.ProblemNoted) if event.ends_observation is True]
    last = record.entries[-1].t if record.entries else 0
    return min(ends, default=last)


def expected_sampling_end(record: Record) -> int:
    """Return until when a run should have samples: the end of its final observation (settle phase).

    Return 0 if the run never reached that phase.
    """
    return max((span.end for span in phase_spans(record) if span.phase == "settle"), default=0)


def find_origins(record: Record, objective: Objective, objectives: Sequence[Objective] = ()) -> tuple[Origin | str, ...]:
    """Return every injection or revert from which an objective's recovery time is measured, the main one first.

    A string in the result explains why one is missing. ``objectives`` are all objectives of the scenario.
    """
    windows = {window.node: window for window in sorted(find_injections(record), key=lambda window: window.intended)}
    first = find_main_origin(record, objective)
    if isinstance(first, str):
        return (first,)
    if objective.type.starts_at == "revert":
        repetitions = {node for node in windows if step_of(node) == step_of(first.node)}
        if objective.after is None and windows[first.node].fault == UPGRADE.kind:
            repetitions |= _undisturbed_upgrades(tuple(windows.values()))
        return (first, *_earlier_repetitions(first, tuple(windows.values()), repetitions))
    counted = injections_evaluated_by(objective, objectives or (objective,), tuple(windows))
    return (first, *(_injection_origin(windows[node]) for node in counted if node != first.node))


def steps_left_to_others(record: Record, objective: Objective, objectives: Sequence[Objective]) -> tuple[str, ...]:
    """Return the fault steps after which a ``converge`` objective is not evaluated, as another objective covers them.

    These are the steps that a ``recover`` or ``stay`` objective names in its ``after`` key.
    """
    if objective.type.starts_at != "injection":
        return ()
    injected = tuple(window.node for window in sorted(find_injections(record), key=lambda window: window.intended))
    judged = injections_evaluated_by(objective, objectives or (objective,), injected)
    alone = injections_evaluated_by(
        objective, [objective, *(one for one in objectives if one.type.starts_at == "injection")], injected
    )
    return tuple(dict.fromkeys(step_of(node) for node in alone if node not in judged))


def _undisturbed_upgrades(windows: Sequence[FaultWindow]) -> set[str]:
    """Return the upgrades of members during which no other fault was active.

    All steps of an upgrade count as one rollout. Its last step alone would miss an outage that only a mixed cluster has.
    """
    others = [(window.intended, window.reverted or math.inf) for window in windows if window.fault != UPGRADE.kind]
    return {
        window.node
        for window in windows
        if window.fault == UPGRADE.kind
        and not any(start <= (window.reverted or math.inf) and window.intended < end for start, end in others)
    }


def _earlier_repetitions(last: Origin, windows: Sequence[FaultWindow], repetitions: Collection[str]) -> Iterator[Origin]:
    """Yield a recovery time's starting point for each earlier repetition of the step whose final revert is ``last``.

    Measuring after every repetition detects one slow member in a rolling restart.
    """
    for window in windows:
        if window.node not in repetitions or window.node == last.node or isinstance(origin := _revert_origin([window]), str):
            continue
        following = [one.intended for one in windows if (window.revert_intended or 0) <= one.intended <= last.begun]
        if following:
            yield replace(origin, repetition=min(following), restart=window.restarts)


def find_main_origin(record: Record, objective: Objective) -> Origin | str:
    """Return the main injection or revert from which an objective's recovery time is measured, or why there is none."""
    windows = find_injections(record)
    if objective.after is not None:
        chosen = [window for window in windows if step_of(window.node) == objective.after]
        chosen.sort(key=lambda window: window.intended)
        if not chosen:
            return f"{objective.after} was not injected"
    else:
        chosen = sorted(windows, key=lambda window: window.intended)
        if not chosen:
            return "no fault was injected"
    match objective.type.starts_at:
        case "injection":
            return _injection_origin(chosen[0])
        case "revert" | None:
            return _revert_origin(chosen)
        case _:
            assert_never(objective.type.starts_at)


def find_unready_origin(record: Record, objective: Objective) -> Origin | None:
    """Return the revert or restart from which an objective is measured, if it started its members but they never became ready.

    Such a run cannot pass, but its samples can show that the limit was missed.
    """
    windows = [one for one in find_injections(record) if objective.after in (None, step_of(one.node))]
    pending = [one for one in windows if one.undone is None or one.failed]
    if objective.type.starts_at == "injection" or not pending or any(one.started_unready is None for one in pending):
        return None
    window = max(pending, key=lambda one: one.started_unready or 0)
    begun = window.intended if window.failed or (window.restarts and window.injected is None) else window.revert_intended
    if window.started_unready is None or begun is None:
        return None
    return Origin(
        name=_describe_start(window),
        node=window.node,
        since=window.intended,
        begun=begun,
        acknowledged=window.started_unready,
        seqs=window.seqs,
    )


def _describe_start(window: FaultWindow) -> str:
    if window.version:
        return f"{window.node} started {format_list(window.members)} with the {window.version} version"
    return f"{window.node} started the new process"


def _injection_origin(window: FaultWindow) -> Origin | str:
    """Return a fault's injection as the starting point of a recovery time, or a message if it was never acknowledged."""
    if window.acted is None:
        return f"the injection of {window.node} was never acknowledged" + (f": {window.failed}" if window.failed else "")
    return Origin(
        name=window.node,
        node=window.node,
        since=window.intended,
        begun=window.intended,
        acknowledged=max(window.intended, window.acted),
        seqs=window.seqs,
    )


def _revert_origin(windows: Sequence[FaultWindow]) -> Origin | str:
    """Return the last of the faults' reverts as the starting point of a recovery time.

    Return a message instead if any revert is missing or failed. A restart has nothing to revert, so its time is measured from
    the start of the new process.
    """
    pending = [window for window in windows if window.undone is None or window.revert_intended is None]
    if pending:
        failed = f": {pending[0].revert_failed}" if pending[0].revert_failed else ""
        return f"{pending[0].node} was never reverted" + failed
    last = max(windows, key=lambda window: window.reverted or 0)
    name = _describe_start(last) if last.restarts and last.acted is not None else f"{last.node} was reverted"
    together = _reverted_together(last, windows)
    begun = min(max(_revert_span(one)[0], one.starting or 0) for one in together)
    acknowledged = max(_revert_span(one)[1] for one in together)
    return Origin(
        name=name,
        node=last.node,
        since=last.intended,
        begun=begun,
        acknowledged=max(begun, acknowledged),
        seqs=last.seqs,
        ready=last.reverted or 0,
    )


def _reverted_together(last: FaultWindow, windows: Sequence[FaultWindow]) -> list[FaultWindow]:
    """Return the faults whose reverts count as one with the ``last``, because the tool's order must not decide the verdict.

    These overlap with it, or started a member directly before it.
    """
    (requested, done), together = _revert_span(last), [last]
    for window in sorted((one for one in windows if one is not last), key=lambda one: -(one.reverted or 0)):
        began, acted = _revert_span(window)
        directly_before = last.intended < began and requested - (window.reverted or 0) < _BACK_TO_BACK_NS
        if (began < done and acted > requested) or (window.starting is not None and not window.restarts and directly_before):
            together.append(window)
            requested = min(requested, began)
    return together


def _revert_span(window: FaultWindow) -> tuple[int, int]:
    """Return when a fault's revert, or a restart itself, was requested and when it had acted."""
    assert window.revert_intended is not None
    assert window.undone is not None
    if window.restarts and window.acted is not None:
        return window.intended, window.acted
    return window.revert_intended, window.undone


def build_recovery_query(record: Record, objective: Objective, indicator: Indicator, origin: Origin) -> RecoveryQuery:
    """Build the parameters for estimating an objective's recovery time from the injection or revert ``origin``."""
    return RecoveryQuery(
        kind=effective_kind(indicator),
        since=origin.since,
        origin=(origin.begun, origin.acknowledged),
        limit=objective.within.ns if objective.within else 0,
        settle=objective.settle.ns,
        watched=objective.observed_for.ns,
        every=sampling_interval(record, indicator),
        until=observation_end(record),
        ended=min(observation_end(record), expected_sampling_end(record)),
        required=objective.disturbance == "required" and not _is_control_run(record),
        flaps_allowed=objective.flaps == "allowed",
        onset_within=objective.onset_within.ns if objective.onset_within else 0,
    )


def _is_control_run(record: Record) -> bool:
    """Return whether the record is of a control run, which leaves out the faults and so need not show an outage."""
    return record.started is not None and record.started.control


def find_later_actions(record: Record, origin: Origin, objective: Objective, objectives: Sequence[Objective]) -> LaterActions:
    """Return the later injections and reverts that can end the measurement of the recovery time from ``origin``.

    ``origin`` is the injection or revert at which that measurement starts.
    """
    timed_objectives = [
        one
        for one in objectives
        if one.indicator == objective.indicator and one.type.measures == "recovery" and not one.informational
    ]
    origins = (found for one in (objective, *timed_objectives) for found in find_origins(record, one, objectives))
    judged = {one.node for one in origins if not isinstance(one, str)}
    later = [window for window in find_injections(record) if window.intended >= origin.begun and window.node != origin.node]
    undos = [window.revert_intended for window in find_injections(record) if not window.restarts]  # a restart has no revert
    return LaterActions(
        judged=tuple(window.intended for window in later if window.node in judged),
        injections=tuple(window.intended for window in later if window.node not in judged),
        undos=tuple(undo for undo in undos if undo is not None and undo > origin.begun),
        repetition=origin.repetition,
        patience=record.started.plan.scenario.rollback.within.ns if record.started is not None else 0,
    )
