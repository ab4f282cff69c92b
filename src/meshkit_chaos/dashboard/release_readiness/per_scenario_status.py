"""Determines the status of a scenario in a release, with its reason, its start, and the builds involved.

Only a pass is good, and only if nothing newer contradicts it: a scenario is *missing* if a newer invocation scheduled it but
left no result. A waiver turns a failure into *waived*, never into a pass, and covers only the results that the gate had seen.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from itertools import islice
from operator import attrgetter
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from meshkit_chaos.dashboard.release_readiness.branch_flakiness import passes_may_be_luck
from meshkit_chaos.dashboard.release_readiness.median_recovery_comparison import MedianTimes, compare_median_times
from meshkit_chaos.dashboard.release_readiness.overridden_failures import NO_WAIVERS, Waiver, Waivers
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.gate.nightly_due_times import CLOCK_TOLERANCE
from meshkit_chaos.history.data_model import PastInvocation, PastScenario, ResultCell
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, cluster_series
from meshkit_chaos.history.timeline import (
    AncestryCheck,
    branch_of,
    expand_cell,
    find_streak,
    is_same_build,
    is_same_commit,
    short_branch,
)
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.slo import Duration
from meshkit_chaos.trends.change_points import FALSE_ALARM_RATE
from meshkit_chaos.trends.display_formats import build_compare_url, format_day, format_time_suffix, short_build_name
from meshkit_chaos.trends.release_grouping import Release

Status = Literal["regressed", "fail", "undecided", "missing", "stale", "waived", "pass"]
WORST_FIRST: Final[tuple[Status, ...]] = ("regressed", "fail", "undecided", "missing", "stale", "waived", "pass")
STATUS_LABELS: Final[dict[Status, str]] = {
    "regressed": "Regressed",
    "fail": "Fails",
    "undecided": "Inconclusive",
    "missing": "Missing",
    "stale": "Stale",
    "waived": "Waived",
    "pass": "Passes",
}
STATUS_MEANINGS: Final[dict[Status, str]] = {
    "regressed": "fails, but passed in an earlier release",
    "fail": "fails, and has no known earlier pass",
    "undecided": "ran, but was inconclusive or invalid",
    "missing": "no valid result",
    "stale": "passed, but too long ago to count for the current build",
    "waived": "did not pass, but an override accepts that for this build until it expires",
    "pass": "passed (for the newest release: recently enough)",
}
STATUS_TONES: Final[dict[Status, VerdictName]] = {
    "regressed": "fail",
    "fail": "fail",
    "undecided": "inconclusive",
    "missing": "not-run",
    "stale": "inconclusive",
    "waived": "invalid",
    "pass": "pass",
}
"""The verdict whose symbol and colour each status uses."""
NON_BLOCKING: Final[frozenset[Status]] = frozenset({"pass", "waived"})
"""The statuses that do not block a release."""
RECENT_RESULTS: Final = 10
"""The number of newest results from which a scenario's recent failures are counted."""
FLAKY_FAILURES: Final = 2
"""The number of recent failures from which a passing scenario is flaky. A single failure may be an outlier."""
_WAIVABLE: Final[frozenset[Status]] = frozenset({"regressed", "fail", "undecided"})


class BuildLink(Struct, frozen=True, kw_only=True):
    """The build and the day of a result, with a link to that result."""

    build: str
    day: str
    href: str


class ScenarioStatus(Struct, frozen=True, kw_only=True):
    """The status of one scenario in one release, with the details that explain it.

    ``since`` is the day of the first bad result, or empty if that is unknown. ``nights`` is the number of bad results since the
    last pass. ``branch`` is the branch of the deciding result, and ``watched`` is true if that result injected no fault.
    ``lately`` describes the recent failures if the scenario also failed before its last pass, or passes now but is flaky.
    """

    scenario: str
    title: str
    status: Status
    sentence: str
    href: str
    owner: str = ""
    severity: str = ""
    since: str = ""
    branch: str = ""
    nights: int = 0
    lately: str = ""
    first_bad: BuildLink | None = None
    last_good: BuildLink | None = None
    compare: str = ""
    waiver: Waiver | None = None
    note: str = ""
    simulated: bool = False
    watched: bool = False
    times: MedianTimes | None = None


class StatusReason(NamedTuple):
    """A scenario's status with its explanation. ``result`` is the result that determines the status, if any."""

    status: Status
    sentence: str
    result: ResultCell | None = None
    commit: str = ""
    """The commit of the release's newest result, if ``result`` is a failure of the same system in another commit."""


