"""Tests that only the rest of a result counts if one of its objectives cannot block a release."""

from typing import Any

import pytest
from msgspec import structs

from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.history.model import PastObjective, PastScenario, RunDetails
from meshkit_chaos.verdict.model import VerdictName, worst_verdict
from tests.support.gate.gate_builders import SECOND, make_decision, make_history, make_policy, make_result, make_run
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


def bounded(bounds: str) -> str:
    return LEADER_POLICY + KNOWN.replace("}", f", intermittent: {bounds}}}")


def with_anomalies(result: PastScenario, count: int) -> PastScenario:
    details = RunDetails(anomalies={"converge-one-leader": count} if count else {})
    return structs.replace(result, runs=(structs.replace(result.runs[0], details=details),))


@pytest.mark.parametrize(
    ("earlier", "expected"),
    [
        (staged("pass", hours=900, commit="0ld"), 1),
        (staged("pass", "fail", hours=900, commit="0ld"), 1),
        (staged("inconclusive", hours=26, commit="0ld"), 0),
        (staged("pass", hours=26), 0),
        (staged("pass", hours=1, commit="1a7e"), 0),
        (staged("pass", hours=26, subject={"commit": "0ld", "branch": "feature"}), 0),
    ],
    ids=["long ago", "beside a failure", "undecided", "this build", "later build", "other branch"],
)
def test_an_entry_lapses_after_a_pass_of_an_earlier_build(earlier: PastScenario, expected: int) -> None:
    """An intermittent entry never does."""
    decision = make_decision(make_history(earlier, staged("fail")), make_policy(LEADER_POLICY + KNOWN))
    assert (decision.exit_code, any("no longer applies" in note for note in decision.notes)) == (expected, bool(expected))
    assert exit_code(bounded("{within: 9s}"), earlier, staged("fail")) == 0


def test_failures_from_before_the_fix_stay_known() -> None:
    """They are no failing nights of the builds after the fix, but a new failure is one."""
    policy = f"{LEADER_POLICY}{KNOWN}failures: {{at_most: 0, nights: 5}}\n"
    before, fix = staged("fail", hours=74, commit="0ld"), staged("pass", hours=50, commit="f1x")
    assert exit_code(policy, before, fix, staged("pass")) == 0
    assert exit_code(policy, fix, staged("fail", hours=26, commit="bad"), staged("pass")) == 1


@pytest.mark.parametrize(
    ("bounds", "anomalies", "expected"),
    [
        ("{within: 8s}", 0, 0),
        ("{within: 7900ms}", 0, 1),
        ("{anomalies: 2}", 2, 0),
        ("{anomalies: 2}", 3, 1),
        ("{anomalies: 2}", 0, 1),
        ("{within: 9s, anomalies: 2}", 3, 1),
        ("{within: 7s, anomalies: 2}", 1, 1),
    ],
)
def test_an_intermittent_failure_must_be_within_every_bound(bounds: str, anomalies: int, expected: int) -> None:
    """The run took 7.8 to 8 s. A failure that has no count of anomalies is not within such a bound."""
    assert exit_code(bounded(bounds), with_anomalies(staged("fail"), anomalies)) == expected


def test_a_failure_without_a_time_is_not_within_a_time() -> None:
    """The system never recovered."""
    run = structs.replace(make_run("fail", time=(9 * SECOND, None)), details=RunDetails())
    assert exit_code(bounded("{within: 1h}"), make_result("fail", runs=(run,))) == 1


@pytest.mark.parametrize(("hours", "expected"), [((26,), 0), ((26, 27), 0), ((26, 50), 1), ((26, 290), 0)])
def test_failing_nights_include_the_builds_own(hours: tuple[int, ...], expected: int) -> None:
    """Two failures of one night count once, and only the last ten nights count."""
    earlier = (staged("fail", hours=ago, commit=f"0ld{ago}") for ago in hours)
    assert exit_code(bounded("{failing_nights: 2}"), *earlier, staged("fail")) == expected


@pytest.mark.parametrize("bounds", ["{}", "true", "{failing_nights: 10}", "{anomalies: 0}"])
def test_an_intermittent_entry_needs_a_bound(bounds: str) -> None:
    """Ten failing nights of ten would be none."""
    assert load_policy(bounded(bounds).encode(), path="chaos-gate.yaml").value is None
