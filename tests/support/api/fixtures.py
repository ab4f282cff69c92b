"""A project directory for the tests of the Python API."""

import sys
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run

SERVERS_ENVIRONMENT = """
version: 1
name: servers
kind: process
members: [a, b]
ports: [http]
command: [PYTHON, -I, -m, http.server, --bind, 127.0.0.1, "${member.port.http}"]
ready: {http: {url: "http://127.0.0.1:${member.port.http}/"}, within: 60s}
"""
SERVER_SCENARIOS = """
version: 1
environment: servers.yaml
indicators:
  answers: {probe: {http: {url: "http://127.0.0.1:${member.port.http}/"}, every: 100ms, timeout: 2s, need: all}}
scenarios:
  - id: killed
    title: A killed server answers again
    steady_state: {for: 1s, within: 30s, indicators: [answers]}
    steps: [{fault: kill, target: {names: [a]}, hold: 1s}]
    objectives: [{recover: answers, within: 30s, settle: 300ms}]
  - id: frozen
    title: A server is frozen for long
    steady_state: {for: 1s, within: 30s, indicators: [answers]}
    steps: [{fault: pause, target: {names: [a]}, hold: 3m}]
    objectives: [{recover: answers, within: 30s}]
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    """The simulated starter files, and ``real.yaml`` with two web servers."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    assert run(["init", "--simulated"]) == 0
    Path("strict.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("within: 5s", "within: 1s"))
    Path("servers.yaml").write_text(SERVERS_ENVIRONMENT.replace("PYTHON", sys.executable))
    Path("real.yaml").write_text(SERVER_SCENARIOS)
