"""Builds the tables that compare two invocations or two runs, objective by objective."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import build_name, minute
from meshkit_chaos.history.comparing import SET_ASIDE, ObjectiveDifference, Side, compare
from meshkit_chaos.history.model import InvocationResults, PastInvocation, PastRun, PastScenario
from meshkit_chaos.judge.phrases import say_time
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.view import RunView

ResultOfRun = tuple[PastScenario, PastRun]

ROWS_BYTES: Final = 225_000
"""The maximum size of all rows on a page, so that the page stays below 300 kB."""
_ROW_BYTES: Final = 590
"""The approximate size of a row, excluding the names in it."""


class SideView(Struct, frozen=True, kw_only=True):
    """The "before" or "after" side of a comparison row: a verdict, a time and a note.

    If ``verdict`` is None, the side summarizes several results and ``more`` holds their failure rate. Otherwise ``more`` is a
    note on the verdict, for example that it does not count.
    """

    verdict: VerdictName | None
    took: str
    more: str = ""


class CompareRow(Struct, frozen=True, kw_only=True):
    """A row that compares one objective before and after. ``objective`` is empty for a row about a whole scenario."""

    scenario: str
    href: str
    objective: str
    before: SideView | None
    after: SideView | None
    difference: str
    changed: bool


class CompareChoice(Struct, frozen=True, kw_only=True):
    """An option in the Compare form. ``before`` and ``after`` indicate in which list it is selected."""

    value: str
    text: str
    before: bool
    after: bool


class RunDrawing(Struct, frozen=True, kw_only=True):
    """One of two compared runs, with its chart. If the evidence is unavailable, ``missing`` gives the reason."""

    name: str
    href: str
    verdict: VerdictName
    view: RunView | None
    missing: str


class SideBySide(Struct, frozen=True, kw_only=True):
    """A side-by-side comparison of two invocations, releases or runs.

    ``alike`` is the number of unchanged rows that were omitted. ``drawings`` is set only when two runs are compared.
    """

    title: str
    sentence: str
    before: str = ""
    after: str = ""
    before_href: str = ""
    after_href: str = ""
    rows: tuple[CompareRow, ...] = ()
    alike: int = 0
    drawings: tuple[RunDrawing, ...] = ()


def invocations_compared(
    title: str, before: InvocationResults | None, after: InvocationResults | None, *, here: str
) -> SideBySide:
    """Compare every scenario of two invocations. None stands for an invocation that does not exist."""
    compared = compare(before[1], after[1]) if before is not None and after is not None else ()
    rows = tuple(_row(one, here=here) for one in compared)
    changed = sum(row.changed for row in rows)
    return SideBySide(
        title=title,
        sentence=f"{changed} of {len(rows)} lines differ" if rows else "there are fewer than two invocations to compare",
        before=_name(before),
        after=_name(after),
        before_href=_href(before, here=here),
        after_href=_href(after, here=here),
        rows=rows,
    )


def runs_compared(before: ResultOfRun, after: ResultOfRun, drawings: tuple[RunDrawing, ...], *, here: str) -> SideBySide:
    """Compare two runs objective by objective. Runs of different scenarios have no row in common."""
    compared = compare(*([structs.replace(result, runs=(run,), verdict=run.verdict)] for result, run in (before, after)))
    rows = tuple(_row(_of_run(one, before, after), here=here) for one in compared)
    changed = sum(row.changed for row in rows)
    return SideBySide(
        title="Two runs",
        sentence=f"{changed} of {len(rows)} lines differ",
        before=_run_name(before),
        after=_run_name(after),
        before_href=paths.relative(paths.run(before[1].run), here=here),
        after_href=paths.relative(paths.run(after[1].run), here=here),
        rows=rows,
        drawings=drawings,
    )


def only_changed(compared: SideBySide) -> SideBySide:
    """Return the comparison without its unchanged rows, recording how many were dropped."""
    rows = tuple(row for row in compared.rows if row.changed)
    return structs.replace(compared, rows=rows, alike=len(compared.rows) - len(rows))


def shortened(comparisons: Sequence[SideBySide]) -> tuple[SideBySide, ...]:
    """Truncate the comparisons to fit on one page, keeping changed rows first and noting how many rows are shown."""
    room = ROWS_BYTES // max(1, len(comparisons))
    return tuple(_cut(one, room) for one in comparisons)


def _cut(compared: SideBySide, room: int) -> SideBySide:
    """Keep as many rows of a comparison as fit into ``max_bytes``, changed rows first."""
    rows = sorted(compared.rows, key=lambda row: not row.changed)
    weights = accumulate(_ROW_BYTES + 6 * len(row.scenario) + len(row.href) + 6 * len(row.objective) for row in rows)
    shown = sum(weight <= room for weight in weights)
    if shown == len(rows):
        return compared
    return structs.replace(
        compared, rows=tuple(rows[:shown]), sentence=f"{compared.sentence}; {shown} are shown, with the differences first"
    )


def _of_run(one: ObjectiveDifference, before: ResultOfRun, after: ResultOfRun) -> ObjectiveDifference:
    """Return the difference with the verdicts of the two runs, instead of the verdicts of their whole results."""
    if not one.objective:
        return one
    sides = []
    for side, (_, run) in ((one.before, before), (one.after, after)):
        own = next((objective.verdict for objective in run.objectives if objective.name == one.objective), None)
        sides.append(structs.replace(side, verdict=own, note=run.invalidated and SET_ASIDE) if side and own else side)
    changed = sides[0] is not None and sides[1] is not None and sides[0].verdict != sides[1].verdict
    became = f"{sides[0].verdict} became {sides[1].verdict}" if changed and sides[0] and sides[1] else ""
    times = [part for part in one.difference.split(", ") if part and "became" not in part]
    return structs.replace(one, before=sides[0], after=sides[1], difference=", ".join([*([became] if became else []), *times]))


def _row(one: ObjectiveDifference, *, here: str) -> CompareRow:
    """Build the table row for the difference in one objective."""
    return CompareRow(
        scenario=one.scenario,
        href=paths.relative(paths.scenario(one.scenario), here=here),
        objective=one.objective,
        before=_side(one.before),
        after=_side(one.after),
        difference=one.difference,
        changed=bool(one.difference) and one.difference != "the times overlap",
    )


def invocation_name(one: PastInvocation) -> str:
    """Format an invocation as its start time and build name."""
    return f"{minute(one.at)} {build_name(one.subject)}".rstrip()


def _name(whole: InvocationResults | None) -> str:
    """Format the start time and build of an invocation, or return an empty string for None."""
    return "" if whole is None else invocation_name(whole[0])


def _run_name(one: ResultOfRun) -> str:
    """Format a run as its start time, build name and run number."""
    result, run = one
    return f"{minute(result.at)} {build_name(result.subject)}, run {run.number}"


def _href(whole: InvocationResults | None, *, here: str) -> str:
    """Return a relative link to the page of an invocation, or an empty string for None."""
    return "" if whole is None else paths.relative(paths.invocation(whole[0].invocation), here=here)


def _side(side: Side | None) -> SideView | None:
    """Convert one side of a difference into its displayed verdict, time and note."""
    if side is None:
        return None
    took = say_time(side.lo, side.hi) if side.lo is not None else ""
    return SideView(verdict=side.verdict, took=took, more=side.note)


def choices(held: Sequence[PastInvocation], *, before: str, after: str) -> tuple[CompareChoice, ...]:
    """Return the Compare form's options for the invocations, with ``before`` and ``after`` selected."""
    return tuple(
        CompareChoice(
            value=one.invocation,
            text=invocation_name(one),
            before=one.invocation == before,
            after=one.invocation == after,
        )
        for one in held
    )
