"""Builds the table of results with a row for each scenario and a column for each nightly run.

Failing scenarios come first. Each cell has the verdict and the convergence time. Scheduled scenarios that left no result are
shown, as are nightly runs that did not take place.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.dashboard.shared.night_columns import NightColumn
from meshkit_chaos.dashboard.shared.page_url_paths import encode_name
from meshkit_chaos.dashboard.shared.pagination import paginate_rows
from meshkit_chaos.history.data_model import PastScenario, ResultCell
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.report.shared_labels_and_formats import URGENCY, VERDICT_LABELS
from meshkit_chaos.scenario.owner_and_tag_matching import name_key
from meshkit_chaos.trends.display_formats import format_day, format_time_bound, format_time_suffix, short_build_name
from meshkit_chaos.trends.results_by_branch import format_branch_name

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
        href=page_url_paths.relative(page_url_paths.scenario_page(name), page_path=page_path) if latest else "",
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
        href=page_url_paths.relative(page_url_paths.invocation_page(worst.invocation), page_path=page_path)
        + "#"
        + page_url_paths.scenario_anchor(name),
        flaky=worst.flaky,
        set_aside=not worst.counts,
        experiment=worst.is_experiment,
        waived=worst.verdict != "pass" and (worst.invocation, name) in waived,
    )


def _build_column(night: NightColumn, *, simulated: bool, page_path: str) -> GridColumn:
    """Build the column heading for one nightly run."""
    href = (
        page_url_paths.relative(page_url_paths.invocation_page(night.invocations[0]), page_path=page_path)
        if night.invocations
        else ""
    )
    gap_text = "did not run" if night.missed < 2 else f"{night.missed} nightly runs missed"
    subject = short_build_name(night.subject)
    return GridColumn(
        day=format_day(night.at), subject=subject, href=href, missing=night.missing, said=gap_text, simulated=simulated
    )
