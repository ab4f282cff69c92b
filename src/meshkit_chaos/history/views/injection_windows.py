"""Grouping of runs by injection window, and summaries of the offsets that recent nights have covered.

Runs that inject right after their baseline are no evidence about other points in a system's cycles. So they are only compared
with each other, and runs with an injection window only with runs of the same window.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_count, format_duration
from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.verdict.model import Strike, Strikes
from meshkit_chaos.verdict.repeats.injection_offsets import build_coverage

FIXED_OFFSET: Final = -1
_DECIDED: Final = ("pass", "fail")
_MAX_RUNS: Final = 40
_MIN_RUNS: Final = 2


def injection_window(run: PastRun) -> int:
    """Return the length in ns of the period from which a run chose its fault's injection time at random.

    Returns 0 if it injected right after the baseline, and for runs of older versions. Returns ``FIXED_OFFSET`` if a user chose
    the offset, as a search for the worst one does. Such runs are comparable with no others.
    """
    return FIXED_OFFSET if run.spread is None and run.moment is not None else run.spread or 0


def distinct_windows(results: Iterable[PastScenario]) -> tuple[int, ...]:
    """Return the distinct lengths in ns of the periods within which these results' runs randomised their injection times.

    They are sorted, and include the special values of ``injection_window``.
    """
    return tuple(sorted({injection_window(run) for one in results for run in one.runs}))


def filter_by_window(results: Iterable[PastScenario], window: int) -> tuple[PastScenario, ...]:
    """Keep only the runs that chose their fault's injection time from a period of ``window`` ns.

    Results without such runs are dropped.
    """
    filtered = ((one, tuple(run for run in one.runs if injection_window(run) == window)) for one in results)
    return tuple(structs.replace(one, runs=runs) if len(runs) < len(one.runs) else one for one, runs in filtered if runs)


def offset_coverage(results: Sequence[PastScenario], objective: str) -> Strikes | None:
    """Summarise at which times recent runs injected their faults, with one objective's recovery time for each.

    Returns None if the runs did not randomise their injection times, or if fewer than two recovery times were measured. This
    does not show whether the injection time matters: a system that gets slower every night can look the same.
    """
    valid = [one for one in results if one.counts]
    window = next((found for one in valid for run in one.runs if (found := injection_window(run)) != FIXED_OFFSET), 0)
    timed = [
        (run, one)
        for result in filter_by_window(valid, window)
        for run in result.runs
        for one in run.objectives
        if one.name == objective and one.lo is not None and one.limit and run.moment is not None and run.verdict in _DECIDED
    ]
    if window <= 0 or len(timed) < _MIN_RUNS:
        return None
    injections = (
        Strike(run=run.run, moment=run.moment or 0, verdict=run.verdict, lo=one.lo, hi=one.hi) for run, one in timed[:_MAX_RUNS]
    )
    coverage = build_coverage(injections, window=window, objective=objective, limit=timed[0][1].limit or 0)
    return (
        structs.replace(coverage, sentence=f"the newest {_MAX_RUNS} runs {coverage.sentence}")
        if len(timed) > _MAX_RUNS
        else coverage
    )


def describe_offsets(results: Sequence[PastScenario]) -> str:
    """Describe at how many different times a scenario's results injected their faults, and over what period.

    Only runs that randomised their injection time over the same period as the newest run count. Empty if that run did not.
    """
    valid = [one for one in results if one.counts]
    window = next((found for one in valid for run in one.runs if (found := injection_window(run)) != FIXED_OFFSET), 0)
    matching = filter_by_window(valid, window)
    offsets = {run.moment for one in matching for run in one.runs if run.moment is not None}
    if window <= 0 or not offsets:
        return ""
    unit = "job" if any(map(cluster_of, matching)) else "nightly run"
    return (
        f"{format_count(len(matching), unit)} injected at {format_count(len(offsets), 'offset')} over {format_duration(window)}"
    )
