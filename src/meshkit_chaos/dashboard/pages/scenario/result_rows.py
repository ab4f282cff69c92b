"""Builds the table of a scenario's results.

Long series of plain passes are collapsed so that problems stand out.
"""

from collections.abc import Sequence
from itertools import groupby
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.formatting import format_count, format_list, format_measured_time
from meshkit_chaos.dashboard import urls
from meshkit_chaos.history.model import PastScenario, ResultCell
from meshkit_chaos.history.timeline import branch_of
from meshkit_chaos.history.trends.formats import format_branch_name, format_build_name, format_day, format_minute
from meshkit_chaos.history.views.cells import summarise_as_cell
from meshkit_chaos.history.views.clusters import prefix_with_cluster
from meshkit_chaos.verdict.model import VerdictName

MAX_RUN_LINKS: Final = 4
"""The number of runs per result that get their own link, failed runs first.

The invocation's page lists all runs.
"""
MIN_COLLAPSED: Final = 4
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


def build_result_rows(results: Sequence[PastScenario], *, page_path: str, branch: str = "") -> tuple[RowGroup, ...]:
    """Build the table rows for a scenario's results, collapsing long series of plain passes.

    ``results`` are sorted newest first and include those marked invalid. ``branch`` is the page's branch, and rows from other
    branches name their own.
    """
    groups: list[RowGroup] = []
    passed = _find_last_passes(results)
    for plain, group in groupby(results, key=is_plain_pass):
        members = list(group)
        rows = tuple(_build_row(one, passed.get(one.invocation, ""), page_path=page_path, branch=branch) for one in members)
        if plain and len(members) >= MIN_COLLAPSED:
            groups.append(
                RowGroup(
                    rows=rows, folded=f"{_describe_passes(rows)}, {format_day(members[-1].at)} to {format_day(members[0].at)}"
                )
            )
        elif groups and not groups[-1].folded:
            groups[-1] = RowGroup(rows=(*groups[-1].rows, *rows))
        else:
            groups.append(RowGroup(rows=rows))
    return tuple(groups)


def is_plain_pass(result: PastScenario) -> bool:
    """Return whether a result is a valid pass in which every run passed and the environment was left clean."""
    good = result.verdict == "pass" and result.environment == "clean" and not result.flaky
    return good and result.counts and all(run.verdict == "pass" for run in result.runs)


def _describe_passes(rows: Sequence[ResultRow]) -> str:
    """Describe the number of collapsed passes, and how many of them are on other branches."""
    others = sum(bool(one.branch) for one in rows)
    return f"{len(rows)} passes" + (f" ({others} of them on other branches)" if others else "")


def link_to_result(result: PastScenario, *, page_path: str) -> str:
    """Return a relative link to a result on the page of its invocation."""
    return (
        urls.relative(urls.invocation_page(result.invocation), page_path=page_path)
        + "#"
        + urls.scenario_anchor(result.scenario)
    )


def _build_row(result: PastScenario, last_pass: str, *, page_path: str, branch: str) -> ResultRow:
    """Build the table row for one result. ``last_pass`` is the id of the last earlier passing run, or empty."""
    result_branch = format_branch_name(result.subject)
    return ResultRow(
        when=format_minute(result.at),
        verdict=result.verdict,
        sentence=_describe_result(result),
        build=format_build_name(result.subject),
        time=_format_measured_time(summarise_as_cell(result)),
        href=link_to_result(result, page_path=page_path),
        flaky=result.flaky,
        set_aside=not result.counts,
        simulated=result.simulated,
        runs=tuple(
            RunLink(
                number=run.number,
                verdict=run.verdict,
                href=urls.relative(urls.run_page(run.run), page_path=page_path),
            )
            for run in sorted(
                sorted(result.runs, key=lambda run: run.verdict == "pass")[:MAX_RUN_LINKS], key=lambda run: run.number
            )
        ),
        further=max(0, len(result.runs) - MAX_RUN_LINKS),
        beside=_link_to_comparison(result, last_pass, page_path=page_path),
        branch=result_branch if branch and result_branch != branch else "",
    )


def _describe_result(result: PastScenario) -> str:
    """Describe a result with its faults and missed objectives, because an export may have no other page for it."""
    faults = dict.fromkeys(fault for run in result.runs for fault in run.faults)
    missed = dict.fromkeys(objective.name for run in result.runs for objective in run.objectives if objective.verdict == "fail")
    unnamed, experiment = [name for name in missed if name not in result.sentence], result.context.describe_experiment()
    notes = (
        faults and f"faults: {format_list(faults)}",
        unnamed and f"missed: {format_list(unnamed)}",
        experiment and f"with {experiment}",
    )
    return prefix_with_cluster(result, "; ".join(str(part) for part in (result.sentence, *notes) if part))


def _find_last_passes(results: Sequence[PastScenario]) -> dict[str, str]:
    """Map each invocation id to the id of the last passing run before it on the same branch, or to "" if there is none."""
    found: dict[str, str] = {}
    passed: dict[str, str] = {}
    for result in reversed(results):
        branch = branch_of(result)
        found[result.invocation] = passed.get(branch, "")
        first = next((run.run for run in result.runs if run.verdict == "pass" and not run.invalidated), "")
        passed[branch] = first or passed.get(branch, "")
    return found


def _link_to_comparison(result: PastScenario, last_pass: str, *, page_path: str) -> str:
    """Return a link that compares the result's first failed run with the run ``last_pass``.

    The link is empty if either run is missing or has an id that would need quoting in a URL.
    """
    failed = next((run.run for run in result.runs if run.verdict == "fail"), "")
    url_safe = all(name.isascii() and name.isalnum() for name in (failed, last_pass))
    return urls.relative(urls.COMPARE, page_path=page_path) + f"?before=run:{last_pass}&after=run:{failed}" if url_safe else ""


def _format_measured_time(cell: ResultCell) -> str:
    """Format the measured time interval of a result, or return an empty string if it has none."""
    if cell.lo is None:
        return ""
    return format_measured_time(cell.lo, cell.hi)


def describe_repeats(results: Sequence[PastScenario]) -> str:
    """Describe how many results had several runs and how often those runs disagreed. Empty if none had several."""
    repeated = [one for one in results if one.counts and len(one.runs) > 1]
    if not repeated:
        return ""
    flaky = sum(one.flaky for one in repeated)
    runs = sum(len(one.runs) for one in repeated)
    mixed = sum({"pass", "fail"} <= {run.verdict for run in one.runs} for one in repeated)
    return (
        f"{format_count(len(repeated), 'result')} had repeats, {format_count(runs, 'run')} in total; in {mixed} of these "
        "results, runs "
        f"of the same build had different verdicts, and {flaky} passed as flaky"
    )
