"""Detection of missing samples that could change the result of a query with a range or offset.

A round can be complete while its range is not. After a stall, ``rate()`` reads too low if the gap lies at the start of the
range, and ``min_over_time()`` does not see an outage inside the gap. So the query is evaluated again with the gaps filled by
the lowest and by the highest values that the missing samples can have had, and by a straight line. If that changes the state,
the round is unknown.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, NamedTuple

from meshkit_chaos.slo import Indicator, Probe
from meshkit_chaos.slo.probe import PROBE_SERIES
from meshkit_chaos.slo.promql import EvaluationSettings, Evaluator, Labels, Selector, SeriesLike, Storage, is_stale, label
from meshkit_chaos.slo.promql.range_functions import OUTLINE_FUNCTIONS
from meshkit_chaos.slo.promql.required_metrics import COUNTER_SUFFIXES
from meshkit_chaos.slo.promql.selection import Selection
from meshkit_chaos.slo.promql.storage import Series
from meshkit_chaos.slo.promql.supported_subset import RANGE_FUNCTIONS
from meshkit_chaos.slo.promql.syntax_tree import Call, Node, Subquery, children, series_argument, walk
from meshkit_chaos.slo.promql.target_labels import LabelView
from meshkit_chaos.verdict.indicators.completeness import expected_absent_members, unavailable_during
from meshkit_chaos.verdict.indicators.journal_facts import JournalFacts
from meshkit_chaos.verdict.indicators.sources import source_of_series
from meshkit_chaos.verdict.indicators.thresholds import Assessment, Assessor
from meshkit_chaos.verdict.journal.samples import Round

_BEFORE_THE_RUN: Final = (
    "the query's range starts before sampling began: make the baseline as long as the range, or use a Prometheus server"
)
_MISSING: Final = "samples are missing in the range of the query, and they could change its result"

_COUNTER_FUNCTIONS: Final = frozenset({"rate", "increase", "irate", "resets"})
_ZERO_OR_ONE: Final = frozenset({"up", "probe_success"})
_UNBOUNDED: Final = 1e30
_MISSED_INTERVALS: Final = 1.5
"""The distance between two rounds, in intervals, above which a round is missing between them."""
_ON_TIME_SHARE: Final = 0.05
"""A sample that is late by this share of an interval counts as on time, as it does for ``kind: event``."""
_BRIEF_GAP_INTERVALS: Final = 2.5
"""The length of a gap of one sample. It cannot hide two intervals, the shortest outage that verdicts guarantee."""


class _Gap(NamedTuple):
    """A period in which ``members`` were not sampled; None means all members.

    With a ``delay``, nothing is missing, but the samples at ``start`` were read up to that many ns after their timestamp.
    """

    start: int
    end: int
    members: frozenset[str] | None
    delay: int = 0


@dataclass
class _SourceGaps:
    """The periods in which one source (the scrape or a probe) has no reliable samples.

    ``every`` is its sampling interval in ns. ``late`` holds the scheduled times whose samples were read well after that time.
    """

    every: int
    gaps: list[_Gap] = field(default_factory=list)
    late: set[int] = field(default_factory=set)
    first_tick: int | None = None
    last: Round | None = None

    def add(self, a_round: Round, facts: JournalFacts) -> None:
        """Record the sampling gaps that a new scrape or probe round reveals: skipped rounds, late reads and failed scrapes."""
        tick, before, self.last = a_round.tick, self.last, a_round
        self.first_tick = tick if self.first_tick is None else self.first_tick
        # Behind a Prometheus, rounds go on for a while without new samples. Only their starts show that.
        if before is not None and max(tick - before.tick, a_round.start - before.start) > _MISSED_INTERVALS * self.every:
            self.gaps.append(_Gap(min(before.start, before.tick), tick, None))
        delay = max(a_round.start - tick, 0) + a_round.stalled
        if delay > self.every // 2:
            self.late.add(tick)
        elif delay > _ON_TIME_SHARE * self.every:
            self.gaps.append(_Gap(tick, tick + self.every, None, delay))
        around = (min(a_round.start, tick - self.every), tick + self.every)
        if a_round.doubt or tick in self.late:
            self.gaps.append(_Gap(*around, None))
        elif a_round.failed and a_round.failed.keys() - expected_absent_members(facts.windows, a_round):
            self.gaps.append(_Gap(*around, frozenset(a_round.failed)))  # an unavailable member's `up` may be missing too

    def since(self, time_ns: int) -> list[_Gap]:
        """Return the gaps that end after a time."""
        return self.gaps[bisect_right(self.gaps, time_ns, key=lambda gap: gap.end) :]


def find_lookbacks(node: Node, enclosing_ns: int = 0) -> Iterator[tuple[Selector, int]]:
    """Yield each selector in a PromQL expression that reads past samples, with how far back it reads in ns.

    ``enclosing_ns`` is how far back the subqueries around ``node`` already reach.
    """
    if isinstance(node, Selector | Subquery):
        enclosing_ns += (node.range_ns or 0) + max(node.offset_ns, 0)
    if isinstance(node, Selector) and enclosing_ns:
        yield node, enclosing_ns
    for child in children(node):
        yield from find_lookbacks(child, enclosing_ns)


class RangeGaps:
    """Tracks sampling gaps within the range selectors of one PromQL query, and checks if they could change its result.

    ``intervals`` maps each source that the query reads (the scrape or a probe) to its sampling interval in ns.
    """

    def __init__(
        self, indicator: Indicator, evaluator: Evaluator, intervals: Mapping[str, int], probes: Mapping[str, Probe]
    ) -> None:
        query = evaluator.query
        self._indicator, self._probes = indicator, probes
        self._sources = {source: _SourceGaps(every) for source, every in intervals.items()}
        self._lookback = dict(sorted(find_lookbacks(query.root), key=lambda found: found[1]))
        calls = (node for node in walk(query.root) if isinstance(node, Call) and node.function in _COUNTER_FUNCTIONS)
        self._counters = {series_argument(call) for call in calls}
        # For a range inside a subquery, the best case is neither of the extremes nor the line.
        self._nested = {one for one, reach in self._lookback.items() if one.range_ns and reach > one.range_ns + one.offset_ns}
        ranges = [node for node in walk(query.root) if isinstance(node, Call) and node.function in RANGE_FUNCTIONS]
        sensitive = {series_argument(call) for call in ranges if call.function not in OUTLINE_FUNCTIONS}
        self._only_rated = {
            one for one in self._counters - sensitive - self._nested if isinstance(one, Selector) and not one.offset_ns
        }
        # A reset before the run was not caused by the run.
        resets = (node for node in walk(query.root) if isinstance(node, Call) and node.function == "resets")
        self._reset_selectors = {node for call in resets for node in walk(call) if isinstance(node, Selector)}
        filled = Evaluator(query, evaluator.settings, evaluator.view)
        self._filled = {selector: _FilledSelection(selector, evaluator.view) for selector in self._lookback}
        filled.selections.update(self._filled)
        self._assessor = Assessor(indicator, filled)
        self._plain = evaluator.selections

    def record_gaps(self, rounds_of: Callable[[str], Sequence[Round]], current: Round, facts: JournalFacts) -> None:
        """Record the sampling gaps in all scrape and probe rounds that had finished when the ``current`` round did.

        ``rounds_of`` returns the rounds of a source by its name.
        """
        for name, source in self._sources.items():
            rounds = rounds_of(name)
            first = 0 if source.last is None else bisect_right(rounds, source.last.tick, key=lambda a_round: a_round.tick)
            for index in range(first, len(rounds)):
                a_round = rounds[index]
                if (a_round.tick > current.tick) if name == current.source else (a_round.end >= current.end):
                    break
                source.add(a_round, facts)

    def find_doubt(
        self, assessment: Assessment, storage: Storage, tick: int, facts: JournalFacts, assess: Callable[[Assessor], Assessment]
    ) -> str:
        """Return why missing samples make an indicator's good or bad result at ``tick`` unreliable, or an empty string.

        ``assess`` evaluates the indicator again, which is done with the gaps filled by extreme values.
        """
        if (
            facts.had_a_past
            and tick > facts.baseline[1]
            and self._depends_on_time_before_run(assessment, storage, tick, facts, assess)
        ):
            return _BEFORE_THE_RUN
        return _MISSING if self._gaps_could_change_state(assessment, storage, tick, facts, assess) else ""

    def _depends_on_time_before_run(
        self, assessment: Assessment, storage: Storage, tick: int, facts: JournalFacts, assess: Callable[[Assessor], Assessment]
    ) -> bool:
        """Return whether unknown values from before sampling began could change whether an indicator is good or bad.

        This matters if a query's range reaches back that far. Only a Prometheus knows what a system did before the run. A
        counter was at least zero then.
        """
        lows = {selector: self._plain[selector].matching_series(storage) for selector in self._lookback}
        unseen = [
            selector
            for selector in lows
            if any(self._starts_before_sampling(one, tick - self._lookback[selector], facts) for _, one in lows[selector])
        ]
        unseen = [selector for selector in unseen if selector not in self._reset_selectors]
        if not self._counters.issuperset(unseen) or not self._nested.isdisjoint(unseen):
            return True
        for high in _extreme_combinations(unseen) - {frozenset()}:
            for selector, selection in self._filled.items():
                start = tick - self._lookback[selector] + 1
                selection.series = [
                    (shown, _prepend_zero(one, start) if selector in high else one) for shown, one in lows[selector]
                ]
            other = assess(self._assessor)
            if other.state != assessment.state or self._straddles_threshold([assessment.value, other.value], assessment):
                return True
        return False

    def _starts_before_sampling(self, series: SeriesLike, start: int, facts: JournalFacts) -> bool:
        """Return whether ``start`` lies before the first direct sample of the series' source."""
        name = source_of_series(series.labels, self._probes)
        source = self._sources.get(name)
        if source is None or source.first_tick is None or facts.server_interval(name) is not None:
            return False
        return start < source.first_tick - source.every

    def _straddles_threshold(self, values: Sequence[float | None], assessment: Assessment) -> bool:
        """Return whether an indicator was judged bad although its possible ``values`` lie on both sides of the threshold.

        Too low and too high are both bad for ``==`` and ``between``, but the true value may lie in between.
        """
        known = [value for value in values if value is not None]
        return assessment.state == "bad" and not self._indicator.alert and min(known) < self._indicator.band.value < max(known)

    def _gaps_could_change_state(
        self, assessment: Assessment, storage: Storage, tick: int, facts: JournalFacts, assess: Callable[[Assessor], Assessment]
    ) -> bool:
        """Return whether the samples missing from a query's range could change whether the indicator is good at ``tick``."""
        oldest = tick - max(self._lookback.values())
        gaps = [gap for source in self._sources.values() for gap in source.since(oldest)]
        if not gaps:
            return False
        bounds = {selector: self._fill_selector_gaps(selector, storage, tick, facts) for selector in self._lookback}
        uncertain = [selector for selector, one in bounds.items() if one.low != one.high]
        if not self._nested.isdisjoint(uncertain) and not all(gap.delay for gap in gaps):
            return True
        corners = _extreme_combinations(uncertain)
        fillings = [{selector: one.line for selector, one in bounds.items()}]
        fillings += ({key: one.high if key in high else one.low for key, one in bounds.items()} for high in corners)
        values = [assessment.value]
        tried = [{selector: self._plain[selector].matching_series(storage) for selector in bounds}]
        for filling in fillings:
            if filling in tried:
                continue
            tried.append(filling)
            for selector, selection in self._filled.items():
                selection.series = filling[selector]
            other = assess(self._assessor)
            if other.state != assessment.state:
                return True
            values.append(other.value)
        return self._straddles_threshold(values, assessment)

    def _fill_selector_gaps(self, selector: Selector, storage: Storage, tick: int, facts: JournalFacts) -> _FilledSeries:
        """Return a selector's series with their gaps filled by the lowest, interpolated and highest values."""
        selection, span = self._plain[selector], (tick - self._lookback[selector], tick)
        matches = selection.matching_series(storage)
        active = selection.split_idle(storage, *span)[1] if selector in self._only_rated else matches
        active_ids = set(map(id, active))
        stays_idle: dict[object, bool] = {}
        fillings = _FilledSeries(list(matches), list(matches), list(matches))
        only_late = all(gap.delay for source in self._sources.values() for gap in source.since(span[0]))
        for index, match in enumerate(matches):
            if only_late and id(match) not in active_ids:
                continue
            shown, series = match
            if (source := self._sources.get(source_of_series(series.labels, self._probes))) is None:
                continue
            # Only a gap at its end can hide an increase of an idle counter, and a member's series share their gaps.
            ending = None if id(match) in active_ids else _describe_ending(series, source, tick)
            if stays_idle.get(ending):
                continue
            counter = selector in self._counters or label(series.labels, "__name__").endswith(COUNTER_SUFFIXES)
            filled = _fill_gaps(series, source, facts, span, counter=counter)
            if ending is not None and stays_idle.setdefault(ending, _UNBOUNDED not in filled[-1].values):
                continue
            for selected, variant in zip(fillings, filled, strict=True):
                selected[index] = (shown, variant)
        return fillings


