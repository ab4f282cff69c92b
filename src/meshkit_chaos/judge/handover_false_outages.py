"""Detects role handovers that look like outages because Prometheus scrapes the members at different times.

When a role moves between members, ``sum(is_leader)`` adds the old value of one to the new value of the other until both are
scraped again. It then shows no leader or two, which may never have been true. An objective does not fail on that alone.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import groupby
from typing import Final

from meshkit_chaos.indicators import SCRAPE, JournalFacts
from meshkit_chaos.indicators.threshold_evaluation import combines_members
from meshkit_chaos.judge.indicator_series import series_of
from meshkit_chaos.promql import Evaluator, label, parse
from meshkit_chaos.promql.prometheus_target_label_view import PrometheusView
from meshkit_chaos.promql.series_selection import latest_sample
from meshkit_chaos.run_journal.completed_run_data import Cause, Record
from meshkit_chaos.slo import Indicator

_REASON: Final = "members changed between their scrapes, as in a clean handover"
_HINT: Final = "make Prometheus scrape more often, or use the built-in scraping, which reads all members at the same time"


def find_handovers(record: Record, indicator: Indicator) -> Iterator[Cause]:
    """Yield the periods in which an indicator may have been bad only because a role, such as leader, changed hands.

    They lie between good samples, are shorter than a scrape interval, and several members changed during them.
    """
    facts = JournalFacts(record.entries)
    every = facts.server_interval(SCRAPE)
    if every is None or indicator.kind != "state" or indicator.source != SCRAPE:
        return
    query = parse(indicator.query)
    if not combines_members(query):
        return
    evaluator = Evaluator(query, facts.settings(SCRAPE), PrometheusView(query, facts.scrape_config))
    streaks = [list(run) for _, run in groupby(series_of(record, indicator), key=lambda point: point.state)]
    for before, bad, after in zip(streaks, streaks[1:], streaks[2:], strict=False):
        span, around = bad[-1].tick - bad[0].tick, (before[-1].tick, after[0].tick)
        if bad[0].state == "bad" and span < every and before[0].state == after[0].state == "good":
            members = _find_changed_members(record, evaluator, *around)
            if len(members) > 1 and span < _longest_scrape_interval(record, evaluator, *around):
                yield Cause.lasting(before[-1].start, after[0].start, _REASON, hint=_HINT)


def _find_changed_members(record: Record, evaluator: Evaluator, earlier: int, later: int) -> set[str]:
    """Return the members for which a series that the query reads has different values at the two times."""
    members = set()
    for selection in evaluator.selections.values():
        for _, series in selection.matching_series(record.samples):
            samples = (latest_sample(series, instant, evaluator.settings) for instant in (earlier, later))
            if len({sample[1] if sample else None for sample in samples}) > 1:
                members.add(label(series.labels, "member"))
    return members


def _longest_scrape_interval(record: Record, evaluator: Evaluator, earlier: int, later: int) -> int:
    """Return the longest actual gap between scrapes or rule evaluations around a period, in ns.

    The environment may declare a longer interval.
    """
    read = (series for selection in evaluator.selections.values() for _, series in selection.matching_series(record.samples))
    longest = 0
    for series in (*read, *record.samples.named("up")):
        times, values = series.times, series.values
        indices = range(max(bisect_left(times, earlier), 1), min(bisect_right(times, later) + 1, len(times)))
        longest = max([longest, *(times[at] - times[at - 1] for at in indices if not math.isnan(values[at - 1]))])
    return longest
