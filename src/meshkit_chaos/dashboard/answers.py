"""The gate's answer about a build, arranged for display. Readiness, the scenario pages, badges and metrics all show it.

Nothing here decides anything. A row is an item of the gate's decision, or the latest result if the gate has no say.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.dashboard.builds import MAX_RELEASES, Build
from meshkit_chaos.dashboard.latest import load_standing_results
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.gate.decision.limits import hold_to_limits
from meshkit_chaos.gate.model import FAILURE_CODES, Decision, Item, ItemCode, Sighting, sighting_of
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.history.model import PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import branch_of, committed_results, find_streak
from meshkit_chaos.history.trends.changes import SCENARIO_RESULTS
from meshkit_chaos.history.views.clusters import (
    cluster_of,
    cluster_series,
    prefix_with_cluster,
    restrict_to_cluster,
)
from meshkit_chaos.history.views.renames import current_ids, without_renames
from meshkit_chaos.scenario.owners import first_spellings, name_key
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import VerdictName

Status = Literal["regressed", "fail", "undecided", "missing", "stale", "waived", "pass"]
"""The values of the label ``standing`` in the metrics."""

WORST_FIRST: Final[tuple[Status, ...]] = ("regressed", "fail", "undecided", "missing", "stale", "waived", "pass")
NO_MODULE: Final = "(no module)"

_CODES: Final[dict[ItemCode, tuple[Status, str]]] = {
    "passed": ("pass", "Passed"),
    "waived": ("waived", "Overridden"),
    "failed": ("fail", "Failed"),
    "regression": ("regressed", "Regression"),
    "inconclusive": ("undecided", "Inconclusive"),
    "invalid": ("undecided", "Invalid"),
    "stale": ("stale", "Stale"),
    "too-few-runs": ("missing", "Too few runs"),
    "no-baseline": ("missing", "No baseline"),
    "nightly-missing": ("missing", "Nightly run missing"),
}
_VERDICT_CODES: Final[dict[VerdictName, ItemCode]] = {
    "pass": "passed",
    "fail": "failed",
    "inconclusive": "inconclusive",
    "invalid": "invalid",
    "not-run": "not-run",
}
RETIRED_AFTER: Final = Duration.parse("14d")
"""A scenario that the gate does not require is no longer listed if its branch has run for this long without it."""


class Row(Struct, frozen=True, kw_only=True):
    """One scenario, under its current id, or one check of the policy. ``is_required`` is false if the gate did not check it."""

    scenario: str
    item: Item
    is_required: bool = True
    known: PastScenario | None = None
    """The scenario's newest result, for its title, owner and modules."""

    @property
    def blocks(self) -> bool:
        return self.is_required and self.item.blocks

    @property
    def status(self) -> Status:
        status = _CODES.get(self.item.code, ("missing",))[0]
        return "regressed" if status == "fail" and self.item.last_good is not None else status

    @property
    def word(self) -> str:
        if self.item.code == "failed" and self.item.verdict == "pass":
            return "Fix not confirmed" if self.item.rule == 6 else "Failed too often"
        return _CODES.get(self.item.code, ("", "No result that counts"))[1]

    @property
    def tone(self) -> VerdictName | Literal["waived"]:
        if self.status in ("pass", "waived"):
            return "pass" if self.status == "pass" else "waived"
        return "fail" if self.item.code in FAILURE_CODES and self.item.verdict != "pass" else "inconclusive"

    @property
    def note(self) -> str:
        """Why a bad row does not block, or ""."""
        return "not required" if not self.is_required else "shadow" if self.item.mode == "shadow" else ""


class Answer(Struct, frozen=True, kw_only=True):
    """The answer about the newest build of the branch or release ``name``. The rows are sorted worst first."""

    name: str
    build: Build
    decision: Decision | None
    rows: tuple[Row, ...]

    @property
    def blocking(self) -> list[Row]:
        return [row for row in self.rows if row.blocks]

    @property
    def overridden(self) -> list[Row]:
        return [row for row in self.rows if row.status == "waived"]

    @property
    def not_passing(self) -> list[Row]:
        """The rows that do not pass, but block nothing."""
        return [row for row in self.rows if not row.blocks and row.status not in ("pass", "waived")]

    @property
    def tone(self) -> VerdictName | Literal["waived"]:
        if self.decision is None:
            return "not-run"
        if self.decision.open:
            return "waived" if any(not row.note for row in self.overridden) else "pass"
        return "fail" if any(row.tone == "fail" for row in self.blocking) else "inconclusive"

    @property
    def summary(self) -> str:
        """The answer in a few words."""
        if self.decision is None:
            return f"{len(self.rows) - len(self.not_passing)} of {format_count(len(self.rows), 'scenario')} passed, no decision"
        return "blocked" if not self.decision.open else "open by override" if self.tone == "waived" else "open"

    def row_of(self, scenario: str) -> Row | None:
        return next((row for row in self.rows if row.scenario == scenario), None)

    def as_required(self, result: PastScenario) -> PastScenario:
        """Return a result as the gate judges it, if it requires lower limits than the result ran with."""
        row = self.row_of(result.scenario)
        return hold_to_limits(result, row.item.lower_limits) if row and row.item.lower_limits else result

    def modules(self) -> dict[str, Row]:
        """Return the worst row of each module, worst first."""
        rows = sorted((row for row in self.rows if row.known), key=lambda row: WORST_FIRST.index(row.status))
        pairs = [(module, row) for row in rows if row.known for module in row.known.modules or (NO_MODULE,)]
        spellings, worst = first_spellings(module for module, _ in pairs), dict[str, Row]()
        for module, row in pairs:
            worst.setdefault(spellings[name_key(module)], row)
        return worst


