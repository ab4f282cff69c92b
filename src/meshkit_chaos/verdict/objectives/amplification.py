"""Compares the rate of requests to a proxy before, during and after the faults, which reveals retry storms."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_count, format_duration
from meshkit_chaos.faults.conditions import RequestFilter
from meshkit_chaos.slo import Objective
from meshkit_chaos.verdict.excuses.causes import find_causes
from meshkit_chaos.verdict.excuses.findings import excuse, lost_time
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Cause, Record, fault_windows, phase_spans
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.validity.aborts import outcome_of
from meshkit_chaos.verdict.validity.late_steps import describe_changed_timing

_MIN_BASELINE_REQUESTS: Final = 20
"""With fewer, one request more or less changes the result by over 5 %."""
_MORE_TRAFFIC: Final = {
    "request": "name a request load in another objective of the scenario, raise its `rate`, or make the baseline longer",
    "connection": "a `tcp` proxy counts only new connections, so it cannot measure callers that keep theirs open",
}
_SHORTEST_WINDOW_NS: Final = 10**9
_WORST_FIRST: Final = ("fail", "inconclusive", "pass")


@dataclass(frozen=True, slots=True)
class Period:
    """The time between two counts of a proxy."""

    first: ev.RequestsCounted
    last: ev.RequestsCounted

    @property
    def requests(self) -> int:
        return self.last.requests - self.first.requests

    @property
    def lasting(self) -> int:
        return self.last.at - self.first.at

    @property
    def rate(self) -> float:
        return self.requests * 1e9 / self.lasting

    @property
    def was_closed(self) -> bool:
        """Whether some requests could not be counted."""
        return self.last.closed_ns > self.first.closed_ns

    def describe(self, unit: str) -> str:
        counted = f"{'at least ' * self.was_closed}{format_count(self.requests, unit)}"
        return f"{counted} in {format_duration(self.lasting)} ({self.rate:,.1f} a second)"


def filters_of(record: Record, service: str) -> list[RequestFilter]:
    """Return the filters by which the run counted a proxy's requests. The empty filter stands for all of them."""
    first = next((event for _, event in record.of(ev.RequestsCounted) if event.service == service), None)
    return [selected.filter for selected in first.selected] if first is not None and first.selected else [RequestFilter()]


def counts_of(record: Record, service: str, selection: RequestFilter) -> list[ev.RequestsCounted]:
    """Return the counts of a proxy, each with only the requests that a filter has selected."""
    return [
        structs.replace(
            event, requests=next((part.requests for part in event.selected or () if part.filter == selection), event.requests)
        )
        for _, event in record.of(ev.RequestsCounted)
        if event.service == service
    ]


def describe_selection(service: str, selection: RequestFilter) -> str:
    return f"{service} ({selection})" if str(selection) else service


def find_periods(record: Record, counts: list[ev.RequestsCounted]) -> dict[str, Period]:
    """Split the counts into ``before`` the first fault, ``during`` the faults and ``after`` the last."""
    windows = fault_windows(record)
    start = next((span.start for span in phase_spans(record) if span.phase == "baseline"), None)
    if start is None or not windows or not (counts := [count for count in counts if count.at >= start]):
        return {}
    times, reverted = [count.at for count in counts], max(window.revert_intended or counts[-1].at for window in windows)
    # The intervals in which a fault begins or ends belong to the fault.
    begins, ends = max(0, bisect_right(times, windows[0].intended) - 1), min(bisect_left(times, reverted), len(times) - 1)
    bounds = {"before": (0, begins), "during": (begins, ends), "after": (ends, len(times) - 1)}
    return {name: Period(counts[first], counts[last]) for name, (first, last) in bounds.items() if first < last}


def _find_windows(counts: Sequence[ev.RequestsCounted], *, since: int, lasting: float) -> list[Period]:
    """Return the shortest period of at least ``lasting`` ns that ends at each count after ``since``."""
    times = [count.at for count in counts]
    return [Period(counts[max(0, bisect_right(times, last.at - lasting) - 1)], last) for last in counts if last.at > since]


