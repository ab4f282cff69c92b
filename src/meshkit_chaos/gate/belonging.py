"""Restriction of the required scenarios to those that exist on the build's protected branch.

That branch is the build's own if it is protected, and otherwise the trunk. So a scenario that is new on main blocks no release
branch, and a retired or renamed scenario blocks nothing. Git shows which scenarios a branch has. Without git, the branch's
newest run of a whole scenario file is used. If neither is available, the scenario stays required. A scenario that the policy
names by id is always required.
"""

from __future__ import annotations

from functools import cache
from pathlib import PurePath
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.evidence import Evidence, SelectedScenarios, tested_branches
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.gate.selecting import named
from meshkit_chaos.gate.standing import Forms
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import Ask, HistoryReader, PastInvocation

LOOKED_AT: Final = 30
"""The number of a branch's newest invocations that are searched for one that ran a whole scenario file."""
_UNSURE: Final = (
    "run the scenario for this build, and import the results; if {} does not have the scenario, pass that branch as "
    "--policy-ref, or remove the scenario from the policy"
)


def of_its_branch(evidence: Evidence, reader: HistoryReader, policy: Policy, subject: Subject, forms: Forms) -> Evidence:
    """Return the evidence without the scenarios that the build's branch does not have.

    Scenarios that the build failed stay required.
    """
    every = dict.fromkeys(name for asked in evidence.asked for name in asked.scenarios)
    having, branches = Having(reader, forms, policy.trunks), branches_of(evidence, policy, subject)
    told = {name: having.on_any(name, branches) for name in every if not _settled(evidence, name)}
    absent = frozenset(name for name, has in told.items() if has is False)
    called = {name: now for name in absent if (now := _called(name, evidence, having, branches))}
    ran_as = _ran_as(evidence, called)
    absent -= set(ran_as.values())
    asked = tuple(_without(_renamed(_renamed(one, called), ran_as), absent) for one in evidence.asked)
    left = {name for one in asked for name in one.scenarios}
    where = branches[0] if branches else "the protected branch"
    ways = dict.fromkeys(absent & left, f"{where} does not have this scenario: remove it from the policy")
    if evidence.tested:
        unsure = (name for name, has in told.items() if has is None and name not in evidence.tested)
        ways |= dict.fromkeys(unsure, _UNSURE.format(where))
    not_there = tuple(sorted(absent - left - called.keys()))
    stands_for = {then: name for name, then in ran_as.items()}
    return structs.replace(evidence, asked=asked, not_there=not_there, ways=ways, belongs=where, stands_for=stands_for)


def _ran_as(evidence: Evidence, called: dict[str, str]) -> dict[str, str]:
    """Map each scenario in git that the build ran only under an earlier or later id to that id.

    Each tested id is assigned to at most one scenario.
    """
    files, found = evidence.files, dict[str, str]()
    wanted = dict.fromkeys(called.get(name, name) for asked in evidence.asked for name in asked.scenarios)
    for name in wanted:
        if files is not None and name not in evidence.tested and files.find(name) is not None:
            others = (one for one in evidence.names.get(name, ()) if one in evidence.tested and files.find(one) is None)
            if then := next((one for one in others if one not in found.values()), ""):
                found[name] = then
    return found


def _called(scenario: str, evidence: Evidence, having: Having, branches: tuple[str, ...]) -> str:
    """Return the other id under which the build's branch has a scenario, or an empty string."""
    others = (one for one in evidence.names.get(scenario, ()) if one in evidence.tested or evidence.files is not None)
    return next((one for one in others if having.on_any(one, branches)), "")


def _renamed(asked: SelectedScenarios, called: dict[str, str]) -> SelectedScenarios:
    """Return the selection with its scenario ids replaced according to ``renames``."""
    names = dict.fromkeys(called.get(one, one) for one in asked.scenarios)
    return structs.replace(asked, scenarios=tuple(names))


