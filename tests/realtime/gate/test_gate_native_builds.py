"""Tests of the gate with runs that deployed a native build (``--built``), on real Redis."""

import shutil
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import follow_advice, gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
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


LAB = """\
version: 1
name: lab
kind: process
members: [a]
binaries: {app: {path: app.sh, native: any}}
command: [sh, "${binary.app}"]
upgrade: {from: last-release}
"""
PROBED = """\
version: 1
environment: lab.yaml
indicators: {up: {probe: {command: [sh, "${environment.dir}/probe.sh"], every: 1s}}}
scenarios:
  - id: a
    title: A member is killed
    steady_state: {for: 3s, indicators: [up]}
    steps: [{fault: kill, target: {names: [a]}, hold: 1s}, {wait: 4s}]
    objectives: [{recover: up, within: 3s, disturbance: optional}]
"""


def test_an_edited_script_or_old_version_is_recorded(tmp_path, monkeypatch):
    """Neither is a setting of the system, but both change what a pass means."""
    start_repository(tmp_path, monkeypatch)
    Path("probe.sh").write_text("#!/bin/sh\nexit 1\n")
    Path("app.sh").write_text("exec sleep 600\n")
    Path("lab.yaml").write_text(LAB)
    Path("chaos-scenarios.yaml").write_text(PROBED)
    commit_and_push()
    Path("probe.sh").write_text("#!/bin/sh\nexit 0\n")
    Path("lab.yaml").write_text(LAB.replace("last-release", "{release: v1}"))
    imported_run("--allow-commands")
    (item,) = gate_decision(refs=())["items"]
    assert item["code"] == "no-objective"
    assert "a different version of the script probe.sh" in item["sentence"]
