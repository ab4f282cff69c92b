"""The Grid pages: a row for each scenario, failing ones first, and a column for each nightly run, in pages by date and by rows.

Failing scenarios come first. Each cell has the verdict and the convergence time. Scheduled scenarios that left no result are
shown, as are nightly runs that did not take place.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final, Literal
from urllib.parse import urlencode

from msgspec import Struct, structs

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.dirty_environments import build_environment_warnings
from meshkit_chaos.dashboard.nights import (
    NightColumn,
    PageSpan,
    collapse_gaps,
    find_page_span,
    iter_page_starts,
    paginate_rows,
)
from meshkit_chaos.dashboard.sources import GRID_COLUMNS, DataSources
from meshkit_chaos.dashboard.urls import encode_name
from meshkit_chaos.history.model import PastScenario, ResultCell
from meshkit_chaos.history.trends.formats import (
    format_branch_name,
    format_day,
    format_time_bound,
    format_time_suffix,
    short_build_name,
)
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.report.labels import URGENCY, VERDICT_LABELS
from meshkit_chaos.scenario.owners import name_key
from meshkit_chaos.verdict.model import VerdictName

CellStatus = VerdictName | Literal["missing", "gap", "none"]
"""The status of a grid cell: a verdict, or the reason why there is none.

``missing`` means scheduled but without a result, ``gap`` that the nightly run did not take place, and ``none`` that the
scenario was not part of it.
"""


class GridCell(Struct, frozen=True, kw_only=True, gc=False):
    """A grid cell: the result of one scenario in one nightly run.

    ``time`` is the abbreviated recovery time. ``words`` is the full description, for screen readers and tooltips.
    """

    shown: CellStatus
    words: str
    time: str = ""
    href: str = ""
    flaky: bool = False
    set_aside: bool = False
    experiment: bool = False
    waived: bool = False

    @property
    def flags(self) -> list[str]:
        shown = {
            "flaky": self.flaky,
            "overridden": self.waived,
            "marked invalid": self.set_aside,
            "edited files": self.experiment,
        }
        return [flag for flag, is_set in shown.items() if is_set]

    @property
    def label(self) -> str:
        """The label for screen readers: the visible text, followed by the full description."""
        return "; ".join(filter(None, (" ".join((*self.flags, self.time)).strip(), self.words)))


class GridRow(Struct, frozen=True, kw_only=True):
    """A grid row: one scenario and its cells. ``href`` is empty for a scenario without results, which has no page.

    ``search`` is the text that a filter matches, in the browser and on the server.
    """

    scenario: str
    title: str
    href: str
    owner: str
    severity: str
    modules: tuple[str, ...]
    newest: CellStatus
    cells: tuple[GridCell, ...]
    search: str


class GridColumn(Struct, frozen=True, kw_only=True):
    """The heading of a grid column, which represents one nightly run.

    ``environment`` is the cluster, or else the environment class. It and ``branch`` are empty if they are the same in all
    columns.
    """

    day: str
    subject: str
    href: str
    missing: bool
    said: str = "did not run"
    simulated: bool = False
    branch: str = ""
    environment: str = ""


class Grid(Struct, frozen=True, kw_only=True):
    """One page of the table of scenarios by nightly run.

    ``rows`` belong to page number ``part`` of ``parts``. ``scenarios`` is the number of rows on all pages.
    """

    columns: tuple[GridColumn, ...]
    rows: tuple[GridRow, ...]
    scenarios: int = 0
    part: int = 1
    parts: int = 1


_RANK: Final[dict[CellStatus, int]] = {
    "fail": 0,
    "missing": 1,
    "invalid": 1,
    "inconclusive": 2,
    "not-run": 3,
    "pass": 4,
    "gap": 9,
    "none": 9,
}


def build_grid(
    nights: Sequence[NightColumn],
    cells: Iterable[ResultCell],
    known: Sequence[PastScenario],
    *,
    page_path: str,
    waived: AbstractSet[tuple[str, str]] = frozenset(),
    part: int = 1,
    query: str = "",
) -> Grid:
    """Build one page of the table of scenarios by nightly run, with failing scenarios first.

    ``known`` holds the newest result of every scenario, for its title and owner. ``page_path`` is the path of the page that
    links are relative to. ``waived`` holds the invocations and scenarios that an override covers. ``part`` selects the page
    of rows, and only rows that contain all words of ``query`` are included.
    """
    names = {one.scenario: one for one in known}
    cells_by_scenario: dict[str, dict[int, list[ResultCell]]] = {name: {} for night in nights for name in night.announced}
    for index, night in enumerate(nights):
        for name in night.announced:
            cells_by_scenario[name][index] = []
    column = {invocation: index for index, night in enumerate(nights) for invocation in night.invocations}
    simulated = set()
    classes: list[set[str]] = [set() for _ in nights]
    for cell in cells:
        classes[column[cell.invocation]] |= {cell.environment_class} - {""}
        cells_by_scenario.setdefault(cell.scenario, {}).setdefault(column[cell.invocation], []).append(cell)
        if cell.simulated:
            simulated.add(column[cell.invocation])
    terms = name_key(query).split()

    def build_row(name: str) -> GridRow:
        return _build_row(name, names.get(name), nights, cells_by_scenario[name], page_path=page_path, waived=waived)

    order = sorted(
        (_row_sort_key(name, row, names.get(name)), name)
        for name, row in cells_by_scenario.items()
        if not terms or all(map(build_row(name).search.__contains__, terms))
    )
    pages = paginate_rows([_estimate_row_bytes(name, names.get(name), len(nights)) for _, name in order])
    shown = order[pages[part - 1]] if 0 < part <= len(pages) else []
    columns = [_build_column(night, simulated=index in simulated, page_path=page_path) for index, night in enumerate(nights)]
    branches = _blank_if_uniform([format_branch_name(night.subject) if not night.missing else "" for night in nights])
    class_labels = _blank_if_uniform([_describe_environment_classes(group) for group in classes])
    clusters = _blank_if_uniform([cluster_of(night) for night in nights])
    return Grid(
        columns=tuple(
            structs.replace(one, branch=branch if branch != one.subject else "", environment=cluster or class_label)
            for one, branch, class_label, cluster in zip(columns, branches, class_labels, clusters, strict=True)
        ),
        rows=tuple(build_row(name) for _, name in shown),
        scenarios=len(order),
        part=part,
        parts=len(pages),
    )


def _blank_if_uniform(labels: Sequence[str]) -> Sequence[str]:
    """Return the column labels, or empty strings if all non-empty labels are the same."""
    return labels if len(set(labels) - {""}) > 1 else [""] * len(labels)


def _describe_environment_classes(classes: AbstractSet[str]) -> str:
    """Return the name of the only environment class, or the number of classes if there are several."""
    return next(iter(classes), "") if len(classes) < 2 else f"{len(classes)} environments"


def _row_sort_key(name: str, row: Mapping[int, Sequence[ResultCell]], latest: PastScenario | None) -> tuple[int, int, int, str]:
    """Return a key that sorts scenarios by newest status, then by most recent problem, then by severity."""
    ranks = [_RANK[_cell_status(row[index])] for index in sorted(row)]
    since = next((index for index, rank in enumerate(ranks) if rank < URGENCY["pass"]), _NEVER)
    severity = _SEVERITIES.index(latest.severity) if latest is not None and latest.severity in _SEVERITIES else 0
    return (ranks[0] if ranks else _RANK["none"], since, severity, name)


_NEVER: Final = 1 << 30
_SEVERITIES: Final = ("critical", "high", "medium", "low")


def _newest_status(row: Mapping[int, Sequence[ResultCell]]) -> CellStatus:
    """Return the status of a scenario in the newest nightly run that included it."""
    return _cell_status(row[min(row)]) if row else "none"


def _cell_status(results: Sequence[ResultCell]) -> CellStatus:
    """Return the worst verdict of the results, or ``missing`` if there are none."""
    return _worst_result(results).verdict if results else "missing"


def _worst_result(results: Sequence[ResultCell]) -> ResultCell:
    """Return the result with the worst verdict, from at least one result."""
    return results[0] if len(results) == 1 else min(results, key=lambda cell: _RANK[cell.verdict])


def _build_search_text(name: str, latest: PastScenario | None, cells: Sequence[GridCell] = ()) -> str:
    """Return a row's names, and every word that its cells show."""
    details = (latest.title, latest.owner, latest.severity, *latest.modules, *latest.tags) if latest is not None else ()
    shown = dict.fromkeys(word for cell in cells for word in (_STATUS_WORDS.get(cell.shown, cell.shown), *cell.flags))
    return name_key(" ".join((name, *details, *shown)))


