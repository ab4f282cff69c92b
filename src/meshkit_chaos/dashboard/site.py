"""Maps paths to the dashboard's pages.

The server renders one page at a time, and the export renders all of them.

A page that does not exist is None, never an empty page.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.dashboard.binaries.page import binaries_text
from meshkit_chaos.dashboard.changes.blame import SCENARIO_RESULTS
from meshkit_chaos.dashboard.compare.page import compare_text
from meshkit_chaos.dashboard.coverage.page import coverage_text
from meshkit_chaos.dashboard.deliveries.page import deliveries_part_text, deliveries_text, other_deliveries_pages
from meshkit_chaos.dashboard.gate.page import gate_text
from meshkit_chaos.dashboard.grid.page import grid_part_text, grid_text, other_grid_pages
from meshkit_chaos.dashboard.invocation.page import invocation_page_text, invocation_text
from meshkit_chaos.dashboard.readiness.page import READINESS_VIEWS, readiness_text
from meshkit_chaos.dashboard.run.page import live_text, run_text, run_texts
from meshkit_chaos.dashboard.scenario.page import older_results_pages, older_text, scenario_text
from meshkit_chaos.dashboard.search.page import search_text
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.sources import Sources

PAGES: Final[Mapping[str, Callable[[Sources, str, Mapping[str, str]], str | None]]] = {
    paths.READINESS: readiness_text,
    **dict.fromkeys(READINESS_VIEWS, readiness_text),
    paths.GRID: grid_text,
    paths.COVERAGE: coverage_text,
    paths.COMPARE: compare_text,
    paths.GATE: gate_text,
    paths.DELIVERIES: deliveries_text,
    paths.BINARIES: binaries_text,
    paths.SEARCH: search_text,
}
"""The renderers of the top-level pages, by path."""
PAGES_BY_FOLDER: Final[Mapping[str, Callable[[Sources, str, str, Mapping[str, str]], str | None]]] = {
    "deliveries": deliveries_part_text,
    "grid": grid_part_text,
    "older": older_text,
    "scenario": scenario_text,
    "invocation": invocation_text,
    "run": run_text,
}
"""The renderers of the pages that exist for each scenario, run and so on, by directory.

Each also receives the name.
"""
NO_PARAMETERS: Final[Mapping[str, str]] = {}
_PROBLEMS: Final = {
    400: ("Bad request", "the request is invalid"),
    404: ("Page not found", "it does not exist, or its results were pruned"),
    503: ("History unavailable", "the results are unknown, which does not count as a pass"),
}


class Site:
    """The set of dashboard pages for one history, which can be rendered individually or all together."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources

    def page(self, path: str, parameters: Mapping[str, str] = NO_PARAMETERS) -> str | None:
        """Render the page at a path as HTML, or return None if it does not exist.

        Raises HistoryProblem if the history cannot be read.
        """
        folder, _, file = path.rpartition("/")
        name, dot, kind = file.rpartition(".")
        if path == paths.LIVE and self._sources.in_progress is not None:
            return live_text(self._sources, path, self._sources.in_progress())
        thing = paths.unquoted(name)
        if not dot or kind != "html" or "\0" in thing:  # no name has a NUL, and PostgreSQL rejects it
            return None
        if folder:
            one = PAGES_BY_FOLDER.get(folder)
            return one(self._sources, path, thing, parameters) if one is not None else None
        all_of_it = PAGES.get(path)
        return all_of_it(self._sources, path, parameters) if all_of_it is not None else None

    def problem(self, here: str, status: int, error: str, hint: str) -> str:
        """Render an error page for an HTTP status, with links to the other pages. This does not read the history."""
        title, meaning = _PROBLEMS[status]
        values = {"status": status, "meaning": meaning, "error": error, "hint": hint}
        return self._sources.page("problem.html.j2", here=here, title=title, **values)

    def every(self, *, drawn: int | None = None) -> Iterator[tuple[str, str]]:
        """Yield the path and HTML of every page. Overviews come last, so that an interrupted export has no dead links.

        Runs that are imported in the meantime get their pages before the overviews that link to them. ``max_charts`` is the
        number of newest runs that get charts from their evidence, or None for all. The pages of other runs show only data from
        the index.
        """
        reader, written = self._sources.reader, set[str]()
        yield from self._invocations(written, drawn=drawn)
        for known in reader.known():
            yield from older_results_pages(self._sources, known.scenario, room=SCENARIO_RESULTS)
        yield from other_grid_pages(self._sources)
        yield from other_deliveries_pages(self._sources)
        overviews_last = list(self._made(sorted(PAGES, key=lambda path: path == paths.READINESS)))
        names = (name for known in reader.known() for name in (known.scenario, known.was) if name)
        yield from self._made(paths.scenario(name) for name in dict.fromkeys(names))
        yield from self._invocations(written, drawn=drawn)
        yield from overviews_last

    def _invocations(self, written: set[str], *, drawn: int | None) -> Iterator[tuple[str, str]]:
        """Yield the path and HTML of each invocation not yet in ``written``, and of its runs, updating ``written``."""
        left = drawn
        for invocation in self._sources.reader.invocations():
            if invocation.invocation in written:
                continue
            written.add(invocation.invocation)
            found = self._sources.reader.invocation(invocation.invocation)
            if found is None:
                continue  # pruned in the meantime
            yield from run_texts(self._sources, found, drawn=left is None or left > 0)
            path = paths.invocation(invocation.invocation)
            yield path, invocation_page_text(self._sources, path, found)
            runs = sum(len(one.runs) for one in found[1])
            left = None if left is None else left - runs

    def _made(self, several: Iterable[str]) -> Iterator[tuple[str, str]]:
        """Yield the path and HTML of each of these pages that exists."""
        return ((path, text) for path in several if (text := self.page(path)) is not None)
