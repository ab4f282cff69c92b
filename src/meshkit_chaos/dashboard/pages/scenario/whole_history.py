"""The charts of a scenario's whole history, in which consecutive days are merged into a limited number of periods."""

from collections.abc import Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.base.formatting import format_count, format_measured_time
from meshkit_chaos.dashboard.pages.scenario.trend_chart import TimedRun, draw_failure_chart, draw_trend_chart
from meshkit_chaos.history.trends.formats import format_day, format_failure_rate
from meshkit_chaos.history.views.cells import DailyTotal
from meshkit_chaos.report.labels import URGENCY
from meshkit_chaos.verdict.model import VerdictName

MAX_PERIODS: Final = 60


class WholeHistory(Struct, frozen=True, kw_only=True):
    """The template values for a scenario's whole history. ``times`` holds a chart for each timed objective."""

    sentence: str
    days_per_period: int
    failures: Markup
    times: dict[str, Markup]


def build_whole_history(totals: Sequence[DailyTotal]) -> WholeHistory | None:
    """Chart the daily totals of one scenario on one branch, or return None if there are none."""
    days = sorted({total.day for total in totals}, reverse=True)
    if not days:
        return None
    size = -(-len(days) // MAX_PERIODS)
    period_of = {day: index // size for index, day in enumerate(days)}
    series: dict[str, dict[int, list[DailyTotal]]] = {}
    for total in sorted(totals, key=lambda total: (total.day, total.objective)):
        series.setdefault(total.objective, {}).setdefault(period_of[total.day], []).append(total)
    runs = list(series.pop("").values())
    return WholeHistory(
        sentence=_describe_runs([total for period in runs for total in period]),
        days_per_period=size,
        failures=draw_failure_chart([(_make_bar(period, _describe_runs(period)), _failed_share(period)) for period in runs]),
        times={
            objective: draw_trend_chart([_make_time_bar(period) for period in periods.values()], label=objective, unit="period")
            for objective, periods in sorted(series.items())
            if any(total.slowest is not None for period in periods.values() for total in period)
        },
    )


def _count(period: Sequence[DailyTotal], *verdicts: VerdictName) -> int:
    return sum(total.runs for total in period if total.verdict in verdicts)


def _failed_share(period: Sequence[DailyTotal]) -> float:
    return _count(period, "fail") / max(_count(period, "pass", "fail"), 1)


def _describe_runs(period: Sequence[DailyTotal]) -> str:
    """Describe a period's dates and failure rate, and how many of its runs neither passed nor failed."""
    decided, undecided = _count(period, "pass", "fail"), _count(period, "inconclusive", "invalid", "not-run")
    parts = [format_failure_rate(_count(period, "fail"), decided)] if decided else []
    parts += [f"{format_count(undecided, 'run')} neither passed nor failed"] if undecided else []
    dates = dict.fromkeys((format_day(period[0].day), format_day(period[-1].day)))
    return f"{' to '.join(dates)}: {'; '.join(parts)}"


def _make_bar(period: Sequence[DailyTotal], summary: str, lo: int | None = None, hi: int | None = None) -> TimedRun:
    """Build the bar of a period. It has the worst verdict, so that one failure shows among any number of passes."""
    verdict = min((total.verdict for total in period), key=URGENCY.__getitem__)
    limit = next((total.limit for total in reversed(period) if total.limit is not None), None)
    return TimedRun(run="", at=period[0].day, lo=lo, hi=hi, limit=limit, verdict=verdict, href="", summary=summary)


def _make_time_bar(period: Sequence[DailyTotal]) -> TimedRun:
    """Build the bar for the mean of a period's times. A time without an upper bound counts with its lower bound."""
    timed, endless = sum(total.timed for total in period), sum(total.endless for total in period)
    if not timed:
        return _make_bar(period, f"{_describe_runs(period)}; no time was measured")
    lo, hi = sum(total.lo_sum for total in period) // timed, sum(total.hi_sum for total in period) // timed
    slowest = max(total.slowest or 0 for total in period)
    mean = format_measured_time(lo, None if endless else hi)
    times = f"mean {mean}, slowest {format_measured_time(slowest, None if endless else slowest)}"
    return _make_bar(period, f"{_describe_runs(period)}; {times}", lo, hi)
