"""Tests that a build must pass the scenarios of the protected branch that it belongs to, and no others."""

import pytest
from msgspec import structs

from meshkit_chaos.gate.evidence.records import Records
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import PastScenario, RecordedScenarios
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import make_decision, make_history, make_policy, make_result

POLICY_TEMPLATE = "version: 1\nmatch: commit\nrequirements:\n  - {id: all, scenarios: [%s]}\n"


def branch_result(branch: str, commit: str, scenario: str, hours: float, verdict: VerdictName = "pass") -> PastScenario:
    return make_result(verdict, hours=hours, scenario=scenario, subject={"commit": commit, "branch": branch})


def decide_without_git(commit: str, *results: PastScenario, whole: bool = True, select: str = '"*"') -> Decision:
    """Evaluate the gate without a readable repository. ``whole`` is whether each run covered the whole scenario file."""
    records = Records(lambda _: RecordedScenarios(file="chaos-scenarios.yaml", scenarios={}, whole=whole))
    policy, build = make_policy(POLICY_TEMPLATE % select), Subject(pairs={"commit": commit})
    return make_decision(make_history(*results), policy, subject=build, records=records)


def test_new_scenario_on_main_does_not_block_a_release_branch(golden) -> None:
    """Builds of main require the new scenario, but a build of a release branch requires only that branch's scenarios."""
    past = (
        branch_result("release/1.1", "r1", "a", 5),
        branch_result("main", "m0", "a", 4),
        branch_result("main", "m1", "a", 2),
        branch_result("main", "m1", "new", 2),
    )
    decision = decide_without_git("r1", *past)
    assert decision.open, decision
    assert decision.notes == golden
    assert decide_without_git("m0", *past).sentence == golden


def test_build_cannot_drop_a_scenario_of_its_branch(golden) -> None:
    """Neither a run on an unprotected branch nor a run of part of the file removes a required scenario."""
    before = (
        branch_result("release/1.1", "r0", "a", 9),
        branch_result("release/1.1", "r0", "b", 9),
        branch_result("main", "m", "a", 8),
        branch_result("main", "m", "b", 8),
    )
    assert decide_without_git("mine", *before, branch_result("feature", "mine", "a", 1)).exit_code == 2
    decision = decide_without_git("r1", *before, branch_result("release/1.1", "r1", "a", 1), whole=False)
    assert decision.exit_code == 2
    assert decision.sentence == golden


@pytest.mark.parametrize("verdict", ["pass", "fail"])
def test_retired_scenario_is_not_required(verdict: VerdictName) -> None:
    """A scenario is retired once a full run on its branch omits it, but it still blocks a build that failed it."""
    past = (
        branch_result("main", "m0", "a", 9),
        branch_result("main", "m0", "old", 9, verdict),
        branch_result("main", "m1", "a", 2),
    )
    assert decide_without_git("m1", *past).open
    assert decide_without_git("m0", *past).exit_code == (1 if verdict == "fail" else 0)


def test_retired_scenario_named_by_the_policy_is_still_required(golden) -> None:
    """A scenario that the policy names is required until the policy changes, and the remedy explains this."""
    past = (branch_result("main", "m0", "old", 9), branch_result("main", "m1", "a", 2))
    (item,) = decide_without_git("m1", *past, select="old").items
    assert item.code == "other-subject"
    assert item.remedy == golden


@pytest.mark.parametrize("select", ["lost", "killed", "'*'"])
def test_renamed_scenario_is_required_by_its_id_on_each_branch(select: str) -> None:
    """If only main renamed a scenario, each branch requires its own id, whichever id the policy uses."""
    new = structs.replace(branch_result("main", "m1", "lost", 2), was="killed")
    past = (branch_result("main", "m0", "killed", 9), branch_result("release/1.1", "r1", "killed", 5), new)
    for commit in ("r1", "m1"):
        assert decide_without_git(commit, *past, select=select).open, commit
    assert not decide_without_git("mine", *past, branch_result("feature", "mine", "easy", 1), select=select).open
    assert not decide_without_git(
        "r1", *past[:1], branch_result("release/1.1", "r1", "killed", 5, "fail"), new, select=select
    ).open
