"""Tests that ``shrink`` on real etcd isolates the leader kill as the step that causes a failure."""

import json
import re

import pytest

from meshkit_chaos.run.searches.shrink_attempts import TRIES, read_shrink_log
from meshkit_chaos.verdict.results import read_results
from tests.support.lab.lab_runs import Sandbox

pytestmark = pytest.mark.timeout(600)

SCENARIO = """
  - id: everything
    title: There is never a moment without a leader, whatever happens
    timeout: 60s
    steps:
      - {fault: pause, id: bystander, target: {not_role: leader, count: 1}, hold: 300ms}
      - {wait: 300ms}
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 1500ms}
      - {fault: restart, id: afterwards, target: {not_role: leader, count: 1}}
    objectives: [{converge: one-leader, within: 400ms, settle: 1s, after: leader-dies}]
"""


def test_shrink_reduces_the_scenario_to_the_leader_kill(etcd_lab: Sandbox) -> None:
    """With a limit that no election can meet, only the kill remains of the four steps, and it still fails."""
    environment, path = etcd_lab.folder / "lab.yaml", etcd_lab.folder / "chaos-scenarios.yaml"
    text = environment.read_text(encoding="utf-8")
    text = text.replace("election-timeout=200", "election-timeout=1000").replace("every: 500ms, timeout: 500ms", "every: 200ms")
    environment.write_text(text, encoding="utf-8")
    path.write_text(path.read_text(encoding="utf-8").rstrip() + SCENARIO, encoding="utf-8")
    failed = etcd_lab.run("everything")
    assert failed.ended(within=60) == 1, failed.said()
    out = etcd_lab.folder / "small"
    words = ("shrink", str(failed.folder), "--out", str(out), "--confirm", "4", "--runs", "40", "--format", "json")
    code, stdout, stderr = etcd_lab.command(*words, within=540)
    assert code in {0, 2}, stderr
    found = json.loads(stdout)
    assert re.findall(r"^  - fault: (\S+)", found["document"], re.MULTILINE) == ["kill"], found["document"]
    assert found["failures"] >= 2
    assert found["interval"][0] > found["test"]["seldom"] / 2
    attempts = read_shrink_log(out)[1]
    assert len(attempts) == len(list((out / TRIES).iterdir())) == found["runs_made"]
    assert all(read_results(out / one.folder).verdict.environment == "clean" for one in attempts)
    assert not etcd_lab.left()
