"""The gate reads a probe's default ``need`` in the same way as the run did."""

from pathlib import Path

import pytest

from meshkit_chaos.gate.decision.strictness import find_relaxations
from meshkit_chaos.gate.retest import open_required_tests
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.scenario.loading import load_scenarios
from tests.support.gate.git_repository import commit_and_push, start_repository

ENVIRONMENT = """version: 1
name: lab
kind: process
members: {count: 3, name: "node-${index}"}
ports: [client]
command: [sleep, "60"]
ready: {tcp: {address: "${member.host}:${member.port.client}"}}
"""
SCENARIOS = """version: 1
environment: mesh.yaml
indicators:
  served: {probe: {%s}}
scenarios:
  - id: a
    title: A killed member is not missed
    steady_state: {for: 2s, indicators: [served]}
    steps: [{fault: kill, target: {count: 1}, hold: 5s}]
    objectives: [{stay: served, during: hold}]
"""


@pytest.mark.sample(5)
@pytest.mark.parametrize("probe", ["http: {url: 'http://127.0.0.1:8080/'}", "tcp: {address: 'localhost:6379', expect: OK}"])
@pytest.mark.parametrize(
    ("network", "committed", "ran", "relaxed"),
    [
        ("network: isolated", "", "", False),
        ("network: isolated", "", ", need: any", False),
        ("network: isolated", ", need: all", "", True),
        ("", "", "", False),
        ("", "", ", need: any", True),
    ],
)
def test_only_another_need_is_a_relaxation(tmp_path, monkeypatch, probe, network, committed, ran, relaxed):
    """A loopback address leads to each member in isolated networks, and otherwise to one shared server."""
    start_repository(tmp_path, monkeypatch)
    file = "chaos-scenarios.yaml"
    Path("mesh.yaml").write_text(ENVIRONMENT + network)
    Path(file).write_text(SCENARIOS % (probe + committed))
    sources, _ = open_required_tests(commit_and_push(), policy_ref="origin/main")
    environment = load_environment_file(Path("mesh.yaml"))
    (actual,) = load_scenarios((SCENARIOS % (probe + ran)).encode(), path=file, environment=environment).value.scenarios
    assert bool(find_relaxations(sources.scenario_in(sources.required.defined[0], environment), actual)) == relaxed
