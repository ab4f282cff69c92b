"""Estimates the interval that contains an indicator's recovery time from its good, bad and unknown samples.

The input is a sequence of readings (rounds of a state indicator, or spans between rounds of an event indicator) and a
``RecoveryQuery``. The result is a ``Measurement`` ``[lo, hi]``, without an upper bound if recovery was not sustained, or
``NoOutageSeen``. Unknown never counts as good: ``lo`` assumes that every unknown reading was good, and ``hi`` that every one
was bad.

For an outage of at least two rounds, including their own duration, the interval contains the true time. It is no wider than one
span, plus the unknown spans after the last bad one, the round's duration and the duration of the injection or revert. A shorter
outage is either contained or not seen. The terms follow RFC 6412 and 6413 (convergence event and recovery instants, sustained
validation).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, groupby, pairwise
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.judge.verdict import Measurement
from meshkit_chaos.slo import Goodness, IndicatorKind

# One skipped tick cannot hide an outage of two rounds, including their own duration. Two skipped ticks can.
_GAP_ROUNDS: Final = 2.5
LONGEST_SPAN_ROUNDS: Final = 3.5  # for a counter: two rounds of scrapes, plus their duration
_SLACK_ROUNDS: Final = 2  # the last round may have been in flight when observation ended

Censored = Literal["", "bad", "unsettled", "unknown", "short"]


class Instant(Struct, frozen=True, kw_only=True):
    """One reading of an indicator, from the ``start`` of its first sample to the ``end`` of its last.

    For an event indicator, it spans two rounds, from the start of the earlier to the end of the later. ``tick`` is when the
    (later) round was due. ``beyond`` is how far the value was outside its threshold.
    """

    tick: int
    start: int
    end: int
    state: Goodness
    beyond: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """The parameters for estimating one recovery time. All times are in ns.

    ``since``: the fault's intent, from which a disturbance is attributed to the fault. ``origin``: the injection or revert that
    the time counts from, from its intent to its last acknowledgement. ``watched``: the required observation time after the
    origin. ``every``: the nominal time between rounds. ``until``: readings that end later are ignored. ``ended``: until when
    rounds are expected; missing ones count as unknown. ``cut_short``: a later injection or revert ends the window, so an
    indicator that is good at its end need not stay good for ``settle``. ``onset_within``: how late a disturbance may begin.
    """

    kind: IndicatorKind
    since: int
    origin: tuple[int, int]
    limit: int
    settle: int
    watched: int
    every: int
    until: int
    ended: int
    required: bool = True
    flaps_allowed: bool = False
    cut_short: bool = False
    onset_within: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasuredInterval:
    """An estimated recovery time, with details of how it was observed.

    ``censored`` is why there is no upper bound: the last reading was bad, the good ones after it did not last for the settle
    time, readings were unknown, or the observation was too short. ``late_onset``: with flaps allowed, the first disturbance
    came after the indicator had been good for the settle time.
    """

    measurement: Measurement
    censored: Censored = ""
    seen: bool = True
    instants: int = 0
    unknown: int = 0
    late_onset: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class NotSeen:
    """The estimator's result if no reading in the window was bad. It counts all ``instants`` and the ``unknown`` ones."""

    instants: int
    unknown: int
    resolution: int
    window: tuple[int, int]


def estimate(instants: Sequence[Instant], question: Question) -> MeasuredInterval | NotSeen:
    """Estimate the recovery time from readings that are ordered by tick.

    Return ``NoOutageSeen`` if a disturbance is required and no reading shows one.
    """
    window = windowed(instants, question)
    seen = any(instant.state == "bad" and _shows_the_fault(instant, question) for instant in window)
    unknown = sum(instant.state == "unknown" for instant in window)
    if question.required and not seen:
        return NotSeen(
            instants=len(window), unknown=unknown, resolution=_longest_span(window), window=_bounds(window, question.since)
        )
    bracket = _first_sustained(window, question) if question.flaps_allowed else _after_last_doubt(window, question)
    return MeasuredInterval(
        measurement=_measurement(window, question, bracket),
        censored=bracket.censored,
        seen=seen,
        instants=len(window),
        unknown=unknown,
        late_onset=bracket.late_onset,
    )


def _shows_the_fault(instant: Instant, question: Question) -> bool:
    """Return whether a reading is late enough to be attributed to the fault.

    A counter increase that a paused member reports on resuming counts too, although it reaches back to before the fault.
    """
    late = question.kind == "event" and instant.tick - question.since > _GAP_ROUNDS * question.every
    return late or instant.start >= question.since


def windowed(instants: Sequence[Instant], question: Question) -> tuple[Instant, ...]:
    """Return the readings in the query's window, with an unknown one wherever two or more rounds are missing."""
    counted = [instant for instant in instants if instant.end <= question.until]
    inside = [instant for instant in _with_gaps(counted, question) if instant.end >= question.since]
    if not inside:
        return ()
    first, last = inside[0], inside[-1]
    if first.start > question.since + _SLACK_ROUNDS * question.every:
        inside.insert(0, Instant(tick=question.since, start=question.since, end=first.start, state="unknown"))
    if question.ended - last.end > _GAP_ROUNDS * question.every:
        inside.append(Instant(tick=question.ended, start=min(last.end, question.ended), end=question.ended, state="unknown"))
    return tuple(inside)


