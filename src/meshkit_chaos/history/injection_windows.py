"""Grouping of runs by injection window, and summaries of the offsets that recent nights have covered.

Runs that inject right after their baseline are no evidence about other points in a system's cycles. So they are only compared
with each other, and runs with an injection window only with runs of the same window.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import structs

from meshkit_chaos.history.data_model import PastRun, PastScenario
from meshkit_chaos.history.results_by_cluster import cluster_of
from meshkit_chaos.judge.injection_offset_coverage import build_coverage
from meshkit_chaos.judge.verdict import Strike, Strikes
from meshkit_chaos.text_formatting import format_count, format_duration

FIXED_OFFSET: Final = -1
_DECIDED: Final = ("pass", "fail")
_MAX_RUNS: Final = 40
_MIN_RUNS: Final = 2


def injection_window(run: PastRun) -> int:
    """Return the length of a run's injection window in ns, or 0 if it injected right after the baseline.

    Runs of older versions give 0 too. Returns ``FIXED_OFFSET`` if a user chose the offset, as a search for the worst one does.
    Such runs are comparable with no others.
    """
    return FIXED_OFFSET if run.spread is None and run.moment is not None else run.spread or 0


def distinct_windows(results: Iterable[PastScenario]) -> tuple[int, ...]:
    """Return the distinct injection windows of these results' runs, sorted."""
    return tuple(sorted({injection_window(run) for one in results for run in one.runs}))


def filter_by_window(results: Iterable[PastScenario], window: int) -> tuple[PastScenario, ...]:
    """Return the results with only their runs that used this injection window, dropping results without such runs."""
    filtered = ((one, tuple(run for run in one.runs if injection_window(run) == window)) for one in results)
    return tuple(structs.replace(one, runs=runs) if len(runs) < len(one.runs) else one for one, runs in filtered if runs)


def offset_coverage(results: Sequence[PastScenario], objective: str) -> Strikes | None:
    """Summarise the injection offsets of the newest runs of all nights, with the times of one objective.

    Returns None without an injection window, or if fewer than two times were measured. This does not show whether the offset
    matters: a system that gets slower every night can look the same.
    """
    counting = [one for one in results if one.counts]
    window = next((found for one in counting for run in one.runs if (found := injection_window(run)) != FIXED_OFFSET), 0)
    timed = [
        (run, one)
        for result in filter_by_window(counting, window)
        for run in result.runs
        for one in run.objectives
        if one.name == objective and one.lo is not None and one.limit and run.moment is not None and run.verdict in _DECIDED
    ]
    if window <= 0 or len(timed) < _MIN_RUNS:
        return None
    strikes = (
        Strike(run=run.run, moment=run.moment or 0, verdict=run.verdict, lo=one.lo, hi=one.hi) for run, one in timed[:_MAX_RUNS]
    )
    over = build_coverage(strikes, window=window, objective=objective, limit=timed[0][1].limit or 0)
    return structs.replace(over, sentence=f"the newest {_MAX_RUNS} runs {over.sentence}") if len(timed) > _MAX_RUNS else over


def describe_offsets(results: Sequence[PastScenario]) -> str:
    """Describe how many offsets the results covered in the newest run's injection window. Empty if it has none."""
    counting = [one for one in results if one.counts]
    window = next((found for one in counting for run in one.runs if (found := injection_window(run)) != FIXED_OFFSET), 0)
    matching = filter_by_window(counting, window)
    offsets = {run.moment for one in matching for run in one.runs if run.moment is not None}
    if window <= 0 or not offsets:
        return ""
    unit = "job" if any(map(cluster_of, matching)) else "nightly run"
    return (
        f"{format_count(len(matching), unit)} injected at {format_count(len(offsets), 'offset')} over {format_duration(window)}"
    )
