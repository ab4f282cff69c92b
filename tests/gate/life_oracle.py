"""An independent model of whether a commit may be released, based on what really happened in a repository.

This module imports nothing from the product. A scenario is identified by its *lineage*, a number that a rename does not change.
Times are in seconds.
"""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Scenario:
    lineage: int
    id: str
    limit: int
    was: str = ""
    hold: int = 5


@dataclass(frozen=True)
class Layout:
    """A commit's file locations and environment features. ``second_metric`` is whether its scenarios use a second metric."""

    scenario_file: str = "chaos-scenarios.yaml"
    environment_file: str = "mesh.yaml"
    members: int = 3
    second_metric: bool = False
    store: bool = False


@dataclass(frozen=True)
class Site:
    """One of several environment files, and whether the project lists it."""

    lineage: int
    file: str
    class_name: str
    members: int
    takes: int
    listed: bool = True


@dataclass(frozen=True)
class Commit:
    """A commit in the model. ``takes`` is the time that its system needs to recover, and ``sources`` versions two programs."""

    parents: tuple[str, ...]
    scenarios: tuple[Scenario, ...]
    takes: int
    layout: Layout = Layout()
    sources: tuple[int, int] = (0, 0)
    sites: tuple[Site, ...] = ()


@dataclass(frozen=True)
class Measurement:
    """A run of this project that really tested ``commit``, with the limit that it was evaluated against."""

    commit: str
    lineage: int
    took: int
    limit: int
    hold: int
    site: int = 0
    members: int = 0


@dataclass
class RepositoryModel:
    """The true state of a repository.

    ``listed`` is whether the policy lists ``release/*``. ``accepted`` holds the commit and lineage of each merged override.
    """

    listed: bool
    commits: dict[str, Commit] = field(default_factory=dict)
    branches: dict[str, str] = field(default_factory=dict)
    measured: list[Measurement] = field(default_factory=list)
    accepted: set[tuple[str, int]] = field(default_factory=set)

    def ancestors(self, commit: str) -> set[str]:
        """Return the commit and all its ancestors."""
        found, fresh = set(), {commit}
        while fresh:
            found |= fresh
            fresh = {parent for one in fresh for parent in self.commits[one].parents} - found
        return found

    def may_release(self, commit: str) -> bool:
        return any(all(self._proved(commit, one) for one in required) for required in self.requirements(commit))

    def requirements(self, commit: str) -> list[tuple[Scenario, ...]]:
        """Return the scenarios required by each branch that the commit may belong to.

        A hotfix belongs only to its release branches.
        """
        on_main, found = self.ancestors(self.branches["main"]), []
        for name, tip in self.branches.items():
            own = self.ancestors(commit) - self.ancestors(tip)
            on_top = not own & on_main and bool(self.ancestors(commit) - own - on_main)
            if own and not on_top:
                continue
            if self.listed and name.startswith("release/"):
                found.append(self.commits[tip].scenarios)
            elif not self.listed and name.startswith(("release/", "release-")):
                fork = self.branches["main"]
                while fork not in self.ancestors(commit):
                    fork = self.commits[fork].parents[0]
                found.append(self._with_additions(self.commits[fork].scenarios, commit))
        return found if found and commit not in on_main else [*found, self.commits[self.branches["main"]].scenarios]

    def _with_additions(self, inherited: tuple[Scenario, ...], commit: str) -> tuple[Scenario, ...]:
        lineages = {one.lineage for one in inherited}
        return (*inherited, *(one for one in self.commits[commit].scenarios if one.lineage not in lineages))

    def _proved(self, commit: str, required: Scenario) -> bool:
        runs = [one for one in self.measured if (one.commit, one.lineage) == (commit, required.lineage)]
        in_time = all(one.took < min(one.limit, required.limit) for one in runs)
        full = [one for one in runs if one.hold >= required.hold]
        sites = self._required_sites(commit).items()
        everywhere = all(any(one.site == site and one.members >= members for one in full) for site, members in sites)
        return bool(full) and everywhere and (in_time or (commit, required.lineage) in self.accepted)

    def _required_sites(self, commit: str) -> dict[int, int]:
        """Return the number of members that a run needs in each environment that main lists, or that only the build has.

        An environment that the build lacks is not required. A release branch may keep a smaller one.
        """
        tip = self.branches["main"]
        own = {one.lineage: one for one in self.commits[commit].sites}
        known = {site.lineage for one in self.ancestors(tip) for site in self.commits[one].sites}
        has_releases = any(name.startswith("release") for name in self.branches)
        listed = [one for one in self.commits[tip].sites if one.listed and one.lineage in own]
        added = [one for one in own.values() if one.listed and one.lineage not in known]
        return {one.lineage: 0 if has_releases else one.members for one in (*listed, *added)}
