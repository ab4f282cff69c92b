"""Summaries of scenario results: cells of an overview table, and daily totals."""

from collections.abc import Iterator

from msgspec import Struct

from meshkit_chaos.history.model import PastObjective, PastScenario, ResultCell
from meshkit_chaos.history.views.injection_windows import distinct_windows
from meshkit_chaos.verdict.model import VerdictName


class DailyTotal(Struct, frozen=True, kw_only=True, gc=False):
    """A number of runs of one scenario that started on one day and have one verdict. Several totals may share all three.

    ``day`` is midnight UTC. The verdict and the times belong to ``objective``, or the verdict to the whole run if that is
    empty. ``timed`` runs measured a time, and ``endless`` of these have no upper bound: ``hi_sum`` and ``slowest`` use their
    lower bound instead.
    """

    day: int
    verdict: VerdictName
    runs: int
    objective: str = ""
    timed: int = 0
    endless: int = 0
    lo_sum: int = 0
    hi_sum: int = 0
    slowest: int | None = None
    limit: int | None = None


def summarise_as_cell(result: PastScenario) -> ResultCell:
    """Summarise a result as one cell of an overview table, with its slowest objective."""
    slowest = max(_timed_objectives(result), key=lambda timed: slowness_key(timed.lo, timed.hi, timed.limit), default=None)
    return ResultCell(
        invocation=result.invocation,
        scenario=result.scenario,
        at=result.at,
        verdict=result.verdict,
        environment=result.environment,
        environment_class=result.environment_class,
        flaky=result.flaky,
        counts=result.counts,
        simulated=result.simulated,
        watched=result.watched,
        is_experiment=result.context.is_experiment,
        system=result.context.system,
        tree=result.context.tree,
        runs=len(result.runs),
        window=max(distinct_windows([result]), default=0),
        is_loss=slowest is not None and (slowest.resolution, slowest.lo) == (0, slowest.hi),
        slowest=slowest.name if slowest else "",
        lo=slowest.lo if slowest else None,
        hi=slowest.hi if slowest else None,
        limit=slowest.limit if slowest else None,
    )


def slowness_key(lo: int | None, hi: int | None, limit: int | None) -> tuple[bool, float, float]:
    """Return a sort key for a measured time: times without an end are slowest, then by the share of the limit used."""
    lo = lo or 0
    return hi is None, (lo if hi is None else hi) / (limit or 1), float(lo)


def _timed_objectives(result: PastScenario) -> Iterator[PastObjective]:
    """Yield the objective outcomes with a measured time that explain a scenario result's verdict.

    They are not informational, come from valid runs, and both they and their runs have the same verdict as the result.
    """
    for run in result.runs:
        if not run.invalidated and run.verdict == result.verdict:
            yield from (
                timed
                for timed in run.objectives
                if timed.lo is not None and not timed.informational and timed.verdict == result.verdict
            )
