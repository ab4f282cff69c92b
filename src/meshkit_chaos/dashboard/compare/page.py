"""The Compare page, which compares two invocations, two releases, or two runs with their charts.

``?before=`` and ``?after=`` name an invocation, ``release:NAME`` or ``run:ID``. Without them, the page compares the newest
build with the previous and the last passing build, and the newest release with the previous and the best release.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from meshkit_chaos.dashboard.compare.comparison_table import (
    CompareChoice,
    ComparisonTable,
    ResultAndRun,
    RunChart,
    build_invocation_choices,
    compare_invocations,
    compare_runs,
    drop_unchanged_rows,
    truncate_comparisons,
)
from meshkit_chaos.dashboard.compare.release_comparison import ReleaseResults, compare_releases, find_best_release
from meshkit_chaos.dashboard.data_sources import RECENT_INVOCATIONS, DataSources
from meshkit_chaos.dashboard.run.page import build_run_page
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.history.data_model import InvocationResults, PastInvocation
from meshkit_chaos.history.timeline import branch_of, in_commit_order
from meshkit_chaos.trends.display_formats import format_minute
from meshkit_chaos.trends.release_grouping import Release, group_releases

RELEASE_PREFIX: Final = "release:"
RUN_PREFIX: Final = "run:"
_SEARCHED_INVOCATIONS: Final = 365
"""The number of newest invocations that are searched for releases."""
_RESULTS_BUDGET: Final = 2000
"""The approximate number of results to read across all releases."""
_LEAST, _MOST = 5, 60


def render_compare_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str:
    """Render the Compare page as HTML, with the requested comparison or else the default comparisons.

    If a requested item does not exist, the page reports that.
    """
    invocations = sources.reader.newest(RECENT_INVOCATIONS)
    builds, known = _committed_builds(sources, invocations), _load_releases(sources)
    before, after = parameters.get("before", ""), parameters.get("after", "")
    comparisons = (
        _requested_comparison(sources, page_path, before, after, known)
        if before and after
        else _default_comparisons(sources, page_path, builds, known)
    )
    if not (before and after) and invocations:  # preselect what is shown
        other = _find_previous_build(_on_newest_branch(builds)) or builds[-1]
        before, after = other.invocation, builds[0].invocation
    release_choices = tuple(
        CompareChoice(
            value=RELEASE_PREFIX + one.name,
            text=f"release {one.name}",
            before=before == RELEASE_PREFIX + one.name,
            after=after == RELEASE_PREFIX + one.name,
        )
        for one in known
    )
    return sources.page(
        "compare.html.j2",
        page_path=page_path,
        title="Compare",
        comparisons=truncate_comparisons(comparisons),
        choices=(*release_choices, *build_invocation_choices(invocations, before=before, after=after)),
        served=sources.settings.served,
    )


def _committed_builds(sources: DataSources, invocations: Sequence[PastInvocation]) -> list[PastInvocation]:
    """Return the invocations without a developer's experiments, unless there are no others, with the newest commit first."""
    cells = sources.reader.cells([one.invocation for one in invocations])
    experiments = {cell.invocation for cell in cells if cell.is_experiment}
    return in_commit_order(
        [one for one in invocations if one.invocation not in experiments] or invocations, sources.is_ancestor
    )


def _default_comparisons(
    sources: DataSources, page_path: str, invocations: Sequence[PastInvocation], all_releases: Sequence[Release]
) -> tuple[ComparisonTable, ...]:
    """Build the tables that the Compare page shows by default.

    They compare the newest build with the previous and the last passing build on its branch, and the newest release with
    earlier releases.
    """
    newest, on_branch = invocations[0] if invocations else None, _on_newest_branch(invocations)
    previous = _find_previous_build(on_branch)
    first = compare_invocations(
        "The newest build and the previous build", *_load_pair(sources, previous, newest), page_path=page_path
    )
    return (
        first,
        *_compare_with_last_pass(sources, page_path, on_branch, shown=previous),
        *_compare_newest_release(sources, page_path, all_releases),
    )


def _on_newest_branch(invocations: Sequence[PastInvocation]) -> list[PastInvocation]:
    """Return the invocations that are on the same branch as the newest one, which comes first."""
    return [one for one in invocations if branch_of(one) == branch_of(invocations[0])]


def _find_previous_build(on_branch: Sequence[PastInvocation]) -> PastInvocation | None:
    """Return the newest earlier invocation on the branch that tested a different build than the newest one."""
    return next((one for one in on_branch if one.subject != on_branch[0].subject), None)


def _load_pair(
    sources: DataSources, before: PastInvocation | None, after: PastInvocation | None
) -> tuple[InvocationResults | None, InvocationResults | None]:
    """Load the results of two invocations. An invocation that is missing gives None."""
    old, new = (sources.reader.invocation(one.invocation) if one is not None else None for one in (before, after))
    return old, new


