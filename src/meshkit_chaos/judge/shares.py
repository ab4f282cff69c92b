"""Evaluates ``stay`` objectives: for how much of a phase an indicator was outside its threshold.

The length of an outage is an interval. It lasted at least from the first bad sample to the last, and at most from the good
sample before to the good one after. An outage first seen after the phase is attributed to the injection or revert at that time;
without one, it may have begun in the phase.

A counter only shows between which two scrapes it rose. Its outage lasted at least from the end of the first such span to the
start of the last, and at most for all of them.

Outages no longer than ``tolerate`` do not count, but are still reported. Unknown time cannot hide anything: a pass must hold if
all of it was bad, and a failure if all of it was good. A phase without a known good round never passes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise
from typing import NamedTuple

from msgspec import structs

from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.record import PhaseSpan, Record, fault_windows, phase_spans
from meshkit_chaos.judge.conduct import outcome_of
from meshkit_chaos.judge.estimator import LONGEST_SPAN_ROUNDS
from meshkit_chaos.judge.indicators import bad_values, every_of, judged_as, near_names
from meshkit_chaos.judge.observation import observed
from meshkit_chaos.judge.phrases import say, say_between, say_share
from meshkit_chaos.judge.spans import spans_of
from meshkit_chaos.judge.times import finding, unknown_reasons
from meshkit_chaos.judge.verdict import Finding, Share, VerdictName
from meshkit_chaos.plan.model import HoldNode, UntilNode
from meshkit_chaos.slo import Goodness, Indicator, IndicatorKind, Objective

_GAP_ROUNDS = 1.5  # beyond this a round is missing
_TOLERATED_ROUNDS = 2  # a clean handover within one round can show no leader or two
_MS = 10**6


@dataclass(frozen=True, slots=True)
class LookSpan:
    """The period that one sample represents, up to the next sample.

    ``sampled`` runs from the sample's first request to its last response. If it is None, the state applies to the whole period.
    """

    start: int
    end: int
    state: Goodness
    look: tuple[int, int] | None = None


@dataclass(frozen=True, slots=True)
class _Stretch:
    """Consecutive bad or doubtful sample spans, with the shortest (``least``) and longest (``most``) possible extent."""

    start: int
    end: int
    least: tuple[int, int]
    most: tuple[int, int]
    unknown: bool
    unfinished: bool


class _Outages(NamedTuple):
    """An indicator's outages: those that were ``bad``, and the ``doubtful`` ones that were bad or unknown."""

    bad: tuple[_Stretch, ...]
    doubtful: tuple[_Stretch, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Tolerance:
    """The rule for which outages are ignored: those up to ``given`` ns long or, by default, up to two rounds."""

    given: int | None
    every: int

    def surely_over(self, stretch: _Stretch) -> bool:
        """Return whether an outage was certainly longer than is tolerated."""
        if self.given is None:
            return self._seen_over(stretch)
        return self.given == 0 or stretch.least[1] - stretch.least[0] > self.given

    def perhaps_over(self, stretch: _Stretch) -> bool:
        """Return whether an outage may have been longer than is tolerated."""
        if stretch.unfinished:  # it may never end
            return True
        longest = stretch.most[1] - stretch.most[0]
        if self.given is None:  # one unknown round can cover a long time if its requests were sent late
            return self._seen_over(stretch) or (stretch.unknown and longest > (_TOLERATED_ROUNDS + _GAP_ROUNDS) * self.every)
        return longest > self.given

    def _seen_over(self, stretch: _Stretch) -> bool:
        """Return whether an outage was seen for more than the two rounds that are tolerated by default."""
        return stretch.end - stretch.start > _TOLERATED_ROUNDS * self.every


def judge_share(record: Record, objective: Objective, indicator: Indicator) -> Finding:
    """Evaluate one ``stay`` objective.

    If a runner stall may have moved the boundary of its phase, the verdict must hold either way.
    """
    spans = spans_of(record, objective.during)
    judged = judge_over(spans, record, objective, indicator)
    if judged.verdict == "fail" and judged.share is not None and _may_fit_the_planned_phase(record, objective, judged.share):
        sentence = (
            f"{judged.sentence}; but the run ended early, and that time may be within the allowed share of the planned phase"
        )
        return structs.replace(judged, verdict="inconclusive", sentence=sentence)
    if judged.verdict == "inconclusive" or (unstalled := spans_of(record, objective.during, without_stalls=True)) == spans:
        return judged
    other = judge_over(unstalled, record, objective, indicator)
    if other.verdict == judged.verdict:
        return judged
    sentence = (
        f"it is not known whether {indicator.name} stayed good during {objective.during}: that depends on exactly when an "
        "injection or revert took effect, which the runner could not measure precisely enough"
    )
    return structs.replace(other, verdict="inconclusive", sentence=sentence, hint="run it again on a less busy machine")


def _may_fit_the_planned_phase(record: Record, objective: Objective, share: Share) -> bool:
    """Return whether the bad time may exceed the allowed share only because the run ended early.

    The plan limits the length of the hold phase only.
    """
    if not share.allowed or objective.during == "baseline" or record.started is None or outcome_of(record) == "completed":
        return False
    aborted = record.first(ev.AbortDecided)
    entered = {span.phase for span in phase_spans(record) if aborted is None or span.start < aborted[0].t}
    if {"settle": "verify", "verify": "teardown"}.get(objective.during or "", "settle") in entered:
        return False
    done = {event.node for _, event in record.of(ev.HoldDone)} | {event.node for _, event in record.of(ev.ConditionDone)}
    left = [node for node in record.started.plan.nodes if isinstance(node, HoldNode | UntilNode) and node.id not in done]
    longest = share.observed + sum((node.lasting if isinstance(node, HoldNode) else node.timeout).ns for node in left)
    return objective.during != "hold" or share.least <= share.allowed * longest


def judge_over(spans: Sequence[PhaseSpan], record: Record, objective: Objective, indicator: Indicator) -> Finding:
    """Evaluate a ``stay`` objective over the given time spans, which need not be those of its phase."""
    if not spans:
        return finding(
            objective, "inconclusive", f"{indicator.name} was not evaluated, because the run has no {objective.during} phase"
        )
    points = _without_handovers(record, observed(record, indicator))
    every = every_of(record, indicator)
    tolerance = Tolerance(given=_given(objective, indicator.kind), every=every)
    kind = judged_as(indicator)
    cells = _padded(tuple(cells_of(points, every, kind)), spans, every)
    outages = _of_counter(points, cells, spans, every) if kind == "event" else _of_state(cells)
    share = _share(cells, outages, spans, tolerance=tolerance, allowed=objective.allowed.value, acts=_acts(record))
    good = any(_is_of(point, span, kind) for point in points if point.state == "good" for span in spans)
    within = [point for point in points if any(point.end >= span.start and point.start <= span.end for span in spans)]
    forgiven = _forgiven(outages, spans, tolerance=tolerance)
    verdict = verdict_of(share, any_good=good or forgiven[1] > 0)  # a tolerated outage was seen to end
    judged = _told(record, objective, indicator, verdict=verdict, share=share, forgiven=forgiven, points=within, spans=spans)
    return _unless_too_old(judged, record, objective, within, tolerance) if verdict == "pass" and kind == "state" else judged


def _unless_too_old(
    passed: Finding, record: Record, objective: Objective, points: Sequence[IndicatorPoint], tolerance: Tolerance
) -> Finding:
    """Make a pass inconclusive if its values were old enough to hide an outage.

    Rounds repeat the value of a slow recording rule or scrape job, so this can happen although no round is missing.
    """
    age = max((point.tick - point.start for point in points if point.state == "good"), default=0)
    usual = _TOLERATED_ROUNDS * tolerance.every
    if record.first(ev.SourceDescribed) is None or age <= max(tolerance.given or 0, usual) + usual:
        return passed
    sentence = (
        f"it is not known whether {passed.indicator} stayed good during {objective.during}: its values were up to {say(age)} "
        "old, so an outage of that length could have been missed"
    )
    hint = (
        "the indicator reads a recording rule or a scrape job that is slower than `every`: query the members' own series, "
        "or raise `tolerate`"
    )
    return structs.replace(passed, verdict="inconclusive", sentence=sentence, hint=hint)


def _acts(record: Record) -> list[int]:
    """Return the times at which injections and reverts began. A restart has no revert."""
    windows = fault_windows(record)
    undos = (window.revert_intended for window in windows if not window.restarts)
    return [*(window.intended for window in windows), *filter(None, undos)]


def _without_handovers(record: Record, points: Sequence[IndicatorPoint]) -> Sequence[IndicatorPoint]:
    """Mark a single good round between bad ones as unknown if it overlaps the start of a revert.

    Such a round mixes responses from before and after the revert, so it must not split an outage in two.
    """
    undos = [undo for window in fault_windows(record) if (undo := window.revert_intended) is not None]
    known = list(points)
    for place in range(1, len(points) - 1):
        before, point, after = points[place - 1 : place + 2]
        if (before.state, point.state, after.state) == ("bad", "good", "bad") and any(
            point.start < undo < point.end for undo in undos
        ):
            known[place] = structs.replace(
                point, state="unknown", reason="its sample combines responses from before and after a revert"
            )
    return known


def _given(objective: Objective, kind: IndicatorKind) -> int | None:
    """Return the tolerated outage length in ns, or None for the default of two rounds.

    An event is over in one round however bad it was, so by default none is tolerated.
    """
    if objective.tolerate is not None:
        return objective.tolerate.ns
    return 0 if kind == "event" else None


def _is_of(point: IndicatorPoint, span: PhaseSpan, kind: IndicatorKind) -> bool:
    """Return whether a point is evidence about a phase. The value of a rule that was evaluated earlier is not."""
    return span.start <= (point.start if kind == "state" else point.tick) and point.tick <= span.end


def cells_of(points: Sequence[IndicatorPoint], every: int, kind: IndicatorKind) -> Iterator[LookSpan]:
    """Yield the period that each point represents, and unknown periods where rounds are missing."""
    for earlier, later in pairwise(points):
        if kind == "event":  # a counter's state applies to all the time since the earlier round
            yield LookSpan(earlier.tick, later.tick, later.state)
            continue
        missing = later.tick - earlier.tick > _GAP_ROUNDS * every
        until = earlier.tick + every if missing else later.tick
        yield LookSpan(earlier.tick, until, earlier.state, (earlier.start, earlier.end))
        if missing:
            yield LookSpan(until, later.tick, "unknown")
    if points and kind == "state":
        last = points[-1]
        yield LookSpan(last.tick, last.tick + every, last.state, (last.start, last.end))


def bad_share(points: Sequence[IndicatorPoint], span: PhaseSpan, *, every: int, kind: IndicatorKind) -> float:
    """Return the fraction of a phase in which an indicator was bad, with each sample lasting until the next."""
    bad = sum(_overlap(cell.start, cell.end, span) for cell in cells_of(points, every, kind) if cell.state == "bad")
    return bad / (span.end - span.start) if span.end > span.start else 0.0


def _of_state(cells: Sequence[LookSpan]) -> _Outages:
    """Group the sample spans of a state indicator into bad outages and bad-or-unknown outages."""
    return _Outages(
        bad=tuple(_stretches(cells, lambda cell: cell.state == "bad")),
        doubtful=tuple(_stretches(cells, lambda cell: cell.state != "good")),
    )


def _of_counter(
    points: Sequence[IndicatorPoint], cells: Sequence[LookSpan], spans: Sequence[PhaseSpan], every: int
) -> _Outages:
    """Find the outages of a counter indicator.

    Any time in which an increase may have occurred is doubtful. Only an increase that lies inside the phase is certain.
    """
    possible = [when for point in points if point.state != "good" for when in point.rose or ((point.start, point.end),)]
    possible += [(cell.start, cell.end) for cell in cells if cell.state == "unknown"]
    union = _union(possible)
    going_on = union[-1:] if cells[-1].state != "good" else []
    doubtful = tuple(_Stretch(*when, (0, 0), when, unknown=False, unfinished=when in going_on) for when in union)
    return _Outages(bad=tuple(_burst(burst, spans) for burst in _bursts(points, every)), doubtful=doubtful)


def _bursts(points: Sequence[IndicatorPoint], every: int) -> Iterator[list[IndicatorPoint]]:
    """Yield groups of consecutive bad points. An unusually long span stands alone, because it may hide a break."""
    burst: list[IndicatorPoint] = []
    for earlier, point in zip([*points[:1], *points], points, strict=False):
        alone = point.tick - earlier.tick > _GAP_ROUNDS * every or point.end - point.start > LONGEST_SPAN_ROUNDS * every
        if burst and (alone or point.state != "bad"):
            yield burst
            burst = []
        if point.state == "bad" and alone:
            yield [point]
        elif point.state == "bad":
            burst.append(point)
    if burst:
        yield burst


def _burst(points: Sequence[IndicatorPoint], spans: Sequence[PhaseSpan]) -> _Stretch:
    """Convert a group of consecutive bad counter points to an outage with its shortest and longest extent."""
    first, last = min(point.end for point in points), max(point.start for point in points)
    most = (min(point.start for point in points), points[-1].end)
    inside = [
        point for point in points if point.rose and all(_inside(*when, spans) == when[1] - when[0] for when in point.rose)
    ]
    if not inside:
        least = (first, first)
    elif _inside(first, last, spans):
        least = (first, last)
    else:
        least = (inside[0].end - 1, inside[0].end)
    return _Stretch(*most, least, most, unknown=False, unfinished=False)


def _union(spans: Sequence[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge overlapping (start, end) intervals, and return them sorted."""
    union: list[tuple[int, int]] = []
    for start, end in sorted(spans):
        if union and start <= union[-1][1]:
            union[-1] = (union[-1][0], max(union[-1][1], end))
        else:
            union.append((start, end))
    return union


def measure(cells: Sequence[LookSpan], spans: Sequence[PhaseSpan], *, tolerance: Tolerance, allowed: float) -> Share:
    """Measure for how much of the given phases a state indicator was bad or unknown."""
    padded = _padded(cells, spans, tolerance.every)
    return _share(padded, _of_state(padded), spans, tolerance=tolerance, allowed=allowed)


def _share(
    cells: Sequence[LookSpan],
    outages: _Outages,
    spans: Sequence[PhaseSpan],
    *,
    tolerance: Tolerance,
    allowed: float,
    acts: Sequence[int] | None = None,
) -> Share:
    """Compute the observed, bad and unknown time within the phases.

    An outage's full length decides whether it is tolerated, but only its part inside a phase is counted. ``action_times`` are
    when injections and reverts began; None means that one ends each phase.
    """

    def may_begin_in(stretch: _Stretch, span: PhaseSpan) -> bool:
        """Return whether an outage may have begun in a phase, and not with a later injection or revert."""
        caused_later = acts is None or any(stretch.most[0] <= act <= stretch.least[0] for act in acts)
        return stretch.start < span.end or not caused_later

    seen = tuple(_stretches(cells, lambda cell: cell.state == "bad"))
    counted = [stretch for stretch in outages.bad if tolerance.surely_over(stretch)]
    perhaps = [stretch for stretch in outages.doubtful if tolerance.perhaps_over(stretch)]
    return Share(
        observed=sum(_inside(cell.start, cell.end, spans) for cell in cells),
        bad=sum(_inside(one.start, one.end, spans) for one in seen if tolerance.perhaps_over(one)),
        unknown=sum(_inside(cell.start, cell.end, spans) for cell in cells if cell.state == "unknown"),
        longest=max((_overlap(one.start, one.end, span) for one in seen for span in spans), default=0),
        allowed=allowed,
        least=sum(_inside(*one.least, spans) for one in counted),
        most=sum(_overlap(*one.most, span) for one in perhaps for span in spans if may_begin_in(one, span)),
    )


def _forgiven(outages: _Outages, spans: Sequence[PhaseSpan], *, tolerance: Tolerance) -> tuple[int, int]:
    """Return the lower and upper bound of the time in tolerated outages within the phases, in ns."""
    left = [one for one in outages.bad if not tolerance.perhaps_over(one) and _inside(one.start, one.end, spans)]
    return sum(_inside(*one.least, spans) for one in left), sum(_inside(*one.most, spans) for one in left)


def verdict_of(share: Share, *, any_good: bool) -> VerdictName:
    """Return ``fail`` if the bad time certainly exceeds the allowed share, and ``pass`` if it certainly does not.

    A pass also needs a good sample. Anything else is inconclusive.
    """
    if share.observed <= 0:
        return "inconclusive"
    if share.least > share.allowed * share.observed:
        return "fail"
    return "pass" if any_good and share.most <= share.allowed * share.observed else "inconclusive"


def _padded(cells: Sequence[LookSpan], spans: Sequence[PhaseSpan], every: int) -> tuple[LookSpan, ...]:
    """Add unknown time where a phase began before the first round or ended after the last one."""
    first, last = (cells[0].start, cells[-1].end) if cells else (spans[-1].end, spans[-1].end)
    before = spans[0].start
    after = spans[-1].end
    head = [LookSpan(before, first, "unknown")] if first - before > _GAP_ROUNDS * every or not cells else []
    tail = [LookSpan(last, after, "unknown")] if after - last > _GAP_ROUNDS * every else []
    return (*head, *cells, *tail)


def _stretches(cells: Sequence[LookSpan], counts: Callable[[LookSpan], bool]) -> Iterator[_Stretch]:
    """Yield an outage for each group of consecutive sample spans that satisfy ``predicate``."""
    before: LookSpan | None = None
    groups = [(wanted, list(group)) for wanted, group in groupby(cells, key=counts)]
    for place, (wanted, group) in enumerate(groups):
        if wanted:
            behind = groups[place + 1][1][0] if place + 1 < len(groups) else None
            yield _stretch(group, before, behind)
        before = group[-1]


def _stretch(cells: Sequence[LookSpan], before: LookSpan | None, behind: LookSpan | None) -> _Stretch:
    """Build an outage from consecutive sample spans. The spans ``before`` and ``after`` bound its longest extent."""
    first, last = cells[0], cells[-1]
    least = (first.look[1] if first.look else first.start, last.look[0] if last.look else last.end)
    if least[1] <= least[0]:  # a single sample only shows that it was bad for an instant
        least = (least[1], least[1] + 1)
    return _Stretch(
        start=first.start,
        end=last.end,
        least=least,
        unknown=any(cell.state == "unknown" for cell in cells),
        unfinished=behind is None,
        most=(
            before.look[0] if before is not None and before.look else first.start,
            behind.look[1] if behind is not None and behind.look else last.end,
        ),
    )


def _inside(start: int, end: int, spans: Sequence[PhaseSpan]) -> int:
    """Return how much of the interval from ``start`` to ``end`` lies within the phases, in ns."""
    return sum(_overlap(start, end, span) for span in spans)


def _overlap(start: int, end: int, span: PhaseSpan) -> int:
    """Return how much of the interval from ``start`` to ``end`` lies within one phase, in ns."""
    return max(0, min(end, span.end) - max(start, span.start))


def _bad_for(share: Share) -> str:
    """Format the bad time that counts against a ``stay`` objective, as an interval if no time is unknown."""
    if share.unknown:  # the upper bound includes unknown time, which is reported separately
        return say(share.bad)
    return say_between(share.least - share.least % _MS, min(share.most, share.observed)) if share.most else say(0)


def _shares_told(share: Share, forgiven: tuple[int, int], *, during: str) -> tuple[str, str]:
    """Return two phrases: how long the indicator was bad, including tolerated time, and the allowed share."""
    bad, allowed = _bad_for(share), f"({say_share(share.allowed)} allowed)"
    if not forgiven[1]:
        return f"bad for {bad} of {during}", allowed
    tolerated = say_between(forgiven[0] - forgiven[0] % _MS, min(forgiven[1], share.observed))
    if bad == say(0):
        return f"bad for {tolerated} of {during}, which `tolerate` allows", allowed
    return f"bad for {bad} of {during}, and for {tolerated} more, which `tolerate` allows", allowed


def _told(
    record: Record,
    objective: Objective,
    indicator: Indicator,
    *,
    verdict: VerdictName,
    share: Share,
    forgiven: tuple[int, int],
    points: Sequence[IndicatorPoint],
    spans: Sequence[PhaseSpan],
) -> Finding:
    """Build the finding of a ``stay`` objective, with its explanation and hints."""
    name, during = indicator.name, objective.during
    if not points:
        sentence = f"{name} has no samples during {during}"
    else:
        bad, allowed = _shares_told(share, forgiven, during=f"{say(share.observed)} during {during}")
        unknown = f", unknown for {say(share.unknown)}" if share.unknown else ""
        longest = f", longest outage {say(share.longest)}" if indicator.kind == "state" else ""
        if longest and objective.tolerate is not None and 0 < share.longest <= objective.tolerate.ns:
            longest = f", as part of a longer outage that extended beyond {during}"
        sentence = {
            "pass": f"{name} stayed good: {bad} {allowed}{unknown}",
            "fail": f"{name} did not stay good: {bad} {allowed}{longest}",
        }.get(verdict, f"it is not known whether {name} stayed good: {bad}{unknown} {allowed}")
    reasons = unknown_reasons(tuple(points), (spans[0].start, spans[-1].end))
    hints = [told] if verdict == "fail" and (told := bad_values(points, indicator)) else []
    hints += [f"unknown because {reasons}"] if reasons and verdict == "inconclusive" else []
    if verdict == "inconclusive" and (seen := observed(record, indicator)) and seen[-1].state == "bad":
        hints.append(f"{name} was still bad when the run ended, so the length of that outage is unknown")
    if verdict == "inconclusive" and any(point.rose for point in points):
        hints.append("a counter shows only that it rose between two scrapes; scrape more often to narrow down the time")
    if forgiven[1] and objective.tolerate is None:
        hints.append("by default, an outage of two samples is tolerated; set `tolerate: 0s` to tolerate none")
    if verdict == "inconclusive" and (near := near_names(record, indicator.query)):
        hints.append(f"query {indicator.query!r}: {near}")
    if verdict == "inconclusive" and points and not hints:
        hints.append(
            "the samples are too far apart to show whether the limit was met; unless the runner was stalled, sample more often"
        )
    judged = finding(objective, verdict, sentence, hint="; ".join(hints), evidence=tuple(span.seq for span in spans))
    return structs.replace(judged, share=share)
