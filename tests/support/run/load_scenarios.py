"""Builds scenarios with a load of requests."""

import pytest
import yaml

from meshkit_chaos.scenario.loading import load_scenarios

MS = 10**6
MEMBERS = {"http": {"url": "http://${member.host}:${member.port.client}/"}}
BALANCER = {"http": {"url": "http://balancer.test/"}}
KILL = {"fault": "kill", "target": {"not_role": "leader", "count": 1}, "hold": "4s"}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))


def build_file(objective=None, load=BALANCER, baseline="1s", steps=(KILL,), environment="simulated-mesh.yaml"):
    scenario = {
        "id": "trial",
        "title": "A trial",
        "steady_state": {"for": baseline, "within": "9s", "indicators": ["served"]},
        "steps": list(steps),
        "objectives": [{"serve": "traffic"} | (objective or {})],
    }
    file = {
        "version": 1,
        "environment": environment,
        "workloads": {"traffic": {"model": "requests", "rate": 50} | load},
        "indicators": {"served": {"workload": "traffic", "good": "== 1"}},
    }
    return yaml.safe_dump(file | {"scenarios": [scenario]}, sort_keys=False)


def build_scenario(*arguments, **options):
    return load_scenarios(build_file(*arguments, **options).encode(), path="a").value.scenarios[0]
