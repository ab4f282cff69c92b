"""Maps paths to the dashboard's pages.

The server renders one page at a time, and the export renders a bounded selection.

A page that does not exist is None, never an empty page.
"""

import re
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from itertools import chain
from typing import Final

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.export_selection import DEFAULT_PAGES, ExportSelection, select_pages
from meshkit_chaos.dashboard.pages.binaries import render_binaries_page
from meshkit_chaos.dashboard.pages.compare import render_compare_page
from meshkit_chaos.dashboard.pages.coverage import render_coverage_page
from meshkit_chaos.dashboard.pages.deliveries import (
    render_all_deliveries_subpages,
    render_deliveries_page,
    render_deliveries_subpage,
)
from meshkit_chaos.dashboard.pages.gate import render_gate_page
from meshkit_chaos.dashboard.pages.grid import render_all_grid_subpages, render_grid_page, render_grid_subpage
from meshkit_chaos.dashboard.pages.invocation import render_invocation_page
from meshkit_chaos.dashboard.pages.readiness import render_readiness_page
from meshkit_chaos.dashboard.pages.run.page import render_live_page, render_run_page, render_run_pages
from meshkit_chaos.dashboard.pages.scenario.page import render_older_results_page, render_scenario_page
from meshkit_chaos.dashboard.pages.search import render_search_index, render_search_page
from meshkit_chaos.dashboard.sources import DataSources

PAGES: Final[Mapping[str, Callable[[DataSources, str, Mapping[str, str]], str | None]]] = {
    urls.READINESS: render_readiness_page,
    urls.BY_BRANCH: render_readiness_page,
    urls.BY_VERSION: render_readiness_page,
    urls.GRID: render_grid_page,
    urls.COVERAGE: render_coverage_page,
    urls.COMPARE: render_compare_page,
    urls.GATE: render_gate_page,
    urls.DELIVERIES: render_deliveries_page,
    urls.BINARIES: render_binaries_page,
    urls.SEARCH: render_search_page,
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
_OPTIONAL_LINK: Final = re.compile(r' href="((?:\.\./)*)((?:run|invocation|older|grid)/[^"#]+)[^"]*"')
"""A link to a page that an export may leave out. Quotes in text are escaped, so only markup can match."""
_ERROR_TEXTS: Final = {
    400: ("Bad request", "the request is invalid"),
    404: ("Page not found", "it does not exist, or the history no longer has it"),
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
        if path == urls.LIVE and self._sources.in_progress is not None:
            return render_live_page(self._sources, path, self._sources.in_progress())
        item = urls.decode_name(name)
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

    def select(self, max_runs: int = DEFAULT_PAGES) -> ExportSelection:
        """Select the invocations and runs that get their own pages in a static export."""
        return select_pages(self._sources.reader, max_runs)

    def downloads(self, selection: ExportSelection) -> Iterator[tuple[str, bytes]]:
        """Yield the path and content of the intact evidence and log archives that the selected runs' pages offer."""
        for invocation in selection.runs if self._sources.settings.files else ():
            for make_url in (urls.evidence_url, urls.logs_url):
                path = make_url(invocation, page_path="")
                if (data := self._sources.load_intact_file(path)) is not None:
                    yield path, data

    def every(self, selection: ExportSelection | None = None) -> Iterator[tuple[str, str]]:
        """Yield the path and HTML of every page of a static export, in which links to other pages are disabled.

        Overviews come last, so that an interrupted export has no index page with dead links.
        """
        sources, selection = self._sources, selection or self.select()
        grids = dict(render_all_grid_subpages(sources, invocations=len(selection.invocations)))
        invocations = [urls.invocation_page(name) for name in selection.invocations]
        included = {*grids, *invocations, *map(urls.run_page, chain(*selection.runs.values()))}
        summaries = {
            urls.run_page(run): f"{urls.invocation_page(invocation)}#{urls.run_anchor(run)}"
            for run, invocation in selection.summarized.items()
        }
        # Rendered before the scenarios are listed, so that they link to none that is imported in the meantime.
        paths = sorted(PAGES.keys() - {urls.SEARCH}, key=lambda path: (path == urls.READINESS, path))
        search = render_search_index(sources, selection.invocations)
        overviews = [(urls.SEARCH, search), *self._render_paths(paths)]
        scenarios = dict.fromkeys(name for known in sources.reader.known() for name in (known.scenario, known.was) if name)
        for path, text in chain(
            chain.from_iterable(render_run_pages(sources, *runs) for runs in selection.runs.items()),
            self._render_paths(invocations),
            grids.items(),
            render_all_deliveries_subpages(sources),
            self._render_paths(map(urls.scenario_page, scenarios)),
            overviews,
        ):
            yield path, _redirect_links(text, included, summaries)

    def _render_paths(self, page_paths: Iterable[str]) -> Iterator[tuple[str, str]]:
        """Yield the path and HTML of each of these pages that exists."""
        return ((path, text) for path in page_paths if (text := self.page(path)) is not None)


def _redirect_links(html: str, included: Container[str], summaries: Mapping[str, str]) -> str:
    """Point each link to a page that is not ``included`` at that page's summary, or else disable it."""

    def redirect(link: re.Match[str]) -> str:
        if link[2] in included:
            return link[0]
        return f' href="{link[1]}{summaries[link[2]]}"' if link[2] in summaries else ' role="link" aria-disabled="true"'

    return _OPTIONAL_LINK.sub(redirect, html)