def _settled(evidence: Evidence, scenario: str) -> bool:
    """Return whether a scenario is required whatever the branch contains, because it failed or lost a result."""
    tested = evidence.tested.get(scenario, ())
    if not tested and evidence.files is not None and not evidence.tested.keys().isdisjoint(evidence.names.get(scenario, ())):
        return False  # it is evaluated under the other id that the build ran
    failed = any("fail" in (one.verdict, *one.objectives.values()) for one in tested)
    return failed or scenario in evidence.against or scenario in evidence.vanished


def branches_of(evidence: Evidence, policy: Policy, subject: Subject) -> tuple[str, ...]:
    """Return the build's protected branch, or else the possible names of the default branch."""
    own = subject.branch or subject.on_its_branch(tested_branches(evidence)).branch
    return (own,) if own and policy.protects(own) else policy.trunks


def _without(asked: SelectedScenarios, absent: frozenset[str]) -> SelectedScenarios:
    """Remove the absent scenarios from a selection, except those that the requirement names by id."""
    kept = named(asked.requirement)
    return structs.replace(asked, scenarios=tuple(one for one in asked.scenarios if one in kept or one not in absent))


class Having:
    """A cached lookup of whether a branch contains a scenario, based on git and on earlier runs."""

    def __init__(self, reader: HistoryReader, forms: Forms, trunks: tuple[str, ...] = ()) -> None:
        self._reader = reader
        self._trunks = trunks
        self._forms = forms
        self._recorded = cache(forms.recorded)
        self._runs = cache(self._of_branch)

    def on_any(self, scenario: str, branches: tuple[str, ...]) -> bool | None:
        """Return whether a scenario exists on the first of ``branches`` for which that is known, or None."""
        return next((has for one in branches if (has := self.has(scenario, one)) is not None), None)

    def has(self, scenario: str, branch: str) -> bool | None:
        """Return whether a scenario exists on a branch, or None if neither git nor the history shows it."""
        if (files := self._forms.files(branch)) is not None and files.find(scenario) is not None:
            return True
        file = self._document(scenario, branch)
        if not file:
            return None
        found = self._forms.holds(file, scenario, branch)
        if found is None and files is not None and files.defined and self._only_elsewhere(scenario, branch):
            return False
        return self._shown(file, scenario, branch) if found is None else found

    def _only_elsewhere(self, scenario: str, branch: str) -> bool:
        """Return whether only other branches ran a scenario, such as a pull request that adds a scenario file."""
        here = (branch, *self._trunks)
        if any(self._reader.results(Ask(scenarios=(scenario,), subject={"branch": one}, newest=1)) for one in here):
            return False
        results = self._reader.results(Ask(scenarios=(scenario,), newest=LOOKED_AT, invalidated=True))
        return all(one.subject.keys() & {"branch", "tag"} and one.subject.get("branch") not in here for one in results)

    def _document(self, scenario: str, branch: str) -> str:
        """Return the file from which a scenario last ran, preferring runs on ``branch``. Empty if unknown."""
        for about in ({"branch": branch}, {}):
            for one in self._reader.results(Ask(scenarios=(scenario,), subject=about, newest=1, invalidated=True)):
                ran = self._recorded(one.invocation)
                if ran is not None:
                    return ran.file
        return ""

    def _shown(self, file: str, scenario: str, branch: str) -> bool | None:
        """Infer from a branch's recent invocations whether the branch has a scenario.

        True if the newest invocation included it, False if the whole file has since run without it, and otherwise None.
        """
        for place, one in enumerate(self._runs(branch)):
            if scenario in one.announced:
                return True if place == 0 else None
            ran = self._recorded(one.invocation)
            if ran is not None and ran.whole and PurePath(ran.file) == PurePath(file):
                return False
        return None

    def _of_branch(self, branch: str) -> tuple[PastInvocation, ...]:
        return tuple(one for one in self._reader.invocations() if one.subject.get("branch") == branch)[:LOOKED_AT]
