"""Determines where the window of a recovery time ends, so that each outage is attributed to one injection.

The window ends at the next injection or revert if the indicator was good by then. If the samples leave that open, the lower
bound comes from the shortest possible window, and the upper bound from the longest.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from msgspec import structs

from meshkit_chaos.judge.estimator import Instant, MeasuredInterval, NotSeen, Question, estimate, is_gap


@dataclass(frozen=True, slots=True, kw_only=True)
class LaterActs:
    """The start times of the later injections and reverts that can end a measurement window, in monotonic ns.

    ``judged``: the injections that an objective of the same indicator evaluates. The other ``injections`` and the ``undos`` end
    a window only if the indicator recovers from them, so a system that stays broken never passes. A revert ends it only after
    the required observation time. ``repetition``: when the fault of a ``recover`` objective is injected again. ``patience``:
    how long an outage after a revert must last to count as permanent.
    """

    judged: tuple[int, ...] = ()
    injections: tuple[int, ...] = ()
    undos: tuple[int, ...] = ()
    repetition: int | None = None
    patience: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Windowed:
    """A recovery time estimate, with the query and readings of the longest possible window.

    ``ambiguous``: a shorter window is possible too.
    """

    answer: MeasuredInterval | NotSeen
    question: Question
    instants: Sequence[Instant]
    ambiguous: bool = False


def measure(instants: Sequence[Instant], question: Question, later: LaterActs) -> Windowed:
    """Estimate a recovery time within the window that ends at the next relevant injection or revert."""
    begun, acknowledged = question.origin
    shortest = _end(later, begun + question.watched, question, lambda at: not _certainly_bad(instants, question, at))
    longest = _end(later, acknowledged + question.watched, question, lambda at: _certainly_good(instants, question, at))
    if shortest is None:  # the run may have ended too soon to show the recovery from a revert
        recent = (undo for undo in later.undos if undo >= max(begun + question.watched, question.until - later.patience))
        shortest = min((undo for undo in recent if not _certainly_bad(instants, question, undo)), default=None)
    if later.repetition is not None:  # an outage from the next repetition never fails this one
        shortest = min(later.repetition, shortest or later.repetition)
    found = _until(instants, question, longest)
    if shortest == longest or isinstance(found.answer, NotSeen):
        return found
    least = _until(instants, question, shortest).answer
    lo = min(found.answer.measurement.lo, 0 if isinstance(least, NotSeen) else least.measurement.lo)
    answer = replace(found.answer, measurement=structs.replace(found.answer.measurement, lo=lo))
    return replace(found, answer=answer, ambiguous=True)


def interrupted(instants: Sequence[Instant], question: Question, again: int) -> bool:
    """Return whether the fault was repeated within the limit, before the indicator was seen to have recovered."""
    return again - question.origin[0] <= question.limit and not _certainly_good(instants, question, again)


def _end(later: LaterActs, watched: int, question: Question, good_at: Callable[[int], bool]) -> int | None:
    """Return the time of the first later injection or revert that ends the window, or None.

    ``good_at`` returns whether the indicator was good at a time. Reverts before ``observed_until`` are ignored.
    """
    end = next(filter(good_at, sorted(later.judged)), None)
    if end is None and not good_at(question.until):
        return None
    others = sorted([*later.injections, *(undo for undo in later.undos if undo >= watched)])
    return next((act for act in others if (end is None or act < end) and good_at(act)), end)


def _before(instants: Sequence[Instant], act: int) -> list[Instant]:
    """Return the readings before an injection or revert.

    A reading that was in progress may have failed because of that action, so it is included only if it is good.
    """
    return [one for one in instants if one.end <= act or (one.start < act and one.state == "good")]


def _certainly_good(instants: Sequence[Instant], question: Question, at: int) -> bool:
    """Return whether the readings prove that the indicator had recovered at the time ``at``."""
    before = _before(instants, at)
    complete = [one for one in before if one.end <= at]  # the action may also have made a sample good by cutting it short
    if not complete or complete[-1].state != "good" or before[-1].state != "good" or before[-1].tick < question.origin[1]:
        return False
    if at < question.origin[1] + question.onset_within and not any(
        one.state == "bad" for one in before if one.end >= question.since
    ):
        return False  # the disturbance may be still to come
    return _is_recent(before[-1], question, at)


def _is_recent(last: Instant, question: Question, at: int) -> bool:
    """Return whether no outage can hide between a reading and the time ``at``, or the earlier end of observation."""
    instant = min(at, question.ended) if at == question.until else at
    return not is_gap(last, Instant(tick=last.tick, start=instant, end=instant, state="good"), question.every)


def _certainly_bad(instants: Sequence[Instant], question: Question, at: int) -> bool:
    """Return whether the readings on both sides of a time are bad. At the end of the run, the last one decides."""
    first = max((place for place, one in enumerate(instants) if one.end <= at), default=None)
    if first is None:
        return False
    last = next((place for place in range(first, len(instants)) if instants[place].start >= at), len(instants) - 1)
    around = instants[first : last + 1]
    unbroken = not any(is_gap(earlier, later, question.every) for earlier, later in pairwise(around))
    return unbroken and _is_recent(around[-1], question, at) and all(one.state == "bad" for one in around)


def _until(instants: Sequence[Instant], question: Question, end: int | None) -> Windowed:
    """Estimate the recovery time from the readings before ``end``, or from all readings if it is None."""
    if end is not None:
        instants, question = _before(instants, end), replace(question, ended=end, cut_short=True)
    return Windowed(answer=estimate(instants, question), question=question, instants=instants)
