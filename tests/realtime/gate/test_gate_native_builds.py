"""Tests of the gate with runs that deployed a native build (``--built``), on real Redis."""

import shutil
from pathlib import Path

import pytest

from tests.support.gate.gate_repository import git
from tests.support.gate.real_repository import commit_and_push, follow_advice, gate_decision, imported_run, start_repository
from tests.support.run.in_process_cli import command

REDIS = shutil.which("redis-server")
pytestmark = pytest.mark.skipif(REDIS is None, reason="apt-get install redis-server")

PING = 'tcp: {address: "127.0.0.1:${member.port.main}", send: "PING\\r\\n", expect: PONG}'
ENVIRONMENT = f"""version: 1
name: redis
kind: process
members: [a]
ports: [main]
binaries: {{redis: {{path: redis-server, build: [cp, {REDIS}, redis-server]}}}}
command: ["${{binary.redis}}", --port, "${{member.port.main}}", --bind, 127.0.0.1, --hz, "%d"]
ready: {{{PING}}}
"""
SCENARIOS = f"""version: 1
environment: %s
indicators: {{answers: {{probe: {{{PING}, every: 500ms, timeout: 2s}}}}}}
scenarios:
  - id: a
    title: A killed server answers again
    steady_state: {{for: 2s, within: 20s, indicators: [answers]}}
    steps: [{{fault: kill, target: {{names: [a]}}, hold: 2s}}]
    objectives: [{{recover: answers, within: 5s}}]
"""


def test_a_native_build_counts_only_for_its_commit(tmp_path, monkeypatch):
    """A build with another commit's settings does not count, and the advice works after the environment file has moved."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS % "mesh.yaml")
    Path("mesh.yaml").write_text(ENVIRONMENT % 10)
    build = commit_and_push()
    Path("mesh.yaml").write_text(ENVIRONMENT % 20)
    commit_and_push()
    built = command("native", "build", "--env", "mesh.yaml", "--out", "results/native", "--allow-commands")
    assert built.code == 0, built
    imported_run("--built", "results/native", commit=build)
    assert gate_decision(build)["items"][0]["code"] == "other-subject"
    git("mv", "mesh.yaml", "lab.yaml")
    Path("chaos-scenarios.yaml").write_text(SCENARIOS % "lab.yaml")
    assert follow_advice(commit_and_push())
    assert gate_decision("HEAD")["open"]


def test_the_advice_builds_even_if_no_earlier_run_did(tmp_path, monkeypatch):
    """Otherwise it tests the binary that happens to be in the checkout, or finds none."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS % "mesh.yaml")
    Path("mesh.yaml").write_text(ENVIRONMENT % 10)
    commit_and_push()
    shutil.copy(REDIS, "redis-server")
    imported_run(branch="other")
    Path("redis-server").unlink()
    Path("chaos-scenarios.yaml").write_text((SCENARIOS % "mesh.yaml").replace("id: a", "id: b"))
    assert follow_advice(commit_and_push())
    assert gate_decision("HEAD")["open"]
