"""Tests that a failed verification or a crash is a cause of its own in the gate and in notifications."""

import json
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import SUBJECT_OPTIONS, run_gate_check
from tests.support.gate.git_repository import LEADER_POLICY, commit_all, init_repository
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import INDICATORS, SCENARIO, scenario_file_text, scenario_text

CAUSE = "rollback.no-election"
NO_ELECTION = '  no-election: {promql: max(etcd_server_leader_changes_seen_total), good: "<= 1"}\n'
NOTIFY = """\
version: 1
project: Example
channels:
  - {id: own, webhook: {url: {env: UNUSED_URL}, secret: {env: UNUSED_SECRET}}}
routes:
  - {id: everything, to: [own]}
nightly: {trigger: nightly}
"""


@pytest.fixture(autouse=True)
def failed_verification(tmp_path, monkeypatch):
    """Store a run of the build c1 that meets its only objective, and fails the verification of another indicator."""
    init_repository(tmp_path, monkeypatch)
    scenario = scenario_text(head=SCENARIO.replace("verify: [one-leader]", "verify: [no-election]"))
    write_scenario_files(Path(), scenario_file_text(scenario, indicators=INDICATORS + NO_ELECTION))
    commit_all("a build")
    labels = ("--subject", "commit=c1", "--subject", "branch=main", "--subject", "trigger=nightly")
    assert command("run", "--out", "results", *labels).code == 1
    assert command("history", "import", "results").code == 0


def decide(policy=LEADER_POLICY):
    Path("chaos-gate.yaml").write_text(policy, encoding="utf-8")
    return json.loads(run_gate_check("--format", "json").out)


def test_the_gate_blames_the_cause_and_an_override_can_name_it():
    """The objective was met, so it needs no override, and one for the cause opens the gate."""
    assert json.loads(Path("results/verdict.json").read_text())["scenarios"][0]["objectives"] == {
        "converge-one-leader": "pass",
        CAUSE: "fail",
    }
    decision = decide()
    assert (decision["exit_code"], decision["items"][0]["sentence"].partition(":")[0]) == (1, CAUSE)
    assert f"gate override leader-killed {CAUSE} --failing-runs" in run_gate_check().out
    approval = ("--reason", "known", "--ticket", "M-1", "--author", "ann", "--approver", "bo")
    assert command("gate", "override", "leader-killed", CAUSE, "--failing-runs", "1", *SUBJECT_OPTIONS, *approval).code == 0
    commit_all("accept it")
    assert run_gate_check("--overrides-ref", "main").code == 0


def test_only_a_known_failure_that_names_the_cause_opens_the_gate():
    """A policy that requires only the objective that was met still blocks, and lint knows the ids of causes."""
    assert decide(LEADER_POLICY.replace("]}", "], objectives: [converge-one-leader]}"))["exit_code"] == 1
    for name, code, is_valid in ((CAUSE, 0, True), ("member.crashed", 1, True), ("rollback.nothing", 1, False)):
        known = f"known_failures:\n  - {{scenario: leader-killed, objective: {name}, reason: known}}\n"
        assert decide(LEADER_POLICY + known)["exit_code"] == code
        linted = command("lint", "chaos-gate.yaml")
        assert ("MC309" not in linted.out + linted.err) == is_valid


def test_only_the_cause_is_announced():
    """No message calls the objective missed."""
    Path("chaos-notify.yaml").write_text(NOTIFY, encoding="utf-8")
    messages = json.loads(command("notify", "preview", "results", "--format", "json").out)
    titles = [message["title"] for message in messages if message["occasion"] == "first-failure"]
    assert titles == [f"Example: leader-killed, {CAUSE}: failed"]
