"""The plot of the requests that a proxy received over time."""

from collections.abc import Iterator
from itertools import pairwise

from meshkit_chaos.report.data import Plot
from meshkit_chaos.slo import Band
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.objectives.amplification import (
    Period,
    counts_of,
    describe_selection,
    filters_of,
    find_periods,
    unit_of,
)


def proxy_plots(record: Record) -> Iterator[Plot]:
    """Yield a plot for each proxy and filter. Its threshold is that of the first ``amplification`` objective on it."""
    if record.started is None:
        return
    plan = record.started.plan
    selections = [(service, found) for service in plan.environment.all_proxies for found in filters_of(record, service)]
    for service, selection in selections:
        counts = counts_of(record, service, selection)
        periods, unit = find_periods(record, counts), unit_of(record, service)
        before = periods.get("before")
        factor = next((each.factor for each in plan.scenario.objectives if each.factor and each.indicator == service), None)
        band = Band("<=", round(factor * before.rate, 1)) if factor and before else Band(">=", 0)
        if points := tuple(_build_point(Period(*pair), band) for pair in pairwise(counts)):
            yield Plot(
                indicator=f"{describe_selection(service, selection)}: {unit}s",
                query=f"{unit}s a second that reached its proxy",
                band=band,
                points=points,
                description="; ".join(f"{name} the fault: {period.describe(unit)}" for name, period in periods.items()),
            )


def _build_point(period: Period, band: Band) -> IndicatorPoint:
    rate = None if period.was_closed else round(period.rate, 1)
    state = "unknown" if rate is None else band.assess(rate)
    return IndicatorPoint(tick=period.first.at, start=period.first.at, end=period.last.at, value=rate, state=state)
