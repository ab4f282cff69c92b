"""An independent model of whether a set of binaries may be released. It imports nothing from the product."""

from __future__ import annotations

from dataclasses import dataclass, field

from life_oracle import RepositoryModel, Scenario


@dataclass(frozen=True)
class Run:
    """What really happened in one run. ``binaries`` excludes the programs of clients and dependencies."""

    binaries: frozenset[str]
    commit: str
    lineage: int
    took: int
    hold: int


@dataclass
class BinaryModel:
    """The truth about all builds. ``accepted`` holds the binaries and the lineage of each merged override."""

    life: RepositoryModel
    runs_needed: int
    runs: list[Run] = field(default_factory=list)
    accepted: set[tuple[frozenset[str], int]] = field(default_factory=set)

    def may_release(self, binaries: frozenset[str], commit: str) -> bool:
        """Return whether the binaries meet the requirements of the commit or, without one, of any commit at which they ran."""
        commits = {commit} if commit else {run.commit for run in self.runs if run.binaries == binaries}
        choices = (self._with_additions(required, one) for one in commits for required in self.life.requirements(one))
        return any(all(self._proved(binaries, scenario) for scenario in required) for required in choices)

    def _with_additions(self, required: tuple[Scenario, ...], commit: str) -> tuple[Scenario, ...]:
        """Add the commit's scenarios that neither main nor a release branch has ever had."""
        life = self.life
        reviewed = {one for name, tip in life.branches.items() if name != "feature" for one in life.ancestors(tip)}
        known = {one.lineage for name in reviewed for one in life.commits[name].scenarios}
        return (*required, *(one for one in life.commits[commit].scenarios if one.lineage not in known))

    def _proved(self, binaries: frozenset[str], required: Scenario) -> bool:
        runs = [one for one in self.runs if (one.binaries, one.lineage) == (binaries, required.lineage)]
        in_time = all(one.took < required.limit for one in runs if one.hold <= required.hold)
        enough = sum(one.hold >= required.hold for one in runs) >= self.runs_needed
        return enough and (in_time or (binaries, required.lineage) in self.accepted)
