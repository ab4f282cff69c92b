"""Builds the table that shows whether each module is ready in each release and, if not, why and since when.

A release is one value of a subject key, such as a version or a branch. A cell has the status of the module's worst scenario, so
it is green only if every scenario has a recent pass. Anything untested is *missing*, which does not count as good. This
includes modules that the policy names but no scenario tests.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import Final
from urllib.parse import quote

from msgspec import Struct, structs

from meshkit_chaos.dashboard.release_readiness.branch_flakiness import RecentNights, summarize_recent_nights
from meshkit_chaos.dashboard.release_readiness.overridden_failures import NO_WAIVERS, Waivers
from meshkit_chaos.dashboard.release_readiness.per_scenario_status import (
    NON_BLOCKING,
    STATUS_TONES,
    WORST_FIRST,
    ScenarioStatus,
    Status,
    StatusEvaluator,
)
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.dashboard.shared.side_runs import EXPERIMENT, OLDER_COMMIT
from meshkit_chaos.gate.override_data_model import is_glob
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.history.data_model import PastInvocation, PastScenario, ResultCell
from meshkit_chaos.history.timeline import AncestryCheck, branch_of, in_commit_order, split_off_late_runs, unknown_ancestry
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.scenario.owner_and_tag_matching import first_spellings, name_key
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_count
from meshkit_chaos.trends.display_formats import format_day
from meshkit_chaos.trends.release_grouping import OTHER, BranchRanker, Release, label_of, rank_all_equal

RetiredCheck = Callable[[str, str], bool]
"""A function that returns whether a scenario is known to have been removed from a protected branch."""
NO_MODULE: Final = "(no module)"
MAX_PER_CELL: Final = 12
"""The maximum number of scenarios listed in a cell, worst first. The Grid page shows all of them."""
MAX_SCENARIOS: Final = 320
"""The maximum number of scenarios listed in all cells together, although each cell lists at least one."""
MAX_CELLS: Final = 250
"""The maximum number of cells in the table."""


class ReadinessCell(Struct, frozen=True, kw_only=True):
    """The status of one module in one release, as a cell of the dashboard's readiness table.

    ``sentence`` gives the reason for the status, and ``short`` abbreviates it for small cells. ``slower`` is the number of
    scenarios that became slower. ``unsteady`` is a warning if scenarios pass now but failed recently, and is otherwise empty.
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


class ReleaseSummary(Struct, frozen=True, kw_only=True):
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
            return f"{format_count(self.bad, 'scenario')} {'stale' if self.status == 'stale' else 'not passing'}"
        accepted = f", {self.waived} waived" if self.waived else ""
        return (self.nights.words or "ready") + accepted