_STATUS_WORDS: Final = {"gap": "did not run missed", "none": "", "not-run": "not run", "fail": "failed", "pass": "passed"}


def _estimate_row_bytes(name: str, latest: PastScenario | None, columns: int) -> int:
    """Estimate the size of a scenario's row in the HTML page, in bytes."""
    heading = 3 * len(_build_search_text(name, latest).encode(errors="replace"))
    return 400 + heading + columns * (_CELL_BYTES + len(encode_name(name)))


_CELL_BYTES: Final = 310
"""The approximate size of a cell, excluding the name of the scenario."""


def _build_row(
    name: str,
    latest: PastScenario | None,
    nights: Sequence[NightColumn],
    by_column: Mapping[int, Sequence[ResultCell]],
    *,
    page_path: str,
    waived: AbstractSet[tuple[str, str]],
) -> GridRow:
    """Build the grid row of one scenario, marking the cells whose failures the gate waived."""
    cells = tuple(
        _build_cell(name, night, by_column.get(index, ()), page_path=page_path, waived=waived)
        for index, night in enumerate(nights)
    )
    return GridRow(
        scenario=name,
        title=(latest.title if latest else "") or name,
        href=urls.relative(urls.scenario_page(name), page_path=page_path) if latest else "",
        owner=latest.owner if latest else "",
        severity=latest.severity if latest else "",
        modules=latest.modules if latest else (),
        newest=_newest_status(by_column),
        cells=cells,
        search=_build_search_text(name, latest, cells),
    )


