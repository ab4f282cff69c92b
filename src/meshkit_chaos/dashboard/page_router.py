"""Maps paths to the dashboard's pages.

The server renders one page at a time, and the export renders all of them.

A page that does not exist is None, never an empty page.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.dashboard.binaries.page import render_binaries_page
from meshkit_chaos.dashboard.compare.page import render_compare_page
from meshkit_chaos.dashboard.coverage.page import render_coverage_page
from meshkit_chaos.dashboard.data_sources import DataSources
from meshkit_chaos.dashboard.gate.page import render_gate_page
from meshkit_chaos.dashboard.invocation.page import render_invocation_page, render_loaded_invocation
from meshkit_chaos.dashboard.notification_status.page import (
    render_all_deliveries_subpages,
    render_deliveries_page,
    render_deliveries_subpage,
)
from meshkit_chaos.dashboard.release_readiness.page import READINESS_VIEWS, render_readiness_page
from meshkit_chaos.dashboard.results_grid.page import render_all_grid_subpages, render_grid_page, render_grid_subpage
from meshkit_chaos.dashboard.run.page import render_all_run_pages, render_live_page, render_run_page
from meshkit_chaos.dashboard.scenario.page import (
    render_all_older_results_pages,
    render_older_results_page,
    render_scenario_page,
)
from meshkit_chaos.dashboard.search.page import render_search_page
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.trends.suspect_builds import SCENARIO_RESULTS

PAGES: Final[Mapping[str, Callable[[DataSources, str, Mapping[str, str]], str | None]]] = {
    page_url_paths.READINESS: render_readiness_page,
    **dict.fromkeys(READINESS_VIEWS, render_readiness_page),
    page_url_paths.GRID: render_grid_page,
    page_url_paths.COVERAGE: render_coverage_page,
    page_url_paths.COMPARE: render_compare_page,
    page_url_paths.GATE: render_gate_page,
    page_url_paths.DELIVERIES: render_deliveries_page,
    page_url_paths.BINARIES: render_binaries_page,
    page_url_paths.SEARCH: render_search_page,
}
"""The renderers of the top-level pages, by path."""
PAGES_BY_FOLDER: Final[Mapping[str, Callable[[DataSources, str, str, Mapping[str, str]], str | None]]] = {
    "deliveries": render_deliveries_subpage,
    "grid": render_grid_subpage,
    "older": render_older_results_page,
    "scenario": render_scenario_page,
    "invocation": render_invocation_page,
    "run": render_run_page,
}
"""The renderers of the pages that exist for each scenario, run and so on, by directory.

Each also receives the name.
"""
NO_PARAMETERS: Final[Mapping[str, str]] = {}
_ERROR_TEXTS: Final = {
    400: ("Bad request", "the request is invalid"),
    404: ("Page not found", "it does not exist, or its results were pruned"),
    503: ("History unavailable", "the results are unknown, which does not count as a pass"),
}


class Site:
    """The set of dashboard pages for one history, which can be rendered individually or all together."""

    def __init__(self, sources: DataSources) -> None:
        self._sources = sources

    def page(self, path: str, parameters: Mapping[str, str] = NO_PARAMETERS) -> str | None:
        """Render the page at a path as HTML, or return None if it does not exist.

        Raises HistoryProblem if the history cannot be read.
        """
        folder, _, file = path.rpartition("/")
        name, dot, extension = file.rpartition(".")
        if path == page_url_paths.LIVE and self._sources.in_progress is not None:
            return render_live_page(self._sources, path, self._sources.in_progress())
        item = page_url_paths.decode_name(name)
        if not dot or extension != "html" or "\0" in item:  # no name has a NUL, and PostgreSQL rejects it
            return None
        if folder:
            folder_renderer = PAGES_BY_FOLDER.get(folder)
            return folder_renderer(self._sources, path, item, parameters) if folder_renderer is not None else None
        renderer = PAGES.get(path)
        return renderer(self._sources, path, parameters) if renderer is not None else None

    def problem(self, page_path: str, status: int, error: str, hint: str) -> str:
        """Render an error page for an HTTP status, with links to the other pages. This does not read the history."""
        title, meaning = _ERROR_TEXTS[status]
        values = {"status": status, "meaning": meaning, "error": error, "hint": hint}
        return self._sources.page("problem.html.j2", page_path=page_path, title=title, **values)

    def every(self, *, max_charts: int | None = None) -> Iterator[tuple[str, str]]:
        """Yield the path and HTML of every dashboard page, for a static export.

        Overviews come last, so that an interrupted export has no dead links. Runs that are imported in the meantime get their
        pages before the overviews that link to them. ``max_charts`` is the number of newest runs that get charts from their
        evidence, or None for all. The pages of other runs show only data from the index.
        """
        reader, written = self._sources.reader, set[str]()
        yield from self._render_invocations(written, max_charts=max_charts)
        for known in reader.known():
            yield from render_all_older_results_pages(self._sources, known.scenario, page_size=SCENARIO_RESULTS)
        yield from render_all_grid_subpages(self._sources)
        yield from render_all_deliveries_subpages(self._sources)
        overviews_last = list(self._render_paths(sorted(PAGES, key=lambda path: path == page_url_paths.READINESS)))
        names = (name for known in reader.known() for name in (known.scenario, known.was) if name)
        yield from self._render_paths(page_url_paths.scenario_page(name) for name in dict.fromkeys(names))
        yield from self._render_invocations(written, max_charts=max_charts)
        yield from overviews_last

    def _render_invocations(self, written: set[str], *, max_charts: int | None) -> Iterator[tuple[str, str]]:
        """Yield the path and HTML of each invocation not yet in ``written``, and of its runs, updating ``written``."""
        remaining = max_charts
        for invocation in self._sources.reader.invocations():
            if invocation.invocation in written:
                continue
            written.add(invocation.invocation)
            found = self._sources.reader.invocation(invocation.invocation)
            if found is None:
                continue  # pruned in the meantime
            yield from render_all_run_pages(self._sources, found, with_charts=remaining is None or remaining > 0)
            path = page_url_paths.invocation_page(invocation.invocation)
            yield path, render_loaded_invocation(self._sources, path, found)
            runs = sum(len(one.runs) for one in found[1])
            remaining = None if remaining is None else remaining - runs

    def _render_paths(self, page_paths: Iterable[str]) -> Iterator[tuple[str, str]]:
        """Yield the path and HTML of each of these pages that exists."""
        return ((path, text) for path in page_paths if (text := self.page(path)) is not None)
