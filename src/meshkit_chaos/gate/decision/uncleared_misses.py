"""The excused misses of a build that no later pass has cleared, across all of its results of one scenario."""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from msgspec import structs

from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.verdict.repeats.excused_misses import Attempt, uncleared_misses


class UnclearedMiss(NamedTuple):
    """A run in which an objective's miss was excused, and the number of passes on a busy machine that would clear it."""

    result: PastScenario
    run: PastRun
    objective: str
    busy_passes: int


def excused_objectives(run: PastRun) -> tuple[str, ...]:
    """Return the objectives that a run missed with an excuse."""
    return run.details.excused if run.details else ()


def find_uncleared_misses(results: Sequence[PastScenario], weaker: Collection[str]) -> Iterator[UnclearedMiss]:
    """Yield the uncleared misses in results from one environment. The passes of the invocations in ``weaker`` clear nothing."""
    excused = (name for one in results for run in one.runs for name in excused_objectives(run) if name in one.objectives)
    for objective in dict.fromkeys(excused):
        yield from _find_for_objective(results, objective, weaker)


def _find_for_objective(results: Sequence[PastScenario], objective: str, weaker: Collection[str]) -> Iterator[UnclearedMiss]:
    runs = [(result, run) for result in sorted(results, key=lambda one: (one.at, one.invocation)) for run in result.runs]
    attempts = [
        Attempt(
            offset=run.moment or 0,
            passed=_verdict_of(run, objective) == "pass" and result.invocation not in weaker,
            excused=objective in excused_objectives(run),
            busy=run.details is None or run.details.busy,
        )
        for result, run in runs
    ]
    needed = uncleared_misses(attempts)
    for (result, run), attempt in zip(reversed(runs), reversed(attempts), strict=True):
        if attempt.excused and attempt.offset in needed:
            yield UnclearedMiss(result, run, objective, needed[attempt.offset])


def with_repeated_windows(results: Sequence[PastScenario]) -> tuple[PastScenario, ...]:
    """Give each of a build's runs at a fixed offset the injection window of an undecided run that chose the same offset.

    A fixed offset is less strict than a random one, because the user could choose an easy one. This offset was not chosen.
    """
    windows = {
        (result.scenario, run.moment): run.spread
        for result in results
        for run in result.runs
        if run.spread and (run.verdict == "inconclusive" or excused_objectives(run))
    }

    def complete(result: PastScenario) -> PastScenario:
        runs = (structs.replace(run, spread=run.spread or windows.get((result.scenario, run.moment))) for run in result.runs)
        return structs.replace(result, runs=tuple(runs))

    return tuple(map(complete, results) if windows else results)


def _verdict_of(run: PastRun, objective: str) -> str:
    """Return an objective's verdict, or the run's if the objective has been renamed or removed since."""
    return next((one.verdict for one in run.objectives if one.name == objective), run.verdict)
