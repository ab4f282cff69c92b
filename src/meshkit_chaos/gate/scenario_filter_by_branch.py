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

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.evidence_collection import Evidence, SelectedScenarios, tested_branches
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.scenario_selection import explicit_scenarios
from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, ResultQuery

MAX_SEARCHED_INVOCATIONS: Final = 30
"""The number of a branch's newest invocations that are searched for one that ran a whole scenario file."""
_UNKNOWN_BRANCH_REMEDY: Final = (
    "run the scenario for this build, and import the results; if {} does not have the scenario, pass that branch as "
    "--policy-ref, or remove the scenario from the policy"
)


def restrict_to_branch(
    evidence: Evidence, reader: HistoryReader, policy: Policy, subject: Subject, sources: ScenarioSources
) -> Evidence:
    """Remove from the gate's evidence the required scenarios that do not exist on the build's git branch.

    Scenarios that the build failed stay required.
    """
    every = dict.fromkeys(name for selection in evidence.selections for name in selection.scenarios)
    lookup, branches = BranchScenarioLookup(reader, sources, policy.trunks), candidate_branches(evidence, policy, subject)
    present = {name: lookup.exists_on_any(name, branches) for name in every if not _is_required_regardless(evidence, name)}
    absent = frozenset(name for name, has in present.items() if has is False)
    renames = {name: now for name in absent if (now := _find_id_on_branch(name, evidence, lookup, branches))}
    ran_as = _find_tested_ids(evidence, renames)
    absent -= set(ran_as.values())
    selection = tuple(
        _remove_absent(rename_scenarios(rename_scenarios(one, renames), ran_as), absent) for one in evidence.selections
    )
    left = {name for one in selection for name in one.scenarios}
    where = branches[0] if branches else "the protected branch"
    remedies = dict.fromkeys(absent & left, f"{where} does not have this scenario: remove it from the policy")
    if evidence.tested:
        unsure = (name for name, has in present.items() if has is None and name not in evidence.tested)
        remedies |= dict.fromkeys(unsure, _UNKNOWN_BRANCH_REMEDY.format(where))
    if evidence.files is not None and evidence.files.invalid:
        undefined = (name for name in left if evidence.files.find(name) is None and name not in evidence.tested)
        remedies |= dict.fromkeys(
            undefined, f"first repair {', '.join(evidence.files.invalid)}, which may define this scenario"
        )
    not_required = tuple(sorted(absent - left - renames.keys()))
    stands_for = {old_id: name for name, old_id in ran_as.items()}
    return structs.replace(
        evidence,
        selections=selection,
        absent_from_branch=not_required,
        branch_remedies=remedies,
        belongs=where,
        stands_for=stands_for,
    )


def _find_tested_ids(evidence: Evidence, renames: dict[str, str]) -> dict[str, str]:
    """Find the renamed scenarios that the build ran only under an earlier or later id than the one in git.

    The result maps the id in git to the id that was run. Each id that was run is assigned to at most one scenario.
    """
    files, found = evidence.files, dict[str, str]()
    wanted = dict.fromkeys(renames.get(name, name) for selection in evidence.selections for name in selection.scenarios)
    for name in wanted:
        if files is not None and name not in evidence.tested and files.find(name) is not None:
            others = (one for one in evidence.names.get(name, ()) if one in evidence.tested and files.find(one) is None)
            if tested_id := next((one for one in others if one not in found.values()), ""):
                found[name] = tested_id
    return found


def _find_id_on_branch(scenario: str, evidence: Evidence, lookup: BranchScenarioLookup, branches: tuple[str, ...]) -> str:
    """Return the earlier or later id under which the build's branch has a renamed scenario, or an empty string."""
    others = (one for one in evidence.names.get(scenario, ()) if one in evidence.tested or evidence.files is not None)
    return next((one for one in others if lookup.exists_on_any(one, branches)), "")


def rename_scenarios(selection: SelectedScenarios, renames: dict[str, str]) -> SelectedScenarios:
    """Return the selection with its scenario ids replaced according to ``renames``."""
    names = dict.fromkeys(renames.get(one, one) for one in selection.scenarios)
    return structs.replace(selection, scenarios=tuple(names))


def _is_required_regardless(evidence: Evidence, scenario: str) -> bool:
    """Return whether the gate requires a scenario even if the build's branch does not define it.

    That is so if the build failed the scenario, or if one of its expected results is missing.
    """
    tested = evidence.tested.get(scenario, ())
    if not tested and evidence.files is not None and not evidence.tested.keys().isdisjoint(evidence.names.get(scenario, ())):
        return False  # it is evaluated under the other id that the build ran
    failed = any("fail" in (one.verdict, *one.objectives.values()) for one in tested)
    return failed or scenario in evidence.against or scenario in evidence.vanished


