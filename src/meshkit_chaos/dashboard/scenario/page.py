"""The page of a scenario, and the additional pages that list its older results.

Each page of older results ends at a timestamp, in nanoseconds since the epoch. Results with the same timestamp stay on one
page.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.data_sources import RECENT_DELIVERIES, DataSources
from meshkit_chaos.dashboard.scenario.view_model import ScenarioContext, ScenarioPage, build_scenario_page
from meshkit_chaos.dashboard.scenario.whole_history import WholeHistory, build_whole_history
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.history.data_model import PastScenario, ResultQuery
from meshkit_chaos.history.overview_table_cells import summarise_as_cell
from meshkit_chaos.history.result_grouping_by_cluster import with_failing_cluster
from meshkit_chaos.history.scenario_renames import current_ids, without_renames
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.trends.display_formats import format_minute, format_time_suffix, short_subject_name
from meshkit_chaos.trends.suspect_builds import SCENARIO_RESULTS

OLDER_PER_PAGE: Final = 200
"""The number of results on each page of older results."""


def render_scenario_page(sources: DataSources, page_path: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page of the scenario ``name`` as HTML, or return None if it has no results."""
    del parameters
    results = sources.reader.results(ResultQuery(scenarios=(name,), newest=SCENARIO_RESULTS, invalidated=True))
    if not results:
        return None
    view = build_scenario_page(
        with_failing_cluster(sources.reader, results), page_path=page_path, context=load_scenario_context(sources)
    )
    older_href = link_to_older_results(results, page_size=SCENARIO_RESULTS, page_path=page_path)
    served = sources.settings.served
    is_partial = bool(older_href) or any(section.note for section in view.drawings)
    values = {
        "scenario": view,
        "older": older_href,
        "whole": _load_whole_history(sources, view) if is_partial else None,
        "room": SCENARIO_RESULTS,
        "served": served,
        "distrust": sources.log_warning(),
    }
    return sources.page("scenario.html.j2", page_path=page_path, title=view.title, **values)


def _load_whole_history(sources: DataSources, view: ScenarioPage) -> WholeHistory | None:
    """Chart all runs of a scenario on its page's branch, including those under its former ids."""
    former = [old for old, now in current_ids(without_renames(sources.reader).known()).items() if now == view.scenario]
    return build_whole_history(sources.daily_totals((view.scenario, *former), view.branch_label))


def load_scenario_context(sources: DataSources) -> ScenarioContext:
    """Load the data that every scenario page needs besides the scenario's own results."""
    return ScenarioContext(
        now=sources.clock.wall_ns(),
        fresh=sources.max_age(),
        deliveries=sources.deliveries(RECENT_DELIVERIES),
        overrides=sources.gate_files.overrides().entries,
        entries=sources.log_entries(),
        policy=sources.settings.policy,
        compare=sources.settings.compare,
        is_ancestor=sources.is_ancestor,
    )


class OlderResultRow(Struct, frozen=True, kw_only=True):
    """A table row for one result on a page of a scenario's older results."""

    when: str
    href: str
    verdict: VerdictName
    flaky: bool
    set_aside: bool
    subject: str
    sentence: str


class OlderResultsPage(Struct, frozen=True, kw_only=True):
    """The template values for a page of older results. ``older`` links to the next page, and is empty on the last."""

    scenario: str
    title: str
    href: str
    rows: tuple[OlderResultRow, ...]
    older: str


def link_to_older_results(shown: Sequence[PastScenario], *, page_size: int, page_path: str) -> str:
    """Return the link to results older than those ``shown`` (newest first). Empty if the page is not full.

    The last result may appear on both pages, because other results may have the same timestamp.
    """
    if len(shown) < page_size:
        return ""
    return page_url_paths.relative(page_url_paths.older_results_page(shown[-1].scenario, shown[-1].at + 1), page_path=page_path)


def render_older_results_page(sources: DataSources, page_path: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page with this file name in the ``older`` directory, or return None if there is none."""
    del parameters
    parsed = page_url_paths.parse_older_results_name(name)
    if parsed is None:
        return None
    scenario, before = parsed
    found = sources.reader.results(
        ResultQuery(scenarios=(scenario,), before=before, newest=OLDER_PER_PAGE + 1, invalidated=True)
    )
    if not found:
        return None
    shown, following = _split_page(found)
    page = OlderResultsPage(
        scenario=scenario,
        title=found[0].title or scenario,
        href=page_url_paths.relative(page_url_paths.scenario_page(scenario), page_path=page_path),
        rows=tuple(_build_row(one, page_path=page_path) for one in shown),
        older=page_url_paths.relative(page_url_paths.older_results_page(scenario, following), page_path=page_path)
        if following is not None
        else "",
    )
    title = f"{page.title}, older results"
    return sources.page("older.html.j2", page_path=page_path, title=title, older=page)


def _split_page(results: Sequence[PastScenario]) -> tuple[Sequence[PastScenario], int | None]:
    """Return the results that fit on one page, and the timestamp for the next page, or None on the last page.

    Results with the same timestamp are kept together where possible.
    """
    if len(results) <= OLDER_PER_PAGE:
        return results, None
    boundary = results[-1].at
    shown = [one for one in results if one.at > boundary]
    return (shown, boundary + 1) if shown else (results, boundary)


def _build_row(result: PastScenario, *, page_path: str) -> OlderResultRow:
    """Build the table row for one older result."""
    return OlderResultRow(
        when=format_minute(result.at),
        href=page_url_paths.relative(page_url_paths.invocation_page(result.invocation), page_path=page_path)
        + "#"
        + page_url_paths.scenario_anchor(result.scenario),
        verdict=result.verdict,
        flaky=result.flaky,
        set_aside=not result.counts,
        subject=short_subject_name(result.subject),
        sentence=result.sentence + format_time_suffix(summarise_as_cell(result)),
    )
