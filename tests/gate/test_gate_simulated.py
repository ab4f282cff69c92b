"""Tests that results of a simulated system are not evidence about a build, unless the policy explicitly accepts them."""

from __future__ import annotations

import pytest
from gate_worlds import COMMIT_POLICY, decided, history, invocation, one_run, policy, result

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.judge.verdict import VerdictName

ACCEPTED = COMMIT_POLICY + b"simulated: accepted\n"
BY_CLASS = COMMIT_POLICY.replace(b"]}", b"], environment_class: lab-1}")


def simulated(verdict: VerdictName, *, hours: float = 2, **changes: object) -> PastScenario:
    """Build a simulated result as every version stores it, with the word ``simulated`` as each member's digest."""
    run = one_run(verdict, binaries={"node-1": "simulated", "node-2": "simulated"}, prefix=f"S{hours}-")
    return result(verdict, hours=hours, runs=(run,), **changes)


@pytest.mark.parametrize("verdict", ["pass", "fail", "invalid"])
@pytest.mark.parametrize("rules", [COMMIT_POLICY, BY_CLASS])
def test_a_simulation_proves_nothing(verdict: VerdictName, rules: bytes) -> None:
    """A simulated result counts as neither a pass nor a failure, even if the policy names its class, but it is noted."""
    decision = decided(history(simulated(verdict)), policy(rules))
    item = decision.items[0]
    assert (decision.exit_code, item.code, item.simulated) == (2, "other-class", True)
    assert "simulated" in decision.sentence
    assert "simulated: accepted" in item.remedy
    assert item.notes[0].startswith("the simulated r")


@pytest.mark.parametrize(("verdict", "code"), [("pass", 0), ("fail", 1)])
def test_a_policy_may_accept_it(verdict: VerdictName, code: int) -> None:
    """With ``simulated: accepted``, the result counts like any other, and the decision says that it is simulated."""
    decision = decided(history(simulated(verdict)), policy(ACCEPTED))
    assert decision.exit_code == code
    assert "simulated" in decision.sentence
    assert decision.items[0].sentence.endswith("; simulated")


def test_a_class_that_is_too_short_is_told_with_what_would_fit(golden) -> None:
    """If the required class is a prefix of the class that ran, the remedy is to fix the policy, not to run another system."""
    decision = decided(history(simulated("pass")), policy(ACCEPTED.replace(b"]}", b"], environment_class: lab}")))
    assert decision.items[0].code == "other-class"
    assert decision.items[0].sentence == golden
    assert decision.items[0].remedy == golden


def test_a_requirement_may_accept_it_for_itself(golden) -> None:
    """A requirement can override the policy's ``simulated`` setting, and the decision counts the simulated results."""
    rules = policy(
        "version: 1\nmatch: commit\nrequirements:\n  - {id: a, scenarios: [leader-killed]}\n"
        "  - {id: b, scenarios: [rehearsed], simulated: accepted}\n"
    )
    decision = decided(history(result("pass"), simulated("pass", scenario="rehearsed")), rules)
    assert (decision.open, [item.simulated for item in decision.items]) == (True, [False, True])
    assert decision.sentence == golden


@pytest.mark.parametrize(("real", "code"), [("pass", "passed"), ("fail", "failed"), ("inconclusive", "inconclusive")])
@pytest.mark.parametrize("hours", [1, 3])
@pytest.mark.parametrize("other", ["pass", "fail", "inconclusive"])
def test_who_has_a_real_mesh_is_not_concerned(real: VerdictName, code: str, hours: float, other: VerdictName) -> None:
    """The decision on a real result is the same with or without earlier or later simulated runs."""
    alone = decided(history(result(real)))
    both = decided(history(result(real), simulated(other, hours=hours)))
    assert both.items == alone.items
    assert (both.sentence, both.items[0].code) == (alone.sentence, code)


def test_what_a_simulation_refused_holds_nothing_back() -> None:
    """A scenario that could not run on the simulated system does not hide an earlier pass on the real one."""
    refused = result("not-run", hours=1, runs=(), invocation="IS")
    beside = simulated("pass", hours=1, scenario="another", invocation="IS")
    real = result("pass", hours=2)
    reader = MemoryHistory([invocation([real]), invocation([refused, beside])], [real, refused, beside])
    assert decided(reader).open


def test_a_simulated_fault_exercises_no_module() -> None:
    """``exercised_within`` uses the last real run, even behind newer simulated ones, unless the policy accepts those."""
    rules = policy(COMMIT_POLICY + b"exercised_within: {leadership: 40d}\n")
    about = {"modules": ("leadership",), "scenario": "other"}
    newer = [simulated("pass", hours=hours, **about) for hours in (1, 2, 3)]
    assert "not-exercised" in {item.code for item in decided(history(result("pass"), *newer), rules).items}
    assert decided(history(result("pass"), *newer, result("pass", hours=90, **about)), rules).open
    accepting = policy(ACCEPTED + b"exercised_within: {leadership: 40d}\n")
    assert decided(history(result("pass"), *newer), accepting).open
