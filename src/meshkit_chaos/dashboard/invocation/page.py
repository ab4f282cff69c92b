"""The page of one invocation, which shows the result and the runs of every scenario that it scheduled."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import minute
from meshkit_chaos.dashboard.sources import Sources
from meshkit_chaos.history.model import InvocationResults, PastInvocation, PastObjective, PastRun, PastScenario
from meshkit_chaos.judge.phrases import say, say_time
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.wording import ENVIRONMENT, SIMULATED, URGENCY

BLOCKS_BYTES: Final = 120_000
"""The maximum total size of the scenarios that are shown with their runs."""
LINES_BYTES: Final = 110_000
"""The maximum total size of the scenarios that are shown as a single line each."""
_LINE: Final = 270
_RUN: Final = 490
_OBJECTIVE: Final = 390
"""The approximate sizes of the markup, excluding text."""


class ObjectiveLine(Struct, frozen=True, kw_only=True):
    """The verdict and the measured time of one objective in a run, for display."""

    name: str
    verdict: VerdictName
    sentence: str
    took: str
    informational: bool


class RunLine(Struct, frozen=True, kw_only=True):
    """One run and its objectives, as listed on the page of an invocation."""

    run: str
    href: str
    verdict: VerdictName
    outcome: str
    environment: str
    seed: int
    invalidated: str
    objectives: tuple[ObjectiveLine, ...]


class ScenarioBlock(Struct, frozen=True, kw_only=True):
    """The result and the runs of one scenario, as shown on the page of an invocation."""

    anchor: str
    scenario: str
    href: str
    title: str
    verdict: VerdictName
    sentence: str
    flaky: bool
    set_aside: bool
    runs: tuple[RunLine, ...]


class InvocationPage(Struct, frozen=True, kw_only=True):
    """The template values for the page of one invocation.

    ``lost`` lists the scenarios without a result. ``blocks`` holds scenarios with their runs, worst first. On a large page,
    further scenarios are shown as single ``lines``, and ``left_out`` is the number of scenarios that are not shown at all.
    """

    invocation: str
    when: str
    verdict: VerdictName
    sentence: str
    environment: str
    simulated: str
    dirty: bool
    subject: tuple[tuple[str, str], ...]
    lost: tuple[str, ...]
    blocks: tuple[ScenarioBlock, ...]
    lines: tuple[ScenarioBlock, ...] = ()
    left_out: int = 0


def invocation_page(invocation: PastInvocation, results: Sequence[PastScenario], *, here: str) -> InvocationPage:
    """Build the values for the page of an invocation, with the worst results first."""
    ordered = sorted(results, key=lambda one: (URGENCY[one.verdict], one.scenario))
    with_result = {one.scenario for one in results}
    whole = _fitting([_weight(one) for one in ordered], BLOCKS_BYTES)
    short = _fitting([_LINE + 3 * len(one.title) + 3 * len(one.scenario) for one in ordered[whole:]], LINES_BYTES)
    return InvocationPage(
        invocation=invocation.invocation,
        when=minute(invocation.at),
        verdict=invocation.verdict,
        sentence=invocation.sentence,
        environment=ENVIRONMENT[invocation.environment],
        simulated=SIMULATED if any(one.simulated for one in results) else "",
        dirty=invocation.environment == "dirty",
        subject=tuple(sorted(invocation.subject.items())),
        lost=tuple(name for name in invocation.announced if name not in with_result),
        blocks=tuple(_block(one, here=here) for one in ordered[:whole]),
        lines=tuple(_block(one, here=here) for one in ordered[whole : whole + short]),
        left_out=len(ordered) - whole - short,
    )


def _fitting(weights: Sequence[int], most: int) -> int:
    """Return how many of the leading items fit into ``max_bytes`` together."""
    return sum(held <= most for held in accumulate(weights))


def _weight(one: PastScenario) -> int:
    """Estimate the size of a scenario with its runs in the HTML page, in bytes."""
    sizes = (len(objective.name) + len(objective.sentence) + _OBJECTIVE for run in one.runs for objective in run.objectives)
    return _LINE + 3 * len(one.title) + len(one.sentence) + len(one.runs) * _RUN + sum(sizes)


def _block(one: PastScenario, *, here: str) -> ScenarioBlock:
    return ScenarioBlock(
        anchor=paths.anchor(one.scenario),
        scenario=one.scenario,
        href=paths.relative(paths.scenario(one.scenario), here=here),
        title=one.title or one.scenario,
        verdict=one.verdict,
        sentence=one.sentence,
        flaky=one.flaky,
        set_aside=not one.counts,
        runs=tuple(_run(run, here=here) for run in one.runs),
    )


def _run(run: PastRun, *, here: str) -> RunLine:
    return RunLine(
        run=run.run,
        href=paths.relative(paths.run(run.run), here=here),
        verdict=run.verdict,
        outcome=run.outcome,
        environment=run.environment,
        seed=run.seed,
        invalidated=run.invalidated,
        objectives=tuple(_objective(one) for one in run.objectives),
    )


def _objective(one: PastObjective) -> ObjectiveLine:
    took = ""
    if one.lo is not None:
        took = say_time(one.lo, one.hi)
        took += f" , limit {say(one.limit)}" if one.limit is not None else ""
    return ObjectiveLine(name=one.name, verdict=one.verdict, sentence=one.sentence, took=took, informational=one.informational)


def invocation_text(sources: Sources, here: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page of the invocation with the id ``name`` as HTML, or return None if it does not exist."""
    del parameters
    found = sources.reader.invocation(name)
    if found is None:
        return None
    return invocation_page_text(sources, here, found)


def invocation_page_text(sources: Sources, here: str, found: InvocationResults) -> str:
    """Render the page of an invocation as HTML, from results that are already loaded."""
    made = invocation_page(*found, here=here)
    grid_link = paths.relative(paths.GRID, here=here)
    kept = paths.evidence(found[0].invocation, here=here) if sources.settings.served else ""
    return sources.page("invocation.html.j2", here=here, title=made.sentence, invocation=made, evidence=kept, grid=grid_link)