def _with_gaps(instants: Sequence[Instant], question: Question) -> Iterator[Instant]:
    """Yield the readings, and insert unknown ones where a gap could hide a change of state."""
    if question.kind == "event":  # a long span of a counter misses no increase, but can hide a good period
        for instant in instants:
            hides_a_break = instant.state == "bad" and instant.end - instant.start > LONGEST_SPAN_ROUNDS * question.every
            unknown = [structs.replace(instant, state="unknown")] if hides_a_break and question.flaps_allowed else []
            yield from (*unknown, instant, *unknown)
        return
    for earlier, later in pairwise(instants):
        yield earlier
        if is_gap(earlier, later, question.every):
            yield Instant(tick=earlier.tick, start=earlier.end, end=max(earlier.end, later.start), state="unknown")
    yield from instants[-1:]


def is_gap(earlier: Instant, later: Instant, every: int) -> bool:
    """Return whether an outage of two rounds could hide between two readings that should be ``every`` ns apart."""
    return later.tick - earlier.tick > _GAP_ROUNDS * every or later.start - earlier.end > _SLACK_ROUNDS * every


def missing_rounds(instants: Sequence[Instant], *, every: int, start: int, end: int) -> int:
    """Return the total time between ``start`` and ``end`` in gaps that could hide an outage of two rounds, in ns."""
    # Later rounds take as long, so they finish after ``end``.
    under_way = instants[-1].end - instants[-1].tick if instants else 0
    ticks = [start, *(instant.tick for instant in instants), end - under_way]
    return sum(later - earlier for earlier, later in pairwise(ticks) if later - earlier > _GAP_ROUNDS * every)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Bracket:
    """The bounds of the recovery as monotonic times.

    ``lo`` is None if no reading was bad, and ``hi`` is None if there was no sustained recovery.
    """

    lo: int | None
    hi: int | None
    censored: Censored = ""
    late_onset: bool = False


def _after_last_doubt(window: Sequence[Instant], question: Question) -> _Bracket:
    """Bound the recovery that follows the last bad or unknown reading.

    Earlier good readings prove nothing, because the fault may be detected late.
    """
    last_doubt = max((i for i, instant in enumerate(window) if instant.state != "good"), default=None)
    lo = _last_bad(window)
    first_good = 0 if last_doubt is None else last_doubt + 1
    hi = _sustained(window, first_good, question)
    if hi is None:
        return _Bracket(lo=lo, hi=None, censored=_why(window, last_doubt))
    if not question.cut_short and window[-1].end + _SLACK_ROUNDS * question.every < question.origin[1] + question.watched:
        return _Bracket(lo=lo, hi=None, censored="short")
    return _Bracket(lo=lo, hi=hi)


def _last_bad(instants: Sequence[Instant]) -> int | None:
    """Return the latest time at which the indicator was known to be bad. A later sample may refer to an earlier time."""
    return max((instant.start for instant in instants if instant.state == "bad"), default=None)


def _first_sustained(window: Sequence[Instant], question: Question) -> _Bracket:
    """Bound the first recovery that lasts for the settle time after the origin. Later outages count as flaps.

    The good period may precede the disturbance, or else a system would fail for lacking an early outage. Such a period is no
    recovery, though, so it passes only if the disturbance is optional.
    """
    onset = next((place for place, instant in enumerate(window) if instant.state == "bad"), None)
    if onset is None:
        return _first_sustained_from(window, 0, question)
    after_onset = _first_sustained_from(window, onset, question)
    if after_onset.hi is not None and after_onset.hi - question.origin[0] <= question.limit:
        return after_onset
    first = _first_sustained_from(window, 0, question)
    if first.lo is not None:
        return after_onset
    return replace(after_onset, lo=None, late_onset=True) if question.required else first


def _first_sustained_from(window: Sequence[Instant], start: int, question: Question) -> _Bracket:
    """Bound the first sustained recovery from the index ``start`` on.

    ``lo`` is the start of the first good period that may be long enough, and ``hi`` that of the first one that certainly is.
    """
    begun, acknowledged = question.origin
    lo = _last_bad(window)
    for first, last in _stretches(window, start, {"good", "unknown"}):
        began = _last_bad(window[:first])
        if last == len(window) - 1 or window[last + 1].end >= _must_last_until(began, begun, question):
            lo = began
            break
    for first, last in _stretches(window, start, {"good"}):
        by = _good_by(window, first, question)
        lasted = window[last].start if question.kind == "state" else window[last].tick
        reaches_end = question.cut_short and last == len(window) - 1
        if reaches_end or lasted >= _must_last_until(by if first else None, acknowledged, question):
            return _Bracket(lo=lo, hi=by)
    last_doubt = max((place for place, instant in enumerate(window) if instant.state != "good"), default=None)
    return _Bracket(lo=lo, hi=None, censored=_why(window, last_doubt))


