"""Lint of a gate policy against the objectives of the scenarios that it selects."""

from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.base.git import git_output
from meshkit_chaos.gate.evidence.scenarios import is_meant_as_scenario_file
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.policy.required import DefinedScenario
from meshkit_chaos.gate.policy.selection import select_scenarios
from meshkit_chaos.scenario.input_files import parse_scenarios, read_document
from meshkit_chaos.scenario.project.settings import ProjectSettings
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.verdict.failure_causes import is_cause, possible_causes


def lint_policy_objectives(project: ProjectSettings, policy: Policy, at: Location) -> None:
    """Warn about known failures that name nothing, and about invariants that cannot block a release."""
    if not policy.known_failures and all(
        requirement.mode == "blocking" and not requirement.objectives for requirement in policy.requirements
    ):
        return
    if defined := list(_load_scenarios(project, policy)):
        _lint_known_failures(policy, defined, at=at.child("known_failures"))
        _lint_invariants(policy, defined, at=at.child("requirements"))


def _load_scenarios(project: ProjectSettings, policy: Policy) -> Iterator[DefinedScenario]:
    """Yield the scenarios of the project's files and of the files beside the policy, unless its ``files`` exclude them."""
    paths = (*(project.folder / name for name in project.scenarios), *sorted(Path(policy.path).parent.glob("*.y*ml")))
    for path in dict.fromkeys(one.resolve() for one in paths if one.is_file()):
        if not is_meant_as_scenario_file(path.name, data := read_document(path)):
            continue
        name = git_output(path.parent, "rev-parse", "--show-prefix") + path.name
        counts = any(fnmatchcase(name, one.removeprefix("./")) for one in policy.files or ("*",))
        if counts and (file := parse_scenarios(data, path=str(path)).value):
            yield from (DefinedScenario(scenario=scenario, file=name, commit="") for scenario in file.scenarios)


def _lint_known_failures(policy: Policy, defined: Sequence[DefinedScenario], *, at: Location) -> None:
    ids = list(dict.fromkeys(one.scenario.id for one in defined))
    for number, known in enumerate(policy.known_failures):
        scenarios = [each.scenario for each in defined if each.scenario.id == known.scenario]
        objectives = (objective.id for each in scenarios for objective in each.objectives if not objective.informational)
        names = list(dict.fromkeys(objectives))
        causes = list(dict.fromkeys(cause for each in scenarios for cause in possible_causes(each)))
        if known.scenario not in ids:
            message = f"there is no scenario {known.scenario!r}"
            at.child(number, "scenario").report("MC309", message, hint=at.suggest(known.scenario, ids))
        elif known.objective not in (*names, *causes):
            message = f"{known.scenario} has no objective {known.objective!r} that counts towards its verdict"
            listed = (
                f"its causes are {format_list(causes)}"
                if is_cause(known.objective)
                else f"its objectives are {format_list(names)}"
            )
            hint = at.suggest(known.objective, [*names, *causes]) or listed
            at.child(number, "objective").report("MC309", message, hint=hint)


def _lint_invariants(policy: Policy, defined: Sequence[DefinedScenario], *, at: Location) -> None:
    """Warn, at the first requirement that selects a scenario, about its invariants that no blocking requirement checks."""
    for one in defined:
        scenario = one.scenario
        selecting = [each for each in policy.requirements if scenario.id in select_scenarios(each, [one.labels])]
        blocking = [each for each in selecting if each.mode == "blocking"]
        if not selecting or any(not each.objectives for each in blocking):
            continue
        covered = {known.objective for known in policy.known_failures_of(scenario.id)}
        covered.update(name for each in blocking for name in each.objectives)
        invariants = (each for each in scenario.objectives if each.type.invariant or each.on_workload)
        if names := [each.id for each in invariants if not each.informational and each.id not in covered]:
            at.child(policy.requirements.index(selecting[0])).report(
                "MC310",
                f"a failure of {format_list(names)} in {scenario.id} cannot block a release",
                hint="require the whole scenario, and list the objectives that may fail in `known_failures`",
            )