def _compare_with_last_pass(
    sources: DataSources, page_path: str, invocations: Sequence[PastInvocation], *, shown: PastInvocation | None
) -> tuple[ComparisonTable, ...]:
    """Build the table that compares the newest nightly run with the last one that passed.

    The table has only an explanatory sentence if the newest run passed, none passed, or the last pass is the invocation
    ``shown``, which the page already compares.
    """
    title = "The newest nightly run and the last one that passed"
    if not invocations:
        return ()
    if invocations[0].verdict == "pass":
        return (
            ComparisonTable(
                title=title,
                sentence=f"the newest nightly run, {format_minute(invocations[0].at)}, passed, so there is nothing to compare",
            ),
        )
    good = next((one for one in invocations if one.verdict == "pass"), None)
    if good is None:
        branch = branch_of(invocations[0])
        suffix = f" of {branch}" if branch else ""
        return (ComparisonTable(title=title, sentence=f"none of the newest {len(invocations)} invocations{suffix} passed"),)
    if shown is not None and good.invocation == shown.invocation:
        return (ComparisonTable(title=title, sentence="the last passing run is the previous build, which is compared above"),)
    return (drop_unchanged_rows(compare_invocations(title, *_load_pair(sources, good, invocations[0]), page_path=page_path)),)


def _compare_newest_release(
    sources: DataSources, page_path: str, all_releases: Sequence[Release]
) -> tuple[ComparisonTable, ...]:
    """Compare the newest release with the previous release, and with the best earlier release if that differs."""
    title = "The newest release and the previous release"
    if len(all_releases) < 2:
        return (ComparisonTable(title=title, sentence="there are fewer than two releases to compare"),)
    loaded = _load_release_results(sources, all_releases)
    comparisons = [drop_unchanged_rows(compare_releases(title, loaded[1], loaded[0], page_path=page_path))]
    best = find_best_release(loaded[1:])
    if best is not None and best is not loaded[1]:
        best_title = "The newest release and the best one"
        comparisons.append(
            drop_unchanged_rows(compare_releases(best_title, best, loaded[0], page_path=page_path, pool_size=len(loaded) - 1))
        )
    return tuple(comparisons)


def _requested_comparison(
    sources: DataSources, page_path: str, before: str, after: str, all_releases: Sequence[Release]
) -> tuple[ComparisonTable, ...]:
    """Compare the two releases, runs or invocations that ``before`` and ``after`` name."""
    if before.startswith(RELEASE_PREFIX) and after.startswith(RELEASE_PREFIX):
        found = [next((one for one in all_releases if RELEASE_PREFIX + one.name == name), None) for name in (before, after)]
        old, new = found
        if old is None or new is None:
            return (ComparisonTable(title="Two releases", sentence="at least one of them was not found"),)
        return (compare_releases("Two releases", *_load_release_results(sources, (old, new)), page_path=page_path),)
    if before.startswith(RUN_PREFIX) and after.startswith(RUN_PREFIX):
        return (_compare_runs_by_id(sources, page_path, before.removeprefix(RUN_PREFIX), after.removeprefix(RUN_PREFIX)),)
    loaded = [sources.reader.invocation(name) for name in (before, after)]
    return (compare_invocations("Two invocations", loaded[0], loaded[1], page_path=page_path),)


def _compare_runs_by_id(sources: DataSources, page_path: str, before: str, after: str) -> ComparisonTable:
    """Compare two runs, including their charts, or return a note if either does not exist."""
    first, second = _find_run(sources, before), _find_run(sources, after)
    if first is None or second is None:
        return ComparisonTable(title="Two runs", sentence="at least one of them was not found")
    return compare_runs(
        first, second, tuple(_load_run_chart(sources, page_path, one) for one in (first, second)), page_path=page_path
    )


def _find_run(sources: DataSources, run: str) -> ResultAndRun | None:
    """Return the run with this id together with its scenario result, or None if it does not exist."""
    invocation = sources.reader.invocation_of_run(run)
    found = sources.reader.invocation(invocation) if invocation is not None else None
    results = found[1] if found is not None else ()
    return next(((result, one) for result in results for one in result.runs if one.run == run), None)


def _load_run_chart(sources: DataSources, page_path: str, entry: ResultAndRun) -> RunChart:
    """Open the evidence of a run and build its chart for the comparison."""
    result, run = entry
    with sources.opened(result.invocation) as (results, missing):
        page = build_run_page(result, run, results, page_path=page_path, missing=missing)
    return RunChart(
        name=f"{page.title}, {page.when}",
        href=page_url_paths.relative(page_url_paths.run_page(run.run), page_path=page_path),
        verdict=run.verdict,
        view=page.view,
        missing=page.missing,
    )


def _load_releases(sources: DataSources) -> tuple[Release, ...]:
    """Load the recent invocations and group them into releases."""
    invocations = sources.reader.newest(_SEARCHED_INVOCATIONS)
    return group_releases(invocations, key=sources.release_key(invocations))


def _load_release_results(sources: DataSources, selected: Sequence[Release]) -> list[ReleaseResults]:
    """Load the newest results of each release. The fewer scenarios there are, the more invocations are read."""
    per_release = max(_LEAST, min(_MOST, _RESULTS_BUDGET // max(1, len(selected) * len(sources.reader.known()))))
    names = [[one.invocation for one in release.invocations[:per_release]] for release in selected]
    cells = sources.reader.cells([name for ids in names for name in ids])
    return [
        ReleaseResults(release=release, cells=tuple(cell for cell in cells if cell.invocation in ids))
        for release, ids in zip(selected, map(frozenset, names), strict=True)
    ]
