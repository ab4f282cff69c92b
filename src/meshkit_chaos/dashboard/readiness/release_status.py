"""Determines the status of a scenario in a release, with its reason, its start, and the builds involved.

Only a pass is good, and only if nothing newer contradicts it: a scenario is *missing* if a newer invocation scheduled it but
left no result. A waiver turns a failure into *waived*, never into a pass, and covers only the results that the gate had seen.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from itertools import islice
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from meshkit_chaos.dashboard.changes.blame import since_last_pass
from meshkit_chaos.dashboard.changes.change_points import FALSE_ALARMS
from meshkit_chaos.dashboard.readiness.median_times import MedianTimes, median_times
from meshkit_chaos.dashboard.readiness.recent_nights import may_be_luck
from meshkit_chaos.dashboard.readiness.waivers import NO_WAIVERS, Waiver, Waivers
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.releases import Release
from meshkit_chaos.dashboard.shared.wording import compare_link, day, short_build, took_words
from meshkit_chaos.gate.evidence import SLACK
from meshkit_chaos.history.clusters import cluster_of, series_of
from meshkit_chaos.history.model import Cell, PastInvocation, PastScenario
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.slo import Duration

Status = Literal["regressed", "fail", "undecided", "missing", "stale", "waived", "pass"]
WORST_FIRST: Final[tuple[Status, ...]] = ("regressed", "fail", "undecided", "missing", "stale", "waived", "pass")
STATUS_WORDS: Final[dict[Status, str]] = {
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
ACCEPTED: Final[frozenset[Status]] = frozenset({"pass", "waived"})
"""The statuses that do not block a release."""
RECENT_RESULTS: Final = 10
"""The number of newest results from which a scenario's recent failures are counted."""
UNSTEADY_FAILURES: Final = 2
"""The number of recent failures from which a passing scenario is flaky. A single failure may be an outlier."""
_WAIVABLE: Final[frozenset[Status]] = frozenset({"regressed", "fail", "undecided"})


class BuildOnDay(Struct, frozen=True, kw_only=True):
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
    first_bad: BuildOnDay | None = None
    last_good: BuildOnDay | None = None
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
    result: Cell | None = None


class _Line(NamedTuple):
    """Invocations that are evaluated together, newest first, and the set of their ids."""

    invocations: tuple[PastInvocation, ...]
    names: frozenset[str]


def _line(invocations: Sequence[PastInvocation]) -> _Line:
    """Wrap invocations in a group that also holds the set of their ids."""
    return _Line(tuple(invocations), frozenset(one.invocation for one in invocations))


