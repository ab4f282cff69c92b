"""Builds the table of results with a row for each scenario and a column for each nightly run.

Failing scenarios come first. Each cell has the verdict and the convergence time. Scheduled scenarios that left no result are
shown, as are nightly runs that did not take place.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.branches import branch_words
from meshkit_chaos.dashboard.shared.nights import NightColumn
from meshkit_chaos.dashboard.shared.paging import row_pages
from meshkit_chaos.dashboard.shared.paths import plain
from meshkit_chaos.dashboard.shared.wording import day, short_subject, time_text, took_words
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import Cell, PastScenario
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.wording import URGENCY, WORD
from meshkit_chaos.scenario.names import name_key

Shown = VerdictName | Literal["missing", "gap", "none"]
"""The status of a grid cell: a verdict, or the reason why there is none.

``missing`` means scheduled but without a result, ``gap`` that the nightly run did not take place, and ``none`` that the
scenario was not part of it.
"""


class GridCell(Struct, frozen=True, kw_only=True, gc=False):
    """A grid cell: the result of one scenario in one nightly run.

    ``time`` is the abbreviated recovery time. ``words`` is the full description, for screen readers and tooltips.
    """

    shown: Shown
    words: str
    time: str = ""
    href: str = ""
    flaky: bool = False
    set_aside: bool = False
    waived: bool = False

    @property
    def label(self) -> str:
        """The label for screen readers: the visible text, followed by the full description."""
        flags = ("flaky",) * self.flaky + ("waived",) * self.waived
        return "; ".join(filter(None, (" ".join((*flags, self.time)).strip(), self.words)))


class GridRow(Struct, frozen=True, kw_only=True):
    """A grid row: one scenario and its cells. ``href`` is empty for a scenario without results, which has no page."""

    scenario: str
    title: str
    href: str
    owner: str
    severity: str
    modules: tuple[str, ...]
    newest: Shown
    cells: tuple[GridCell, ...]

    @property
    def search(self) -> str:
        """The text that the page's filter box matches against."""
        return " ".join((self.scenario, self.title, self.owner, self.severity, self.newest, *self.modules)).lower()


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


_RANK: Final[dict[Shown, int]] = {
    "fail": 0,
    "missing": 1,
    "invalid": 1,
    "inconclusive": 2,
    "not-run": 3,
    "pass": 4,
    "gap": 9,
    "none": 9,
}


def grid(
    nights: Sequence[NightColumn],
    cells: Iterable[Cell],
    known: Sequence[PastScenario],
    *,
    here: str,
    waived: AbstractSet[tuple[str, str]] = frozenset(),
    part: int = 1,
    words: str = "",
) -> Grid:
    """Build one page of the table of scenarios by nightly run, with failing scenarios first.

    ``known`` holds the newest result of every scenario, for its title and owner. ``here`` is the path of the page that links
    are relative to. ``waived`` holds the commits and scenarios whose failures the gate waived. ``part`` selects the page of
    rows, and only rows that contain all words of ``query`` are included.
    """
    names = {one.scenario: one for one in known}
    found: dict[str, dict[int, list[Cell]]] = {name: {} for night in nights for name in night.announced}
    for index, night in enumerate(nights):
        for name in night.announced:
            found[name][index] = []
    column = {invocation: index for index, night in enumerate(nights) for invocation in night.invocations}
    simulated = set()
    classes: list[set[str]] = [set() for _ in nights]
    for cell in cells:
        classes[column[cell.invocation]] |= {cell.environment_class} - {""}
        found.setdefault(cell.scenario, {}).setdefault(column[cell.invocation], []).append(cell)
        if cell.simulated:
            simulated.add(column[cell.invocation])
    wanted = name_key(words).split()
    order = sorted(
        (_order(name, row, names.get(name)), name)
        for name, row in found.items()
        if not wanted or all(word in _search(name, names.get(name), _newest(row)) for word in wanted)
    )
    pages = row_pages([_weight(name, names.get(name), len(nights)) for _, name in order])
    shown = order[pages[part - 1]] if 0 < part <= len(pages) else []
    columns = [_column(night, simulated=index in simulated, here=here) for index, night in enumerate(nights)]
    branches = _told_apart([branch_words(night.subject) if not night.missing else "" for night in nights])
    places = _told_apart([_places(held) for held in classes])
    clusters = _told_apart([cluster_of(night) for night in nights])
    return Grid(
        columns=tuple(
            structs.replace(one, branch=branch if branch != one.subject else "", environment=cluster or place)
            for one, branch, place, cluster in zip(columns, branches, places, clusters, strict=True)
        ),
        rows=tuple(_row(name, names.get(name), nights, found[name], here=here, waived=waived) for _, name in shown),
        scenarios=len(order),
        part=part,
        parts=len(pages),
    )


def _told_apart(several: Sequence[str]) -> Sequence[str]:
    """Return the column labels, or empty strings if all non-empty labels are the same."""
    return several if len(set(several) - {""}) > 1 else [""] * len(several)


