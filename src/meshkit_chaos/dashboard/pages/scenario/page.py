"""The page of a scenario, and the additional pages that list its older results.

Each page of older results ends at a timestamp, in nanoseconds since the epoch. Results with the same timestamp stay on one
page.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.answers import answer_branches
from meshkit_chaos.dashboard.notices import load_deliveries
from meshkit_chaos.dashboard.pages.gate_log import branch_of_entry
from meshkit_chaos.dashboard.pages.scenario.view_model import ScenarioContext, ScenarioPage, build_scenario_page
from meshkit_chaos.dashboard.pages.scenario.whole_history import WholeHistory, build_whole_history
from meshkit_chaos.dashboard.row_details import load_row_details
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.history.in_memory import newest_of_each
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.timeline import branch_of, short_branch
from meshkit_chaos.history.trends.changes import SCENARIO_RESULTS
from meshkit_chaos.history.trends.formats import format_minute, format_time_suffix, short_subject_name
from meshkit_chaos.history.views.cells import summarise_as_cell
from meshkit_chaos.history.views.clusters import with_failing_cluster
from meshkit_chaos.history.views.renames import current_ids, without_renames
from meshkit_chaos.verdict.model import VerdictName

OLDER_PER_PAGE: Final = 200
"""The number of results on each page of older results."""


def render_scenario_page(sources: DataSources, page_path: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page of the scenario ``name`` as HTML, or return None if it has no results."""
    del parameters
    query = ResultQuery(scenarios=(name,), newest=SCENARIO_RESULTS, invalidated=True)
    results = sources.reader.results(query)
    if not results:
        return None
    context, table = load_scenario_context(sources, name, results), results
    if any(branch_of(result) != context.branch for result in results):
        both = {result.invocation: result for result in (*results, *sources.results_on(context.branch, query))}
        results = newest_of_each(both.values(), None)
    on_branch = [result for result in results if branch_of(result) == context.branch]
    hidden = [result for result in with_failing_cluster(sources.reader, on_branch) if result not in results]
    view = build_scenario_page(newest_of_each((*results, *hidden), None), table=table, page_path=page_path, context=context)
    rows = [(answer, row) for answer in answer_branches(sources) if (row := answer.row_of(view.scenario))]
    older_href = link_to_older_results(table, page_size=SCENARIO_RESULTS, page_path=page_path)
    is_partial = bool(older_href) or any(section.note for section in view.drawings)
    values = {
        "scenario": view,
        "older": older_href,
        "whole": _load_whole_history(sources, view) if is_partial else None,
        "answers": [(answer, row, load_row_details(sources, answer, row)) for answer, row in rows],
        "distrust": sources.log_warning(),
    }
    return sources.page("scenario.html.j2", page_path=page_path, title=view.title, **values)


def _load_whole_history(sources: DataSources, view: ScenarioPage) -> WholeHistory | None:
    """Chart all runs of a scenario on its page's branch, including those under its former ids."""
    former = [old for old, now in current_ids(without_renames(sources.reader).known()).items() if now == view.scenario]
    return build_whole_history(sources.daily_totals((view.scenario, *former), view.branch_label))


def load_scenario_context(sources: DataSources, name: str, results: Sequence[PastScenario]) -> ScenarioContext:
    """Choose the page's branch, which is the first protected one that has run the scenario, and load the related events."""
    newest = ResultQuery(scenarios=(name,), newest=1, invalidated=True)
    protected = (branch for branch in sources.builds().branches if sources.results_on(branch, newest))
    branch = next(protected, branch_of(results[0]))
    return ScenarioContext(
        branch=branch,
        now=sources.clock.wall_ns(),
        fresh=sources.max_age(),
        deliveries=tuple(delivery for delivery in load_deliveries(sources) if _is_on(branch, delivery.action.branch)),
        overrides=tuple(entry for entry in sources.overrides().entries if _is_on(branch, entry.subject.get("branch"))),
        entries=tuple(entry for entry in sources.log_entries() if _is_on(branch, branch_of_entry(entry))),
        policy=sources.settings.policy,
        compare=sources.settings.compare,
        is_ancestor=sources.is_ancestor,
    )


def _is_on(branch: str, label: str | None) -> bool:
    """An event that names no branch may belong to any."""
    return not label or short_branch(label) == branch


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
    return urls.relative(urls.older_results_page(shown[-1].scenario, shown[-1].at + 1), page_path=page_path)


def render_older_results_page(sources: DataSources, page_path: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page with this file name in the ``older`` directory, or return None if there is none."""
    del parameters
    parsed = urls.parse_older_results_name(name)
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
        href=urls.relative(urls.scenario_page(scenario), page_path=page_path),
        rows=tuple(_build_row(one, page_path=page_path) for one in shown),
        older=urls.relative(urls.older_results_page(scenario, following), page_path=page_path) if following is not None else "",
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
        href=urls.relative(urls.invocation_page(result.invocation), page_path=page_path)
        + "#"
        + urls.scenario_anchor(result.scenario),
        verdict=result.verdict,
        flaky=result.flaky,
        set_aside=not result.counts,
        subject=short_subject_name(result.subject),
        sentence=result.sentence + format_time_suffix(summarise_as_cell(result)),
    )