class Readiness(Struct, frozen=True, kw_only=True):
    """The table of whether each module is ready in each release, with the worst modules of the first release at the top.

    ``key`` is the build label that identifies a release, such as ``version``. ``releases`` holds the name and day of each
    release, and ``summaries`` its summary.

    The first release is the newest one on the protected branch. ``blocking``, ``waived``, ``untested`` (modules without a
    scenario), ``watched`` (modules never tested with a fault) and ``labelled`` (the invocations that bear its label) all
    refer to that release.
    """

    key: str
    releases: tuple[tuple[str, str], ...]
    rows: tuple[ReadinessRow, ...]
    blocking: tuple[ScenarioStatus, ...]
    untested: tuple[str, ...]
    waived: tuple[ScenarioStatus, ...]
    sentence: str
    summaries: tuple[ReleaseSummary, ...] = ()
    watched: tuple[str, ...] = ()
    labelled: tuple[PastInvocation, ...] = ()

    @property
    def good(self) -> bool:
        """Whether no scenario or untested module currently blocks the newest release. It may still be flaky."""
        return bool(self.releases and self.rows and not self.blocking and not self.untested and not self.watched)

    @property
    def ready(self) -> bool:
        """Whether the newest release is ready: nothing blocks it, and the nightly runs of its branch are not flaky."""
        return self.good and not self.summaries[0].nights.unsteady

    @property
    def listed(self) -> int:
        """The maximum number of scenarios that each cell of the readiness table lists, so that the page stays small."""
        return min(
            MAX_PER_CELL, max(1, MAX_SCENARIOS // (max(1, min(len(self.rows), self.shown)) * max(1, len(self.releases))))
        )

    @property
    def shown(self) -> int:
        """The maximum number of modules that the page shows, worst first."""
        return max(1, MAX_CELLS // max(1, len(self.releases)))


def never_retired(scenario: str, branch: str) -> bool:
    """Return False to the question whether a scenario was removed from a branch. This is the default if that is unknown."""
    del scenario, branch
    return False


def build_readiness(
    key: str,
    releases: Sequence[Release],
    cells: Iterable[ResultCell],
    known: Sequence[PastScenario],
    *,
    now: int,
    max_age: Duration,
    page_path: str,
    compare: str = "",
    waivers: Waivers = NO_WAIVERS,
    required: Iterable[str] = (),
    rank: BranchRanker = rank_all_equal,
    retired: RetiredCheck = never_retired,
    is_ancestor: AncestryCheck = unknown_ancestry,
) -> Readiness:
    """Build the table with the status of each module in each release.

    ``compare`` is a URL template with ``{last}`` and ``{first}`` for two commits. ``required`` lists the modules that must be
    tested.

    A scenario that has only run in pull requests is not missing on a protected branch (see ``rank``). A scenario that a
    protected branch has removed (see ``retired``) does not block that branch.
    """
    by_scenario, by_invocation, side_runs = _group_cells(releases, cells, is_ancestor)
    evaluator = StatusEvaluator(
        releases,
        by_scenario,
        key=key,
        now=now,
        max_age=max_age,
        page_path=page_path,
        compare=compare,
        waivers=waivers,
        side_runs=side_runs,
        is_ancestor=is_ancestor,
    )
    needed = tuple(required) if releases else ()
    spellings = first_spellings((*needed, *(module for one in known for module in one.modules or (NO_MODULE,))))
    modules = _group_by_module(known, needed, spellings)
    proposed = _find_unmerged_scenarios(releases, known, by_scenario, rank)
    columns = [
        {
            one.scenario: evaluator.scenario_status(index, one)
            for one in known
            if one.scenario not in proposed or rank(release.branch) == OTHER
        }
        for index, release in enumerate(releases)
    ]
    columns = [_drop_retired(*pair, rank=rank, retired=retired) for pair in zip(releases, columns, strict=True)]
    rows = [
        ReadinessRow(
            module=module,
            cells=tuple(
                _build_cell([column[one.scenario] for one in scenarios if one.scenario in column], module) for column in columns
            ),
            href=_grid_link(module, page_path=page_path),
        )
        for module, scenarios in sorted(modules.items())
    ]
    rows.sort(key=lambda row: WORST_FIRST.index(row.cells[0].status) if row.cells else 0)
    nights = [summarize_recent_nights(_branch_invocations(releases, release), by_invocation, waivers) for release in releases]
    return _summarize_table(
        key, releases, columns, rows, nights=nights, required_names={spellings[name_key(one)] for one in needed}
    )


def _summarize_table(
    key: str,
    releases: Sequence[Release],
    columns: Sequence[dict[str, ScenarioStatus]],
    rows: Sequence[ReadinessRow],
    *,
    nights: Sequence[RecentNights],
    required_names: Container[str],
) -> Readiness:
    """Complete the table with what blocks the first release, and a summary of each release."""
    newest = sorted(columns[0].values(), key=_worst_first_key) if columns else []
    blocking = tuple(one for one in newest if one.status not in NON_BLOCKING)
    waived = tuple(one for one in newest if one.status == "waived")
    untested = tuple(row.module for row in rows if row.module in required_names and not row.cells[0].scenarios)
    watched = _modules_without_faults(rows)
    summaries = tuple(_summarize_release(*one) for one in zip(releases, columns, nights, strict=True))
    return Readiness(
        key=key,
        releases=tuple((release.name, format_day(release.at)) for release in releases),
        rows=tuple(rows),
        blocking=blocking,
        untested=untested,
        waived=waived,
        sentence=_describe_readiness(summaries, rows, untested=len(untested), watched=len(watched)),
        summaries=summaries,
        watched=watched,
        labelled=tuple(one for first in releases[:1] for one in first.invocations if label_of(one, key) == first.name),
    )


def _group_cells(
    releases: Sequence[Release], cells: Iterable[ResultCell], is_ancestor: AncestryCheck
) -> tuple[dict[str, list[ResultCell]], dict[str, list[ResultCell]], dict[tuple[str, str], str]]:
    """Group the results by scenario, newest commit first, and by invocation. Experiments do not count in either.

    The third value explains, by invocation and scenario, why a result does not show its branch's current state. Such results
    are left out of the second.
    """
    invocations = {one.invocation: one for release in releases for one in release.invocations}
    by_scenario: dict[str, list[ResultCell]] = {}
    for cell in sorted(cells, key=lambda one: (one.at, one.invocation), reverse=True):
        by_scenario.setdefault(cell.scenario, []).append(structs.replace(cell, counts=False) if cell.is_experiment else cell)
    by_invocation: dict[str, list[ResultCell]] = {}
    side_runs: dict[tuple[str, str], str] = {}
    for scenario, results in by_scenario.items():
        counted = {one.invocation: one for one in results if one.counts and one.invocation in invocations}
        ran = [invocations[name] for name in counted]
        side_runs |= {(one.invocation, scenario): EXPERIMENT for one in results if one.is_experiment}
        side_runs |= {(one.invocation, scenario): OLDER_COMMIT for one in split_off_late_runs(ran, is_ancestor)[1]}
        ordered = (counted[one.invocation] for one in in_commit_order(ran, is_ancestor))
        results[:] = [next(ordered) if one.invocation in counted else one for one in results]
        for cell in (one for one in results if (one.invocation, scenario) not in side_runs):
            by_invocation.setdefault(cell.invocation, []).append(cell)
    return by_scenario, by_invocation, side_runs


def _group_by_module(
    known: Sequence[PastScenario], needed: Sequence[str], spellings: Mapping[str, str]
) -> dict[str, list[PastScenario]]:
    """Group the scenarios by module. A required module is included even if it has no scenario."""
    modules: dict[str, list[PastScenario]] = {spellings[name_key(module)]: [] for module in needed}
    for one in known:
        for module_key in first_spellings(one.modules or (NO_MODULE,)):
            modules.setdefault(spellings[module_key], []).append(one)
    return modules


def _modules_without_faults(rows: Sequence[ReadinessRow]) -> tuple[str, ...]:
    """Return the modules that were only observed, and never tested with a fault.

    Scenarios without a module count only if no other scenario had a fault.
    """
    found = tuple(row.module for row in rows if row.cells and _all_passed_without_fault(row.cells[0].scenarios))
    return found if len(found) == len(rows) else tuple(module for module in found if module != NO_MODULE)


def _all_passed_without_fault(statuses: Sequence[ScenarioStatus]) -> bool:
    """Return whether there is at least one scenario, and all of them passed without injecting a fault."""
    return bool(statuses) and all(one.watched and one.status == "pass" for one in statuses)


def _drop_retired(
    release: Release, column: Mapping[str, ScenarioStatus], *, rank: BranchRanker, retired: RetiredCheck
) -> dict[str, ScenarioStatus]:
    """Return a release's scenario statuses without the scenarios that were deleted from its protected branch.

    ``retired`` checks for a deletion. It is called only for blocking scenarios that the newest invocation did not schedule.
    """
    if not release.branch or rank(release.branch) == OTHER:
        return dict(column)
    newest = release.invocations[0].announced
    return {
        name: one
        for name, one in column.items()
        if one.status in NON_BLOCKING or name in newest or not retired(name, release.branch)
    }


def _find_unmerged_scenarios(
    releases: Sequence[Release], known: Sequence[PastScenario], cells: Mapping[str, Sequence[ResultCell]], rank: BranchRanker
) -> frozenset[str]:
    """Return the scenarios that exist only on unprotected branches."""
    invocations = {one.invocation: one for release in releases for one in release.invocations}
    protected = {name for name, one in invocations.items() if rank(branch_of(one)) != OTHER}
    announced = {scenario for name in protected for scenario in invocations[name].announced}
    return frozenset(
        one.scenario
        for one in known
        if branch_of(one)
        and rank(branch_of(one)) == OTHER
        and one.scenario not in announced
        and not any(cell.invocation in protected for cell in cells.get(one.scenario, ()))
    )


def _branch_invocations(releases: Sequence[Release], release: Release) -> list[PastInvocation]:
    """Return all invocations on the branch that built a release, up to the newest invocation of that release."""
    invocations = {one.invocation: one for other in releases for one in other.invocations}.values()
    return [one for one in invocations if branch_of(one) == release.branch and one.at <= release.at]


def _summarize_release(release: Release, column: Mapping[str, ScenarioStatus], nights: RecentNights) -> ReleaseSummary:
    """Summarize a release by its worst status and its numbers of blocking and waived scenarios."""
    statuses = [one.status for one in column.values()]
    return ReleaseSummary(
        release=release.name,
        status=min(statuses, key=WORST_FIRST.index, default="missing"),
        bad=sum(one not in NON_BLOCKING for one in statuses),
        waived=statuses.count("waived"),
        nights=nights,
    )


def required_modules(policy: Policy) -> tuple[str, ...]:
    """Return the modules that a policy names explicitly, rather than by a glob."""
    named = {module for one in policy.requirements for module in one.modules if not is_glob(module)}
    return tuple(sorted(named | policy.exercised_within.keys()))


def _worst_first_key(status: ScenarioStatus) -> tuple[int, str]:
    """Return a sort key that orders scenarios from worst to best status, and then by name."""
    return WORST_FIRST.index(status.status), status.scenario


def _grid_link(module: str, *, page_path: str) -> str:
    """Return a relative link to the Grid page, filtered by a module."""
    grid = page_url_paths.relative(page_url_paths.GRID, page_path=page_path)
    return grid if module == NO_MODULE else f"{grid}#filter={quote(module.encode('utf-8', 'replace'), safe='')}"


def _describe_readiness(
    summaries: Sequence[ReleaseSummary], rows: Sequence[ReadinessRow], *, untested: int, watched: int
) -> str:
    """Return the headline that states whether the first release is ready, flaky or not ready, and why."""
    if not summaries or not rows:
        return "There are no results yet, so no release is ready."
    first = summaries[0]
    accepted = f", and {first.waived} waived" if first.waived else ""
    simulated = any(one.simulated for row in rows for one in row.cells[0].scenarios)
    note = " The results are simulated, so they are no evidence about a real build." if simulated else ""
    bad = [format_count(first.bad, "scenario") + " without a valid pass"] if first.bad else []
    bad += [f"{format_count(untested, 'module')} without a scenario"] if untested else []
    bad += [f"{format_count(watched, 'module')} only observed, never tested with a fault"] if watched else []
    if bad:
        return f"{first.release} is not ready: {', '.join(bad)}{accepted}.{note}"
    if first.nights.unsteady:
        since = f"its last {first.nights.row} nightly runs" if first.nights.row > 1 else "its last nightly run"
        passed = f"it passed {since}, but " if first.nights.row else ""
        return f"{first.release} is flaky: {passed}{first.nights.words}{accepted}.{note}"
    were = "was" if len(rows) == 1 else "were"
    return f"{first.release} is ready, based on the {format_count(len(rows), 'module')} that {were} tested{accepted}.{note}"


def _build_cell(statuses: Sequence[ScenarioStatus], module: str) -> ReadinessCell:
    """Build the cell of one module in one release from the statuses of its scenarios. The worst status wins."""
    if not statuses:
        return ReadinessCell(status="missing", sentence="no scenario tests it", short="no scenario", scenarios=())
    ordered = sorted(statuses, key=_worst_first_key)
    if module != NO_MODULE and _all_passed_without_fault(ordered):
        return ReadinessCell(
            status="missing",
            sentence="only observed, never tested with a fault",
            short="only observed",
            scenarios=tuple(ordered),
        )
    worst = ordered[0]
    count = sum(one.status == worst.status for one in ordered)
    slower = sum(one.times is not None and one.times.slower for one in ordered)
    flaky = [one.lately for one in ordered if _is_flaky(one)]
    return ReadinessCell(
        status=worst.status,
        sentence=_describe_passes(ordered) if worst.status == "pass" else _describe_worst(worst, count),
        short=f"{count} of {len(ordered)}",
        scenarios=tuple(ordered),
        slower=slower,
        unsteady=(f"flaky: {flaky[0]}" if len(ordered) == 1 else f"{len(flaky)} flaky") if flaky else "",
    )


def _is_flaky(status: ScenarioStatus) -> bool:
    """Return whether a scenario passes now but failed recently."""
    return status.status == "pass" and bool(status.lately)


def _describe_passes(statuses: Sequence[ScenarioStatus]) -> str:
    """Describe how many scenarios passed and how many were flaky, with the median time if there is only one."""
    flaky = sum(one.sentence.endswith("flaky") for one in statuses)
    summary = f"{format_count(len(statuses), 'scenario')} passed" + (f", {flaky} flaky" if flaky else "")
    return (
        f"{summary}; median {statuses[0].times.own.words}" if len(statuses) == 1 and statuses[0].times is not None else summary
    )


def _describe_worst(worst: ScenarioStatus, count: int) -> str:
    """Return the sentence that explains a module's readiness status by its worst scenario.

    ``count`` is the number of the module's scenarios with that status.
    """
    more = f", and {count - 1} more" if count > 1 else ""
    if worst.waiver is not None:
        return f"{worst.scenario}, until {worst.waiver.until}{more}"
    if worst.status in ("regressed", "fail"):
        return f"{worst.scenario} failing since {worst.since}{more}"
    since = f", since {worst.since}" if worst.since else ""
    return f"{worst.scenario}: {worst.sentence}{since}{more}"
