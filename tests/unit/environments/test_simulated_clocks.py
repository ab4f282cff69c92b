"""Tests that clock faults disturb a simulated mesh with a leader lease, but not one with elections."""

from pathlib import Path

import pytest

from tests.support.run.virtual_runs import ENVIRONMENT, run_virtual

LEASED = ENVIRONMENT.replace("election: 1500ms", "lease: {for: 8s, renewed: 5s}")
SCENARIO = """
version: 1
indicators: {{one-leader: {{promql: sum(etcd_server_is_leader), good: "== 1"}}}}
scenarios:
  - id: wrong-clock
    title: A wrong clock
    steady_state: {{for: 2s, indicators: [one-leader]}}
    blast_radius: {{members: 2}}
    steps: [{steps}]
    objectives: [{objective}]
"""
LEADER_JUMPS_BACK = "{fault: clock-jump, target: {role: leader}, with: {by: 1h, direction: back}, hold: 30s}"
FOLLOWER_JUMPS_AHEAD = "{fault: clock-jump, target: {not_role: leader, count: 1}, with: {by: 1h}, hold: 10s}"
LEADER_RUNS_SLOW = "{fault: clock-skew, target: {role: leader}, with: {drift: 50%, direction: slow}, hold: 30s}"
LEADER_RUNS_FAST = "{fault: clock-skew, target: {role: leader}, with: {drift: 20%}, hold: 30s}"
CRASH = "{fault: kill, id: crash, target: {role: leader}, hold: 20s}"
STAY_OBJECTIVE = "{stay: one-leader, during: hold}"
CONVERGE_OBJECTIVE = "{converge: one-leader, within: 9s, after: crash}"


@pytest.mark.parametrize(
    ("steps", "objective", "by_lease", "by_election"),
    [
        pytest.param(LEADER_JUMPS_BACK, STAY_OBJECTIVE, "fail", "pass", id="a leader behind leads beside its successor"),
        pytest.param(LEADER_RUNS_SLOW, STAY_OBJECTIVE, "fail", "pass", id="so does one that is too slow to renew in time"),
        pytest.param(LEADER_RUNS_FAST, STAY_OBJECTIVE, "pass", "pass", id="one that is fast renews early"),
        pytest.param(CRASH, CONVERGE_OBJECTIVE, "pass", "pass", id="a lease ends in time"),
        pytest.param(
            f"{FOLLOWER_JUMPS_AHEAD}, {CRASH}",
            CONVERGE_OBJECTIVE,
            "fail",
            "pass",
            id="one that was taken an hour ahead does not",
        ),
    ],
)
def test_clock_fault_affects_only_lease_based_meshes(
    tmp_path: Path, steps: str, objective: str, by_lease: str, by_election: str
) -> None:
    """In complete virtual-time runs, the verdict shows whether the mesh keeps one leader under a clock fault."""
    scenario = SCENARIO.format(steps=steps, objective=objective)
    for name, environment, expected in (("lease", LEASED, by_lease), ("election", ENVIRONMENT, by_election)):
        verdict = run_virtual(tmp_path / name, scenario, environment=environment).verdict
        assert (verdict.verdict, verdict.environment) == (expected, "clean"), [str(finding) for finding in verdict.findings]
