"""Evaluates ``stay`` objectives: for how much of a phase an indicator was outside its threshold.

The length of an outage is an interval. It lasted at least from the first bad sample to the last, and at most from the good
sample before to the good one after. An outage first seen after the phase is attributed to the injection or revert at that time;
without one, it may have begun in the phase.

A counter only shows between which two scrapes it rose. Its outage lasted at least from the end of the first such span to the
start of the last, and at most for all of them.

Outages no longer than ``tolerate`` do not count, but are still reported. Unknown time cannot hide anything: a pass must hold if
all of it was bad, and a failure if all of it was good. A phase without a known good round never passes.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise
from typing import NamedTuple

from msgspec import UNSET, structs

from meshkit_chaos.base.formatting import format_duration, format_interval, format_share
from meshkit_chaos.scenario.environment.model import DEFAULT_PAGE_AGE
from meshkit_chaos.slo import Goodness, Indicator, IndicatorKind, Objective
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import PhaseSpan, Record, fault_windows
from meshkit_chaos.verdict.model import Finding, Share, VerdictName
from meshkit_chaos.verdict.objectives.early_ends import find_planned_end, time_left_in_phase
from meshkit_chaos.verdict.objectives.estimator import LONGEST_SPAN_ROUNDS
from meshkit_chaos.verdict.objectives.flapping import account_for_flapping, account_for_short_hold
from meshkit_chaos.verdict.objectives.origins import observed_points
from meshkit_chaos.verdict.objectives.recovery import describe_unknown_reasons, objective_finding
from meshkit_chaos.verdict.objectives.stay_phases import find_phase_spans
from meshkit_chaos.verdict.series import describe_bad_values, effective_kind, missing_metrics_hint, sampling_interval
from meshkit_chaos.verdict.validity.aborts import outcome_of

_GAP_ROUNDS = 1.5  # beyond this a round is missing
TOLERATED = "short enough for `tolerate`"
_TOLERATED_ROUNDS = 2  # a clean handover within one round can show no leader or two
_MS = 10**6


@dataclass(frozen=True, slots=True)
class SampleSpan:
    """The period that one sample of an indicator represents, up to the next sample, and its state.

    ``sampled`` runs from the sample's first request to its last response. If it is None, the state applies to the whole
    period. ``cached`` is how much older than its request the sample may be.
    """

    start: int
    end: int
    state: Goodness
    sampled: tuple[int, int] | None = None
    cached: int = 0


@dataclass(frozen=True, slots=True)
class _Outage:
    """A period in which an indicator was continuously bad, or bad or unknown.

    Sampling leaves its ends uncertain, so ``least`` and ``most`` hold its shortest and longest possible extent. ``cached`` is
    for how long a cached page may have shown the outage after its end.
    """

    start: int
    end: int
    least: tuple[int, int]
    most: tuple[int, int]
    unknown: bool
    unfinished: bool
    cached: int = 0


class _Outages(NamedTuple):
    """An indicator's outages: those that were ``bad``, and the ``doubtful`` ones that were bad or unknown."""

    bad: tuple[_Outage, ...]
    doubtful: tuple[_Outage, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Tolerance:
    """The rule for which short outages an objective ignores.

    It ignores those up to ``given`` ns long or, if that is None, up to two sampling intervals of ``every`` ns.
    """

    given: int | None
    every: int

    def is_certainly_exceeded(self, outage: _Outage) -> bool:
        """Return whether an outage was certainly longer than is tolerated."""
        if self.given is None:
            # A cached page repeats one bad instant in several samples.
            return (
                outage.least[1] - outage.least[0] > _TOLERATED_ROUNDS * self.every
                if outage.cached
                else self._exceeds_default(outage)
            )
        return self.given == 0 or outage.least[1] - outage.least[0] > self.given

    def is_possibly_exceeded(self, outage: _Outage) -> bool:
        """Return whether an outage may have been longer than is tolerated."""
        if outage.unfinished:  # it may never end
            return True
        longest = outage.most[1] - outage.most[0]
        if self.given is None:  # one unknown round can cover a long time if its requests were sent late
            return self._exceeds_default(outage) or (
                outage.unknown and longest > (_TOLERATED_ROUNDS + _GAP_ROUNDS) * self.every
            )
        return longest > self.given

    def _exceeds_default(self, outage: _Outage) -> bool:
        """Return whether an outage was seen for longer than the default tolerance of two sampling intervals."""
        return outage.end - outage.start > _TOLERATED_ROUNDS * self.every


def judge_stay(record: Record, objective: Objective, indicator: Indicator) -> Finding:
    """Evaluate a ``stay`` objective, which limits the share of a run's phase in which an indicator may be bad.

    If a stall of the runner process may have moved the boundary of the phase, the verdict must hold either way.
    """
    spans = find_phase_spans(record, objective.during)
    result = judge_stay_over(spans, record, objective, indicator)
    if result.verdict == "fail" and result.share is not None and _may_fit_the_planned_phase(record, objective, result.share):
        sentence = (
            f"{result.sentence}; but the run ended early, and that time may be within the allowed share of the planned phase"
        )
        return structs.replace(result, verdict="inconclusive", sentence=sentence)
    if (
        result.verdict == "inconclusive"
        or (unstalled := find_phase_spans(record, objective.during, without_stalls=True)) == spans
    ):
        return result
    if result.verdict == "pass" and result.share is not None and not result.share.most and _lies_within(unstalled, spans):
        return result  # no part of a phase without outages has one, even if that part is too short for a sample
    alternative = judge_stay_over(unstalled, record, objective, indicator)
    if alternative.verdict == result.verdict:
        return result
    sentence = (
        f"it is not known whether {indicator.name} stayed good during {objective.during}: that depends on exactly when an "
        "injection or revert took effect, which the runner could not measure precisely enough"
    )
    hint = "use `always`, which covers the injection too; if the machine was busy, another run may also decide it"
    return structs.replace(alternative, verdict="inconclusive", sentence=sentence, hint=hint, lacks_evidence=True)


def _lies_within(inner: Sequence[PhaseSpan], outer: Sequence[PhaseSpan]) -> bool:
    return all(_total_overlap(span.start, span.end, outer) == span.end - span.start for span in inner)


def _may_fit_the_planned_phase(record: Record, objective: Objective, share: Share) -> bool:
    """Return whether an indicator's bad time may exceed its allowed share of a phase only because the run ended early.

    It might then fit within the phase's planned length.
    """
    if not share.allowed or record.started is None or outcome_of(record) == "completed":
        return False
    left = time_left_in_phase(record, objective.during, at=find_planned_end(record), with_actions=False)
    return share.least <= share.allowed * (share.observed + left)


def judge_stay_over(
    spans: Sequence[PhaseSpan], record: Record, objective: Objective, indicator: Indicator, *, until: int = 0
) -> Finding:
    """Evaluate a ``stay`` objective, which limits the share of time that an indicator is bad, over the given spans.

    They need not be those of the objective's own phase. ``until`` is passed to ``observed_points``.
    """
    if not spans:
        return objective_finding(
            objective,
            "inconclusive",
            f"{indicator.name} was not evaluated, because the run has no {objective.during or 'baseline'} phase",
        )
    points = _mask_revert_rounds(record, observed_points(record, indicator, until=until))
    every = sampling_interval(record, indicator)
    tolerance = Tolerance(given=_tolerated_ns(objective, indicator.kind), every=every)
    kind = effective_kind(indicator)
    sample_spans = _pad_with_unknown(tuple(build_sample_spans(points, every, kind)), spans, every)
    outages = (
        _find_counter_outages(points, sample_spans, spans, every) if kind == "event" else _find_state_outages(sample_spans)
    )
    share = _compute_share(
        sample_spans, outages, spans, tolerance=tolerance, allowed=objective.allowed.value, action_times=_action_times(record)
    )
    good = any(_belongs_to_phase(point, span, kind) for point in points if point.state == "good" for span in spans)
    within = [point for point in points if any(point.end >= span.start and point.start <= span.end for span in spans)]
    tolerated = _tolerated_time(outages, spans, tolerance=tolerance)
    verdict = share_verdict(share, any_good=good or tolerated[1] > 0)  # a tolerated outage was seen to end
    result = _build_stay_finding(
        record, objective, indicator, verdict=verdict, share=share, tolerated=tolerated, points=within, spans=spans
    )
    if kind == "state":
        if verdict == "inconclusive" and (hint := _describe_borderline_outage(outages, spans, tolerance)):
            result = structs.replace(result, hint=f"{hint}; {result.hint}")
        count = sum(bool(_total_overlap(one.start, one.end, spans)) for one in outages.bad)
        result = account_for_flapping(result, record, objective, indicator, outages=count, tolerated_ns=tolerated[1])
        result = account_for_short_hold(result, objective, tolerated_ns=tolerated[1])
        verdict = result.verdict
    if verdict != "pass" or kind != "state":
        return result
    return _downgrade_if_stale(result, record, objective, within, tolerance, is_counter=indicator.kind == "event")


def _describe_borderline_outage(outages: _Outages, spans: Sequence[PhaseSpan], tolerance: Tolerance) -> str:
    """Describe the whole length of the first outage that may or may not exceed ``tolerate``, or return an empty string."""
    for one in outages.bad if tolerance.given else ():
        undecided = tolerance.is_possibly_exceeded(one) and not tolerance.is_certainly_exceeded(one)
        bounded = one in outages.doubtful and not one.unfinished  # it has a good sample on both sides
        if undecided and bounded and _total_overlap(*one.most, spans):
            least = (one.least[1] - one.least[0]) // _MS * _MS
            return f"one outage lasted {format_interval(least, one.most[1] - one.most[0])}, which may exceed `tolerate`"
    return ""


def _downgrade_if_stale(
    passed: Finding,
    record: Record,
    objective: Objective,
    points: Sequence[IndicatorPoint],
    tolerance: Tolerance,
    *,
    is_counter: bool,
) -> Finding:
    """Make a passed objective inconclusive if its indicator's values were old enough to hide an outage.

    Samples repeat the value of a cached page, a slow recording rule or a slow scrape job, so this can happen although no sample
    is missing. The default age of pages is part of the sampling period.
    """
    good, has_server = [point for point in points if point.state == "good"], record.first(ev.SourceDescribed) is not None
    age = max((point.tick - point.start if has_server else point.cached for point in good), default=0)
    if is_counter and not has_server and record.started is not None:
        age = min(age, record.started.plan.page_age.ns)  # its point reaches back over two pages
    usual = _TOLERATED_ROUNDS * tolerance.every
    if age <= max(tolerance.given or 0, usual, 0 if has_server else DEFAULT_PAGE_AGE.ns) + usual:
        return passed
    sentence = (
        f"it is not known whether {passed.indicator} stayed good during {objective.during or 'the run'}: its values were up to "
        f"{format_duration(age)} "
        "old, so an outage of that length could have been missed"
    )
    hint = (
        "the indicator reads a recording rule or a scrape job that is slower than `every`: query the members' own series, "
        "or raise `tolerate`"
        if has_server
        else "shorten the exporter's cache and `metrics.page_age`, use a probe, or raise `tolerate`"
    )
    return structs.replace(passed, verdict="inconclusive", sentence=sentence, hint=hint)


def _action_times(record: Record) -> list[int]:
    """Return the times at which injections and reverts began. A restart has no revert."""
    windows = fault_windows(record)
    undos = (window.revert_intended for window in windows if not window.restarts)
    return [*(window.intended for window in windows), *filter(None, undos)]


def _mask_revert_rounds(record: Record, points: Sequence[IndicatorPoint]) -> Sequence[IndicatorPoint]:
    """Mark a single good sample between bad ones as unknown if it was taken while a fault's revert began.

    Such a sample mixes responses from before and after the revert, so it must not split an outage in two.
    """
    undos = [undo for window in fault_windows(record) if (undo := window.revert_intended) is not None]
    known = list(points)
    for index in range(1, len(points) - 1):
        before, point, after = points[index - 1 : index + 2]
        if (before.state, point.state, after.state) == ("bad", "good", "bad") and any(
            point.start < undo < point.end for undo in undos
        ):
            known[index] = structs.replace(
                point, state="unknown", reason="its sample combines responses from before and after a revert"
            )
    return known


def _tolerated_ns(objective: Objective, kind: IndicatorKind) -> int | None:
    """Return the longest outage in ns that an objective ignores, or None for the default of two sampling intervals.

    An indicator that counts events is bad for only one sample however bad the event was, so by default nothing is tolerated.
    """
    if objective.tolerate is not None:
        return objective.tolerate.ns
    return 0 if kind == "event" else None


def _belongs_to_phase(point: IndicatorPoint, span: PhaseSpan, kind: IndicatorKind) -> bool:
    """Return whether an indicator's sample describes the time within a phase of the run.

    The value of a recording rule that was evaluated before the phase does not.
    """
    return span.start <= (point.start if kind == "state" else point.tick) and point.tick <= span.end


def build_sample_spans(points: Sequence[IndicatorPoint], every: int, kind: IndicatorKind) -> Iterator[SampleSpan]:
    """Yield the period that each sample of an indicator represents, and unknown periods where samples are missing.

    ``every`` is the sampling interval in ns.
    """
    for earlier, later in pairwise(points):
        if kind == "event":  # a counter's state applies to all the time since the earlier round
            yield SampleSpan(earlier.tick, later.tick, later.state)
            continue
        missing = later.tick - earlier.tick > _GAP_ROUNDS * every
        until = earlier.tick + every if missing else later.tick
        yield SampleSpan(earlier.tick, until, earlier.state, (earlier.start, earlier.end), earlier.cached)
        if missing:
            yield SampleSpan(until, later.tick, "unknown")
    if points and kind == "state":
        last = points[-1]
        yield SampleSpan(last.tick, last.tick + every, last.state, (last.start, last.end), last.cached)


def bad_share(points: Sequence[IndicatorPoint], span: PhaseSpan, *, every: int, kind: IndicatorKind) -> float:
    """Return the fraction of a phase in which an indicator was bad, with each sample lasting until the next."""
    bad = sum(
        _overlap(sample.start, sample.end, span) for sample in build_sample_spans(points, every, kind) if sample.state == "bad"
    )
    return bad / (span.end - span.start) if span.end > span.start else 0.0


def _find_state_outages(samples: Sequence[SampleSpan]) -> _Outages:
    """Group an indicator's sample periods into outages, both the certain (bad) and the possible (bad or unknown) ones."""
    return _Outages(
        bad=tuple(_group_outages(samples, lambda sample: sample.state == "bad")),
        doubtful=tuple(_group_outages(samples, lambda sample: sample.state != "good")),
    )


def _find_counter_outages(
    points: Sequence[IndicatorPoint], samples: Sequence[SampleSpan], spans: Sequence[PhaseSpan], every: int
) -> _Outages:
    """Find the outages of an indicator that is bad whenever a counter, such as of errors, increases.

    Any time in which an increase may have occurred is a possible (``doubtful``) outage. Only an increase that lies inside the
    phase ``spans`` is certain.
    """
    possible = [when for point in points if point.state != "good" for when in point.rose or ((point.start, point.end),)]
    located = {point.tick for point in points if point.rose}
    possible += [(sample.start, sample.end) for sample in samples if sample.state == "unknown" and sample.end not in located]
    union = _merge_intervals(possible)
    ongoing = union[-1:] if samples[-1].state != "good" else []
    doubtful = tuple(_Outage(*when, (0, 0), when, unknown=False, unfinished=when in ongoing) for when in union)
    return _Outages(bad=tuple(_burst_outage(burst, spans) for burst in _group_bursts(points, every)), doubtful=doubtful)


def _group_bursts(points: Sequence[IndicatorPoint], every: int) -> Iterator[list[IndicatorPoint]]:
    """Yield groups of consecutive bad samples of a counter indicator.

    A sample that covers much more than the interval ``every`` forms its own group, because it may hide a good period.
    """
    burst: list[IndicatorPoint] = []
    for earlier, point in zip([*points[:1], *points], points, strict=False):
        alone = point.tick - earlier.tick > _GAP_ROUNDS * every or point.end - point.requested > LONGEST_SPAN_ROUNDS * every
        if burst and (alone or point.state != "bad"):
            yield burst
            burst = []
        if point.state == "bad" and alone:
            yield [point]
        elif point.state == "bad":
            burst.append(point)
    if burst:
        yield burst


def _burst_outage(points: Sequence[IndicatorPoint], spans: Sequence[PhaseSpan]) -> _Outage:
    """Convert consecutive bad samples of a counter indicator to an outage with its shortest and longest possible extent.

    ``spans`` are the phases being evaluated.
    """
    first, last = min(point.end for point in points), max(point.start for point in points)
    most = (min(point.start for point in points), points[-1].end)
    inside = [
        point
        for point in points
        if point.rose and all(_total_overlap(*when, spans) == when[1] - when[0] for when in point.rose)
    ]
    if not inside:
        least = (first, first)
    elif _total_overlap(first, last, spans):
        least = (first, last)
    else:
        least = (inside[0].end - 1, inside[0].end)
    return _Outage(*most, least, most, unknown=False, unfinished=False)


def _merge_intervals(intervals: Sequence[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge overlapping (start, end) intervals, and return them sorted."""
    union: list[tuple[int, int]] = []
    for start, end in sorted(intervals):
        if union and start <= union[-1][1]:
            union[-1] = (union[-1][0], max(union[-1][1], end))
        else:
            union.append((start, end))
    return union


def measure_state_share(
    samples: Sequence[SampleSpan], spans: Sequence[PhaseSpan], *, tolerance: Tolerance, allowed: float
) -> Share:
    """Measure for how much of the given phases a state indicator was bad or unknown."""
    padded = _pad_with_unknown(samples, spans, tolerance.every)
    return _compute_share(padded, _find_state_outages(padded), spans, tolerance=tolerance, allowed=allowed)


def _compute_share(
    samples: Sequence[SampleSpan],
    outages: _Outages,
    spans: Sequence[PhaseSpan],
    *,
    tolerance: Tolerance,
    allowed: float,
    action_times: Sequence[int] | None = None,
) -> Share:
    """Compute for how long an indicator was observed, bad and unknown within the phases in ``spans``.

    An outage's full length decides whether it is tolerated, but only its part inside a phase is counted. ``action_times`` are
    when injections and reverts began; None means that one ends each phase.
    """

    def may_begin_in(outage: _Outage, span: PhaseSpan) -> bool:
        """Return whether an outage may have begun in a phase, and not with a later injection or revert."""
        caused_later = action_times is None or any(
            outage.most[0] <= action_time <= outage.least[0] for action_time in action_times
        )
        return outage.start < span.end or not caused_later

    seen = tuple(_group_outages(samples, lambda sample: sample.state == "bad"))
    counted = [stretch for stretch in outages.bad if tolerance.is_certainly_exceeded(stretch)]
    possible = [stretch for stretch in outages.doubtful if tolerance.is_possibly_exceeded(stretch)]
    return Share(
        observed=sum(_total_overlap(sample.start, sample.end, spans) for sample in samples),
        bad=sum(_total_overlap(one.start, one.end, spans) for one in seen if tolerance.is_possibly_exceeded(one)),
        unknown=sum(_total_overlap(sample.start, sample.end, spans) for sample in samples if sample.state == "unknown"),
        longest=max((_overlap(one.start, one.end, span) for one in seen for span in spans), default=0),
        allowed=allowed,
        least=sum(_total_overlap(*one.least, spans) for one in counted),
        most=sum(_overlap(*one.most, span) for one in possible for span in spans if may_begin_in(one, span)),
    )


def _tolerated_time(outages: _Outages, spans: Sequence[PhaseSpan], *, tolerance: Tolerance) -> tuple[int, int]:
    """Return the lower and upper bound of the time in tolerated outages within the phases, in ns."""
    left = [one for one in outages.bad if not tolerance.is_possibly_exceeded(one) and _total_overlap(one.start, one.end, spans)]
    return sum(_total_overlap(*one.least, spans) for one in left), sum(_total_overlap(*one.most, spans) for one in left)


def share_verdict(share: Share, *, any_good: bool) -> VerdictName:
    """Return ``fail`` if the bad time certainly exceeds the allowed share, and ``pass`` if it certainly does not.

    A pass also needs a good sample. Anything else is inconclusive.
    """
    if share.observed <= 0:
        return "inconclusive"
    if share.least > share.allowed * share.observed:
        return "fail"
    return "pass" if any_good and share.most <= share.allowed * share.observed else "inconclusive"


def _pad_with_unknown(samples: Sequence[SampleSpan], spans: Sequence[PhaseSpan], every: int) -> tuple[SampleSpan, ...]:
    """Add unknown periods to ``samples`` where the phases began before the first sample or ended after the last one."""
    first, last = (samples[0].start, samples[-1].end) if samples else (spans[-1].end, spans[-1].end)
    before = spans[0].start
    after = spans[-1].end
    head = [SampleSpan(before, first, "unknown")] if first - before > _GAP_ROUNDS * every or not samples else []
    tail = [SampleSpan(last, after, "unknown")] if after - last > _GAP_ROUNDS * every else []
    return (*head, *samples, *tail)


def _group_outages(samples: Sequence[SampleSpan], predicate: Callable[[SampleSpan], bool]) -> Iterator[_Outage]:
    """Yield an outage for each group of consecutive sample spans that satisfy ``predicate``."""
    before: SampleSpan | None = None
    groups = [(wanted, list(group)) for wanted, group in groupby(samples, key=predicate)]
    for index, (wanted, group) in enumerate(groups):
        if wanted:
            after = groups[index + 1][1][0] if index + 1 < len(groups) else None
            yield _build_outage(group, before, after)
        before = group[-1]


def _build_outage(samples: Sequence[SampleSpan], before: SampleSpan | None, after: SampleSpan | None) -> _Outage:
    """Build an outage from an indicator's consecutive bad or unknown sample periods.

    The neighbouring periods ``before`` and ``after`` bound its longest possible extent.
    """
    first, last = samples[0], samples[-1]
    least = (first.sampled[1] if first.sampled else first.start, last.sampled[0] if last.sampled else last.end)
    if least[1] <= least[0]:  # a single sample only shows that it was bad for an instant
        least = (least[1], least[1] + 1)
    return _Outage(
        start=first.start,
        end=last.end,
        least=least,
        unknown=any(sample.state == "unknown" for sample in samples),
        unfinished=after is None,
        cached=last.cached,
        most=(
            before.sampled[0] if before is not None and before.sampled else first.start,
            after.sampled[1] if after is not None and after.sampled else last.end,
        ),
    )


def _total_overlap(start: int, end: int, spans: Sequence[PhaseSpan]) -> int:
    """Return how much of the interval from ``start`` to ``end`` lies within the phases, in ns."""
    return sum(_overlap(start, end, span) for span in spans)


def _overlap(start: int, end: int, span: PhaseSpan) -> int:
    """Return how much of the interval from ``start`` to ``end`` lies within one phase, in ns."""
    return max(0, min(end, span.end) - max(start, span.start))


def _format_bad_time(share: Share) -> str:
    """Format how long an indicator was bad beyond the tolerated outages, as a range if none of the time is unknown."""
    if share.unknown:  # the upper bound includes unknown time, which is reported separately
        return format_duration(share.bad)
    return (
        format_interval(share.least - share.least % _MS, min(share.most, share.observed)) if share.most else format_duration(0)
    )


def _describe_share(share: Share, tolerated_ns: tuple[int, int], *, during: str) -> tuple[str, str]:
    """Return two phrases: how long the indicator was bad, including tolerated time, and the allowed share."""
    bad, allowed = _format_bad_time(share), f"({format_share(share.allowed)} allowed)"
    if not tolerated_ns[1]:
        return f"bad for {bad} of {during}", allowed
    tolerated = format_interval(tolerated_ns[0] - tolerated_ns[0] % _MS, min(tolerated_ns[1], share.observed))
    if bad == format_duration(0):
        return f"bad for {tolerated} of {during}, in outages {TOLERATED}", allowed
    return f"bad for {bad} of {during}, not counting {tolerated} of tolerated outages", allowed


def _build_stay_finding(
    record: Record,
    objective: Objective,
    indicator: Indicator,
    *,
    verdict: VerdictName,
    share: Share,
    tolerated: tuple[int, int],
    points: Sequence[IndicatorPoint],
    spans: Sequence[PhaseSpan],
) -> Finding:
    name, during = indicator.name, objective.during or "the run"
    if not points:
        sentence = f"{name} has no samples during {during}"
    else:
        bad, allowed = _describe_share(share, tolerated, during=f"{format_duration(share.observed)} during {during}")
        if verdict != "pass" and objective.tolerate is not None and objective.tolerate.ns:
            allowed = (
                f"({format_share(share.allowed)} allowed, apart from outages of up to {format_duration(objective.tolerate.ns)})"
            )
        if verdict == "pass" and tolerated[1] and not share.allowed and objective.tolerate is not None:
            allowed = f"(up to {format_duration(objective.tolerate.ns)} at a time)"
        unknown = f", unknown for {format_duration(share.unknown)}" if share.unknown else ""
        longest = f", longest outage {format_duration(share.longest)}" if indicator.kind == "state" else ""
        if longest and objective.tolerate is not None and 0 < share.longest <= objective.tolerate.ns:
            longest = f", as part of a longer outage that extended beyond {during}"
        if longest and share.least < _MS and not share.unknown:  # a range from zero would read as undecided
            longest += "; at least one sample was certainly bad"
        if verdict != "pass" and share.unknown and share.most:
            unknown += f", so possibly bad for up to {format_duration(min(share.most, share.observed))}"
        sentence = {
            "pass": f"{name} stayed good: {bad} {allowed}{unknown}",
            "fail": f"{name} did not stay good: {bad} {allowed}{longest}{unknown}",
        }.get(verdict, f"it is not known whether {name} stayed good: {bad}{unknown} {allowed}")
    reasons = describe_unknown_reasons(tuple(points), (spans[0].start, spans[-1].end))
    hints = [values] if verdict == "fail" and (values := describe_bad_values(record, points, indicator)) else []
    hints += [f"unknown because {reasons}"] if reasons and verdict == "inconclusive" else []
    if verdict == "inconclusive" and (all_points := observed_points(record, indicator)) and all_points[-1].state == "bad":
        hints.append(f"{name} was still bad when the run ended, so the length of that outage is unknown")
    if verdict == "inconclusive" and any(point.rose and point.state == "bad" for point in points):
        hints.append("a counter shows only that it rose between two scrapes; scrape more often to narrow down the time")
    if tolerated[1] and objective.tolerate is None and objective.during:
        hints.append("by default, an outage of two samples is tolerated; set `tolerate: 0s` to tolerate none")
    if verdict == "inconclusive" and (metrics_hint := missing_metrics_hint(record, indicator.query)):
        hints.append(f"query {indicator.query!r}: {metrics_hint}")
    if verdict == "inconclusive" and points and not hints:
        hints.append(
            "the samples are too far apart to show whether the limit was met; unless the runner was stalled, sample more often"
        )
    result = objective_finding(objective, verdict, sentence, hint="; ".join(hints), evidence=tuple(span.seq for span in spans))
    has_gaps = (
        verdict == "inconclusive" and share.bad <= share.allowed * share.observed and (share.unknown or not share.longest)
    )
    return structs.replace(result, share=share, lacks_evidence=bool(has_gaps) or UNSET)