class ReleaseStatus:
    """An evaluator for the status of any scenario in any release, which is identified by its zero-based column.

    ``cells`` holds the results by scenario, newest first. ``compare`` is a URL template with ``{last}`` and ``{first}``, or
    empty for no link. Passes become stale in every column if ``key`` is ``branch``, and otherwise only in the first. If nothing
    changed, at most the share ``FALSE_ALARM_RATE`` of pages calls a release slower.
    """

    def __init__(
        self,
        held: Sequence[Release],
        cells: Mapping[str, Sequence[Cell]],
        *,
        key: str,
        now: int,
        fresh: Duration,
        here: str,
        compare: str = "",
        waivers: Waivers = NO_WAIVERS,
    ) -> None:
        self._held, self._cells = held, cells
        self._whole = [_line(release.invocations) for release in held]
        self._names = [line.names for line in self._whole]
        self._invocations = {one.invocation: one for release in held for one in release.invocations}
        self._subjects = {name: one.subject for name, one in self._invocations.items()}
        self._branches = key == "branch"
        self._level = FALSE_ALARMS / max(1, len(cells) * len(held))
        self._now, self._fresh, self._here, self._compare, self._waivers = now, fresh, here, compare, waivers
        self._lines = [self._lines_of(release) for release in held]

    def of(self, column: int, known: PastScenario) -> ScenarioStatus:
        """Return the status of the scenario of ``known`` in the release at index ``column``."""
        every = self._cells.get(known.scenario, ())
        judged = self._judged(column, known.scenario, every)
        waiver = self._waiver(column, known.scenario, every, judged)
        series = self._series(every, judged.result)
        bad, good, nights = self._turn(series, judged)
        return ScenarioStatus(
            scenario=known.scenario,
            title=known.title or known.scenario,
            status="waived" if waiver is not None else judged.status,
            sentence=judged.sentence,
            href=paths.relative(paths.scenario(known.scenario), here=self._here),
            owner=known.owner,
            severity=known.severity,
            since=day(bad.at) if bad is not None else "",
            branch=self._branch(judged.result) if judged.result is not None else "",
            nights=nights,
            lately=self._lately(series, judged, nights),
            first_bad=self._sight(bad),
            last_good=self._sight(good),
            compare=self._link(bad, good),
            waiver=waiver,
            note="" if waiver is not None else self._note(known.scenario, judged),
            simulated=judged.result is not None and judged.result.simulated,
            watched=judged.result is not None and judged.result.watched,
            times=median_times([self._timed(names, every) for names in self._names], self._held, column, level=self._level),
        )

    def _lines_of(self, release: Release) -> dict[str, _Line]:
        """Group a release's invocations by recently active branch. The result is empty if only one branch built it.

        Branches are evaluated separately because a pass on one does not make up for a failure on another.
        """
        found: dict[str, list[PastInvocation]] = {}
        for one in release.invocations:
            found.setdefault(one.subject.get("branch", ""), []).append(one)
        lately = {name: _line(ones) for name, ones in found.items() if self._now - ones[0].at <= self._fresh.ns}
        return lately if len(found) > 1 else {}

    def _judged(self, column: int, scenario: str, every: Sequence[Cell]) -> StatusReason:
        """Return a scenario's status across all branches of a release, or on one recent branch if that is worse."""
        worst = self._judged_by(column, scenario, every, self._whole[column])
        for branch, line in self._lines[column].items():
            one = self._judged_by(column, scenario, every, line)
            worse = WORST_FIRST.index(one.status) < WORST_FIRST.index(worst.status)
            if worse and (one.result is not None or self._lost(line, scenario, every) is not None):
                worst = one._replace(sentence=f"{one.sentence}, on {branch or 'no branch'}")
        return worst

    def _judged_by(self, column: int, scenario: str, every: Sequence[Cell], line: _Line) -> StatusReason:
        """Return a scenario's status, with its reason, in one group of a release's invocations."""
        mine = [cell for cell in every if cell.invocation in line.names and cell.counts]
        failed = next((cell for cell in mine if cell.verdict == "fail" and self._same_build(cell, mine[0])), None)
        if failed is not None:
            before = self._passed_before(column, every, failed)
            where = f" in {cluster}" if (cluster := cluster_of(self._invocations[failed.invocation])) else ""
            sentence = f"failed{where} on {day(failed.at)}{took_words(failed)}"
            return StatusReason("regressed" if before else "fail", sentence, failed)
        lost = self._lost(line, scenario, every)
        if lost is not None:
            return StatusReason("missing", f"scheduled on {day(lost.at)}, but left no result")
        if not mine:
            return StatusReason("missing", "no valid result")
        newest = mine[0]
        if newest.verdict != "pass":
            return StatusReason("undecided", f"the newest result is {newest.verdict}", newest)
        if newest.at - self._now > SLACK.ns:
            return StatusReason(
                "stale", f"its pass is dated {day(newest.at)}, which is in the future; check the clocks", newest
            )
        if self._now - newest.at > self._fresh.ns and (column == 0 or self._branches):
            return StatusReason("stale", f"last passed on {day(newest.at)}", newest)
        return StatusReason("pass", f"passed on {day(newest.at)}" + (", flaky" if newest.flaky else ""), newest)

    def _lost(self, line: _Line, scenario: str, every: Sequence[Cell]) -> PastInvocation | None:
        """Return the newest invocation that scheduled the scenario, if it left no result and no newer one has any."""
        left = {cell.invocation for cell in every}
        for one in line.invocations:
            if one.invocation in left:
                return None
            if scenario in one.announced:
                return one
        return None

    def _passed_before(self, column: int, every: Sequence[Cell], failed: Cell) -> bool:
        """Return whether the scenario passed in an earlier release or, when grouped by branch, earlier on its branch."""
        names = self._names[column] if self._branches else frozenset().union(*self._names[column + 1 :])
        earlier = (cell for cell in every if cell.counts and cell.at < failed.at and cell.invocation in names)
        return any(cell.verdict == "pass" for cell in earlier)

    def _same_build(self, cell: Cell, newest: Cell) -> bool:
        """Return whether two results tested the same build. Only a pass of another build makes up for a failure."""
        one, other = self._subjects.get(cell.invocation, {}), self._subjects.get(newest.invocation, {})
        return one.get("commit", cell.invocation) == other.get("commit", newest.invocation)

    def _waiver(self, column: int, scenario: str, every: Sequence[Cell], judged: StatusReason) -> Waiver | None:
        """Return the waiver for the scenario and build, if the gate used it after the build's last bad result."""
        lines = (self._whole[column], *self._lines[column].values())
        lost = any(self._lost(line, scenario, every) is not None for line in lines)
        if judged.result is None or judged.status not in _WAIVABLE or lost:
            return None
        commit = self._commit(judged.result)
        found = self._waivers.in_force.get((commit, scenario)) if commit else None
        bad = [cell for cell in every if cell.counts and cell.verdict != "pass" and self._commit(cell) == commit]
        return found if found is not None and all(cell.at <= found.decided for cell in bad) else None

    def _note(self, scenario: str, judged: StatusReason) -> str:
        """Explain why an earlier waiver for this scenario and build no longer applies. Empty if there was none."""
        commit = self._commit(judged.result) if judged.result is not None and judged.status in _WAIVABLE else ""
        return self._waivers.ended.get((commit, scenario), "") if commit else ""

    def _series(self, every: Sequence[Cell], result: Cell | None) -> Sequence[Cell]:
        """Return the results that explain ``result``: its cluster's results for a failure in a cluster, otherwise all."""
        if result is None or result.verdict != "fail" or not cluster_of(failed := self._invocations[result.invocation]):
            return every
        names = {one.invocation for one in series_of(failed, list(self._invocations.values()))}
        return [cell for cell in every if cell.invocation in names]

    def _turn(self, every: Sequence[Cell], judged: StatusReason) -> tuple[Cell | None, Cell | None, int]:
        """Return the first bad result since the last pass, that pass, and the number of bad results since it.

        The search uses the branch of the deciding result, or all branches if the scenario never passed there.
        """
        if judged.status == "pass":
            return None, None, 0
        counting = [cell for cell in every if cell.counts]
        if judged.result is None or judged.status == "stale":
            return None, next((cell for cell in counting if cell.verdict == "pass"), None), 0
        branch = self._branch(judged.result)
        result = judged.result
        own = since_last_pass(result, [cell for cell in counting if self._branch(cell) == branch])
        return own if own[1] is not None or self._branches else since_last_pass(result, counting)

    def _lately(self, every: Sequence[Cell], judged: StatusReason, nights: int) -> str:
        """Describe how often the scenario failed recently, if a pass among the failures may be luck. Otherwise empty."""
        result = judged.result
        if result is None or result.verdict not in ("pass", "fail"):
            return ""
        branch = self._branch(result)
        own = (cell for cell in every if cell.counts and cell.at <= result.at and self._branch(cell) == branch)
        line = list(islice(own, RECENT_RESULTS))
        failed = sum(cell.verdict == "fail" for cell in line)
        least = nights + 1 if result.verdict == "fail" else 1 if may_be_luck(line) else UNSTEADY_FAILURES
        return f"{failed} of its last {len(line)} results failed" if failed >= least else ""

    def _timed(self, names: AbstractSet[str], every: Sequence[Cell]) -> list[Cell]:
        """Return the valid results of the given invocations that have a measured time."""
        return [cell for cell in every if cell.counts and cell.lo is not None and cell.invocation in names]

    def _sight(self, cell: Cell | None) -> BuildOnDay | None:
        """Return the build, day and link of a result, or None if there is no result."""
        if cell is None:
            return None
        href = paths.relative(paths.invocation(cell.invocation), here=self._here) + "#" + paths.anchor(cell.scenario)
        return BuildOnDay(build=short_build(self._subjects.get(cell.invocation, {})), day=day(cell.at), href=href)

    def _commit(self, cell: Cell) -> str:
        return self._subjects.get(cell.invocation, {}).get("commit", "")

    def _branch(self, cell: Cell) -> str:
        return self._subjects.get(cell.invocation, {}).get("branch", "")

    def _link(self, bad: Cell | None, good: Cell | None) -> str:
        """Return the link that compares the commits of the last good and the first bad result. It may be empty."""
        first, last = (self._commit(cell) if cell is not None else "" for cell in (bad, good))
        return compare_link(self._compare, last, first)
