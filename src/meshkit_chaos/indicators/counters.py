"""The increase of counters between consecutive rounds, for event indicators.

Counters are tracked per series, so that a member that a fault stopped does not look like a decrease. If a reset may have lost
counts, the increase is only a lower bound. Nothing raises: an increase that cannot be determined is None, with a reason.

With an external server, a round has new samples for only some members. The last increase of each other member applies until its
next sample, because no new sample does not mean an increase of 0.
"""

from __future__ import annotations

import math

from msgspec import Struct
from msgspec.structs import replace

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.indicators.counter_rates import PerInterval, Read, Rise, Staggered, per_interval, recent_rises, staggered
from meshkit_chaos.indicators.facts import Facts
from meshkit_chaos.indicators.rounds import Attendance, absent_in, held_during, restarted_during, silence
from meshkit_chaos.journal.record import FaultWindow
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.promql import (
    EvaluationError,
    EvaluationSettings,
    Evaluator,
    NoData,
    Sample,
    SeriesLike,
    Storage,
    Vector,
    single,
)
from meshkit_chaos.promql.emptiness import why_empty
from meshkit_chaos.promql.selection import latest
from meshkit_chaos.promql.series import Labels, label

_Spans = tuple[tuple[int, int], ...]


class CounterSpan(Struct, frozen=True, kw_only=True):
    """The counters' total increase between two rounds. If it is unknown, ``increase`` is None and ``reason`` is set.

    ``doubt`` is why the true increase may be larger. ``rose`` holds the time ranges in which the increase can have happened.
    """

    tick: int
    start: int
    end: int
    increase: float | None
    reason: str = ""
    doubt: str = ""
    rose: _Spans = ()
    per_interval: PerInterval = PerInterval(0, 0, 0)
    staggered: Staggered | None = None


class _Step(Struct, frozen=True):
    """The increase of one series between its last two samples. ``recent`` adds earlier ones to fill one interval."""

    rise: float
    doubt: str
    when: _Spans
    recent: tuple[Rise, ...]
    rise_before: float = 0


class _Seen(Struct, frozen=True):
    """The last observation of a counter series.

    ``sampled`` is the sample's timestamp, and ``since`` is the earliest time that its value can be from. ``unbroken_since`` is
    when the series last appeared or decreased.
    """

    value: float
    sampled: int
    read: Read
    since: int
    unbroken_since: int
    step: _Step | None


class _Look(Struct, frozen=True):
    """The counter values of one round by series, or the ``reason`` why they are unknown.

    ``held`` names the members that a fault made unavailable, and ``lack`` describes an expected counter that is missing.
    """

    round: Round
    values: dict[Labels, float]
    reason: str
    held: frozenset[str]
    lack: str = ""