def unit_of(record: Record, service: str) -> str:
    assert record.started is not None
    proxy = record.started.plan.environment.all_proxies.get(service)
    return "connection" if proxy is not None and proxy.protocol == "tcp" else "request"


def judge_amplification(record: Record, objective: Objective) -> Finding:
    """Return the worst result among the faults' filters. The other requests would dilute the growth."""
    findings = [_judge_selection(record, objective, selection) for selection in filters_of(record, objective.indicator)]
    return min(findings, key=lambda finding: (_WORST_FIRST.index(finding.verdict), -(finding.growth or 0)))


def _judge_selection(record: Record, objective: Objective, selection: RequestFilter) -> Finding:
    """Compare the busiest second since the first fault with the baseline. An average would hide a storm in a long run.

    At a low rate, the window is as long as the baseline takes for its least number of requests.
    """
    service, limit, unit = (
        describe_selection(objective.indicator, selection),
        objective.factor or 1,
        unit_of(record, objective.indicator),
    )
    evidence = tuple(window.seqs[0] for window in fault_windows(record)[:1])
    build = partial(Finding, about="objective", id=objective.id, informational=objective.informational, evidence=evidence)
    counts = counts_of(record, objective.indicator, selection)
    periods = find_periods(record, counts)
    if (before := periods.get("before")) is None or len(periods) == 1:
        return build(verdict="inconclusive", sentence=f"{service}: its {unit}s were not counted before and during a fault")
    if before.was_closed or before.requests < _MIN_BASELINE_REQUESTS:
        hint = f"the baseline needs at least {_MIN_BASELINE_REQUESTS} {unit}s: {_MORE_TRAFFIC[unit]}"
        return build(verdict="inconclusive", sentence=f"{service} got only {before.describe(unit)} before the fault", hint=hint)
    lasting = max(_SHORTEST_WINDOW_NS, _MIN_BASELINE_REQUESTS * 1e9 / before.rate)
    windows = _find_windows(counts, since=before.last.at, lasting=lasting)
    busiest = max(windows, key=lambda window: window.rate)
    build = partial(build, growth=round(busiest.rate / before.rate, 2))
    sentence = (
        f"{service} got up to {busiest.rate / before.rate:,.2f} times its usual {unit}s (limit: {limit:g}): "
        f"{busiest.describe(unit)}, against {before.describe(unit)} before the fault"
    )
    if misses := [window for window in windows if window.rate > limit * before.rate]:
        failure = build(verdict="fail", sentence=sentence, hint="limit the callers' retries, and wait between them")
        return _excuse_bursts(failure, record, misses, allowed=limit * before.rate)
    if Period(before.last, counts[-1]).was_closed:
        sentence += "; but its port was closed for a while, and a closed port counts nothing"
        return build(verdict="inconclusive", sentence=sentence, hint="use a fault that keeps it open, such as connection-reset")
    if doubt := describe_changed_timing(record) if outcome_of(record) == "completed" else "the run ended early":
        return build(verdict="inconclusive", sentence=f"{sentence}; but {doubt}", lacks_evidence=True)
    return build(verdict="pass", sentence=sentence)


def _excuse_bursts(failure: Finding, record: Record, misses: Sequence[Period], *, allowed: float) -> Finding:
    """Excuse the misses if each can consist of requests that trouble in the test setup had held up just before."""
    used: dict[Cause, None] = {}
    for window in misses:
        since = window.first.at - window.lasting
        causes = [cause for cause in find_causes(record) if cause.start <= window.first.at and cause.end >= since]
        if window.requests * 1e9 > allowed * (window.lasting + lost_time(causes, since, window.first.at)):
            return failure
        used.update(dict.fromkeys(causes))
    return excuse(failure, list(used), lost_time(list(used), misses[0].first.at - misses[0].lasting, misses[-1].first.at))
