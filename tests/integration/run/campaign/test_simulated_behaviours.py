"""Tests the verdict that each simulated behaviour gives, for the demo's scenarios and for systems with other metrics."""

from pathlib import Path

import pytest

from tests.support.run.campaign.demo_scenario_tests import (
    KILLED,
    run_inline_test,
)
from tests.support.thoroughness import sample_cases

WORLDS = {
    "a leader in time": (KILLED, "{leader back after: 3s}", "pass"),
    "a leader too late": (KILLED, "{leader back after: 9s}", "{verdict: fail, objective: converge-one-leader}"),
    "a leader never again": (KILLED, "{leader back after: never}", "{verdict: fail, environment: clean}"),
    "a healthy mesh": (KILLED, "{}", "{verdict: pass, environment: clean, outcome: completed}"),
    "a member that is long in coming back": (KILLED, "{members back after: 3s}", "pass"),
    "metrics that vanish": (KILLED, "{metrics vanish: {from: 1s, for: 6s}}", "inconclusive"),
    "one metric that vanishes": (KILLED, "{metrics vanish: {names: [etcd_server_is_leader]}}", "inconclusive"),
    "another metric that vanishes": (KILLED, "{metrics vanish: {names: [etcd_server_has_leader]}}", "pass"),
    "metrics that are NaN": (KILLED, "{metrics are NaN: {from: 3s}}", "inconclusive"),
    "metrics that freeze before the fault": (KILLED, "{metrics freeze: {after: start, from: 2s}}", "fail"),
    "scrapes that fail behind the recovery": (KILLED, "{scrapes fail: {from: 3s}}", "inconclusive"),
    "a scrape gap that decides nothing": (KILLED, "{scrapes fail: {from: 1s, for: 1s}}", "pass"),
    "probes that fail too long": (
        KILLED,
        "{probes fail: {for: 7s}}",
        "{verdict: fail, objectives: {converge-one-leader: pass, writes-come-back: fail}}",
    ),
    "one probe that fails": (
        KILLED,
        "{probes fail: {for: 7s, probes: [writes]}}",
        "{verdict: fail, objective: writes-come-back}",
    ),
    "a flap": (KILLED, "{out of order: {from: 6s, for: 500ms}}", "{verdict: fail, objective: converge-one-leader}"),
    "two leaders": (KILLED, "{two leaders: {from: 2s, for: 5s}}", "{verdict: fail, objective: converge-one-leader}"),
    "a second death": (KILLED, "{member dies: {at: 2s}}", "{environment: dirty}"),
    "a death of the leader": (KILLED, "{member dies: {at: 8s, member: etcd-1}}", "{environment: dirty}"),
    "a fault that lies": (KILLED, "{fault: lies}", "{verdict: invalid, environment: clean, says: did not bite}"),
    "a fault that fails": (KILLED, "{fault: fails}", "{verdict: invalid, outcome: aborted, environment: clean}"),
    "a fault that hangs": (KILLED, "{fault: hangs}", "{verdict: invalid, outcome: aborted}"),
    "a rollback that fails": (KILLED, "{rollback: fails}", "{environment: dirty}"),
    "a rollback that lies": (KILLED, "{rollback: lies}", "{environment: dirty}"),
    "a rollback that hangs": (KILLED, "{rollback: hangs}", "{environment: dirty}"),
    "no steady state": (KILLED, "{out of order: {after: start}}", "not-run"),
    "a role that others have": (KILLED, "{roles: {leader: [etcd-2]}}", "{verdict: inconclusive, says: did not see the fault}"),
    "a frozen leader": ("scenario: leader-paused", "{leader back after: 2s}", "pass"),
    "a frozen leader, too late": ("scenario: leader-paused", "{leader back after: 7s}", "fail"),
    "two leaders after a thaw": (
        "scenario: leader-paused",
        "{two leaders: {after: revert, for: 4s}}",
        "{verdict: fail, objective: recover-one-leader}",
    ),
    "a majority that comes back": ("scenario: majority-killed", "{leader back after: 4s}", "pass"),
    "a majority that comes back too late": ("scenario: majority-killed", "{leader back after: 12s}", "fail"),
    "a limit that nobody meets": ("scenario: leader-back-in-half-a-second", "{}", "fail"),
}


@pytest.mark.parametrize("case", sample_cases(WORLDS))
def test_each_behaviour_gives_its_expected_verdict(tmp_path: Path, case: str) -> None:
    """The demo's scenarios give the expected result under each simulated behaviour."""
    about, world, expected = WORLDS[case]
    result = run_inline_test(tmp_path, f"{{{about}, world: {world}, expect: {expected}}}")
    assert result.differences == ()


def test_same_behaviour_gives_the_same_findings(tmp_path: Path) -> None:
    """A scenario test is repeatable: the same behaviour gives the same findings, to the nanosecond."""
    test = "{scenario: leader-killed, world: {leader back after: 3s, member dies: {at: 4s}}, expect: fail}"
    first, second = (run_inline_test(tmp_path / name, test).verdict.findings for name in "ab")
    assert first == second