class Counters:
    """A tracker of counter increases from round to round, oldest first. ``every`` is the interval in ns.

    Without ``exports``, a counter that disappears although its member responds is ignored.
    """

    def __init__(self, evaluator: Evaluator, attendance: Attendance | None, *, every: int) -> None:
        self._evaluator, self._attendance, self._every = evaluator, attendance, every
        self._earlier: _Look | None = None
        self._since = 0
        self._last: dict[Labels, _Seen] = {}
        self._selections = {selection: one.offset_ns for one, selection in evaluator.selections.items()}

    def at(self, storage: Storage, a_round: Round, facts: Facts, *, since: int) -> CounterSpan | None:
        """Process the next round, and return the increase since the previous one; None for the first round.

        ``since`` is the earliest time that the round's values can be from.
        """
        later = _look(storage, self._evaluator, a_round, facts.windows)
        if self._attendance is not None:
            later = replace(later, lack=self._attendance.lack(storage, a_round, facts))
        instants = self._instants(storage, a_round.tick)
        durations = {label(one.labels, "member"): one for one in storage.named("scrape_duration_seconds")}
        for labels, value in later.values.items():
            last, sampled = self._last.get(labels), instants.get(labels, a_round.tick)
            if last is not None and last.sampled == sampled:
                self._last[labels] = replace(last, value=value, since=since)
                continue
            read = _read_at(a_round, sampled, durations.get(label(labels, "member")))
            followed = self._followed(labels, later, facts)
            step = self._step(labels, later, facts, read, followed=followed)
            unbroken_since = last.unbroken_since if last is not None and followed and value >= last.value else a_round.end
            self._last[labels] = _Seen(value, sampled, read, since, unbroken_since, step)
        earlier, self._earlier, self._since = self._earlier, later, since
        steps = [step for labels in later.values if (step := self._last[labels].step) is not None]
        if earlier is None:
            return None
        seen = (self._last[labels] for labels in later.values)
        rises = [(one.sampled, one.step.recent, one.step.rise_before) for one in seen if one.step is not None]
        return replace(_span(earlier, later, steps), staggered=staggered(rises, every=self._every))

    def _instants(self, storage: Storage, tick: int) -> dict[Labels, int]:
        """Return the timestamp of each series' newest sample at ``tick``."""
        return {
            series.labels: newest[0]
            for selection, offset in self._selections.items()
            for _, series in selection.of(storage)
            if (newest := latest(series, tick - offset, self._evaluator.settings)) is not None
        }

    def _followed(self, labels: Labels, later: _Look, facts: Facts) -> bool:
        """Return whether a series was present in the previous round, and no undetected restart has ended since."""
        if self._earlier is None or labels not in self._earlier.values:
            return False
        last, end = self._last[labels], later.round.end
        ended = (one for one in facts.windows if one.reverted is not None and last.read.earliest < one.reverted <= end)
        unnoticed = tuple(one for one in ended if last.unbroken_since < one.intended and (one.restarts or _stops(one)))
        return not last.value or label(labels, "member") not in restarted_during(unnoticed, last.since, end)

    def _step(self, labels: Labels, later: _Look, facts: Facts, read: Read, *, followed: bool) -> _Step | None:
        """Return the increase of one series since its previous sample; None if there is nothing to compare with."""
        earlier, last = self._earlier, self._last.get(labels)
        if earlier is None or (earlier.reason and last is None):
            return None
        rise, doubt = _rise(labels, later.values[labels], last, later, facts.windows, present=followed)
        when: _Spans = ((self._since, later.round.end),)
        if last is not None and (earlier.reason or not followed):
            unseen, kept = (min(last.since, self._since), later.round.end), 0 < last.value <= later.values[labels]
            when = _counting(label(labels, "member"), *unseen, facts.windows, kept=kept)
        if last is None or not self._every:
            return _Step(rise, doubt, when, (Rise(rise),))
        recent = recent_rises(rise, last.read, read, last.step.recent if last.step else (), every=self._every)
        return _Step(rise, doubt, when, recent, last.step.rise if last.step else rise)


def _read_at(a_round: Round, sampled: int, durations: SeriesLike | None) -> Read:
    """Return when a sample was read from its member, and how long that took.

    Directly scraped samples have the time of the tick, and a server's samples have the start time of its scrape.
    """
    if sampled == a_round.tick <= a_round.start:
        return Read(a_round.start, a_round.start + a_round.stalled, a_round.took)
    found = latest(durations, sampled, EvaluationSettings()) if durations is not None else None
    seconds = found[1] if found is not None and math.isfinite(found[1]) else 0
    return Read(sampled, sampled, round(seconds * 10**9))


def _stops(window: FaultWindow) -> bool:
    """Return whether a fault always stops its members. Others, such as a clock jump, restart one only if it crashed."""
    return window.fault in CATALOGUE and CATALOGUE[window.fault].silences


