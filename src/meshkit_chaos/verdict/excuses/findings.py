"""Excuse a missed objective by the time that the test setup can have cost, or by a handover that only looks like an outage.

Each cause says when it applied, and how much time it can have cost. Each outage is shortened by the time that was lost during
it, and the objective is evaluated again. If it still fails, the failure stands.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby, pairwise
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_list, format_upper_bound
from meshkit_chaos.slo import Indicator, Objective
from meshkit_chaos.slo.promql import Evaluator, label, parse
from meshkit_chaos.slo.promql.selection import latest_sample
from meshkit_chaos.slo.promql.target_labels import PrometheusView
from meshkit_chaos.verdict.excuses.causes import find_causes
from meshkit_chaos.verdict.indicators import SCRAPE, IndicatorPoint, JournalFacts
from meshkit_chaos.verdict.indicators.thresholds import combines_members
from meshkit_chaos.verdict.journal.record import Cause, Record, fault_windows
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.invariants import is_good_without_answers
from meshkit_chaos.verdict.record_prefix import cut_at
from meshkit_chaos.verdict.series import sampling_interval, series_of, with_excused_samples
from meshkit_chaos.verdict.validity.outside_changes import find_replacements

# Detects role handovers that look like outages because Prometheus scrapes the members at different times.
#
# When a role moves between members, ``sum(is_leader)`` adds the old value of one to the new value of the other until both are
# scraped again. It then shows no leader or two, which may never have been true. An objective does not fail on that alone.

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


Evaluate = Callable[[Record], Finding]

_HARMLESS_SHARE: Final = 0.1
"""The share of a wait that may be lost without excusing its expiry. How much longer the wait had to be is unknown."""


def excuse_outages(result: Finding, record: Record, objective: Objective, indicator: Indicator, evaluate: Evaluate) -> Finding:
    """Excuse a failed objective if ``evaluate`` does not fail it once its indicator's outages are shortened."""
    if result.verdict != "fail":
        return result
    causes = [*find_causes(record), *find_handovers(record, indicator)]
    if result.invariant:  # load explains a violation only through the answers that it delayed
        ignored = ("load", "election", "silence") if is_good_without_answers(indicator) else ("load", "election")
        causes = [cause for cause in causes if cause.kind not in ignored]
    points = series_of(record, indicator)
    lost, used, removed = 0, list[Cause](), set[int]()
    for since, bad in _find_outages(points, _find_clock_starts(record, objective)):
        during = _with_one_election(causes, since, bad[-1].end)
        if cost := lost_time(during, since, bad[-1].end + 1):
            lost, used = lost + cost, used + during
            removed.update(point.tick for point in bad if point.start >= bad[-1].start - cost)
    variants = [removed]
    if result.invariant:  # the samples outside every cause may prove the violation by themselves
        variants.append({point.tick for point in points if _overlapping(used, point.start, point.end)})
    if not lost or any(evaluate(with_excused_samples(record, ticks)).verdict == "fail" for ticks in variants):
        return result
    return excuse(result, used, lost)


def excuse_split_outage(result: Finding, record: Record, indicator: Indicator) -> Finding:
    """Count an undecided limit on downtime as an excused miss if a gap in the samples lies inside an outage.

    The outage most likely went on during the gap, so one lucky retry must not replace the run.
    """
    if result.verdict != "inconclusive" or not result.lacks_evidence:
        return result
    outages, step = _find_outages(series_of(record, indicator), ()), sampling_interval(record, indicator)
    gaps = (later.start - earlier.end for _, bad in outages for earlier, later in pairwise(bad))
    if not (hidden := sum(gap for gap in gaps if gap > step)):
        return result
    sentence = f"{result.sentence}; this counts as an excused miss, because the samples have a gap inside an outage"
    return structs.replace(result, excused=hidden, sentence=sentence)


def excuse_expired_wait(result: Finding, causes: Iterable[Cause], *, since: int, until: int) -> Finding:
    """Excuse a failure to become healthy between two monotonic times, if a notable share of that time was lost."""
    during = _with_one_election(causes, since, until)
    lost = lost_time(during, since, until)
    return excuse(result, during, lost) if result.verdict == "fail" and lost > _HARMLESS_SHARE * (until - since) else result


def excuse_anomalies(result: Finding, record: Record, evaluate: Evaluate) -> Finding:
    """Excuse a workload's anomalies if they appeared only after meshkit-chaos itself erased data. No delay excuses them."""
    erasures = find_replacements(record, only_erasing=True) if result.verdict == "fail" else ()
    if not erasures or evaluate(cut_at(record, erasures[0].start)).verdict == "fail":
        return result
    return excuse(result, erasures[:1], erasures[0].cost)


def lost_time(causes: Sequence[Cause], since: int, until: int) -> int:
    """Return how many ns the causes can have cost between two times. Simultaneous causes cannot cost more than has passed."""
    changes = sorted(
        (min(max(time, since), until), sign * cause.cost / (cause.end - cause.start))
        for cause in causes
        if cause.end > cause.start
        for time, sign in ((cause.start, 1), (cause.end, -1))
    )
    lost = rate = 0.0
    for (start, change), (end, _) in pairwise(changes):
        rate += change
        lost += min(rate, 1) * (end - start)
    return round(lost)


def _overlapping(causes: Iterable[Cause], since: int, until: int) -> list[Cause]:
    return [cause for cause in causes if cause.start <= until and cause.end >= since]


def _with_one_election(causes: Iterable[Cause], since: int, until: int) -> list[Cause]:
    """Return the causes that apply between two times. Elections are only assumed, so only the longest one counts."""
    during = _overlapping(causes, since, until)
    elections = [cause for cause in during if cause.kind == "election"]
    longest = max(elections, key=lambda cause: lost_time([cause], since, until), default=None)
    return [cause for cause in during if cause.kind != "election" or cause is longest]


def _find_clock_starts(record: Record, objective: Objective) -> list[int]:
    """Return the times at which an outage is split, because time lost during a hold does not slow the recovery after it."""
    if objective.type.starts_at != "revert":
        return []
    reverts = ((one.acted if one.restarts else one.undone) or one.started_unready for one in fault_windows(record))
    return sorted([*filter(None, reverts), *(window.intended for window in fault_windows(record))])


def _find_outages(points: Sequence[IndicatorPoint], splits: Sequence[int]) -> Iterator[tuple[int, list[IndicatorPoint]]]:
    """Yield the earliest possible start of each outage, and its bad samples."""
    since = points[0].start if points else 0
    for (is_good, split), group in groupby(
        points, key=lambda point: (point.state == "good", max((time for time in splits if time <= point.start), default=0))
    ):
        streak = list(group)
        if is_good:
            since = streak[-1].start
        elif bad := [point for point in streak if point.state == "bad"]:
            yield max(min(since, bad[0].start), split), bad


def excuse(result: Finding, causes: Sequence[Cause], lost: int) -> Finding:
    """Return the failed finding as inconclusive, with its measurement unchanged."""
    reasons = format_list(dict.fromkeys(cause.reason for cause in causes))
    return structs.replace(
        result,
        verdict="inconclusive",
        excused=max(lost, 1),
        sentence=f"{result.sentence}; the miss is excused, because {reasons}, which can have cost {format_upper_bound(lost)}",
        hint="; ".join(dict.fromkeys(filter(None, (*(cause.hint for cause in causes), result.hint)))),
    )
