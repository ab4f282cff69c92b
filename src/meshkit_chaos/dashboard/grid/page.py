"""The Grid pages, which show results by scenario and nightly run, paginated by date and by rows.

The server also accepts ``?before=`` (nanoseconds since the epoch), ``?part=`` and ``?q=`` (words that a row must contain). An
export has a page for each date range and part, but not for search words.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final
from urllib.parse import urlencode

from msgspec import Struct

from meshkit_chaos.dashboard.gate.page import waived_scenarios
from meshkit_chaos.dashboard.grid.view import Grid, grid
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.environments import unclean
from meshkit_chaos.dashboard.shared.nights import fold_gaps
from meshkit_chaos.dashboard.shared.paging import PageSpan, page_span, page_starts
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.dashboard.sources import GRID_COLUMNS, Sources

MAX_QUESTION: Final = 200
"""The maximum length of the search text, in characters."""
_DIGITS: Final = len(str(paths.LAST))


class GridLinks(Struct, frozen=True, kw_only=True):
    """The pagination links of a Grid page. A link is empty if there is no such page.

    ``parts`` holds, for each part, its link, its number and whether it is the current page.
    """

    older: str = ""
    newer: str = ""
    newest: str = ""
    parts: tuple[tuple[str, int, bool], ...] = ()
    following: str = ""


def grid_text(sources: Sources, here: str, parameters: Mapping[str, str]) -> str:
    """Render the requested Grid page as HTML, falling back to the newest nightly runs if it does not exist."""
    words = parameters.get("q", "")[:MAX_QUESTION]
    made = _text(sources, here, _number(parameters, "before"), _number(parameters, "part") or 1, words)
    return made if made is not None else _text(sources, here, None, 1, words) or ""


def grid_part_text(sources: Sources, here: str, name: str, parameters: Mapping[str, str]) -> str | None:
    """Render the page with this file name in the ``grid`` directory, or return None if there is none."""
    del parameters
    asked = paths.part_of_grid(name)
    return None if asked is None else _text(sources, here, *asked, "")


def other_grid_pages(sources: Sources) -> Iterator[tuple[str, str]]:
    """Yield the path and HTML of every Grid page except the first."""
    for before in page_starts(sources.reader.instants(), count=GRID_COLUMNS):
        part = 1 if before is not None else 2
        while (text := _text(sources, path := paths.grid(before, part), before, part, "")) is not None:
            yield path, text
            part += 1


def _text(sources: Sources, here: str, before: int | None, part: int, words: str) -> str | None:
    """Render one part of the grid of nightly runs before a timestamp, or return None if there is no such page.

    Only rows that contain all words of ``query`` are included.
    """
    here_span = page_span(sources.reader.instants(), before, count=GRID_COLUMNS)
    held = sources.reader.newest(here_span.size, before=before)
    if before is not None and not held:
        return None
    columns = fold_gaps(sources.nights(held, until=before))
    cells = sources.reader.cells([one.invocation for one in held])
    made = grid(
        columns,
        cells,
        sources.reader.known(),
        here=here,
        waived=waived_scenarios(sources.log_entries()),
        part=part,
        words=words,
    )
    if not 0 < part <= made.parts:
        return None
    return sources.page(
        "grid.html.j2",
        here=here,
        title="Grid" if before is None else f"Grid up to {day(columns[0].at)}",
        grid=made,
        served=sources.settings.served,
        action=paths.relative(paths.GRID, here=here),
        search=paths.relative(paths.SEARCH, here=here),
        before=before,
        sought=words,
        distrust=sources.log_warning(),
        unclean=unclean(sources.environments(), here=here) if before is None else (),
        elsewhere=_elsewhere(here_span, made, here=here, before=before, words=words),
    )


def _elsewhere(held: PageSpan, made: Grid, *, here: str, before: int | None, words: str) -> GridLinks:
    """Build the links to older and newer nightly runs, and to the other parts of the grid."""

    def there(instant: int | None, part: int) -> str:
        """Return the relative link to one part of the grid before a timestamp, preserving the search text."""
        if not words:
            return paths.relative(paths.grid(instant, part), here=here)
        asked = {"before": instant, "part": part, "q": words}
        return paths.relative(paths.GRID, here=here) + "?" + urlencode({key: one for key, one in asked.items() if one})

    return GridLinks(
        older=there(held.older, 1) if held.older is not None else "",
        newer=there(held.newer, 1) if held.later else "",
        newest=there(None, 1) if held.later and held.newer is not None else "",
        parts=tuple((there(before, part), part, part == made.part) for part in range(1, made.parts + 1)),
        following=there(before, made.part + 1) if made.part < made.parts else "",
    )


def _number(parameters: Mapping[str, str], name: str) -> int | None:
    """Return a query parameter as a non-negative integer, or None if it is missing or invalid."""
    text = parameters.get(name, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) <= _DIGITS and int(text) <= paths.LAST else None