def _places(classes: AbstractSet[str]) -> str:
    """Return the name of the only environment class, or the number of classes if there are several."""
    return next(iter(classes), "") if len(classes) < 2 else f"{len(classes)} environments"


def _order(name: str, row: Mapping[int, Sequence[Cell]], known: PastScenario | None) -> tuple[int, int, int, str]:
    """Return a key that sorts scenarios by newest status, then by most recent problem, then by severity."""
    ranks = [_RANK[_shown(row[index])] for index in sorted(row)]
    since = next((index for index, rank in enumerate(ranks) if rank < URGENCY["pass"]), _NEVER)
    severity = _SEVERITIES.index(known.severity) if known is not None and known.severity in _SEVERITIES else 0
    return (ranks[0] if ranks else _RANK["none"], since, severity, name)


_NEVER: Final = 1 << 30
_SEVERITIES: Final = ("critical", "high", "medium", "low")


def _newest(row: Mapping[int, Sequence[Cell]]) -> Shown:
    """Return the status of a scenario in the newest nightly run that included it."""
    return _shown(row[min(row)]) if row else "none"


def _shown(held: Sequence[Cell]) -> Shown:
    """Return the worst verdict of the results, or ``missing`` if there are none."""
    return _worst(held).verdict if held else "missing"


def _worst(held: Sequence[Cell]) -> Cell:
    return held[0] if len(held) == 1 else min(held, key=lambda cell: URGENCY[cell.verdict])


def _search(name: str, known: PastScenario | None, newest: Shown) -> str:
    """Return the normalized text of a scenario's row that search words are matched against."""
    more = (known.title, known.owner, known.severity, *known.modules) if known is not None else ()
    return name_key(" ".join((name, newest, *more)))


def _weight(name: str, known: PastScenario | None, columns: int) -> int:
    """Estimate the size of a scenario's row in the HTML page, in bytes."""
    heading = 3 * len(_search(name, known, "inconclusive").encode(errors="replace"))
    return 400 + heading + columns * (_CELL + len(plain(name)))


_CELL: Final = 310
"""The approximate size of a cell, excluding the name of the scenario."""


def _row(
    name: str,
    known: PastScenario | None,
    nights: Sequence[NightColumn],
    found: Mapping[int, Sequence[Cell]],
    *,
    here: str,
    waived: AbstractSet[tuple[str, str]],
) -> GridRow:
    """Build the grid row of one scenario, marking the cells whose failures the gate waived."""
    plain_cells = (_cell(name, night, found.get(index, ()), here=here) for index, night in enumerate(nights))
    cells = tuple(
        structs.replace(cell, waived=(night.subject.get("commit", ""), name) in waived and cell.shown not in ("pass", "none"))
        for cell, night in zip(plain_cells, nights, strict=True)
    )
    return GridRow(
        scenario=name,
        title=(known.title if known else "") or name,
        href=paths.relative(paths.scenario(name), here=here) if known else "",
        owner=known.owner if known else "",
        severity=known.severity if known else "",
        modules=known.modules if known else (),
        newest=_newest(found),
        cells=cells,
    )


def _cell(name: str, night: NightColumn, held: Sequence[Cell], *, here: str) -> GridCell:
    """Build the grid cell of one scenario in one nightly run, from the worst of its results."""
    if night.missing:
        what = "the nightly run" if night.missed < 2 else f"{night.missed} nightly runs up to this date"
        return GridCell(shown="gap", words=f"{day(night.at)}: {what} did not take place")
    if not held:
        if name in night.announced:
            return GridCell(shown="missing", words=f"{day(night.at)}: scheduled, but left no result")
        return GridCell(shown="none", words=f"{day(night.at)}: not part of this nightly run")
    worst = _worst(held)
    more = f"; the worst of {len(held)} results" if len(held) > 1 else ""
    flaky = "; flaky: passed, but some runs failed" if worst.flaky else ""
    aside = "" if worst.counts else "; ignored: a user marked one of its runs as invalid"
    simulated = "; simulated" if worst.simulated else ""
    return GridCell(
        shown=worst.verdict,
        words=f"{day(worst.at)}: {WORD[worst.verdict].lower()}{took_words(worst)}{simulated}{flaky}{aside}{more}",
        time=time_text(worst),
        href=paths.relative(paths.invocation(worst.invocation), here=here) + "#" + paths.anchor(name),
        flaky=worst.flaky,
        set_aside=not worst.counts,
    )


def _column(night: NightColumn, *, simulated: bool, here: str) -> GridColumn:
    """Build the column heading for one nightly run."""
    href = paths.relative(paths.invocation(night.invocations[0]), here=here) if night.invocations else ""
    said = "did not run" if night.missed < 2 else f"{night.missed} nightly runs missed"
    subject = short_subject(night.subject)
    return GridColumn(day=day(night.at), subject=subject, href=href, missing=night.missing, said=said, simulated=simulated)