def answer_branch(sources: DataSources, branch: str) -> Answer:
    """Return the answer about the newest tested build of a branch that has results."""
    builds = sources.builds()
    return sources.cache.get(("branch", branch), lambda: _answer(sources, branch, builds.newest_of(builds.on_branch(branch))))


def answer_branches(sources: DataSources) -> list[Answer]:
    """Return the answer for each protected branch, the default branch first."""
    return [answer_branch(sources, branch) for branch in sources.builds().branches]


def answer_default_branch(sources: DataSources) -> Answer | None:
    return answer_branch(sources, sources.builds().branch) if sources.builds().branches else None


def answer_for_invocation(sources: DataSources, invocation: PastInvocation) -> Answer | None:
    """Return the answer about an invocation's build if that is the newest one of a protected branch."""
    builds, branch = sources.builds(), branch_of(invocation)
    is_newest = branch in builds.branches and builds.newest_of(builds.on_branch(branch)).is_tested_by(invocation)
    return answer_branch(sources, branch) if is_newest else None


def answer_releases(sources: DataSources, key: str) -> list[Answer]:
    """Return the answer about the newest build of each of the newest releases, which the label ``key`` names."""
    builds = sources.builds()
    releases = islice(builds.by_release(key).items(), MAX_RELEASES)
    return sources.cache.get(("releases", key), lambda: [_answer(sources, name, builds.newest_of(of)) for name, of in releases])


def _answer(sources: DataSources, name: str, build: Build) -> Answer:
    decision, known = sources.decision(build), {result.scenario: result for result in sources.reader.known()}
    renamed = current_ids(without_renames(sources.reader).known())
    rows = [
        Row(scenario=(scenario := renamed.get(item.scenario, item.scenario)), item=item, known=known.get(scenario))
        for item in (decision.items if decision else ())
    ]
    checked = {row.scenario for row in rows}
    for item in _describe_without_gate(sources, build, of_build=decision is not None or name != build.branch):
        if item.scenario not in checked:
            rows.append(Row(scenario=item.scenario, item=item, is_required=False, known=known.get(item.scenario)))
    # A missing nightly run explains the stale scenarios, so it comes before them.
    rows.sort(key=lambda row: (not row.blocks, row.tone != "fail", bool(row.scenario), WORST_FIRST.index(row.status)))
    return Answer(name=name, build=build, decision=decision, rows=tuple(_worst_of_each_scenario(rows)))


def _worst_of_each_scenario(rows: Sequence[Row]) -> Iterator[Row]:
    """Several requirements can select one scenario."""
    seen: set[str] = set()
    for row in rows:
        if not row.scenario or row.scenario not in seen:
            seen.add(row.scenario)
            yield row


def _describe_without_gate(sources: DataSources, build: Build, *, of_build: bool) -> Iterator[Item]:
    """Describe the latest results of a build's branch, or only those of the build itself."""
    own, newest = {invocation.invocation for invocation in build.invocations}, build.invocations[0]
    standings = load_standing_results(sources, build.branch)
    present = {cell.scenario for cell in sources.reader.cells([newest.invocation]) if cell.scenario in standings}
    for name in sorted({*newest.announced} - present):
        yield Item(requirement="", scenario=name, mode="shadow", code="missing", sentence="it left no valid result")
    for standing in standings.values():
        if standing.latest.invocation in own if of_build else standing.latest.at >= build.at - RETIRED_AFTER.ns:
            yield _describe_result(sources, standing.worst, build.branch)


def _describe_result(sources: DataSources, result: PastScenario, branch: str) -> Item:
    age, code = sources.clock.wall_ns() - result.at, _VERDICT_CODES[result.verdict]
    bounds: tuple[Sighting | None, Sighting | None] = None, None
    if result.verdict == "fail":
        query = ResultQuery(scenarios=(result.scenario,), newest=SCENARIO_RESULTS)
        queries = (query, restrict_to_cluster(cluster_of(result), query)) if cluster_of(result) else (query,)
        # The last pass may be on another branch, or behind the results of many other clusters.
        loaded = (found for each in queries for found in (*sources.results_on(branch, each), *sources.reader.results(each)))
        line = {found.invocation: found for found in loaded}
        ordered = committed_results(sorted(line.values(), key=lambda found: -found.at), sources.is_ancestor)
        streak = find_streak(result, cluster_series(result, ordered), sources.is_ancestor)
        bounds = sighting_of(streak.first_bad), sighting_of(streak.last_good)
    return Item(
        requirement="",
        scenario=result.scenario,
        mode="shadow",
        code="stale" if code == "passed" and not -CLOCK_TOLERANCE.ns <= age <= sources.max_age().ns else code,
        sentence=prefix_with_cluster(result, result.sentence),
        verdict=result.verdict,
        at=result.at,
        evidence=result.invocation,
        first_bad=bounds[0],
        last_good=bounds[1],
        simulated=result.simulated,
    )
