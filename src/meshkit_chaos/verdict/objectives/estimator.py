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

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, groupby, pairwise
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.slo import Goodness, IndicatorKind
from meshkit_chaos.verdict.model import Measurement

# One skipped tick cannot hide an outage of two rounds, including their own duration. Two skipped ticks can.
_GAP_ROUNDS: Final = 2.5
LONGEST_SPAN_ROUNDS: Final = 3.5  # for a counter: two rounds of scrapes, plus their duration
_SLACK_ROUNDS: Final = 2  # the last round may have been in flight when observation ended

Censored = Literal["", "bad", "unsettled", "unknown", "short"]


class Reading(Struct, frozen=True, kw_only=True):
    """One good, bad or unknown observation of an indicator (SLI), as input for estimating a recovery time.

    It lasts from the ``start`` of its first sample to the ``end`` of its last. For an indicator that counts events, it spans
    two scrape rounds, from the start of the earlier to the end of the later. ``tick`` is when the (later) round was due.
    ``beyond`` is how far the value was outside its threshold. ``cached`` is how much of its time precedes its request,
    because the page may be cached.
    """

    tick: int
    start: int
    end: int
    state: Goodness
    beyond: float = 0.0
    cached: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryQuery:
    """The parameters for estimating how long an indicator (SLI) took to recover from one fault. All times are in ns.

    ``since``: when the injection began, from which an outage is attributed to the fault. ``origin``: the start and last
    acknowledgement of the injection or revert that the time is measured from. ``watched``: the required observation time after
    the origin. ``every``: the nominal sampling interval. ``until``: readings that end later are ignored. ``ended``: until when
    samples are expected; missing ones count as unknown. ``cut_short``: a later injection or revert ends the measurement, so an
    indicator that is good at its end need not stay good for ``settle``. ``onset_within``: how late an outage may begin.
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
class NoOutageSeen:
    """The result of a recovery time estimate if the indicator was never bad after the fault, so nothing was measured.

    ``instants`` is the number of readings examined, and ``unknown`` the number of those that were neither good nor bad.
    """

    instants: int
    unknown: int
    resolution: int
    window: tuple[int, int]


def estimate_recovery(readings: Sequence[Reading], query: RecoveryQuery) -> MeasuredInterval | NoOutageSeen:
    """Estimate how long an indicator took to recover from a fault, given its readings in chronological order.

    Return ``NoOutageSeen`` if the query requires an outage and no reading shows one.
    """
    window = select_window(readings, query)
    seen = any(reading.state == "bad" and _is_after_fault(reading, query) for reading in window)
    unknown = sum(reading.state == "unknown" for reading in window)
    if query.required and not seen:
        return NoOutageSeen(
            instants=len(window), unknown=unknown, resolution=_longest_span(window), window=_window_bounds(window, query.since)
        )
    bounds = _bound_first_recovery(window, query) if query.flaps_allowed else _bound_last_recovery(window, query)
    return MeasuredInterval(
        measurement=_build_measurement(window, query, bounds),
        censored=bounds.censored,
        seen=seen,
        instants=len(window),
        unknown=unknown,
        late_onset=bounds.late_onset,
    )


def _is_after_fault(reading: Reading, query: RecoveryQuery) -> bool:
    """Return whether a reading is late enough to be attributed to the fault.

    A counter increase that a paused member reports on resuming counts too, although it reaches back to before the fault.
    """
    late = query.kind == "event" and reading.tick - query.since > _GAP_ROUNDS * query.every
    return late or reading.start + reading.cached >= query.since


def select_window(readings: Sequence[Reading], query: RecoveryQuery) -> tuple[Reading, ...]:
    """Return an indicator's readings in the period over which a recovery time is measured.

    An unknown reading is inserted wherever two or more samples are missing.
    """
    counted = [reading for reading in readings if reading.end <= query.until]
    inside = [reading for reading in _fill_gaps(counted, query) if reading.end >= query.since]
    if not inside:
        return ()
    first, last = inside[0], inside[-1]
    if first.start > query.since + _SLACK_ROUNDS * query.every:
        inside.insert(0, Reading(tick=query.since, start=query.since, end=first.start, state="unknown"))
    if query.ended - last.end > _GAP_ROUNDS * query.every:
        inside.append(Reading(tick=query.ended, start=min(last.end, query.ended), end=query.ended, state="unknown"))
    return tuple(inside)


def _fill_gaps(readings: Sequence[Reading], query: RecoveryQuery) -> Iterator[Reading]:
    """Yield the readings, and insert unknown ones where a gap could hide a change of state."""
    if query.kind == "event":  # a long span of a counter misses no increase, but can hide a good period
        for reading in readings:
            hides_a_break = reading.state == "bad" and reading.end - reading.start > LONGEST_SPAN_ROUNDS * query.every
            unknown = [structs.replace(reading, state="unknown")] if hides_a_break and query.flaps_allowed else []
            yield from (*unknown, reading, *unknown)
        return
    for earlier, later in pairwise(readings):
        yield earlier
        if is_gap(earlier, later, query.every):
            yield Reading(tick=earlier.tick, start=earlier.end, end=max(earlier.end, later.start), state="unknown")
    yield from readings[-1:]


def is_gap(earlier: Reading, later: Reading, every: int) -> bool:
    """Return whether two readings that should be ``every`` ns apart leave room for an unseen outage of two intervals."""
    return later.tick - earlier.tick > _GAP_ROUNDS * every or later.start - earlier.end > _SLACK_ROUNDS * every


def unsampled_time(readings: Sequence[Reading], *, every: int, start: int, end: int) -> int:
    """Return the total time in ns between ``start`` and ``end`` that lies in gaps between an indicator's readings.

    A gap counts only if it could hide an outage of two sampling intervals of ``every`` ns.
    """
    # Later rounds take as long, so they finish after ``end``.
    latency = readings[-1].end - readings[-1].tick if readings else 0
    ticks = [start, *(reading.tick for reading in readings), end - latency]
    return sum(later - earlier for earlier, later in pairwise(ticks) if later - earlier > _GAP_ROUNDS * every)


@dataclass(frozen=True, slots=True, kw_only=True)
class _RecoveryBounds:
    """The bounds of the recovery as monotonic times.

    ``lo`` is None if no reading was bad, and ``hi`` is None if there was no sustained recovery.
    """

    lo: int | None
    hi: int | None
    censored: Censored = ""
    late_onset: bool = False


def _bound_last_recovery(window: Sequence[Reading], query: RecoveryQuery) -> _RecoveryBounds:
    """Return bounds on the time of an indicator's final recovery, which follows its last bad or unknown reading.

    Earlier good readings prove nothing, because the fault may be detected late.
    """
    last_not_good = max((i for i, reading in enumerate(window) if reading.state != "good"), default=None)
    lo = _last_bad_time(window)
    first_good = 0 if last_not_good is None else last_not_good + 1
    hi = _sustained_recovery_time(window, first_good, query)
    if hi is None:
        return _RecoveryBounds(lo=lo, hi=None, censored=_censoring_reason(window, last_not_good))
    if not query.cut_short and window[-1].end + _SLACK_ROUNDS * query.every < query.origin[1] + query.watched:
        return _RecoveryBounds(lo=lo, hi=None, censored="short")
    return _RecoveryBounds(lo=lo, hi=hi)


def _last_bad_time(readings: Sequence[Reading]) -> int | None:
    """Return the latest time at which the indicator was known to be bad. A later sample may refer to an earlier time."""
    return max((reading.start for reading in readings if reading.state == "bad"), default=None)


def _bound_first_recovery(window: Sequence[Reading], query: RecoveryQuery) -> _RecoveryBounds:
    """Return bounds on the time of an indicator's first recovery that lasts for the required stabilisation time.

    Later outages count as flaps. The good period may precede the first outage, or else a system would fail for lacking an early
    outage. Such a period is no recovery, though, so it passes only if the query does not require an outage.
    """
    onset = next((index for index, reading in enumerate(window) if reading.state == "bad"), None)
    if onset is None:
        return _bound_first_recovery_from(window, 0, query)
    after_onset = _bound_first_recovery_from(window, onset, query)
    if after_onset.hi is not None and after_onset.hi - query.origin[0] <= query.limit:
        return after_onset
    first = _bound_first_recovery_from(window, 0, query)
    if first.lo is not None:
        return after_onset
    return replace(after_onset, lo=None, late_onset=True) if query.required else first


def _bound_first_recovery_from(window: Sequence[Reading], start: int, query: RecoveryQuery) -> _RecoveryBounds:
    """Return bounds on the time of an indicator's first sustained recovery in the readings from index ``start`` on.

    ``lo`` is the start of the first good period that may be long enough, and ``hi`` that of the first one that certainly is.
    """
    begun, acknowledged = query.origin
    lo = _last_bad_time(window)
    for first, last in _find_streaks(window, start, {"good", "unknown"}):
        began = _last_bad_time(window[:first])
        if last == len(window) - 1 or window[last + 1].end >= _must_last_until(began, begun, query):
            lo = began
            break
    for first, last in _find_streaks(window, start, {"good"}):
        by = _good_by(window, first, query)
        lasted = window[last].start if query.kind == "state" else window[last].tick
        reaches_end = query.cut_short and last == len(window) - 1
        if reaches_end or lasted >= _must_last_until(by if first else None, acknowledged, query):
            return _RecoveryBounds(lo=lo, hi=by)
    last_not_good = max((index for index, reading in enumerate(window) if reading.state != "good"), default=None)
    return _RecoveryBounds(lo=lo, hi=None, censored=_censoring_reason(window, last_not_good))


def _must_last_until(began: int | None, origin: int, query: RecoveryQuery) -> int:
    """Return until when an indicator that turned good at ``began`` must stay good to count as recovered.

    ``origin`` is the time of the injection or revert. The good period must cover at least two sampling intervals after it,
    because a fault's effect can take a moment to show.
    """
    settled = max(origin, began or origin) + query.settle
    return max(settled, origin + query.onset_within, origin + _SLACK_ROUNDS * query.every)


def _find_streaks(window: Sequence[Reading], start: int, states: set[Goodness]) -> Iterator[tuple[int, int]]:
    """Yield the first and last index of each streak of readings that are in one of ``states``."""
    for wanted, run in groupby(range(start, len(window)), key=lambda index: window[index].state in states):
        if wanted:
            indices = list(run)
            yield indices[0], indices[-1]


def _good_by(window: Sequence[Reading], first: int, query: RecoveryQuery) -> int:
    """Return the time by which the indicator was certainly good, given the first index of a good streak."""
    if query.kind == "event":  # the last bad event lies in the last span that was not good
        return window[first - 1].end if first else window[first].start
    return window[first].end


def _sustained_recovery_time(window: Sequence[Reading], first: int, query: RecoveryQuery) -> int | None:
    """Return the time by which an indicator had recovered, given that its readings are good from index ``first`` on.

    Return None if those readings do not last for the required stabilisation time.
    """
    if first >= len(window):
        return None
    by = _good_by(window, first, query)
    return by if query.cut_short or window[-1].end - by >= query.settle else None


def _censoring_reason(window: Sequence[Reading], last_not_good: int | None) -> Censored:
    """Return why a recovery time has no upper bound, given the index of the last reading that was not good."""
    if last_not_good is None:
        return "short"
    if window[last_not_good].state != "bad":
        return "unknown"
    return "bad" if last_not_good == len(window) - 1 else "unsettled"


def _build_measurement(window: Sequence[Reading], query: RecoveryQuery, bounds: _RecoveryBounds) -> Measurement:
    """Convert the absolute bounds of a recovery to a measurement relative to the injection or revert."""
    begun, acknowledged = query.origin
    bads = [reading for reading in window if reading.state == "bad"]
    lo = 0 if bounds.lo is None else max(0, bounds.lo - acknowledged)
    hi = None if bounds.hi is None else max(0, bounds.hi - begun)
    resolution = _longest_span(window)
    any_not_good = any(reading.state != "good" for reading in window)
    if bounds.lo is not None and bounds.hi is not None:
        resolution = bounds.hi - bounds.lo
    elif hi is not None and not bads:
        # No outage was seen, but one shorter than the longest span may still have occurred.
        hi = max(hi, resolution) if any_not_good else resolution
    onset = next((start for reading in bads if (start := reading.start + reading.cached) >= query.since), None)
    return Measurement(
        lo=lo,
        hi=hi,
        limit=query.limit,
        resolution=resolution,
        window=_window_bounds(window, query.since),
        onset=onset,
        recovered=(bounds.lo, bounds.hi) if bounds.lo is not None and bounds.hi is not None else None,
        flaps=_count_flaps(window),
        lost=_total_bad_time(window),
        overshoot=max((reading.beyond for reading in bads), default=None) if query.kind == "state" else None,
    )


def _window_bounds(window: Sequence[Reading], since: int) -> tuple[int, int]:
    """Return the start and end time of the readings, or ``since`` twice if there are none."""
    return (window[0].start, window[-1].end) if window else (since, since)


def _longest_span(window: Sequence[Reading]) -> int:
    """Return the longest time from the start of one reading to the end of the next, which limits the precision."""
    spans = [later.end - earlier.start for earlier, later in pairwise(window)]
    return max([*spans, *(reading.end - reading.start for reading in window)], default=0)


def _count_flaps(window: Sequence[Reading]) -> int:
    """Count how often the indicator turned bad again after it had recovered. Unknown readings are skipped."""
    known = [reading.state for reading in window if reading.state != "unknown"]
    first_bad = known.index("bad") if "bad" in known else len(known)
    return sum(earlier == "good" and later == "bad" for earlier, later in pairwise(known[first_bad:]))


def _total_bad_time(window: Sequence[Reading]) -> int:
    """Return the total bad time in ns, assuming that each bad reading lasts until the next one starts."""
    starts = list(accumulate((reading.start for reading in window), max))
    ends = [*starts[1:], *(reading.end for reading in window[-1:])]
    return sum(max(0, end - start) for one, start, end in zip(window, starts, ends, strict=True) if one.state == "bad")


def required_sampling_interval(measurement: Measurement, *, fixed: int) -> int | None:
    """Return the sampling interval in ns that would show whether a recovery time is within its limit.

    Return None if the limit is not between the measurement's bounds, or if no interval would help. The bounds are as far apart
    as the sampling interval plus ``fixed``, the duration of a scrape and of the injection or revert. They exclude the limit if
    they span half of the larger side of the current range, and are centred on that side.
    """
    if measurement.hi is None or not measurement.lo <= measurement.limit < measurement.hi:
        return None
    side = max(measurement.limit - measurement.lo, measurement.hi - measurement.limit)
    needed = side // 2 - fixed
    return needed if needed > 0 else None