def _describe_ending(series: SeriesLike, source: _SourceGaps, tick: int) -> tuple[object, ...]:
    """Return everything that determines how the gaps after the last usable sample of an idle counter are filled."""
    usable = last = bisect_right(series.times, tick) - 1
    while usable >= 0 and (series.values[usable] or series.times[usable] in source.late):
        usable -= 1
    return id(source), label(series.labels, "member"), usable >= 0 and series.times[usable], bool(series.values[last])


_Selected = list[tuple[Labels, SeriesLike]]


class _FilledSeries(NamedTuple):
    """A selector's series with gaps filled in three ways: lowest values, a straight line and highest values.

    Both extremes keep a counter constant for a while, so ``changes()`` also needs the line.
    """

    low: _Selected
    line: _Selected
    high: _Selected


class _FilledSelection(Selection):
    """A selection that returns preset series instead of those in the storage."""

    def __init__(self, selector: Selector, view: LabelView) -> None:
        super().__init__(selector, view)
        self.series: _Selected = []

    def matching_series(self, storage: Storage) -> _Selected:  # noqa: ARG002  # required by the base class
        return self.series

    def newest(self, storage: Storage, at_ns: int, settings: EvaluationSettings) -> tuple[list[Labels], bytes]:
        """Return the labels and packed newest values of the preset series, bypassing the cache."""
        return self._read_snapshot(storage, at_ns - self._selector.offset_ns, settings)


