"""Where the window of one measured time ends, so that every outage is charged to one injection.

The window ends at our next act if the indicator was good by then. Samples do not always show whether it was. The lower bound of
the time then comes from the shortest possible window, and the upper bound from the longest.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from msgspec import structs

from meshkit_chaos.judge.estimator import Instant, MeasuredInterval, NotSeen, Question, estimate, is_gap


@dataclass(frozen=True, slots=True, kw_only=True)
class LaterActs:
    """When later acts began, in monotonic ns.

    ``judged`` are injections that an objective of the indicator answers for. The other ``injections`` and the ``undos`` end a
    window only if the indicator recovers from them: a system that stays broken never passes. An undo does so only once the
    objective has been watched for long enough. ``deadline`` ends the window whatever the indicator was.
    """

    judged: tuple[int, ...] = ()
    injections: tuple[int, ...] = ()
    undos: tuple[int, ...] = ()
    deadline: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Windowed:
    """``question`` and ``instants`` are those of the longest possible window."""

    answer: MeasuredInterval | NotSeen
    question: Question
    instants: Sequence[Instant]


def measure(instants: Sequence[Instant], question: Question, later: LaterActs) -> Windowed:
    """The time until recovery, within the window that belongs to the question's act."""
    if later.deadline is not None:
        return _until_deadline(instants, question, later.deadline)
    begun, acknowledged = question.origin
    shortest = _end(later, begun + question.watched, question, lambda at: not _certainly_bad(instants, question, at))
    longest = _end(later, acknowledged + question.watched, question, lambda at: _certainly_good(instants, question, at))
    found = _until(instants, question, longest)
    if shortest == longest or isinstance(found.answer, NotSeen):
        return found
    least = _until(instants, question, shortest).answer
    lo = min(found.answer.measurement.lo, 0 if isinstance(least, NotSeen) else least.measurement.lo)
    return replace(found, answer=replace(found.answer, measurement=structs.replace(found.answer.measurement, lo=lo)))


def _end(later: LaterActs, watched: int, question: Question, good_at: Callable[[int], bool]) -> int | None:
    """The first act that ends the window, or None."""
    end = next(filter(good_at, sorted(later.judged)), None)
    if end is None and not good_at(question.until):
        return None
    others = sorted([*later.injections, *(undo for undo in later.undos if undo >= watched)])
    return next((act for act in others if (end is None or act < end) and good_at(act)), end)


def _before(instants: Sequence[Instant], act: int) -> list[Instant]:
    """A sample that was under way when the act came may have failed because of it, so it counts only if it is good."""
    return [one for one in instants if one.end <= act or (one.start < act and one.state == "good")]


def _certainly_good(instants: Sequence[Instant], question: Question, at: int) -> bool:
    before = _before(instants, at)
    if not before or before[-1].state != "good" or before[-1].tick < question.origin[1]:
        return False
    act = Instant(tick=before[-1].tick, start=at, end=at, state="good")
    return at == question.until or not is_gap(before[-1], act, question.every)


def _certainly_bad(instants: Sequence[Instant], question: Question, at: int) -> bool:
    """Whether the samples on both sides of an instant are bad. At the end of the run, the last one decides."""
    first = max((place for place, one in enumerate(instants) if one.end <= at), default=None)
    if first is None:
        return False
    last = next((place for place in range(first, len(instants)) if instants[place].start >= at), len(instants) - 1)
    around = instants[first : last + 1]
    unbroken = not any(is_gap(earlier, later, question.every) for earlier, later in pairwise(around))
    return unbroken and all(one.state == "bad" for one in around)


def _until(instants: Sequence[Instant], question: Question, end: int | None) -> Windowed:
    if end is not None:
        instants, question = _before(instants, end), replace(question, ended=end, cut_short=True)
    return Windowed(answer=estimate(instants, question), question=question, instants=instants)


def _until_deadline(instants: Sequence[Instant], question: Question, deadline: int) -> Windowed:
    """An outage that lasts until the deadline is measured up to there."""
    found = _until(instants, question, deadline)
    if isinstance(found.answer, NotSeen):
        return found
    whole = deadline - question.origin[0]
    if whole <= question.limit and (found.answer.measurement.hi is None or found.answer.measurement.hi > whole):
        found = replace(found, answer=replace(found.answer, measurement=structs.replace(found.answer.measurement, hi=whole)))
    return found
