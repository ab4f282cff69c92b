"""Builds the table of a scenario's results.

Long series of plain passes are collapsed so that problems stand out.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.branches import branch_of, branch_words
from meshkit_chaos.dashboard.shared.wording import build_name, day, minute
from meshkit_chaos.history.cells import cell_of
from meshkit_chaos.history.model import Cell, PastScenario
from meshkit_chaos.judge.phrases import counted, say_time
from meshkit_chaos.judge.verdict import VerdictName

RUNS_LINKED: Final = 4
"""The number of runs per result that get their own link, failed runs first.

The invocation's page lists all runs.
"""
LEAST_FOLDED: Final = 4
"""The minimum number of consecutive passes that are collapsed."""


class RunLink(Struct, frozen=True, kw_only=True):
    """A link to the page of a run, with the run's number and verdict."""

    number: int
    verdict: VerdictName
    href: str


class ResultRow(Struct, frozen=True, kw_only=True):
    """A table row for one result of a scenario.

    ``beside`` is an optional link, which needs a server, that compares a failed run with the last pass. ``further`` is the
    number of runs without a link. ``branch`` is set only if it differs from the page's branch.
    """

    when: str
    verdict: VerdictName
    sentence: str
    build: str
    time: str
    href: str
    flaky: bool
    set_aside: bool
    simulated: bool
    runs: tuple[RunLink, ...]
    further: int = 0
    beside: str = ""
    branch: str = ""


class RowGroup(Struct, frozen=True, kw_only=True):
    """Consecutive result rows. ``folded`` is the summary line if they are collapsed, and empty if they are shown."""

    rows: tuple[ResultRow, ...]
    folded: str = ""


def result_rows(results: Sequence[PastScenario], *, here: str, branch: str = "") -> tuple[RowGroup, ...]:
    """Build the table rows for a scenario's results, collapsing long series of plain passes.

    ``results`` are sorted newest first and include those marked invalid. ``branch`` is the page's branch, and rows from other
    branches name their own.
    """
    found: list[RowGroup] = []
    passed = _last_passes(results)
    for plain, group in groupby(results, key=is_plain):
        ones = list(group)
        rows = tuple(_row(one, passed.get(one.invocation, ""), here=here, branch=branch) for one in ones)
        if plain and len(ones) >= LEAST_FOLDED:
            found.append(RowGroup(rows=rows, folded=f"{_passes(rows)}, {day(ones[-1].at)} to {day(ones[0].at)}"))
        elif found and not found[-1].folded:
            found[-1] = RowGroup(rows=(*found[-1].rows, *rows))
        else:
            found.append(RowGroup(rows=rows))
    return tuple(found)


def is_plain(one: PastScenario) -> bool:
    """Return whether a result is a valid pass in which every run passed and the environment was left clean."""
    good = one.verdict == "pass" and one.environment == "clean" and not one.flaky
    return good and one.counts and all(run.verdict == "pass" for run in one.runs)


def _passes(rows: Sequence[ResultRow]) -> str:
    """Describe the number of collapsed passes, and how many of them are on other branches."""
    others = sum(bool(one.branch) for one in rows)
    return f"{len(rows)} passes" + (f" ({others} of them on other branches)" if others else "")


def result_link(one: PastScenario, *, here: str) -> str:
    """Return a relative link to a result on the page of its invocation."""
    return paths.relative(paths.invocation(one.invocation), here=here) + "#" + paths.anchor(one.scenario)


def _row(one: PastScenario, passed: str, *, here: str, branch: str) -> ResultRow:
    """Build the table row for one result. ``last_pass`` is the id of the last earlier passing run, or empty."""
    own = branch_words(one.subject)
    return ResultRow(
        when=minute(one.at),
        verdict=one.verdict,
        sentence=one.sentence,
        build=build_name(one.subject),
        time=_time(cell_of(one)),
        href=result_link(one, here=here),
        flaky=one.flaky,
        set_aside=not one.counts,
        simulated=one.simulated,
        runs=tuple(
            RunLink(number=run.number, verdict=run.verdict, href=paths.relative(paths.run(run.run), here=here))
            for run in sorted(sorted(one.runs, key=lambda run: run.verdict == "pass")[:RUNS_LINKED], key=lambda run: run.number)
        ),
        further=max(0, len(one.runs) - RUNS_LINKED),
        beside=_beside(one, passed, here=here),
        branch=own if branch and own != branch else "",
    )


def _last_passes(results: Sequence[PastScenario]) -> dict[str, str]:
    """Map each invocation to a run of the last earlier pass on the same branch, or to an empty string."""
    found: dict[str, str] = {}
    passed: dict[str, str] = {}
    for one in reversed(results):
        branch = branch_of(one.subject)
        found[one.invocation] = passed.get(branch, "")
        first = next((run.run for run in one.runs if run.verdict == "pass" and not run.invalidated), "")
        passed[branch] = first or passed.get(branch, "")
    return found


def _beside(one: PastScenario, passed: str, *, here: str) -> str:
    """Return a link that compares the result's first failed run with the run ``last_pass``.

    The link is empty if either run is missing or has an id that would need quoting in a URL.
    """
    failed = next((run.run for run in one.runs if run.verdict == "fail"), "")
    plain = all(name.isascii() and name.isalnum() for name in (failed, passed))
    return paths.relative(paths.COMPARE, here=here) + f"?before=run:{passed}&after=run:{failed}" if plain else ""


def _time(cell: Cell) -> str:
    """Format the measured time interval of a result, or return an empty string if it has none."""
    if cell.lo is None:
        return ""
    return say_time(cell.lo, cell.hi)


def repeats(results: Sequence[PastScenario]) -> str:
    """Describe how many results had several runs and how often those runs disagreed. Empty if none had several."""
    repeated = [one for one in results if one.counts and len(one.runs) > 1]
    if not repeated:
        return ""
    flaky = sum(one.flaky for one in repeated)
    runs = sum(len(one.runs) for one in repeated)
    mixed = sum({"pass", "fail"} <= {run.verdict for run in one.runs} for one in repeated)
    return (
        f"{counted(len(repeated), 'result')} had repeats, {counted(runs, 'run')} in total; in {mixed} of these results, runs "
        f"of the same build had different verdicts, and {flaky} passed as flaky"
    )
