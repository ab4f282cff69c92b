"""An objective passes only if its query could have seen the fault.

A subquery or an ``offset`` sees the system only now and then, or late, so the baseline and each fault must last that long. A
long range can still hold the baseline when the run ends, so the query is also evaluated for a system that stays as it was then.
An alert cannot fire if the fault ends before its ``for``, or if nothing records a series that it reads.
"""

import math
from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from msgspec.structs import replace

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan import Plan
from meshkit_chaos.slo import Duration, Indicator, Objective
from meshkit_chaos.slo.objective import PENDING_HINT
from meshkit_chaos.slo.promql import Evaluator, PromQLError, Series, SeriesLike, Storage, parse
from meshkit_chaos.slo.promql.recording_rules import UNDEFINED_SERIES_HINT
from meshkit_chaos.slo.promql.shape import blind_time_ns
from meshkit_chaos.slo.promql.target_labels import PrometheusView
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts, probes_by_name
from meshkit_chaos.verdict.indicators.sample_gaps import find_lookbacks
from meshkit_chaos.verdict.indicators.thresholds import Assessor
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.origins import observed_points
from meshkit_chaos.verdict.series import sampling_interval

_RECENT_INTERVALS: Final = 6
_SPACING_GROWTH: Final = 1.25
_EVALUATIONS: Final = 8


def require_visible_fault(result: Finding, record: Record, indicator: Indicator, objective: Objective | None = None) -> Finding:
    """Make a passed objective or rollback check inconclusive if its indicator had no chance to turn bad."""
    if result.verdict != "pass" or indicator.kind != "state" or not fault_windows(record):
        return result
    doubt = record.cached(f"slow query {indicator!r}", lambda: _find_doubt(record, indicator))
    if doubt is None and record.started is not None and record.started.plan.alerts_need_a_chance:
        doubt = _find_undefined_series(record, record.started.plan, indicator) or _find_pending_alert(
            record, indicator, objective
        )
    if doubt is None:
        return result
    sentence = f"{indicator.name} could not have seen the fault: {doubt[0]}"
    return replace(result, verdict="inconclusive", sentence=sentence, hint=doubt[1], measured=None, share=None)


def _find_undefined_series(record: Record, plan: Plan, indicator: Indicator) -> tuple[str, str] | None:
    """Name a recorded series that the query reads, although no rule file defines it and no source ever had it."""
    declared = plan.environment.metrics.names if plan.environment.metrics is not None else ()
    for name in parse(indicator.query).metric_names:
        if ":" in name and name not in declared and not record.samples.named(name):
            return f"it reads the recorded series {name}, which no rule file defines", UNDEFINED_SERIES_HINT
    return None


def _find_pending_alert(record: Record, indicator: Indicator, objective: Objective | None) -> tuple[str, str] | None:
    """Describe an alert that was still pending when a fault was reverted, unless the objective allows that."""
    if objective is None or objective.pending == "allowed" or objective.during == "baseline" or not indicator.pending_for:
        return None
    points = observed_points(record, indicator)
    for window in fault_windows(record):
        if window.revert_intended is None or (window.fault in CATALOGUE and not CATALOGUE[window.fault].lasts):
            continue  # the outage of a restart ends by itself
        # A cached page may show the state before the revert only afterwards.
        last = bisect_right(points, window.revert_intended, key=lambda point: point.end)
        at_end = [*points[last - 1 : last], *(point for point in points[last:] if point.start < window.revert_intended)]
        for point in at_end:
            if point.state == "good" and point.pending_since is not None:
                lasted = format_duration(point.tick - point.pending_since)
                waited = f"{lasted} of its `for: {indicator.pending_for}`"
                return f"the alert was still pending when {window.node} ended, after {waited}", PENDING_HINT
    return None


