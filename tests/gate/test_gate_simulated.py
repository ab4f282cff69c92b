"""What a simulated mesh does is no evidence about a build, unless the policy says in so many words that it counts."""

from __future__ import annotations

import pytest
from gate_worlds import COMMIT_POLICY, decided, history, invocation, one_run, policy, result

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.judge.verdict import VerdictName

ACCEPTED = COMMIT_POLICY + b"simulated: accepted\n"
BY_CLASS = COMMIT_POLICY.replace(b"]}", b"], environment_class: lab-1}")


def simulated(verdict: VerdictName, *, hours: float = 2, **changes: object) -> PastScenario:
    """As every version stored it: the digest of each member's binary is a word."""
    run = one_run(verdict, binaries={"node-1": "simulated", "node-2": "simulated"}, prefix=f"S{hours}-")
    return result(verdict, hours=hours, runs=(run,), **changes)


@pytest.mark.parametrize("verdict", ["pass", "fail", "invalid"])
@pytest.mark.parametrize("rules", [COMMIT_POLICY, BY_CLASS])
def test_a_simulation_proves_nothing(verdict: VerdictName, rules: bytes) -> None:
    """It neither opens nor is it evidence of a failure; naming its class is no consent; what it said is told."""
    decision = decided(history(simulated(verdict)), policy(rules))
    item = decision.items[0]
    assert (decision.exit_code, item.code, item.simulated) == (2, "other-class", True)
    assert "simulated" in decision.sentence
    assert "simulated: accepted" in item.remedy
    assert item.notes[0].startswith("the simulated r")


@pytest.mark.parametrize(("verdict", "code"), [("pass", 0), ("fail", 1)])
def test_a_policy_may_accept_it(verdict: VerdictName, code: int) -> None:
    """Then it decides like any other result, and the decision says what it rests on."""
    decision = decided(history(simulated(verdict)), policy(ACCEPTED))
    assert decision.exit_code == code
    assert "simulated" in decision.sentence
    assert decision.items[0].sentence.endswith("; simulated")


def test_a_class_that_is_too_short_is_told_with_what_would_fit(golden) -> None:
    """What ran is of a class whose name begins so: that is a slip in the policy, and no other mesh is needed."""
    decision = decided(history(simulated("pass")), policy(ACCEPTED.replace(b"]}", b"], environment_class: lab}")))
    assert decision.items[0].code == "other-class"
    assert decision.items[0].sentence == golden
    assert decision.items[0].remedy == golden


def test_a_requirement_may_accept_it_for_itself(golden) -> None:
    """Each says it, or what the policy says holds; the sentence counts them."""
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
    """Whatever pull requests simulated before or after: the decision is the one without it."""
    alone = decided(history(result(real)))
    both = decided(history(result(real), simulated(other, hours=hours)))
    assert both.items == alone.items
    assert (both.sentence, both.items[0].code) == (alone.sentence, code)


def test_what_a_simulation_refused_holds_nothing_back() -> None:
    """A scenario that cannot run on the simulated mesh left no run there; the real one passed it before."""
    refused = result("not-run", hours=1, runs=(), invocation="IS")
    beside = simulated("pass", hours=1, scenario="another", invocation="IS")
    real = result("pass", hours=2)
    reader = MemoryHistory([invocation([real]), invocation([refused, beside])], [real, refused, beside])
    assert decided(reader).open


def test_a_simulated_fault_exercises_no_module() -> None:
    """``exercised_within`` looks for the last real one, also behind newer simulated ones."""
    rules = policy(COMMIT_POLICY + b"exercised_within: {leadership: 40d}\n")
    about = {"modules": ("leadership",), "scenario": "other"}
    newer = [simulated("pass", hours=hours, **about) for hours in (1, 2, 3)]
    assert "not-exercised" in {item.code for item in decided(history(result("pass"), *newer), rules).items}
    assert decided(history(result("pass"), *newer, result("pass", hours=90, **about)), rules).open
    accepting = policy(ACCEPTED + b"exercised_within: {leadership: 40d}\n")
    assert decided(history(result("pass"), *newer), accepting).open