def _counting(member: str, since: int, until: int, windows: tuple[FaultWindow, ...], *, kept: bool) -> _Spans:
    """Return the time ranges in which a member can have incremented a counter while it was not observed.

    A new process counts from its start. A paused one also reports what it counted between its last scrape and the pause, and so
    does one that may have kept its counter across a restart (``counter_kept``).
    """
    for window in windows:
        if member not in window.members or not window.silences or not since <= window.intended <= until:
            continue
        if window.restarts:
            return ((since if kept else window.intended, until),)
        back = window.revert_intended
        if _stops(window) and back is not None and back <= until:
            replaced = not kept and member in restarted_during((window,), since, until)
            return ((back, until),) if replaced else ((since, window.acted or back), (back, until))
    return ((since, until),)


def _look(storage: Storage, evaluator: Evaluator, a_round: Round, windows: tuple[FaultWindow, ...]) -> _Look:
    """Evaluate the counter query in one round, and return the values by series or the reason why they are unknown."""
    held = absent_in(windows, a_round)
    if reason := silence(a_round, held):
        return _Look(a_round, {}, reason, held)
    try:
        found = evaluator.at(storage, a_round.tick)
    except EvaluationError as error:
        return _Look(a_round, {}, f"the query cannot be evaluated: {error}", held)
    samples = found.samples if isinstance(found, Vector) else (Sample((), found.value),)
    for sample in samples:
        if isinstance(value := single(Vector((sample,))), NoData):
            return _Look(a_round, {}, value.reason, held)
    if not samples:
        cause = why_empty(evaluator, evaluator.query.root, storage, a_round.tick)
        return _Look(a_round, {}, f"the query returned nothing: {cause}", held)
    # Only the stored labels identify the member that a counter belongs to.
    stored = {labels: series.labels for selection in evaluator.selections.values() for labels, series in selection.of(storage)}
    return _Look(a_round, {stored.get(labels, labels): value for labels, value in samples}, "", held)


def _span(earlier: _Look, later: _Look, steps: list[_Step]) -> CounterSpan:
    """Sum the increases of all series between two rounds, and collect the reasons why the sum may be too low."""
    start, end = earlier.round.start, later.round.end
    if reason := later.reason or earlier.reason:
        return CounterSpan(tick=later.round.tick, start=start, end=end, increase=None, reason=reason)
    increase, doubts = sum((step.rise for step in steps), 0.0), [step.doubt for step in steps]
    lack = later.lack or earlier.lack
    doubts += [lack or _vanished(labels, later.held) for labels in earlier.values.keys() - later.values.keys()] or [lack]
    doubt = "; ".join(sorted(set(filter(None, doubts))))
    rises = [step for step in steps if step.rise]
    bounds = [per_interval(step.recent) for step in steps]
    return CounterSpan(
        tick=later.round.tick,
        start=start,
        end=end,
        increase=increase,
        doubt=doubt,
        rose=tuple(sorted({span for step in rises for span in step.when})),
        per_interval=PerInterval(*(sum(one[bound] for one in bounds) for bound in range(3))),
    )


def _rise(
    labels: Labels, now: float, last: _Seen | None, later: _Look, windows: tuple[FaultWindow, ...], *, present: bool
) -> tuple[float, str]:
    """Return how much one series rose since it was last seen, and why that is uncertain (empty if it is not).

    ``continuous`` is true if the series was present in the previous round.
    """
    if last is None:
        return now, ""  # counters are often created with their first event
    before, seen = last.value, last.since
    end = later.round.end
    member = label(labels, "member")
    if now >= before and (present or member not in restarted_during(windows, seen, end)):
        return now - before, ""
    if 0 < before <= now:
        return now - before, f"{member} was restarted, and its counter went from {before:g} to {now:g}, or from 0 to {now:g}"
    if member in held_during(windows, seen, end):
        return now, ""  # the fault restarted the process, so it counts from zero
    return now, f"the counter of {member or 'the system'} was reset from {before:g} to {now:g}"


def _vanished(labels: Labels, held: frozenset[str]) -> str:
    """Return a message that a counter disappeared; empty if a fault made its member unavailable."""
    member = label(labels, "member")
    return "" if member in held else f"a counter of {member or 'the system'} disappeared"
