"""Builds the tables that compare two invocations or two runs, objective by objective."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.history.data_model import InvocationResults, PastInvocation, PastRun, PastScenario
from meshkit_chaos.history.result_comparison import INVALIDATED_NOTE, ObjectiveDifference, compare_results
from meshkit_chaos.history.result_comparison import ComparisonSide as Side
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.report.html_view_models import RunView
from meshkit_chaos.text_formatting import format_measured_time
from meshkit_chaos.trends.display_formats import format_build_name, format_minute

ResultAndRun = tuple[PastScenario, PastRun]

MAX_ROWS_BYTES: Final = 225_000
"""The maximum size of all rows on a page, so that the page stays below 300 kB."""
_ROW_BYTES: Final = 590
"""The approximate size of a row, excluding the names in it."""


class ComparisonSide(Struct, frozen=True, kw_only=True):
    """The "before" or "after" side of a row on the dashboard's Compare page: a verdict, a recovery time and a remark.

    If ``verdict`` is None, the side summarizes several results and ``more`` holds their failure rate. Otherwise ``more`` is a
    remark on the verdict, for example that it does not count.
    """

    verdict: VerdictName | None
    took: str
    more: str = ""


class CompareRow(Struct, frozen=True, kw_only=True):
    """A row that compares one objective before and after. ``objective`` is empty for a row about a whole scenario."""

    scenario: str
    href: str
    objective: str
    before: ComparisonSide | None
    after: ComparisonSide | None
    difference: str
    changed: bool


class CompareChoice(Struct, frozen=True, kw_only=True):
    """An option in the Compare form. ``before`` and ``after`` indicate in which list it is selected."""

    value: str
    text: str
    before: bool
    after: bool


class RunChart(Struct, frozen=True, kw_only=True):
    """One of two compared runs, with its chart. If the evidence is unavailable, ``missing`` gives the reason."""

    name: str
    href: str
    verdict: VerdictName
    view: RunView | None
    missing: str


class ComparisonTable(Struct, frozen=True, kw_only=True):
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
    drawings: tuple[RunChart, ...] = ()


def compare_invocations(
    title: str, before: InvocationResults | None, after: InvocationResults | None, *, page_path: str
) -> ComparisonTable:
    """Compare every scenario of two invocations. None stands for an invocation that does not exist."""
    compared = compare_results(before[1], after[1]) if before is not None and after is not None else ()
    rows = tuple(_build_row(one, page_path=page_path) for one in compared)
    changed = sum(row.changed for row in rows)
    return ComparisonTable(
        title=title,
        sentence=f"{changed} of {len(rows)} lines differ" if rows else "there are fewer than two invocations to compare",
        before=_format_heading(before),
        after=_format_heading(after),
        before_href=_link_to_invocation(before, page_path=page_path),
        after_href=_link_to_invocation(after, page_path=page_path),
        rows=rows,
    )


def compare_runs(before: ResultAndRun, after: ResultAndRun, charts: tuple[RunChart, ...], *, page_path: str) -> ComparisonTable:
    """Compare two runs objective by objective. Runs of different scenarios have no row in common."""
    compared = compare_results(
        *([structs.replace(result, runs=(run,), verdict=run.verdict)] for result, run in (before, after))
    )
    rows = tuple(_build_row(_with_run_verdicts(one, before, after), page_path=page_path) for one in compared)
    changed = sum(row.changed for row in rows)
    return ComparisonTable(
        title="Two runs",
        sentence=f"{changed} of {len(rows)} lines differ",
        before=_format_run_name(before),
        after=_format_run_name(after),
        before_href=page_url_paths.relative(page_url_paths.run_page(before[1].run), page_path=page_path),
        after_href=page_url_paths.relative(page_url_paths.run_page(after[1].run), page_path=page_path),
        rows=rows,
        drawings=charts,
    )


def drop_unchanged_rows(table: ComparisonTable) -> ComparisonTable:
    """Return the comparison without its unchanged rows, recording how many were dropped."""
    rows = tuple(row for row in table.rows if row.changed)
    return structs.replace(table, rows=rows, alike=len(table.rows) - len(rows))


def truncate_comparisons(comparisons: Sequence[ComparisonTable]) -> tuple[ComparisonTable, ...]:
    """Truncate the comparisons to fit on one page, keeping changed rows first and noting how many rows are shown."""
    max_bytes = MAX_ROWS_BYTES // max(1, len(comparisons))
    return tuple(_truncate_rows(one, max_bytes) for one in comparisons)


def _truncate_rows(table: ComparisonTable, max_bytes: int) -> ComparisonTable:
    """Keep as many rows of a comparison as fit into ``max_bytes``, changed rows first."""
    rows = sorted(table.rows, key=lambda row: not row.changed)
    totals = accumulate(_ROW_BYTES + 6 * len(row.scenario) + len(row.href) + 6 * len(row.objective) for row in rows)
    shown = sum(total <= max_bytes for total in totals)
    if shown == len(rows):
        return table
    return structs.replace(
        table, rows=tuple(rows[:shown]), sentence=f"{table.sentence}; {shown} are shown, with the differences first"
    )


def _with_run_verdicts(diff: ObjectiveDifference, before: ResultAndRun, after: ResultAndRun) -> ObjectiveDifference:
    """Return the comparison of one objective with the verdicts that it had in the two compared runs.

    They replace the verdicts of the whole scenario results, which may cover several runs.
    """
    if not diff.objective:
        return diff
    sides = []
    for side, (_, run) in ((diff.before, before), (diff.after, after)):
        run_verdict = next((objective.verdict for objective in run.objectives if objective.name == diff.objective), None)
        sides.append(
            structs.replace(side, verdict=run_verdict, note=run.invalidated and INVALIDATED_NOTE)
            if side and run_verdict
            else side
        )
    changed = sides[0] is not None and sides[1] is not None and sides[0].verdict != sides[1].verdict
    became = f"{sides[0].verdict} became {sides[1].verdict}" if changed and sides[0] and sides[1] else ""
    times = [part for part in diff.difference.split(", ") if part and "became" not in part]
    return structs.replace(diff, before=sides[0], after=sides[1], difference=", ".join([*([became] if became else []), *times]))


def _build_row(diff: ObjectiveDifference, *, page_path: str) -> CompareRow:
    """Build the table row for the difference in one objective."""
    return CompareRow(
        scenario=diff.scenario,
        href=page_url_paths.relative(page_url_paths.scenario_page(diff.scenario), page_path=page_path),
        objective=diff.objective,
        before=_format_side(diff.before),
        after=_format_side(diff.after),
        difference=diff.difference,
        changed=bool(diff.difference) and diff.difference != "the times overlap",
    )


def format_invocation_name(invocation: PastInvocation) -> str:
    """Format an invocation as its start time and build name."""
    return f"{format_minute(invocation.at)} {format_build_name(invocation.subject)}".rstrip()


def _format_heading(results: InvocationResults | None) -> str:
    """Format the start time and build of an invocation, or return an empty string for None."""
    return "" if results is None else format_invocation_name(results[0])


def _format_run_name(entry: ResultAndRun) -> str:
    """Format a run as its start time, build name and run number."""
    result, run = entry
    return f"{format_minute(result.at)} {format_build_name(result.subject)}, run {run.number}"


def _link_to_invocation(results: InvocationResults | None, *, page_path: str) -> str:
    """Return a relative link to the page of an invocation, or an empty string for None."""
    return (
        ""
        if results is None
        else page_url_paths.relative(page_url_paths.invocation_page(results[0].invocation), page_path=page_path)
    )


def _format_side(side: Side | None) -> ComparisonSide | None:
    """Convert the "before" or "after" side of an objective's comparison to the verdict, time and remark to display."""
    if side is None:
        return None
    took = format_measured_time(side.lo, side.hi) if side.lo is not None else ""
    return ComparisonSide(verdict=side.verdict, took=took, more=side.note)


def build_invocation_choices(invocations: Sequence[PastInvocation], *, before: str, after: str) -> tuple[CompareChoice, ...]:
    """Return the Compare form's options for the invocations, with ``before`` and ``after`` selected."""
    return tuple(
        CompareChoice(
            value=one.invocation,
            text=format_invocation_name(one),
            before=one.invocation == before,
            after=one.invocation == after,
        )
        for one in invocations
    )
