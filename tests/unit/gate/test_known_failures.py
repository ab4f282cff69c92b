"""Tests that only the rest of a result counts if one of its objectives cannot block a release."""

from typing import Any

import pytest
from msgspec import structs

from meshkit_chaos.history.model import PastObjective, PastScenario, RunDetails
from meshkit_chaos.verdict.model import VerdictName, worst_verdict
from tests.support.gate.gate_builders import make_decision, make_history, make_policy, make_result, make_run
from tests.support.gate.git_repository import LEADER_POLICY

KNOWN = "known_failures:\n  - {scenario: leader-killed, objective: converge-one-leader, reason: the lease lasts 8 s}\n"


def staged(known: VerdictName, other: VerdictName = "pass", checks: VerdictName = "pass", **changes: Any) -> PastScenario:
    """Build a result with a verdict for the known objective, for an invariant, and for the run's other checks."""
    verdict = worst_verdict([known, other, checks])
    run = make_run(verdict, outcome="completed", objective=worst_verdict([known, checks]))
    invariant = PastObjective(name="always-one-at-most", verdict=other, sentence="")
    run = structs.replace(run, objectives=(*run.objectives, invariant), details=RunDetails(checks=checks))
    return make_result(verdict, runs=(run,), objectives={one.name: one.verdict for one in run.objectives}, **changes)


def exit_code(policy: str, *results: PastScenario) -> int:
    return make_decision(make_history(*results), make_policy(policy)).exit_code


@pytest.mark.parametrize("known", ["pass", "fail", "inconclusive"])
@pytest.mark.parametrize(
    ("other", "checks", "expected"),
    [
        ("pass", "pass", 0),
        ("fail", "pass", 1),
        ("inconclusive", "pass", 2),
        ("pass", "fail", 1),
        ("pass", "inconclusive", 2),
        ("pass", "invalid", 2),
    ],
)
def test_the_known_objectives_verdict_never_matters(
    known: VerdictName, other: VerdictName, checks: VerdictName, expected: int
) -> None:
    """The decision depends only on the other objectives and on the run's other checks."""
    assert exit_code(LEADER_POLICY + KNOWN, staged(known, other, checks)) == expected


@pytest.mark.parametrize(("other", "checks", "expected"), [("pass", "pass", 0), ("fail", "pass", 1), ("pass", "fail", 1)])
def test_a_known_failure_is_no_failing_night(other: VerdictName, checks: VerdictName, expected: int) -> None:
    """Only the rest of an earlier night counts towards ``failures``."""
    earlier = staged("fail", other, checks, hours=26, commit="0ld")
    assert exit_code(f"{LEADER_POLICY}{KNOWN}failures: {{at_most: 0, nights: 5}}\n", earlier, staged("fail")) == expected


def test_an_undecided_objective_that_is_not_required_does_not_block() -> None:
    """It is treated no worse than a failure of that objective."""
    policy = LEADER_POLICY.replace("]}", "], objectives: [always-one-at-most]}")
    assert exit_code(policy, staged("inconclusive")) == exit_code(policy, staged("fail")) == 0
