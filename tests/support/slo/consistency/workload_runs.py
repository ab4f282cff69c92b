"""Writes scenarios with workloads and invariants, and runs them in a scripted world."""

from pathlib import Path

import pytest
import yaml

from meshkit_chaos.run.scenario_tests.runner import simulate_scenario
from meshkit_chaos.scenario.input_files import load_scenarios_and_environment
from meshkit_chaos.scenario.testing.loading import load_tests
from tests.support.run.in_process_cli import command

OPERATIONS = {
    "set": ["add", "read"],
    "register": ["read", "write", "cas"],
    "queue": ["enqueue", "dequeue"],
    "log": ["enqueue", "drain"],
    "stream": ["enqueue", "read"],
    "lock": ["acquire", "release"],
    "claims": ["claim"],
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    assert command("init", "--simulated").code == 0


def make_workload(kind):
    model = {"log": "queue", "stream": "queue", "claims": "lock"}.get(kind, kind)
    program = {"command": ["client"], "operations": OPERATIONS[kind]}
    return {"model": model, "every": "100ms", "program": program} | ({"members": "each"} if kind == "claims" else {})


def write_scenarios(*invariants, workload=None, indicators=None, **scenario):
    """Write a file in which the leader is killed for 4 s, with these invariants as defaults."""
    own = {"one-leader": {"promql": "sum(etcd_server_is_leader)", "good": "== 1"}}
    if {"always": "at-most-one"}.items() <= next(iter(invariants), {}).items():
        own["at-most-one"] = {"promql": "sum(etcd_server_is_leader)", "good": "<= 1"}
    steps = [{"fault": "kill", "target": {"role": "leader"}, "hold": "4s"}]
    killed = {
        "id": "killed",
        "title": "Killed",
        "steps": steps,
        "objectives": [{"converge": "one-leader", "within": "20s", "flaps": "allowed"}],
    }
    file = {
        "version": 1,
        "environment": "simulated-mesh.yaml",
        "defaults": {
            "steady_state": {"for": "2s", "within": "9s", "indicators": ["one-leader"]},
            "invariants": list(invariants),
        },
        "indicators": own | (indicators or {}),
        "scenarios": [killed | scenario],
    }
    Path("chaos-scenarios.yaml").write_text(yaml.safe_dump(file | ({"workloads": {"data": workload}} if workload else {})))


def simulate(world):
    """Run the scenario in a scripted world, and return its findings by id. The record is in ``run``."""
    scenarios, environment, _ = load_scenarios_and_environment(Path("chaos-scenarios.yaml"), None)
    text = f"{{version: 1, scenarios: chaos-scenarios.yaml, tests: [{{scenario: killed, world: {{{world}}}, expect: pass}}]}}"
    (test,) = load_tests(text.encode(), path="t.yaml").value.tests
    verdict = simulate_scenario(scenarios.scenarios[0], test.world, environment, folder=Path("run"))
    return {finding.id: finding for finding in verdict.findings}