def _must_last_until(began: int | None, origin: int, question: Question) -> int:
    """Return until when a good period that ``began`` at a time must last to count as a recovery.

    It must cover at least two rounds after the origin, because a fault's effect can take a moment to show.
    """
    settled = max(origin, began or origin) + question.settle
    return max(settled, origin + question.onset_within, origin + _SLACK_ROUNDS * question.every)


def _stretches(window: Sequence[Instant], start: int, states: set[Goodness]) -> Iterator[tuple[int, int]]:
    """Yield the first and last index of each streak of readings that are in one of ``states``."""
    for wanted, run in groupby(range(start, len(window)), key=lambda place: window[place].state in states):
        if wanted:
            places = list(run)
            yield places[0], places[-1]


def _good_by(window: Sequence[Instant], first: int, question: Question) -> int:
    """Return the time by which the indicator was certainly good, given the first index of a good streak."""
    if question.kind == "event":  # the last bad event lies in the last span that was not good
        return window[first - 1].end if first else window[first].start
    return window[first].end


def _sustained(window: Sequence[Instant], first: int, question: Question) -> int | None:
    """Return the time by which the indicator was good, or None if the streak from ``first`` to the end is too short."""
    if first >= len(window):
        return None
    by = _good_by(window, first, question)
    return by if question.cut_short or window[-1].end - by >= question.settle else None


def _why(window: Sequence[Instant], last_doubt: int | None) -> Censored:
    """Return why a recovery time has no upper bound, given the index of the last reading that was not good."""
    if last_doubt is None:
        return "short"
    if window[last_doubt].state != "bad":
        return "unknown"
    return "bad" if last_doubt == len(window) - 1 else "unsettled"


def _measurement(window: Sequence[Instant], question: Question, bracket: _Bracket) -> Measurement:
    """Convert the absolute bounds of a recovery to a measurement relative to the injection or revert."""
    begun, acknowledged = question.origin
    bads = [instant for instant in window if instant.state == "bad"]
    lo = 0 if bracket.lo is None else max(0, bracket.lo - acknowledged)
    hi = None if bracket.hi is None else max(0, bracket.hi - begun)
    resolution = _longest_span(window)
    doubts = any(instant.state != "good" for instant in window)
    if bracket.lo is not None and bracket.hi is not None:
        resolution = bracket.hi - bracket.lo
    elif hi is not None and not bads:
        # No outage was seen, but one shorter than the longest span may still have occurred.
        hi = max(hi, resolution) if doubts else resolution
    onset = next((instant.start for instant in bads if instant.start >= question.since), None)
    return Measurement(
        lo=lo,
        hi=hi,
        limit=question.limit,
        resolution=resolution,
        window=_bounds(window, question.since),
        onset=onset,
        recovered=(bracket.lo, bracket.hi) if bracket.lo is not None and bracket.hi is not None else None,
        flaps=_flaps(window),
        lost=_bad_time(window),
        overshoot=max((instant.beyond for instant in bads), default=None) if question.kind == "state" else None,
    )


def _bounds(window: Sequence[Instant], since: int) -> tuple[int, int]:
    """Return the start and end time of the readings, or ``since`` twice if there are none."""
    return (window[0].start, window[-1].end) if window else (since, since)


def _longest_span(window: Sequence[Instant]) -> int:
    """Return the longest time from the start of one reading to the end of the next, which is the resolution."""
    spans = [later.end - earlier.start for earlier, later in pairwise(window)]
    return max([*spans, *(instant.end - instant.start for instant in window)], default=0)


def _flaps(window: Sequence[Instant]) -> int:
    """Count how often the indicator turned bad again after it had recovered. Unknown readings are skipped."""
    known = [instant.state for instant in window if instant.state != "unknown"]
    first_bad = known.index("bad") if "bad" in known else len(known)
    return sum(earlier == "good" and later == "bad" for earlier, later in pairwise(known[first_bad:]))


def _bad_time(window: Sequence[Instant]) -> int:
    """Return the total bad time in ns, assuming that each bad reading lasts until the next one starts."""
    starts = list(accumulate((instant.start for instant in window), max))
    ends = [*starts[1:], *(instant.end for instant in window[-1:])]
    return sum(max(0, end - start) for one, start, end in zip(window, starts, ends, strict=True) if one.state == "bad")


def deciding_interval(measurement: Measurement, *, fixed: int) -> int | None:
    """Return the sampling interval in ns that would decide a measurement that straddles its limit, or None.

    The measured interval is as wide as the time between rounds plus ``fixed``, the duration of a round and of the injection or
    revert. It excludes the limit if it is half as wide as the larger side of the straddled interval, and centred on that side.
    """
    if measurement.hi is None or not measurement.lo <= measurement.limit < measurement.hi:
        return None
    side = max(measurement.limit - measurement.lo, measurement.hi - measurement.limit)
    needed = side // 2 - fixed
    return needed if needed > 0 else None