class _InvocationGroup(NamedTuple):
    """Invocations that are evaluated together, newest first, and the set of their ids."""

    invocations: tuple[PastInvocation, ...]
    names: frozenset[str]


def _make_group(invocations: Sequence[PastInvocation]) -> _InvocationGroup:
    """Wrap invocations in a group that also holds the set of their ids."""
    return _InvocationGroup(tuple(invocations), frozenset(one.invocation for one in invocations))


class StatusEvaluator:
    """An evaluator for the readiness status (such as pass, regressed or stale) of any scenario in any release.

    A release is identified by its zero-based column in the readiness table. ``cells`` holds the results by scenario, newest
    commit first. ``compare`` is a URL template with ``{last}`` and ``{first}``, or empty for no link. Passes become stale in
    every column if ``key`` is ``branch``, and otherwise only in the first. If nothing changed, at most the share
    ``FALSE_ALARM_RATE`` of pages calls a release slower. ``side_runs`` explains, by invocation and scenario, why some results
    do not count.
    """

    def __init__(
        self,
        releases: Sequence[Release],
        cells: Mapping[str, Sequence[ResultCell]],
        *,
        key: str,
        now: int,
        max_age: Duration,
        page_path: str,
        compare: str = "",
        waivers: Waivers = NO_WAIVERS,
        side_runs: Mapping[tuple[str, str], str],
        is_ancestor: AncestryCheck,
    ) -> None:
        self._held, self._cells, self._side_runs = releases, cells, side_runs
        self._release_groups = [_make_group(release.invocations) for release in releases]
        self._names = [group.names for group in self._release_groups]
        self._invocations = {one.invocation: one for release in releases for one in release.invocations}
        self._subjects = {name: one.subject for name, one in self._invocations.items()}
        self._is_ancestor = is_ancestor
        self._by_branch = key == "branch"
        self._level = FALSE_ALARM_RATE / max(1, len(cells) * len(releases))
        self._now, self._max_age, self._page_path, self._compare, self._waivers = now, max_age, page_path, compare, waivers
        self._lines = [self._group_by_branch(release) for release in releases]

    def scenario_status(self, column: int, latest: PastScenario) -> ScenarioStatus:
        """Return a scenario's status in the release at index ``column``. ``latest`` is the scenario's newest result."""
        results = self._cells.get(latest.scenario, ())
        reason = self._evaluate_release(column, latest.scenario, results)
        waiver = self._find_waiver(column, latest.scenario, results, reason)
        series = self._relevant_results(results, reason.result)
        bad, good, nights = self._find_streak(series, reason)
        newest = max((one for one in results if one.invocation in self._names[column]), key=attrgetter("at"), default=None)
        ignored = self._side_runs.get((newest.invocation, latest.scenario)) if newest and newest != reason.result else None
        return ScenarioStatus(
            scenario=latest.scenario,
            title=latest.title or latest.scenario,
            status="waived" if waiver is not None else reason.status,
            sentence=f"{reason.sentence}; {ignored}" if ignored else reason.sentence,
            href=page_url_paths.relative(page_url_paths.scenario_page(latest.scenario), page_path=self._page_path),
            owner=latest.owner,
            severity=latest.severity,
            since=format_day(bad.at) if bad is not None else "",
            branch=self._branch_of(reason.result) if reason.result is not None else "",
            nights=nights,
            lately=self._describe_recent_failures(series, reason, nights),
            first_bad=self._link_to_build(bad),
            last_good=self._link_to_build(good),
            compare=self._compare_url(bad, good),
            waiver=waiver,
            note="" if waiver is not None else self._describe_ended_waiver(latest.scenario, reason),
            simulated=reason.result is not None and reason.result.simulated,
            watched=reason.result is not None and reason.result.watched,
            times=compare_median_times(
                [self._timed_results(names, results) for names in self._names], self._held, column, level=self._level
            ),
        )

    def _group_by_branch(self, release: Release) -> dict[str, _InvocationGroup]:
        """Group a release's invocations by recently active branch. The result is empty if only one branch built it.

        Branches are evaluated separately because a pass on one does not make up for a failure on another.
        """
        grouped: dict[str, list[PastInvocation]] = {}
        for invocation in release.invocations:
            grouped.setdefault(branch_of(invocation), []).append(invocation)
        recent = {
            name: _make_group(invocations)
            for name, invocations in grouped.items()
            if self._now - invocations[0].at <= self._max_age.ns
        }
        return recent if len(grouped) > 1 else {}

    def _evaluate_release(self, column: int, scenario: str, results: Sequence[ResultCell]) -> StatusReason:
        """Return a scenario's status across all branches of a release, or on one recent branch if that is worse."""
        worst = self._evaluate_group(column, scenario, results, self._release_groups[column])
        for branch, group in self._lines[column].items():
            reason = self._evaluate_group(column, scenario, results, group)
            worse = WORST_FIRST.index(reason.status) < WORST_FIRST.index(worst.status)
            if worse and (reason.result is not None or self._find_lost_invocation(group, scenario, results) is not None):
                worst = reason._replace(sentence=f"{reason.sentence}, on {branch or 'no branch'}")
        return worst

    def _evaluate_group(
        self, column: int, scenario: str, results: Sequence[ResultCell], group: _InvocationGroup
    ) -> StatusReason:
        """Return a scenario's status, with its reason, in one group of a release's invocations."""
        in_group = [cell for cell in results if cell.invocation in group.names and cell.counts]
        failed = next((cell for cell in in_group if cell.verdict == "fail" and self._is_same_build(cell, in_group[0])), None)
        if failed is not None:
            passed_before = self._has_earlier_pass(column, results, failed)
            where = f" in {cluster}" if (cluster := cluster_of(self._invocations[failed.invocation])) else ""
            sentence = f"failed{where} on {format_day(failed.at)}{format_time_suffix(failed)}"
            commit = self._commit_of(in_group[0])
            if commit and not is_same_commit(commit, self._commit_of(failed)):
                sentence += f", in {short_build_name(self._subjects[failed.invocation])}, which is the same system"
            return StatusReason("regressed" if passed_before else "fail", sentence, failed, commit)
        lost = self._find_lost_invocation(group, scenario, results)
        if lost is not None:
            return StatusReason("missing", f"scheduled on {format_day(lost.at)}, but left no result")
        if not in_group:
            return StatusReason("missing", "no valid result")
        newest = in_group[0]
        if newest.verdict != "pass":
            return StatusReason("undecided", f"the newest result is {newest.verdict}", newest)
        if newest.at - self._now > CLOCK_TOLERANCE.ns:
            return StatusReason(
                "stale", f"its pass is dated {format_day(newest.at)}, which is in the future; check the clocks", newest
            )
        if self._now - newest.at > self._max_age.ns and (column == 0 or self._by_branch):
            return StatusReason("stale", f"last passed on {format_day(newest.at)}", newest)
        return StatusReason("pass", f"passed on {format_day(newest.at)}" + (", flaky" if newest.flaky else ""), newest)

    def _find_lost_invocation(
        self, group: _InvocationGroup, scenario: str, results: Sequence[ResultCell]
    ) -> PastInvocation | None:
        """Return the invocation that was supposed to run the scenario but left no result, or None.

        Only the newest invocation that scheduled the scenario counts, and only if no newer one has a result for it.
        """
        with_result = {cell.invocation for cell in results}
        for invocation in group.invocations:
            if invocation.invocation in with_result:
                return None
            if scenario in invocation.announced:
                return invocation
        return None

    def _has_earlier_pass(self, column: int, results: Sequence[ResultCell], failed: ResultCell) -> bool:
        """Return whether the scenario passed in an earlier release or, when grouped by branch, earlier on its branch."""
        names = self._names[column] if self._by_branch else frozenset().union(*self._names[column + 1 :])
        earlier = (cell for cell in results[results.index(failed) + 1 :] if cell.counts and cell.invocation in names)
        return any(cell.verdict == "pass" for cell in earlier)

    def _is_same_build(self, cell: ResultCell, newest: ResultCell) -> bool:
        """Return whether two results tested the same build. Only a pass of another build makes up for a failure."""
        return cell is newest or is_same_build(self._expand(cell), self._expand(newest))

    def _expand(self, cell: ResultCell) -> PastScenario:
        return expand_cell(cell, self._subjects.get(cell.invocation, {}))

    def _find_waiver(self, column: int, scenario: str, results: Sequence[ResultCell], reason: StatusReason) -> Waiver | None:
        """Return the override with which the release gate accepted this scenario's failure in this build, or None.

        It counts only if the gate used it after the build's last bad result.
        """
        groups = (self._release_groups[column], *self._lines[column].values())
        lost = any(self._find_lost_invocation(group, scenario, results) is not None for group in groups)
        if reason.result is None or reason.status not in _WAIVABLE or lost:
            return None
        commit = reason.commit or self._commit_of(reason.result)
        waiver = self._waivers.in_force.get((commit, scenario)) if commit else None
        bad = [cell for cell in results if cell.counts and cell.verdict != "pass" and self._commit_of(cell) == commit]
        return waiver if waiver is not None and all(cell.at <= waiver.decided for cell in bad) else None

    def _describe_ended_waiver(self, scenario: str, reason: StatusReason) -> str:
        """Explain why an override that once accepted this scenario's failure no longer applies. Empty if there was none."""
        if reason.result is None or reason.status not in _WAIVABLE:
            return ""
        return self._waivers.ended.get((reason.commit or self._commit_of(reason.result), scenario), "")

    def _relevant_results(self, results: Sequence[ResultCell], result: ResultCell | None) -> Sequence[ResultCell]:
        """Return the results in which to look for the start of a failure.

        If ``result`` failed in one cluster, these are the results from that cluster. Otherwise they are all results.
        """
        if result is None or result.verdict != "fail" or not cluster_of(failed := self._invocations[result.invocation]):
            return results
        names = {one.invocation for one in cluster_series(failed, list(self._invocations.values()))}
        return [cell for cell in results if cell.invocation in names]

    def _find_streak(
        self, results: Sequence[ResultCell], reason: StatusReason
    ) -> tuple[ResultCell | None, ResultCell | None, int]:
        """Return the first bad result since the last pass, that pass, and the number of bad results since it."""
        if reason.status == "pass":
            return None, None, 0
        valid = [cell for cell in results if cell.counts]
        if reason.result is None or reason.status == "stale":
            return None, next((cell for cell in valid if cell.verdict == "pass"), None), 0
        streak = find_streak(self._expand(reason.result), [self._expand(cell) for cell in valid], self._is_ancestor)
        cells = {cell.invocation: cell for cell in valid}
        good = cells[streak.last_good.invocation] if streak.last_good else None
        return cells[streak.first_bad.invocation], good, streak.length

    def _describe_recent_failures(self, results: Sequence[ResultCell], reason: StatusReason, streak_length: int) -> str:
        """Describe how often the scenario failed recently, if a pass among the failures may be luck. Otherwise empty."""
        result = reason.result
        if result is None or result.verdict not in ("pass", "fail"):
            return ""
        branch = self._branch_of(result)
        on_branch = (cell for cell in results[results.index(result) :] if cell.counts and self._branch_of(cell) == branch)
        recent = list(islice(on_branch, RECENT_RESULTS))
        failed = sum(cell.verdict == "fail" for cell in recent)
        threshold = streak_length + 1 if result.verdict == "fail" else 1 if passes_may_be_luck(recent) else FLAKY_FAILURES
        return f"{failed} of its last {len(recent)} results failed" if failed >= threshold else ""

    def _timed_results(self, invocations: AbstractSet[str], results: Sequence[ResultCell]) -> list[ResultCell]:
        """Return the valid results of the given invocations that have a measured time, except losses where none is allowed."""
        timed = (cell for cell in results if cell.lo is not None and not (cell.is_loss and cell.limit is None))
        return [cell for cell in timed if cell.counts and cell.invocation in invocations]

    def _link_to_build(self, cell: ResultCell | None) -> BuildLink | None:
        """Return the build, day and link of a result, or None if there is no result."""
        if cell is None:
            return None
        href = (
            page_url_paths.relative(page_url_paths.invocation_page(cell.invocation), page_path=self._page_path)
            + "#"
            + page_url_paths.scenario_anchor(cell.scenario)
        )
        return BuildLink(build=short_build_name(self._subjects.get(cell.invocation, {})), day=format_day(cell.at), href=href)

    def _commit_of(self, cell: ResultCell) -> str:
        """Return the git commit that a scenario result tested, or "" if it is unknown."""
        return self._subjects.get(cell.invocation, {}).get("commit", "")

    def _branch_of(self, cell: ResultCell) -> str:
        """Return the git branch that a scenario result tested, or "" if it is unknown."""
        return short_branch(self._subjects.get(cell.invocation, {}).get("branch", ""))

    def _compare_url(self, bad: ResultCell | None, good: ResultCell | None) -> str:
        """Return the link that compares the commits of the last good and the first bad result. It may be empty."""
        first, last = (self._commit_of(cell) if cell is not None else "" for cell in (bad, good))
        return build_compare_url(self._compare, last, first)