def _build_cell(
    name: str, night: NightColumn, results: Sequence[ResultCell], *, page_path: str, waived: AbstractSet[tuple[str, str]]
) -> GridCell:
    """Build the grid cell of one scenario in one nightly run, from the worst of its results."""
    if night.missing:
        missed = "the nightly run" if night.missed < 2 else f"{night.missed} nightly runs up to this date"
        return GridCell(shown="gap", words=f"{format_day(night.at)}: {missed} did not take place")
    if not results:
        if name in night.announced:
            return GridCell(shown="missing", words=f"{format_day(night.at)}: scheduled, but left no result")
        return GridCell(shown="none", words=f"{format_day(night.at)}: not part of this nightly run")
    worst = _worst_result(results)
    if worst.flaky:  # its time is that of the passing runs, and so no bound for the others
        worst = structs.replace(worst, lo=None, hi=None)
    count_note = f"; the worst of {len(results)} results" if len(results) > 1 else ""
    flaky = "; flaky: passed, but some runs failed" if worst.flaky else ""
    invalid_note = "" if worst.counts else "; ignored: a user marked one of its runs as invalid"
    invalid_note += "; ran with other files than its commit's" if worst.is_experiment else ""
    simulated = "; simulated" if worst.simulated else ""
    return GridCell(
        shown=worst.verdict,
        words=f"{format_day(worst.at)}: {VERDICT_LABELS[worst.verdict].lower()}{format_time_suffix(worst)}"
        f"{simulated}{flaky}{invalid_note}{count_note}",
        time=format_time_bound(worst),
        href=urls.relative(urls.invocation_page(worst.invocation), page_path=page_path) + "#" + urls.scenario_anchor(name),
        flaky=worst.flaky,
        set_aside=not worst.counts,
        experiment=worst.is_experiment,
        waived=worst.verdict != "pass" and (worst.invocation, name) in waived,
    )


def _build_column(night: NightColumn, *, simulated: bool, page_path: str) -> GridColumn:
    """Build the column heading for one nightly run."""
    href = urls.relative(urls.invocation_page(night.invocations[0]), page_path=page_path) if night.invocations else ""
    gap_text = "did not run" if night.missed < 2 else f"{night.missed} nightly runs missed"
    subject = short_build_name(night.subject)
    return GridColumn(
        day=format_day(night.at), subject=subject, href=href, missing=night.missing, said=gap_text, simulated=simulated
    )


# The Grid pages, which show results by scenario and nightly run, paginated by date and by rows.
#
# The server also accepts ``?before=`` (nanoseconds since the epoch), ``?part=`` and ``?q=`` (words that a row must contain). An
# export has a page for each date range and part, but not for search words.

MAX_QUERY_LENGTH: Final = 200
"""The maximum length of the search text, in characters."""
_MAX_DIGITS: Final = len(str(urls.MAX_TIMESTAMP))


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
    parsed = urls.parse_grid_name(name)
    return None if parsed is None else _render_part(sources, page_path, *parsed, "")


def render_all_grid_subpages(sources: DataSources, *, invocations: int) -> Iterator[tuple[str, str]]:
    """Yield the path and HTML of the Grid pages that cover this many of the newest invocations, except the first page."""
    for before in iter_page_starts(sources.reader.invocation_times(), count=GRID_COLUMNS, until=invocations):
        part = 1 if before is not None else 2
        while (text := _render_part(sources, path := urls.grid_page(before, part), before, part, "")) is not None:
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
        action=urls.relative(urls.GRID, page_path=page_path),
        search=urls.relative(urls.SEARCH, page_path=page_path),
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
            return urls.relative(urls.grid_page(timestamp, part), page_path=page_path)
        arguments = {"before": timestamp, "part": part, "q": query}
        return (
            urls.relative(urls.GRID, page_path=page_path) + "?" + urlencode({key: one for key, one in arguments.items() if one})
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
        if text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS and int(text) <= urls.MAX_TIMESTAMP
        else None
    )
