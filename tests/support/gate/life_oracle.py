"""The ten gate rules, stated over what really happened in a repository. This module imports nothing from the product.

A scenario is identified by its *lineage*, a number that a rename does not change. All times are in seconds.
"""

from dataclasses import dataclass, field

HOUR, DAY = 3600, 86400
FRESH, NIGHTS, SERIES = 36 * HOUR, 10, 11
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
    """A commit that was made on ``branch``. Commits with equal ``code`` have the same system."""

    parent: str = ""
    scenarios: tuple[Scenario, ...] = ()
    code: int = 0
    branch: str = "main"


@dataclass(frozen=True)
class Result:
    """The runs of one scenario under a commit's label. Each took the same time. ``edited``: the system was not the commit's."""

    commit: str
    scenario: Scenario
    cluster: str
    at: float
    took: int
    runs: int
    edited: bool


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
    """``listed`` is whether the policy lists the release branch. ``overrides`` are those that were merged into main."""

    listed: bool = False
    commits: dict[str, Commit] = field(default_factory=dict)
    branches: dict[str, str] = field(default_factory=dict)
    results: list[Result] = field(default_factory=list)
    overrides: list[Override] = field(default_factory=list)

    def broken_rules(self, build: str, now: float) -> set[int]:
        """Return the numbers of the rules that close the gate."""
        required = {one.lineage: one for one in self.required(build)}
        failed = {one.scenario.lineage for one in self.results if one.commit == build}
        limits = {lineage: self._accepted(build, lineage, required.get(lineage), now) for lineage in {*required, *failed}}
        broken = {5 for lineage, limit in limits.items() if self._failures(build, lineage, required.get(lineage)) and not limit}
        for scenario in required.values():
            for cluster in CLUSTERS:
                own = [one for one in self._valid(scenario, cluster) if one.commit == build]
                if not any(any(limits.values()) or now - one.at <= FRESH for one in own):  # rules 3 and 8
                    broken.add(3)
                if self._lacks_series(build, scenario, cluster, max(scenario.limit, limits[scenario.lineage]), now):
                    broken.add(6)
        return broken

    def required(self, build: str) -> tuple[Scenario, ...]:
        """Rule 2."""
        branch = self.commits[build].branch
        if branch == "main" or self.listed:
            return self.commits[self.branches[branch]].scenarios
        return next(self.commits[one].scenarios for one in self.line(build) if self.commits[one].branch == "main")

    def line(self, commit: str) -> list[str]:
        """Return a commit and its ancestors, newest first."""
        return [commit, *self.line(self.commits[commit].parent)] if commit else []

    def _of(self, lineage: int) -> list[Result]:
        return [one for one in self.results if one.scenario.lineage == lineage]

    def _valid(self, required: Scenario, cluster: str) -> list[Result]:
        """Rule 3: the results of their commits' own systems, under a test that was at least as hard as required."""
        found = (one for one in self._of(required.lineage) if one.cluster == cluster and not one.edited)
        return [one for one in found if one.scenario.hold >= required.hold]

    def _is_same_system(self, result: Result, commit: str) -> bool:
        return not result.edited and self.commits[result.commit].code == self.commits[commit].code

    def _failures(self, build: str, lineage: int, required: Scenario | None) -> list[Result]:
        """Rules 5 and 7: the build's own misses, and other commits' failures of the same system under the required test."""

        def blocks(one: Result) -> bool:
            if one.commit == build:
                return one.took > min(one.scenario.limit, (required or one.scenario).limit)
            if required is None or not self._is_same_system(one, build):
                return False
            return one.took > max(one.scenario.limit, required.limit) and one.scenario.hold <= required.hold

        return list(filter(blocks, self._of(lineage)))

    def _accepted(self, build: str, lineage: int, required: Scenario | None, now: float) -> float:
        """Rule 8: the time up to which an override accepts the build's failures, or 0 if none accepts all of them."""
        times = [one.took for one in self._failures(build, lineage, required)]
        valid = (one for one in self.overrides if (one.commit, one.lineage) == (build, lineage) and now < one.expires)
        return next((one.within for one in valid if times and max(times) < one.within), 0)

    def _lacks_series(self, build: str, required: Scenario, cluster: str, limit: float, now: float) -> bool:
        """Rule 6."""
        line, results = self.line(build), [one for one in self._of(required.lineage) if one.cluster == cluster]
        for failure in results:
            is_recent = night(now) - night(failure.at) < NIGHTS and failure.commit in line[1:]
            if not (required.spread and is_recent and failure.took > max(limit, failure.scenario.limit)):
                continue
            between = line[: line.index(failure.commit)]
            later = [one for one in results if one.commit in between]
            passes = 0
            for one in (one for one in later if one.commit == build or not self._is_same_system(failure, one.commit)):
                if (
                    one.took > min(one.scenario.limit, required.limit)
                    and not one.took < limit > required.limit
                    and not one.edited
                ):
                    passes = 0
                elif one in self._valid(required, cluster):
                    passes += one.runs
            if passes < SERIES:
                return True
        return False
