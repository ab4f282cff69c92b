"""Determines where the window of a recovery time ends, so that each outage is attributed to one injection.

The window ends at the next injection or revert if the indicator was good by then. If the samples leave that open, the lower
bound comes from the shortest possible window, and the upper bound from the longest.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from msgspec import structs

from meshkit_chaos.judge.recovery_time_estimator import (
    MeasuredInterval,
    NoOutageSeen,
    Reading,
    RecoveryQuery,
    estimate_recovery,
    is_gap,
)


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