def candidate_branches(evidence: Evidence, policy: Policy, subject: Subject) -> tuple[str, ...]:
    """Return the git branches whose scenarios may apply to a build.

    That is the build's own branch if it is protected, and otherwise the possible names of the default branch.
    """
    own = subject.branch or subject.with_resolved_branch(tested_branches(evidence, policy, subject)).branch
    return (own,) if own and policy.protects(own) else policy.trunks


def _remove_absent(selection: SelectedScenarios, absent: frozenset[str]) -> SelectedScenarios:
    """Remove the ``absent`` scenario ids from those that a gate requirement selects, unless it names them by id."""
    kept = explicit_scenarios(selection.requirement)
    return structs.replace(selection, scenarios=tuple(one for one in selection.scenarios if one in kept or one not in absent))


class BranchScenarioLookup:
    """A cached lookup of whether a branch contains a scenario, based on git and on earlier runs."""

    def __init__(self, reader: HistoryReader, sources: ScenarioSources, trunks: tuple[str, ...] = ()) -> None:
        self._reader = reader
        self._trunks = trunks
        self._sources = sources
        self._recorded = cache(sources.recorded)
        self._invocations = cache(self._recent_invocations)

    def exists_on_any(self, scenario: str, branches: tuple[str, ...]) -> bool | None:
        """Return whether a scenario exists on the first of ``branches`` for which that is known, or None."""
        return next((has for one in branches if (has := self.exists_on(scenario, one)) is not None), None)

    def exists_on(self, scenario: str, branch: str) -> bool | None:
        """Return whether a scenario exists on a branch, or None if neither git nor the history shows it."""
        if (files := self._sources.files(branch)) is not None and files.find(scenario) is not None:
            return True
        file = self._last_scenario_file(scenario, branch)
        if not file:
            return None
        found = self._sources.holds(file, scenario, branch)
        if found is None and files is not None and files.defined:
            # An unlisted release branch keeps the scenarios of its fork point, so a file that it added later does not count.
            added_later = files.unlisted and self._sources.in_build(file) is not None
            if self._ran_only_on_other_branches(scenario, self._trunks if added_later else (branch, *self._trunks)):
                return False
        return self._infer_from_runs(file, scenario, branch) if found is None else found

    def _ran_only_on_other_branches(self, scenario: str, own_branches: tuple[str, ...]) -> bool:
        """Return whether a scenario has run only on tags, or on branches other than ``own_branches``.

        An example is a scenario whose file was added by a pull request.
        """
        if any(
            self._reader.results(ResultQuery(scenarios=(scenario,), subject={"branch": one}, newest=1)) for one in own_branches
        ):
            return False
        results = self._reader.results(ResultQuery(scenarios=(scenario,), newest=MAX_SEARCHED_INVOCATIONS, invalidated=True))
        return all(one.subject.keys() & {"branch", "tag"} and one.subject.get("branch") not in own_branches for one in results)

    def _last_scenario_file(self, scenario: str, branch: str) -> str:
        """Return the file from which a scenario last ran, preferring runs on ``branch``. Empty if unknown."""
        for labels in ({"branch": branch}, {}):
            for result in self._reader.results(ResultQuery(scenarios=(scenario,), subject=labels, newest=1, invalidated=True)):
                ran = self._recorded(result.invocation)
                if ran is not None:
                    return ran.file
        return ""

    def _infer_from_runs(self, file: str, scenario: str, branch: str) -> bool | None:
        """Infer from a branch's recent invocations whether the branch has a scenario.

        True if the newest invocation included it, False if the whole file has since run without it, and otherwise None.
        """
        for index, invocation in enumerate(self._invocations(branch)):
            if scenario in invocation.announced:
                return True if index == 0 else None
            ran = self._recorded(invocation.invocation)
            if ran is not None and ran.whole and PurePath(ran.file) == PurePath(file):
                return False
        return None

    def _recent_invocations(self, branch: str) -> tuple[PastInvocation, ...]:
        """Return the newest ``MAX_SEARCHED_INVOCATIONS`` invocations that tested builds of a git branch."""
        return tuple(one for one in self._reader.invocations() if one.subject.get("branch") == branch)[
            :MAX_SEARCHED_INVOCATIONS
        ]
