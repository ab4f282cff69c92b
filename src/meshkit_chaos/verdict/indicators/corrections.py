"""Corrections for evidence that the record contains and PromQL ignores, so that ignoring it cannot cause a pass.

``increase()`` starts at the first sample in its range. It misses the first value of a new counter, and whatever happened during
a gap longer than the range. ``histogram_quantile()`` returns the highest finite bound for a quantile in the ``+Inf`` bucket,
although the true value may be any amount higher. An affected query is evaluated again with corrected inputs.
"""

from bisect import bisect_left, bisect_right
from typing import Final

from msgspec.structs import replace

from meshkit_chaos.faults import Start
from meshkit_chaos.slo.probe import PROBE_SERIES
from meshkit_chaos.slo.promql import Query, SeriesLike, Storage, format_labels, is_stale, label
from meshkit_chaos.slo.promql.range_functions import Window
from meshkit_chaos.slo.promql.required_metrics import COUNTER_SUFFIXES
from meshkit_chaos.slo.promql.syntax_tree import Call, walk
from meshkit_chaos.verdict.indicators.completeness import unavailable_during
from meshkit_chaos.verdict.indicators.journal_facts import JournalFacts
from meshkit_chaos.verdict.indicators.thresholds import Assessment, Assessor

_COUNTER_FUNCTIONS: Final = frozenset({"rate", "increase", "irate"})
_GAUGE_FUNCTIONS: Final = frozenset({"delta", "idelta", "deriv"})
"""Functions meant for gauges, which are corrected only if the metric is named like a counter."""
_CHANGE_COUNTS: Final = frozenset({"changes", "resets"})
_AFFECTED: Final = _COUNTER_FUNCTIONS | _GAUGE_FUNCTIONS | _CHANGE_COUNTS | {"histogram_quantile"}
_JUST_ABOVE: Final = 1e-9
"""The relative margin above a bucket's bound. It is large enough to survive rounding in further arithmetic."""
_UNBOUNDED: Final = 1e30
_CONSECUTIVE: Final = 2.5
"""The maximum distance of two scrapes, in intervals, that locates an increase well enough to call it bad."""


def may_need_corrections(query: Query) -> bool:
    """Return whether a query uses a function or offset that can overlook counter increases or high quantiles."""
    calls = (node.function for node in walk(query.root) if isinstance(node, Call))
    return not _AFFECTED.isdisjoint(calls) or any(selector.offset_ns for selector in query.selectors)


def assess_with_corrections(
    assessor: Assessor, storage: Storage, at_ns: int, facts: JournalFacts, *, skip_missing: bool
) -> Assessment:
    """Evaluate an indicator as Prometheus would, but do not call it good if PromQL overlooks recorded evidence.

    Such evidence, like a counter increase during a gap, turns good into bad (if certain) or unknown. With ``skip_missing``,
    series are expected to come and go, so the first value of a new one may have been counted long ago.
    """
    lowest = _Corrections(storage, facts, unbounded=False)
    low = assessor.at(storage, at_ns, lowest)
    if not (lowest.counter or lowest.quantile):
        return low
    plain = assessor.at(storage, at_ns)
    high = assessor.at(storage, at_ns, _Corrections(storage, facts, unbounded=True)) if lowest.quantile else low
    if plain.state == "bad" or low.state == high.state == "good":
        return plain
    reason = "; ".join(filter(None, (lowest.counter, lowest.quantile)))
    if low.state == high.state == "bad" and lowest.certain and not (skip_missing and lowest.counter):
        return replace(low, reason="; ".join(filter(None, (low.reason, reason))))
    return plain if plain.state == low.state == "unknown" else Assessment("unknown", reason=reason)


