"""The plots of a request load over time: its failed requests, and its latency."""

import math
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from msgspec import UNSET

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.report.data import Plot
from meshkit_chaos.slo import Band
from meshkit_chaos.slo.workload import Workload
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.journal.requests import LoadRequest
from meshkit_chaos.verdict.objectives.request_load import percentile_of

_SHORTEST_STEP_NS: Final = 250 * 10**6
_MAX_POINTS: Final = 600


def load_plots(record: Record) -> Iterator[Plot]:
    """Yield two plots for each request load of a run. Their thresholds are those of the first objectives that set them."""
    if record.started is None:
        return
    scenario = record.started.plan.scenario
    zero = next((window.intended for window in fault_windows(record)), 0)  # so that no failure is drawn before its fault
    for workload in scenario.workloads:
        if not (workload.load and (requests := record.requests.get(workload.name))):
            continue
        own = [objective for objective in scenario.objectives if objective.indicator == workload.name]
        step = _choose_step(requests, workload)
        slots = groupby(requests, key=lambda request: request.start - (request.start - zero) % step)
        groups = [(start, list(group)) for start, group in slots]
        limited = (one for one in own if one.failed_share or one.failed_count is not UNSET)
        share = next((one.failed_share.value if one.failed_share else 0 for one in limited), 0)
        band = Band("<=", round(100 * share, 6))
        yield Plot(
            indicator=f"{workload.name}: failed requests",
            query=f"percentage of the requests in each {format_duration(step)} that failed",
            band=band,
            points=tuple(_build_point(start, step, _failed_percentage(group), band) for start, group in groups),
            description=f"{workload.load.rate:,} requests a second",
        )
        limit, percentile = next(((one.latency, one.percentile or 99) for one in own if one.latency), (workload.timeout, 99))
        band = Band("<=", limit.ns / 1e6)
        yield Plot(
            indicator=f"{workload.name}: latency",
            query=f"p{percentile:g} of the requests in each {format_duration(step)}, in milliseconds",
            band=band,
            points=tuple(_build_point(start, step, _latency_ms(group, workload, percentile), band) for start, group in groups),
            description="a failed request is drawn at the timeout",
        )


def _choose_step(requests: Sequence[LoadRequest], workload: Workload) -> int:
    assert workload.load
    least = max((requests[-1].start - requests[0].start) / _MAX_POINTS, 2 * 10**9 / workload.load.rate)
    return math.ceil(least / _SHORTEST_STEP_NS) * _SHORTEST_STEP_NS


def _known(requests: Sequence[LoadRequest]) -> list[LoadRequest]:
    return [request for request in requests if request.failed or request.outcome == "ok"]


def _failed_percentage(requests: Sequence[LoadRequest]) -> float | None:
    known = _known(requests)
    return round(100 * sum(request.failed for request in known) / len(known), 2) if known else None


def _latency_ms(requests: Sequence[LoadRequest], workload: Workload, percentile: float) -> float | None:
    latencies = [max(one.latency, workload.timeout.ns) if one.failed else one.latency for one in _known(requests)]
    return round(percentile_of(latencies, percentile) / 1e6, 1) if latencies else None


def _build_point(start: int, step: int, value: float | None, band: Band) -> IndicatorPoint:
    state = "unknown" if value is None else band.assess(value)
    return IndicatorPoint(tick=start, start=start, end=start + step, value=value, state=state)