def _find_doubt(record: Record, indicator: Indicator) -> tuple[str, str] | None:
    """Return why the query may have missed a fault, with the remedy."""
    try:
        query = parse(indicator.query)
    except PromQLError:
        return None
    reach, points = max((reach for _, reach in find_lookbacks(query.root)), default=0), observed_points(record, indicator)
    if not reach or not points or record.started is None:
        return None
    facts, windows, end = JournalFacts(record.entries), fault_windows(record), points[-1].tick
    source = IndicatorTracker(indicator, probes_by_name((indicator, *record.started.plan.scenario.indicators))).source
    settings, every = facts.settings(source, record.samples.rounds_of(source)[0].tick), sampling_interval(record, indicator)
    blind = blind_time_ns(query, settings)
    if blind > every:
        held = [(end if window.restarts else window.reverted or end) - window.intended for window in windows]
        baseline = math.inf if facts.server_interval(source) else windows[0].intended - points[0].tick
        if min(baseline, *held) < blind:
            what, needed = "the baseline" if baseline < blind else "a fault", Duration(blind)
            hint = f"make `steady_state.for` and each `hold` longer than {needed}, or shorten the query's step or offset"
            return f"its query can take {needed} to see a change, and {what} was shorter", hint
    if points[-1].state != "good" or max(window.intended for window in windows) + reach <= end:
        return None
    horizon = reach + blind
    # A stall shows only in the last samples, and rare errors only over a longer time.
    latest = end - _RECENT_INTERVALS * every
    trends = {latest, min(latest, max(window.reverted or window.intended for window in windows))}
    frozen = replace(settings, frozen_at_ns=end)
    assessor = Assessor(indicator, Evaluator(query, frozen, PrometheusView(query, facts.scrape_config)))
    for ahead in (horizon * number // _EVALUATIONS for number in range(1, _EVALUATIONS + 1)):
        futures = (_UnchangedSystem(record.samples, since=since, end=end, every=every, until=end + ahead) for since in trends)
        if any(assessor.at(future, end + ahead).state == "bad" for future in futures):
            doubt = (
                "its range still held samples from before the fault when the run ended, and it would turn bad within "
                f"{format_duration(ahead)} if the system stayed as it was"
            )
            return doubt, f"add a step `wait: {Duration(reach)}`, or shorten the range; for a rule's `for`, use that key"
    return None


class _UnchangedSystem:
    """The recorded samples up to ``end``, continued as each series has behaved ``since`` an earlier time.

    The added samples get denser towards ``until``, the time of the evaluation, so that a range of any length has some.
    """

    def __init__(self, recorded: Storage, *, since: int, end: int, every: int, until: int) -> None:
        self._recorded, self._since, self._end = recorded, since, end
        self._times, time, spacing = list[int](), until, float(every)
        while time > end:
            self._times.insert(0, time)
            time, spacing = time - round(spacing), spacing * _SPACING_GROWTH
        self._by_name: dict[str, tuple[SeriesLike, ...]] = {}

    def named(self, name: str) -> Sequence[SeriesLike]:
        if name not in self._by_name:
            self._by_name[name] = tuple(map(self._continue, self._recorded.named(name)))
        return self._by_name[name]

    def _continue(self, series: SeriesLike) -> SeriesLike:
        """A series that has moved in only one direction keeps its rate, and any other series keeps its last value."""
        count = bisect_right(series.times, self._end)
        if not count or math.isnan(series.values[count - 1]):
            return series
        times, values = series.times[:count], series.values[:count]
        first = max(0, bisect_right(times, self._since) - 1)
        rises = [after > before for before, after in pairwise(values[first:]) if after != before]
        has_trend = len(rises) > 1 and len(set(rises)) == 1 and not math.isnan(values[first])  # one event is no trend
        slope = (values[-1] - values[first]) / (times[-1] - times[first]) if has_trend else 0
        added = (values[-1] + slope * (time - times[-1]) for time in self._times)
        return Series(series.labels, (*times, *self._times), (*values, *added))