class _Corrections:
    """Corrects what PromQL overlooks in one query evaluation: missed counter increases and quantiles in ``+Inf``.

    ``counter`` and ``quantile`` describe the first correction of each kind.
    """

    def __init__(self, storage: Storage, facts: JournalFacts, *, unbounded: bool) -> None:
        self._storage, self._facts, self._unbounded = storage, facts, unbounded
        self.counter = self.quantile = ""
        self.certain = True

    def overflow_quantile(self, bound: float) -> float:
        """Return the value for a quantile in the ``+Inf`` bucket: huge if unbounded, and otherwise just above ``bound``."""
        self.quantile = self.quantile or f"the quantile is in the +Inf bucket, so it is only known to be above {bound:g}"
        return _UNBOUNDED if self._unbounded else bound + (abs(bound) or 1.0) * _JUST_ABOVE

    def was_zero(self, series: SeriesLike, then_ns: int, now_ns: int) -> bool:
        """Return whether a series is a counter that was created between the two times, and so was zero at the first."""
        if not (series.times and then_ns < series.times[0] <= now_ns and _is_named_like_counter(series)):
            return False
        absent_at = self._last_scrape_without(series)
        if absent_at is not None:
            self._record_correction(series, absent_at, 0, f"first appeared with the value {series.values[0]:g}")
        return absent_at is not None

    def correct_window(self, function: str, series: SeriesLike, window: Window) -> Window:
        """Prepend a counter's previous value to a PromQL range that starts with a new series, or at the end of a gap.

        Without it, a range ``function`` such as ``increase()`` would miss that first rise.
        """
        first, value = window.times[0], window.values[0]
        index = bisect_left(series.times, first)
        if value == (series.values[index - 1] if index else 0):
            return window
        counter = function in _COUNTER_FUNCTIONS or (function in _AFFECTED and _is_named_like_counter(series))
        if not (counter or function in _CHANGE_COUNTS):
            return window
        previous = self._sample_before_gap(series, index, counter=counter)
        if previous is None or previous[1] == value or first <= window.start_ns + 1:
            return window
        seen, before = previous
        what = (
            f"went from {before:g} to {value:g} while it was missing" if index else f"first appeared with the value {value:g}"
        )
        self._record_correction(series, seen, index, what)
        earlier = max(seen, window.start_ns + 1)
        if function in _COUNTER_FUNCTIONS and (value < before or not index):
            seen, before = max(seen, self._last_restart(series, first)), 0.0
            earlier = max(seen, earlier)
        if function not in _CHANGE_COUNTS:
            # An even spread over the gap is the lowest peak rate that explains the increase.
            before += (value - before) * (earlier - seen) / (first - seen)
        return replace(window, times=[earlier, *window.times], values=[before, *window.values])

    def _last_restart(self, series: SeriesLike, before_ns: int) -> int:
        """Return when a revert last began to restart the series' member; the earliest possible time if none did."""
        member = label(series.labels, "member")
        restarts = (
            window.revert_intended
            for window in self._facts.windows
            if any(isinstance(call, Start) and call.member == member for call in window.undo)
        )
        return max((time for time in restarts if time is not None and time < before_ns), default=-(2**63))

    def _sample_before_gap(self, series: SeriesLike, index: int, *, counter: bool) -> tuple[int, float] | None:
        """Return the time and value before the sample at ``index`` if the series was missing in between, else None."""
        if index == 0:
            absent_at = self._last_scrape_without(series) if counter else None
            return None if absent_at is None else (absent_at, 0.0)
        if not is_stale(series.values[index - 1]):
            return None
        last = next((place for place in range(index - 2, -1, -1) if not is_stale(series.values[place])), None)
        return None if last is None else (series.times[last], series.values[last])

    def _last_scrape_without(self, series: SeriesLike) -> int | None:
        """Return the time of the last successful scrape before a series existed; None if it was not created in the run."""
        member, born = label(series.labels, "member"), series.times[0]
        if not member or born < self._facts.baseline[0] or label(series.labels, "__name__") in PROBE_SERIES:
            return None
        scrapes = [
            _last_successful_scrape(up, born - self._facts.scrape_every // 2)
            for up in self._storage.named("up")
            if label(up.labels, "member") in {member, ""} and label(up.labels, "job") in {label(series.labels, "job"), ""}
        ]
        return max((time for time in scrapes if time is not None), default=None)

    def _record_correction(self, series: SeriesLike, previous_ns: int, index: int, description: str) -> None:
        """Remember the first counter increase that Prometheus would miss, and whether its time is known precisely enough.

        The increase happened between ``previous_ns`` and the series' sample at ``index``.
        """
        self.counter = self.counter or f"{format_labels(series.labels)} {description}, which Prometheus does not count"
        now = series.times[index]
        unavailable = label(series.labels, "member") in unavailable_during(self._facts.windows, previous_ns, now)
        self.certain &= unavailable or now - previous_ns <= _CONSECUTIVE * self._facts.scrape_every


def _is_named_like_counter(series: SeriesLike) -> bool:
    return label(series.labels, "__name__").endswith(COUNTER_SUFFIXES)


def _last_successful_scrape(up: SeriesLike, by_ns: int) -> int | None:
    """Return the time of the last sample with ``up == 1`` at or before ``by_ns``, if any."""
    earlier = range(bisect_right(up.times, by_ns) - 1, -1, -1)
    return next((up.times[place] for place in earlier if up.values[place] == 1.0), None)
