"""The Grid pages, which show results by scenario and nightly run, paginated by date and by rows.

The server also accepts ``?before=`` (nanoseconds since the epoch), ``?part=`` and ``?q=`` (words that a row must contain). An
export has a page for each date range and part, but not for search words.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final
from urllib.parse import urlencode

from msgspec import Struct

from meshkit_chaos.dashboard.data_sources import GRID_COLUMNS, DataSources
from meshkit_chaos.dashboard.results_grid.results_table import Grid, build_grid
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.dashboard.shared.dirty_environment_warnings import build_environment_warnings
from meshkit_chaos.dashboard.shared.night_columns import collapse_gaps
from meshkit_chaos.dashboard.shared.pagination import PageSpan, find_page_span, iter_page_starts
from meshkit_chaos.trends.display_formats import format_day

MAX_QUERY_LENGTH: Final = 200
"""The maximum length of the search text, in characters."""
_MAX_DIGITS: Final = len(str(page_url_paths.MAX_TIMESTAMP))


class GridLinks(Struct, frozen=True, kw_only=True):
    """The pagination links of a Grid page (results by scenario and nightly run). A link is empty if there is no such page.

    ``parts`` holds, for each page of rows, its link, its number and whether it is the current page.
    """

    older: str = ""
    newer: str = ""
    newest: str = ""
    parts: tuple[tuple[str, int, bool], ...] = ()
    following: str = ""


def render_grid_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str:
    """Render the Grid page (results by scenario and nightly run) that the query parameters select, as HTML.

    If there is no such page, the newest nightly runs are shown.
    """
    query = parameters.get("q", "")[:MAX_QUERY_LENGTH]
    html = _render_part(
        sources, page_path, _parse_int_parameter(parameters, "before"), _parse_int_parameter(parameters, "part") or 1, query
    )
    return html if html is not None else _render_part(sources, page_path, None, 1, query) or ""


def render_grid_subpage(sources: DataSources, page_path: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render a further page of the results grid, given its file name in the ``grid`` directory, or return None if none."""
    del parameters
    parsed = page_url_paths.parse_grid_name(name)
    return None if parsed is None else _render_part(sources, page_path, *parsed, "")


def render_all_grid_subpages(sources: DataSources, *, invocations: int) -> Iterator[tuple[str, str]]:
    """Yield the path and HTML of the Grid pages that cover this many of the newest invocations, except the first page."""
    for before in iter_page_starts(sources.reader.invocation_times(), count=GRID_COLUMNS, until=invocations):
        part = 1 if before is not None else 2
        while (text := _render_part(sources, path := page_url_paths.grid_page(before, part), before, part, "")) is not None:
            yield path, text
            part += 1


def _render_part(sources: DataSources, page_path: str, before: int | None, part: int, query: str) -> str | None:
    """Render the grid of results for the nightly runs before a timestamp, or return None if there is no such page.

    ``part`` selects a page of rows. Only rows that contain all words of ``query`` are included.
    """
    span = find_page_span(sources.reader.invocation_times(), before, count=GRID_COLUMNS)
    invocations = sources.reader.newest(span.size, before=before)
    if before is not None and not invocations:
        return None
    columns = collapse_gaps(sources.nights(invocations, until=before))
    cells = sources.reader.cells([one.invocation for one in invocations])
    table = build_grid(
        columns,
        cells,
        sources.reader.known(),
        page_path=page_path,
        waived={(past.invocation, scenario) for past in invocations for scenario in sources.overridden(past)},
        part=part,
        query=query,
    )
    if not 0 < part <= table.parts:
        return None
    return sources.page(
        "grid.html.j2",
        page_path=page_path,
        title="Grid" if before is None else f"Grid up to {format_day(columns[0].at)}",
        grid=table,
        action=page_url_paths.relative(page_url_paths.GRID, page_path=page_path),
        search=page_url_paths.relative(page_url_paths.SEARCH, page_path=page_path),
        before=before,
        sought=query,
        distrust=sources.log_warning(),
        unclean=build_environment_warnings(sources.environments(), page_path=page_path) if before is None else (),
        elsewhere=_build_pagination_links(span, table, page_path=page_path, before=before, query=query),
    )


def _build_pagination_links(span: PageSpan, table: Grid, *, page_path: str, before: int | None, query: str) -> GridLinks:
    """Build the links to older and newer nightly runs, and to the other parts of the grid."""

    def link_to(timestamp: int | None, part: int) -> str:
        """Return the relative link to one part of the grid before a timestamp, preserving the search text."""
        if not query:
            return page_url_paths.relative(page_url_paths.grid_page(timestamp, part), page_path=page_path)
        arguments = {"before": timestamp, "part": part, "q": query}
        return (
            page_url_paths.relative(page_url_paths.GRID, page_path=page_path)
            + "?"
            + urlencode({key: one for key, one in arguments.items() if one})
        )

    return GridLinks(
        older=link_to(span.older, 1) if span.older is not None else "",
        newer=link_to(span.newer, 1) if span.later else "",
        newest=link_to(None, 1) if span.later and span.newer is not None else "",
        parts=tuple((link_to(before, part), part, part == table.part) for part in range(1, table.parts + 1)),
        following=link_to(before, table.part + 1) if table.part < table.parts else "",
    )


def _parse_int_parameter(parameters: Mapping[str, str], name: str) -> int | None:
    """Return a query parameter as a non-negative integer, or None if it is missing or invalid."""
    text = parameters.get(name, "")
    return (
        int(text)
        if text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS and int(text) <= page_url_paths.MAX_TIMESTAMP
        else None
    )
