"""The ten gate rules, stated over what really happened in a repository. This module imports nothing from the product.

A scenario is identified by its *lineage*, a number that a rename does not change. All times are in seconds.
"""

from dataclasses import dataclass, field

HOUR, DAY = 3600, 86400
FRESH, NIGHTS, SERIES = 36 * HOUR, 10, 11
SEARCHED, ANNOUNCED = 14 * DAY, 10 * DAY
CLUSTERS = ("eu", "us")


@dataclass(frozen=True)
class Scenario:
    lineage: int
    id: str
    limit: int
    was: str = ""
    hold: int = 5
    spread: bool = False


@dataclass(frozen=True)
class Commit:
    """A commit that was made on ``branch``. Its ``system`` is the set of the changes to system files that it has."""

    parents: tuple[str, ...] = ()
    scenarios: tuple[Scenario, ...] = ()
    system: frozenset[int] = frozenset()
    branch: str = "main"

    @property
    def is_protected(self) -> bool:
        return not self.branch.startswith("pr")


@dataclass(frozen=True)
class Result:
    """The runs of one scenario under a commit's label. Each took the same time. ``edited``: the system was not the commit's."""

    invocation: str
    commit: str
    scenario: Scenario
    cluster: str
    at: float
    took: int
    runs: int
    edited: bool
    in_ci: bool


@dataclass(frozen=True)
class LostJob:
    """An announced run whose pipeline never reported."""

    id: str
    commit: str
    at: float


@dataclass(frozen=True)
class Override:
    commit: str
    lineage: int
    within: float
    expires: float


def night(at: float) -> int:
    return int(at - 12 * HOUR) // DAY