def _extreme_combinations(selectors: Sequence[Selector]) -> set[frozenset[Selector]]:
    """Return the combinations of PromQL selectors to try at their highest possible values, with the rest at their lowest.

    This finds a query's extreme results when samples are missing: a ratio is highest with one side high and the other low.
    """
    all_selectors = frozenset(selectors)
    alone = [frozenset({selector}) for selector in selectors]
    return {frozenset(), all_selectors, *alone, *(all_selectors - one for one in alone)}


def _fill_gaps(
    series: SeriesLike, source: _SourceGaps, facts: JournalFacts, span: tuple[int, int], *, counter: bool
) -> list[SeriesLike]:
    """Return three copies of a series within ``span``, with its missing samples filled by different guesses.

    The copies use the lowest possible, the interpolated and the highest possible values.
    """
    member, name, every = label(series.labels, "member"), label(series.labels, "__name__"), source.every
    late = source.late if counter else frozenset[int]()  # a late read includes later increments
    missing: dict[int, tuple[float, float, float]] = {}
    oldest = span[0]
    for gap in source.since(span[0]):
        if gap.delay:
            if counter:
                missing |= _correct_late_sample(series, gap)
            oldest = min(oldest, gap.start)
            continue
        if gap.members is not None and member and member not in gap.members:
            continue
        for start, before, end, after in _sample_pairs_around(series, gap, late, now=span[1], every=every):
            low, high = _value_bounds_between(
                before, after, name, counter=counter, brief=end - start <= _BRIEF_GAP_INTERVALS * every
            )
            first = start + every * max(1, (max(span[0], gap.start) - start) // every)
            for time in range(first, min(end - every // 2, gap.end, span[1] + 1), every):
                absent = name != "up" and name not in PROBE_SERIES and member in unavailable_during(facts.windows, time, time)
                if time > gap.start and not absent:
                    line = before if after is None else before + (after - before) * (time - start) / (end - start)
                    missing[time], oldest = (low, line, high), min(oldest, start)
    if not missing:
        return [series] * 3
    part = slice(max(0, bisect_left(series.times, oldest) - 2), bisect_right(series.times, span[1]))
    samples = dict(zip(series.times[part], series.values[part], strict=True))
    guesses = list(zip(*missing.values(), strict=True))
    built = {guess: _build_series(series.labels, samples | dict(zip(missing, guess, strict=True))) for guess in set(guesses)}
    return [built[guess] for guess in guesses]


def _prepend_zero(series: SeriesLike, start: int) -> SeriesLike:
    """Return a counter series with a zero sample at ``start``, if that is before its first sample."""
    if not series.times or series.times[0] <= start:
        return series
    return Series(series.labels, (start, *series.times), (0.0, *series.values))


def _correct_late_sample(series: SeriesLike, gap: _Gap) -> dict[int, tuple[float, float, float]]:
    """Return the low, interpolated and high value of a counter at the timestamp of a sample that was read late.

    The counter is assumed to have risen evenly.
    """
    index = bisect_left(series.times, gap.start)
    if not 0 < index < len(series.times) or series.times[index] != gap.start:
        return {}
    before, value, step = series.values[index - 1], series.values[index], gap.start - series.times[index - 1]
    if not before < value:  # unchanged, reset or stale
        return {}
    on_time = before + (value - before) * step / (step + gap.delay)
    return {gap.start: (on_time, on_time, value)}


def _sample_pairs_around(
    series: SeriesLike, gap: _Gap, late: Container[int], *, now: int, every: int
) -> Iterator[tuple[int, float, int, float | None]]:
    """Yield the times and values of consecutive usable samples around a gap. A value still to come is None."""
    times, values, count = series.times, series.values, bisect_right(series.times, now)

    def is_usable(index: int) -> bool:
        """Return whether the sample at an index is neither late nor a staleness marker."""
        return times[index] not in late and not is_stale(values[index])

    first = next(filter(is_usable, range(bisect_right(times, gap.start) - 1, -1, -1)), 0)
    last = next(filter(is_usable, range(bisect_left(times, gap.end), count)), count - 1)
    known = list(filter(is_usable, range(first, last + 1)))
    for left, right in pairwise(known):
        yield times[left], values[left], times[right], values[right]
    if known and times[known[-1]] < gap.end:
        read_late = known[-1] < last and not is_stale(values[last])
        yield times[known[-1]], values[known[-1]], now + every, values[last] if read_late else None


def _value_bounds_between(before: float, after: float | None, name: str, *, counter: bool, brief: bool) -> tuple[float, float]:
    """Return the lowest and highest value that a series can have had between two samples.

    ``after`` is None at the end of the series.
    """
    if after is not None and (counter or brief):
        return min(before, after), max(before, after)
    if counter:
        return before, _UNBOUNDED
    if name in _ZERO_OR_ONE:
        return 0.0, 1.0
    return (0.0 if min(before, after or 0.0) >= 0 else -_UNBOUNDED), _UNBOUNDED


def _build_series(labels: Labels, samples: Mapping[int, float]) -> Series:
    times = tuple(sorted(samples))
    return Series(labels, times, tuple(map(samples.__getitem__, times)))
