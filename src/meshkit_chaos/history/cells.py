"""Summaries of scenario results as cells of an overview table."""

from __future__ import annotations

from collections.abc import Iterator

from meshkit_chaos.history.model import Cell, PastObjective, PastScenario
from meshkit_chaos.history.striking import windows_of


def cell_of(one: PastScenario) -> Cell:
    """Summarise a result as one cell of an overview table, with its slowest objective."""
    slowest = max(_timed(one), key=lambda timed: slowness(timed.lo, timed.hi, timed.limit), default=None)
    return Cell(
        invocation=one.invocation,
        scenario=one.scenario,
        at=one.at,
        verdict=one.verdict,
        environment=one.environment,
        environment_class=one.environment_class,
        flaky=one.flaky,
        counts=one.counts,
        simulated=one.simulated,
        watched=one.watched,
        runs=len(one.runs),
        window=max(windows_of([one]), default=0),
        slowest=slowest.name if slowest else "",
        lo=slowest.lo if slowest else None,
        hi=slowest.hi if slowest else None,
        limit=slowest.limit if slowest else None,
    )


def slowness(lo: int | None, hi: int | None, limit: int | None) -> tuple[bool, float, float]:
    """Return a sort key for a measured time: times without an end are slowest, then by the share of the limit used."""
    lo = lo or 0
    return hi is None, (lo if hi is None else hi) / (limit or 1), float(lo)


def _timed(one: PastScenario) -> Iterator[PastObjective]:
    """Yield the measured, non-informational objectives with the result's verdict, from valid runs with it too."""
    for run in one.runs:
        if not run.invalidated and run.verdict == one.verdict:
            yield from (
                timed
                for timed in run.objectives
                if timed.lo is not None and not timed.informational and timed.verdict == one.verdict
            )
