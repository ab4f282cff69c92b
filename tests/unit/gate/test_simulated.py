"""Tests that results of a simulated system are not evidence about a build, unless the policy explicitly accepts them."""

import pytest

from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import (
    COMMIT_POLICY,
    make_decision,
    make_history,
    make_invocation,
    make_policy,
    make_result,
    make_run,
)

ACCEPTING_POLICY = COMMIT_POLICY + b"simulated: accepted\n"
CLASS_POLICY = COMMIT_POLICY.replace(b"]}", b"], environment_class: lab-1}")


def simulated_result(verdict: VerdictName, *, hours: float = 2, **changes: object) -> PastScenario:
    """Build a simulated result as every version stores it, with the word ``simulated`` as each member's digest."""
    run = make_run(verdict, binaries={"node-1": "simulated", "node-2": "simulated"}, prefix=f"S{hours}-")
    return make_result(verdict, hours=hours, runs=(run,), **changes)


@pytest.mark.parametrize("verdict", ["pass", "fail", "invalid"])
@pytest.mark.parametrize("rules", [COMMIT_POLICY, CLASS_POLICY])
def test_simulated_result_is_not_evidence(verdict: VerdictName, rules: bytes) -> None:
    """A simulated result counts as neither a pass nor a failure, even if the policy names its class, but it is noted."""
    decision = make_decision(make_history(simulated_result(verdict)), make_policy(rules))
    item = decision.items[0]
    assert (decision.exit_code, item.code, item.simulated) == (2, "other-class", True)
    assert "simulated" in decision.sentence
    assert "simulated: accepted" in item.remedy
    assert item.notes[0].startswith("the simulated r")


@pytest.mark.parametrize(("verdict", "code"), [("pass", 0), ("fail", 1)])
def test_policy_can_accept_simulated_results(verdict: VerdictName, code: int) -> None:
    """With ``simulated: accepted``, the result counts like any other, and the decision says that it is simulated."""
    decision = make_decision(make_history(simulated_result(verdict)), make_policy(ACCEPTING_POLICY))
    assert decision.exit_code == code
    assert "simulated" in decision.sentence
    assert decision.items[0].sentence.endswith("; simulated")


def test_class_prefix_in_the_policy_gets_a_suggestion(golden) -> None:
    """If the required class is a prefix of the class that ran, the remedy is to fix the policy, not to run another system."""
    decision = make_decision(
        make_history(simulated_result("pass")), make_policy(ACCEPTING_POLICY.replace(b"]}", b"], environment_class: lab}"))
    )
    assert decision.items[0].code == "other-class"
    assert decision.items[0].sentence == golden
    assert decision.items[0].remedy == golden


def test_single_requirement_can_accept_simulated_results(golden) -> None:
    """A requirement can override the policy's ``simulated`` setting, and the decision counts the simulated results."""
    rules = make_policy(
        "version: 1\nmatch: commit\nrequirements:\n  - {id: a, scenarios: [leader-killed]}\n"
        "  - {id: b, scenarios: [rehearsed], simulated: accepted}\n"
    )
    decision = make_decision(make_history(make_result("pass"), simulated_result("pass", scenario="rehearsed")), rules)
    assert (decision.open, [item.simulated for item in decision.items]) == (True, [False, True])
    assert decision.sentence == golden


@pytest.mark.parametrize(("real", "code"), [("pass", "passed"), ("fail", "failed"), ("inconclusive", "inconclusive")])
@pytest.mark.parametrize("hours", [1, 3])
@pytest.mark.parametrize("other", ["pass", "fail", "inconclusive"])
def test_simulated_results_do_not_affect_a_real_result(real: VerdictName, code: str, hours: float, other: VerdictName) -> None:
    """The decision on a real result is the same with or without earlier or later simulated runs."""
    alone = make_decision(make_history(make_result(real)))
    both = make_decision(make_history(make_result(real), simulated_result(other, hours=hours)))
    assert both.items == alone.items
    assert (both.sentence, both.items[0].code) == (alone.sentence, code)


def test_scenario_skipped_in_a_simulation_does_not_block() -> None:
    """A scenario that could not run on the simulated system does not hide an earlier pass on the real one."""
    skipped = make_result("not-run", hours=1, runs=(), invocation="IS")
    beside = simulated_result("pass", hours=1, scenario="another", invocation="IS")
    real = make_result("pass", hours=2)
    reader = MemoryHistory([make_invocation([real]), make_invocation([skipped, beside])], [real, skipped, beside])
    assert make_decision(reader).open


def test_a_simulated_fault_exercises_no_module() -> None:
    """``exercised_within`` uses the last real run, even behind newer simulated ones, unless the policy accepts those."""
    rules = make_policy(COMMIT_POLICY + b"exercised_within: {leadership: 40d}\n")
    about = {"modules": ("leadership",), "scenario": "other"}
    newer = [simulated_result("pass", hours=hours, **about) for hours in (1, 2, 3)]
    assert "not-exercised" in {item.code for item in make_decision(make_history(make_result("pass"), *newer), rules).items}
    assert make_decision(make_history(make_result("pass"), *newer, make_result("pass", hours=90, **about)), rules).open
    accepting = make_policy(ACCEPTING_POLICY + b"exercised_within: {leadership: 40d}\n")
    assert make_decision(make_history(make_result("pass"), *newer), accepting).open