@dataclass
class Life:
    """``listed`` is whether the policy lists the release branch. ``overrides`` and ``voided`` were merged into main."""

    listed: bool = False
    commits: dict[str, Commit] = field(default_factory=dict)
    branches: dict[str, str] = field(default_factory=dict)
    results: list[Result] = field(default_factory=list)
    lost: list[LostJob] = field(default_factory=list)
    overrides: list[Override] = field(default_factory=list)
    voided: set[str] = field(default_factory=set)
    invalidated: set[Result] = field(default_factory=set)

    def broken_rules(self, build: str, now: float) -> set[int]:
        """Return the numbers of the rules that close the gate."""
        required = {scenario.lineage: scenario for scenario in self.required(build)}
        lineages = {*required, *(result.scenario.lineage for result in self.results if result.commit == build)}
        failures = {lineage: self._failures(build, lineage, required.get(lineage), now) for lineage in lineages}
        limits = {lineage: self._accepted(build, lineage, failures[lineage], now) for lineage in lineages}
        broken = {5 for lineage in lineages if failures[lineage] and not limits[lineage]}
        broken |= {4 for job in self.lost if self._is_missed(job, build, now)}
        for scenario in required.values():
            for cluster in CLUSTERS:
                own = [result for result in self._valid(scenario, cluster) if self._counts_for(result, build, now)]
                if not any(any(limits.values()) or now - result.at <= FRESH for result in own):  # rules 3 and 8
                    broken.add(3)
                if self._lacks_series(build, scenario, cluster, max(scenario.limit, limits[scenario.lineage]), now):
                    broken.add(6)
        return broken

    def required(self, build: str) -> tuple[Scenario, ...]:
        """Rule 2."""
        commit = self.commits[build]
        if commit.branch == "main" or self.listed:
            return self.commits[self.branches[commit.branch]].scenarios
        while commit.branch != "main":
            commit = self.commits[commit.parents[0]]
        return commit.scenarios

    def ancestry(self, commit: str) -> set[str]:
        """Return a commit and its ancestors."""
        return {commit}.union(*map(self.ancestry, self.commits[commit].parents))

    def _of(self, lineage: int) -> list[Result]:
        """Rules 5 and 8: neither a voided run nor a local experiment says anything about any build."""
        results = (result for result in self.results if result.scenario.lineage == lineage)
        return [result for result in results if result.invocation not in self.voided and (result.in_ci or not result.edited)]

    def _is_same_build(self, commit: str, other: str) -> bool:
        """Rule 1."""
        return self.commits[commit].system == self.commits[other].system

    def _counts_for(self, result: Result, build: str, now: float) -> bool:
        """Rule 1: another commit's pass needs the same system and the same test."""
        has_same_test = self.commits[result.commit].scenarios == self.commits[build].scenarios
        is_found = has_same_test and self._is_same_build(result.commit, build) and now - result.at <= SEARCHED
        return result.commit == build or is_found

    def _valid(self, required: Scenario, cluster: str) -> list[Result]:
        """Rules 3 and 8: the valid results of their commits' own systems, under a test at least as hard as required."""
        found = (result for result in self._of(required.lineage) if result.cluster == cluster and not result.edited)
        return [result for result in found if result.scenario.hold >= required.hold and result not in self.invalidated]

    def _is_missed(self, job: LostJob, build: str, now: float) -> bool:
        """Rule 4: no later run answers for a lost one."""
        tested = (result for result in self.results if result.commit == job.commit and result.invocation not in self.voided)
        is_found = job.commit == build or now - job.at <= ANNOUNCED or any(now - result.at <= SEARCHED for result in tested)
        return job.id not in self.voided and self._is_same_build(job.commit, build) and is_found

    def _failures(self, build: str, lineage: int, required: Scenario | None, now: float) -> list[Result]:
        """Rules 5 and 7: the commit's own misses, and those of its content that the required test would have had too."""

        def blocks(result: Result) -> bool:
            ran = result.scenario
            if result.commit == build:
                return result.took > min(ran.limit, (required or ran).limit)
            if required is None or not self._is_same_build(result.commit, build):
                return False
            is_found = result.took > ran.limit or now - result.at <= SEARCHED
            return is_found and result.took > required.limit and ran.hold <= required.hold

        return list(filter(blocks, self._of(lineage)))

    def _accepted(self, build: str, lineage: int, failures: list[Result], now: float) -> float:
        """Rule 8: the time up to which an override accepts the build's failures, or 0 if none accepts all of them."""
        valid = (one for one in self.overrides if (one.commit, one.lineage) == (build, lineage) and now < one.expires)
        return next((one.within for one in valid if failures and all(result.took < one.within for result in failures)), 0)

    def _contains_change(self, build: str, failure: Result) -> bool:
        """Rule 6: the failing change is what the commit adds to main, to the build's ancestors and to what had passed."""
        failing, ancestors, system = self.ancestry(failure.commit), self.ancestry(build), self.commits[build].system
        if failure.commit in ancestors:
            return True
        on_main = self.ancestry(self.branches["main"])
        valid = (result for result in self._of(failure.scenario.lineage) if not result.edited)
        passed = {one.commit for one in valid if one.took < one.scenario.limit and self.commits[one.commit].is_protected}
        known = (failing - {failure.commit}) & (ancestors | passed | (set() if failure.commit in on_main else on_main))
        change = self.commits[failure.commit].system.difference(*(self.commits[commit].system for commit in known))
        return bool(change & system) if change else self.commits[failure.commit].system <= system

    def _is_on_the_way(self, result: Result, failure: Result, build: str) -> bool:
        """Rule 6: whether a result is of the build, or of a commit between the failing change and the build."""
        tested, failed = self.commits[result.commit], self.commits[failure.commit]
        if self._is_same_build(result.commit, build):
            return True
        is_merged = not tested.is_protected and tested.branch == failed.branch and tested.system <= self.commits[build].system
        is_same = result.commit == failure.commit or (self._is_same_build(result.commit, failure.commit) and not failure.edited)
        return (
            (is_merged or result.commit in self.ancestry(build))
            and self._contains_change(result.commit, failure)
            and not is_same
        )

    def _lacks_series(self, build: str, required: Scenario, cluster: str, limit: float, now: float) -> bool:
        """Rule 6."""
        results = [result for result in self._of(required.lineage) if result.cluster == cluster]
        for failure in results:
            is_recent = night(now) - night(failure.at) < NIGHTS and not self._is_same_build(failure.commit, build)
            has_failed = required.spread and failure.took > max(limit, failure.scenario.limit)
            if not (is_recent and has_failed and self._contains_change(build, failure)):
                continue
            passes = 0
            for result in (result for result in results if not result.edited and self._is_on_the_way(result, failure, build)):
                if result.took > min(result.scenario.limit, required.limit) and not result.took < limit > required.limit:
                    passes = 0
                elif result.scenario.hold >= required.hold:
                    passes += result.runs
            if passes < SERIES:
                return True
        return False
