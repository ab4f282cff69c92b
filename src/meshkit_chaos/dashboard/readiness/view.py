"""Builds the table that shows whether each module is ready in each release and, if not, why and since when.

A release is one value of a subject key, such as a version or a branch. A cell has the status of the module's worst scenario, so
it is green only if every scenario has a recent pass. Anything untested is *missing*, which does not count as good. This
includes modules that the policy names but no scenario tests.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final
from urllib.parse import quote

from msgspec import Struct

from meshkit_chaos.dashboard.readiness.recent_nights import RecentNights, recent_nights
from meshkit_chaos.dashboard.readiness.release_status import (
    ACCEPTED,
    STATUS_TONES,
    WORST_FIRST,
    ReleaseStatus,
    ScenarioStatus,
    Status,
)
from meshkit_chaos.dashboard.readiness.waivers import NO_WAIVERS, Waivers
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.branches import branch_of
from meshkit_chaos.dashboard.shared.releases import OTHER, Rank, Release, no_ranks
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.gate.overrides import is_glob
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.history.model import Cell, PastInvocation, PastScenario
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.scenario.names import name_key, one_spelling
from meshkit_chaos.slo import Duration

Retired = Callable[[str, str], bool]
"""A function that returns whether a scenario is known to have been removed from a protected branch."""
NO_MODULE: Final = "(no module)"
MAX_PER_CELL: Final = 12
"""The maximum number of scenarios listed in a cell, worst first. The Grid page shows all of them."""
MAX_SCENARIOS: Final = 320
"""The maximum number of scenarios listed in all cells together, although each cell lists at least one."""
MAX_CELLS: Final = 250
"""The maximum number of cells in the table."""


class ReadinessCell(Struct, frozen=True, kw_only=True):
    """The status of one module in one release.

    ``sentence`` gives the reason for the status, and ``short`` abbreviates it for small cells. ``slower`` is the number of
    scenarios that became slower. ``unsteady`` is a note if scenarios pass now but failed recently, and is otherwise empty.
    """

    status: Status
    sentence: str
    short: str
    scenarios: tuple[ScenarioStatus, ...]
    slower: int = 0
    unsteady: str = ""

    @property
    def tone(self) -> VerdictName:
        """The verdict whose symbol and colour the cell uses."""
        return STATUS_TONES[self.status]


class ReadinessRow(Struct, frozen=True, kw_only=True):
    """The status of one module in each release. ``href`` links to the Grid page, filtered by this module."""

    module: str
    cells: tuple[ReadinessCell, ...]
    href: str = ""


class Summary(Struct, frozen=True, kw_only=True):
    """A short summary of the readiness of one release.

    ``status`` is that of its worst scenario. ``nights`` covers the branch that built it.
    """

    release: str
    status: Status
    bad: int
    waived: int
    nights: RecentNights

    @property
    def ready(self) -> bool:
        """Whether no scenario blocks the release and its branch is not flaky."""
        return not self.bad and not self.nights.unsteady

    @property
    def words(self) -> str:
        """A short status text, such as "ready" or "2 scenarios not passing"."""
        if self.bad:
            return f"{counted(self.bad, 'scenario')} {'stale' if self.status == 'stale' else 'not passing'}"
        accepted = f", {self.waived} waived" if self.waived else ""
        return (self.nights.words or "ready") + accepted


class Readiness(Struct, frozen=True, kw_only=True):
    """The table of modules by release, with the rows that are worst in the first release at the top.

    ``key`` is the subject key that identifies a release. ``releases`` holds the name and day of each release, and ``summaries``
    its summary.

    The first release is the newest one on the protected branch. ``blocking``, ``waived``, ``untested`` (modules without a
    scenario) and ``watched`` (modules never tested with a fault) all refer to that release.
    """

    key: str
    releases: tuple[tuple[str, str], ...]
    rows: tuple[ReadinessRow, ...]
    blocking: tuple[ScenarioStatus, ...]
    untested: tuple[str, ...]
    waived: tuple[ScenarioStatus, ...]
    sentence: str
    summaries: tuple[Summary, ...] = ()
    watched: tuple[str, ...] = ()

    @property
    def good(self) -> bool:
        """Whether nothing currently blocks the first release. It may still be flaky."""
        return bool(self.releases and self.rows and not self.blocking and not self.untested and not self.watched)

    @property
    def ready(self) -> bool:
        """Whether nothing blocks the first release and its branch is not flaky."""
        return self.good and not self.summaries[0].nights.unsteady

    @property
    def listed(self) -> int:
        """The number of scenarios that each cell lists."""
        return min(
            MAX_PER_CELL, max(1, MAX_SCENARIOS // (max(1, min(len(self.rows), self.shown)) * max(1, len(self.releases))))
        )

    @property
    def shown(self) -> int:
        """The maximum number of modules that the page shows, worst first."""
        return max(1, MAX_CELLS // max(1, len(self.releases)))


def none_retired(scenario: str, branch: str) -> bool:
    """Return False. This is the default for histories in which no scenario is known to have been removed."""
    del scenario, branch
    return False


def readiness(
    key: str,
    held: Sequence[Release],
    cells: Iterable[Cell],
    known: Sequence[PastScenario],
    *,
    now: int,
    fresh: Duration,
    here: str,
    compare: str = "",
    waivers: Waivers = NO_WAIVERS,
    required: Iterable[str] = (),
    rank: Rank = no_ranks,
    retired: Retired = none_retired,
) -> Readiness:
    """Build the table with the status of each module in each release.

    ``compare`` is a URL template with ``{last}`` and ``{first}`` for two commits. ``required`` lists the modules that must be
    tested.

    A scenario that has only run in pull requests is not missing on a protected branch (see ``rank``). A scenario that a
    protected branch has removed (see ``retired``) does not block that branch.
    """
    by_scenario: dict[str, list[Cell]] = {}
    by_invocation: dict[str, list[Cell]] = {}
    for cell in sorted(cells, key=lambda one: (one.at, one.invocation), reverse=True):
        by_scenario.setdefault(cell.scenario, []).append(cell)
        by_invocation.setdefault(cell.invocation, []).append(cell)
    statuses = ReleaseStatus(held, by_scenario, key=key, now=now, fresh=fresh, here=here, compare=compare, waivers=waivers)
    needed = tuple(required) if held else ()
    written = one_spelling((*needed, *(module for one in known for module in one.modules or (NO_MODULE,))))
    modules: dict[str, list[PastScenario]] = {written[name_key(module)]: [] for module in needed}
    for one in known:
        for same in one_spelling(one.modules or (NO_MODULE,)):
            modules.setdefault(written[same], []).append(one)
    proposed = _proposed(held, known, by_scenario, rank)
    columns = [
        {
            one.scenario: statuses.of(index, one)
            for one in known
            if one.scenario not in proposed or rank(release.branch) == OTHER
        }
        for index, release in enumerate(held)
    ]
    columns = [_without_retired(*pair, rank=rank, retired=retired) for pair in zip(held, columns, strict=True)]
    rows = [
        ReadinessRow(
            module=module,
            cells=tuple(_cell([column[one.scenario] for one in ones if one.scenario in column], module) for column in columns),
            href=_grid_link(module, here=here),
        )
        for module, ones in sorted(modules.items())
    ]
    rows.sort(key=lambda row: WORST_FIRST.index(row.cells[0].status) if row.cells else 0)
    newest = sorted(columns[0].values(), key=_worst_first) if columns else []
    blocking = tuple(one for one in newest if one.status not in ACCEPTED)
    waived = tuple(one for one in newest if one.status == "waived")
    asked = {written[name_key(module)] for module in needed}
    untested = tuple(row.module for row in rows if row.module in asked and not row.cells[0].scenarios)
    watched = _only_watched(rows)
    nights = [recent_nights(_line(held, release), by_invocation, waivers) for release in held]
    summaries = tuple(_summary(*one) for one in zip(held, columns, nights, strict=True))
    return Readiness(
        key=key,
        releases=tuple((release.name, day(release.at)) for release in held),
        rows=tuple(rows),
        blocking=blocking,
        untested=untested,
        waived=waived,
        sentence=_sentence(summaries, rows, untested=len(untested), watched=len(watched)),
        summaries=summaries,
        watched=watched,
    )


def _only_watched(rows: Sequence[ReadinessRow]) -> tuple[str, ...]:
    """Return the modules that were only observed, and never tested with a fault.

    Scenarios without a module count only if no other scenario had a fault.
    """
    found = tuple(row.module for row in rows if row.cells and _untouched(row.cells[0].scenarios))
    return found if len(found) == len(rows) else tuple(module for module in found if module != NO_MODULE)


def _untouched(ones: Sequence[ScenarioStatus]) -> bool:
    """Return whether there is at least one scenario, and all of them passed without injecting a fault."""
    return bool(ones) and all(one.watched and one.status == "pass" for one in ones)


def _without_retired(
    release: Release, column: Mapping[str, ScenarioStatus], *, rank: Rank, retired: Retired
) -> dict[str, ScenarioStatus]:
    """Return a release's scenario statuses without the scenarios that its protected branch has removed.

    Only blocking scenarios that the newest invocation did not schedule are looked up.
    """
    if not release.branch or rank(release.branch) == OTHER:
        return dict(column)
    newest = release.invocations[0].announced
    return {
        name: one
        for name, one in column.items()
        if one.status in ACCEPTED or name in newest or not retired(name, release.branch)
    }


def _proposed(
    held: Sequence[Release], known: Sequence[PastScenario], cells: Mapping[str, Sequence[Cell]], rank: Rank
) -> frozenset[str]:
    """Return the scenarios that exist only on unprotected branches."""
    every = {one.invocation: one for release in held for one in release.invocations}
    own = {name for name, one in every.items() if rank(branch_of(one.subject)) != OTHER}
    announced = {scenario for name in own for scenario in every[name].announced}
    return frozenset(
        one.scenario
        for one in known
        if branch_of(one.subject)
        and rank(branch_of(one.subject)) == OTHER
        and one.scenario not in announced
        and not any(cell.invocation in own for cell in cells.get(one.scenario, ()))
    )


def _line(held: Sequence[Release], release: Release) -> list[PastInvocation]:
    """Return all invocations on the branch that built a release, up to the newest invocation of that release."""
    every = (one for other in held for one in other.invocations)
    return [one for one in every if branch_of(one.subject) == release.branch and one.at <= release.at]


def _summary(release: Release, column: Mapping[str, ScenarioStatus], nights: RecentNights) -> Summary:
    """Summarize a release by its worst status and its numbers of blocking and waived scenarios."""
    standings = [one.status for one in column.values()]
    return Summary(
        release=release.name,
        status=min(standings, key=WORST_FIRST.index, default="missing"),
        bad=sum(one not in ACCEPTED for one in standings),
        waived=standings.count("waived"),
        nights=nights,
    )


def required_modules(policy: Policy) -> tuple[str, ...]:
    """Return the modules that a policy names explicitly, rather than by a glob."""
    named = {module for one in policy.requirements for module in one.modules if not is_glob(module)}
    return tuple(sorted(named | policy.exercised_within.keys()))


def _worst_first(one: ScenarioStatus) -> tuple[int, str]:
    """Return a sort key that orders scenarios from worst to best status, and then by name."""
    return WORST_FIRST.index(one.status), one.scenario


def _grid_link(module: str, *, here: str) -> str:
    """Return a relative link to the Grid page, filtered by a module."""
    grid = paths.relative(paths.GRID, here=here)
    return grid if module == NO_MODULE else f"{grid}#filter={quote(module.encode('utf-8', 'replace'), safe='')}"


def _sentence(summaries: Sequence[Summary], rows: Sequence[ReadinessRow], *, untested: int, watched: int) -> str:
    """Return the headline that states whether the first release is ready, flaky or not ready, and why."""
    if not summaries or not rows:
        return "There are no results yet, so no release is ready."
    first = summaries[0]
    accepted = f", and {first.waived} waived" if first.waived else ""
    simulated = any(one.simulated for row in rows for one in row.cells[0].scenarios)
    note = " The results are simulated, so they are no evidence about a real build." if simulated else ""
    bad = [counted(first.bad, "scenario") + " without a valid pass"] if first.bad else []
    bad += [f"{counted(untested, 'module')} without a scenario"] if untested else []
    bad += [f"{counted(watched, 'module')} only observed, never tested with a fault"] if watched else []
    if bad:
        return f"{first.release} is not ready: {', '.join(bad)}{accepted}.{note}"
    if first.nights.unsteady:
        since = f"its last {first.nights.row} nightly runs" if first.nights.row > 1 else "its last nightly run"
        return f"{first.release} is flaky: it passed {since}, but {first.nights.words}{accepted}.{note}"
    were = "was" if len(rows) == 1 else "were"
    return f"{first.release} is ready, based on the {counted(len(rows), 'module')} that {were} tested{accepted}.{note}"


def _cell(ones: Sequence[ScenarioStatus], module: str) -> ReadinessCell:
    """Build the cell of one module in one release from the statuses of its scenarios. The worst status wins."""
    if not ones:
        return ReadinessCell(status="missing", sentence="no scenario tests it", short="no scenario", scenarios=())
    ordered = sorted(ones, key=_worst_first)
    if module != NO_MODULE and _untouched(ordered):
        return ReadinessCell(
            status="missing",
            sentence="only observed, never tested with a fault",
            short="only observed",
            scenarios=tuple(ordered),
        )
    worst = ordered[0]
    alike = sum(one.status == worst.status for one in ordered)
    slower = sum(one.times is not None and one.times.slower for one in ordered)
    unsteady = [one.lately for one in ordered if _unsteady(one)]
    return ReadinessCell(
        status=worst.status,
        sentence=_passed(ordered) if worst.status == "pass" else _why(worst, alike),
        short=f"{alike} of {len(ordered)}",
        scenarios=tuple(ordered),
        slower=slower,
        unsteady=(f"flaky: {unsteady[0]}" if len(ordered) == 1 else f"{len(unsteady)} flaky") if unsteady else "",
    )


def _unsteady(one: ScenarioStatus) -> bool:
    """Return whether a scenario passes now but failed recently."""
    return one.status == "pass" and bool(one.lately)


def _passed(ones: Sequence[ScenarioStatus]) -> str:
    """Describe how many scenarios passed and how many were flaky, with the median time if there is only one."""
    flaky = sum(one.sentence.endswith("flaky") for one in ones)
    said = f"{counted(len(ones), 'scenario')} passed" + (f", {flaky} flaky" if flaky else "")
    return f"{said}; median {ones[0].times.own.words}" if len(ones) == 1 and ones[0].times is not None else said


def _why(worst: ScenarioStatus, alike: int) -> str:
    """Explain a cell's status by its worst scenario. ``count`` is the number of scenarios with that status."""
    more = f", and {alike - 1} more" if alike > 1 else ""
    if worst.waiver is not None:
        return f"{worst.scenario}, until {worst.waiver.until}{more}"
    if worst.status in ("regressed", "fail"):
        return f"{worst.scenario} failing since {worst.since}{more}"
    since = f", since {worst.since}" if worst.since else ""
    return f"{worst.scenario}: {worst.sentence}{since}{more}"
