"""Alert expressions, Unix time and target labels through the commands, with the real engine in virtual time."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command

ENVIRONMENT = """version: 1
name: lab
kind: simulated
members: {count: 3, name: "node-${index}"}
roles: {leader: {http: {url: "http://${member.host}/status", path: role, equals: leader}}}
metrics: {url: "http://${member.host}:2379/metrics", job: etcd}
"""
SCENARIOS = """version: 1
environment: lab.yaml
indicators:
  watched: INDICATOR
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    steady_state: {for: 2s, indicators: [watched]}
    steps: [{fault: kill, target: {role: leader}, hold: 15s}]
    objectives: [{converge: watched, within: 4s}]
    guard_rails: [{indicator: watched, bad_for: 9s}]
"""
TESTS = """version: 1
scenarios: chaos-scenarios.yaml
series:
  synced_at: {good: 0, bad: 30, age: true}
tests:
  - {world: {leader back after: 2s}, expect: pass}
  - {world: {leader back after: 7s}, expect: {verdict: fail, outcome: completed}}
  - {world: {leader back after: 12s}, expect: {outcome: aborted}}
"""
NO_LEADER = """{alert: 'etcd_server_has_leader{job="etcd", instance=~".*:2379"} == 0'}"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    Path("lab.yaml").write_text(ENVIRONMENT, encoding="utf-8")


def write_scenarios(indicator: str) -> None:
    Path("chaos-scenarios.yaml").write_text(SCENARIOS.replace("INDICATOR", indicator), encoding="utf-8")


@pytest.mark.parametrize(
    "indicator",
    [
        NO_LEADER,
        "{alert: 'sum without (instance) (etcd_server_is_leader) != 1'}",
        "{alert: 'time() - synced_at > 10'}",
        "{promql: 'max(time() - synced_at)', good: between -1 and 1}",
    ],
)
def test_steady_state_objective_and_guard_rail_agree(indicator: str) -> None:
    """The engine and the evaluator agree on a short outage, a long one, and one that trips the guard rail."""
    write_scenarios(indicator)
    Path("chaos-scenarios.test.yaml").write_text(TESTS, encoding="utf-8")
    ended = command("test")
    assert ended.code == 0, ended
