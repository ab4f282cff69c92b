"""Tests that a new environment kind needs only its own files and one line in the registry."""

import json
import re
from pathlib import Path

import pytest

import meshkit_chaos
from meshkit_chaos.cli.app import run
from meshkit_chaos.run.rollback.after_crash import read_events
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, KindPackages
from tests.support.environments.kinds import thread_mesh
from tests.support.environments.kinds.thread_mesh.driver import Member, find_member_threads

MESH = "{version: 1, name: few, kind: threads, members: [a, b, c], answer: hello}"
SCENARIOS = """
version: 1
environment: mesh.yaml
indicators:
  answers: {probe: {http: {url: "http://${member.host}/"}, every: 100ms, timeout: 5s, need: all}}
scenarios:
  - id: one-ends
    title: A thread answers again
    steady_state: {for: 1s, within: 30s, indicators: [answers]}
    steps: [{fault: kill, target: {count: 1}, hold: 1s}]
    objectives: [{recover: answers, within: 20s, settle: 400ms}]
    rollback: {within: 20s, verify: [answers]}
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.setitem(KINDS, "threads", KindPackages(thread_mesh.__name__, thread_mesh.__name__))
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    Path("mesh.yaml").write_text(MESH)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS)


def test_new_kind_works_with_every_command(capsys):
    """Lint, plan, run and report accept the kind. A record that ends mid-fault is recovered with or without the state."""
    for command in ("lint", "plan", "run --out out", "report out"):
        assert run(command.split()) == 0, capsys.readouterr()
    assert "few (threads)" in Path("out/report.html").read_text()
    (journal,) = Path("out").rglob("journal.jsonl")
    started = read_events(journal.parent).started
    assert started.plan.environment.settings == {"answer": "hello"}
    assert not find_member_threads(started.run)

    whole = journal.read_text()
    assert not Path(started.environment_folder).exists()
    journal.write_text(whole[: whole.index("\n", whole.index('"fault.injected"')) + 1])
    Member(started.run + "a", "hello").start()
    assert run(["recover", "out"]) == 0, capsys.readouterr()
    assert not find_member_threads(started.run)


def test_undeclared_action_is_rejected(capsys, golden):
    """The kind declares no pause action, so a pause fault is rejected."""
    Path("chaos-scenarios.yaml").write_text(SCENARIOS.replace("fault: kill", "fault: pause"))
    assert run(["plan"]) == 2
    assert capsys.readouterr().out == golden


def test_keys_of_new_kind_belong_to_it_alone(capsys, golden):
    """The schema includes the kind's keys, and using one with another kind is an error that names their owner."""
    assert run(["schema", "environment"]) == 0
    keys = json.loads(capsys.readouterr().out)["properties"]
    assert (keys["answer"]["default"], keys["kind"]["enum"][-1]) == ("ok", "threads")
    Path("mesh.yaml").write_text(MESH.replace("threads", "simulated"))
    assert run(["lint"]) == 4
    assert "".join(capsys.readouterr()) == golden


def test_no_code_compares_a_kind_by_name():
    """No code outside the kind packages compares an environment's kind with a name."""
    names = "|".join(KINDS)
    asks = re.compile(rf'kind (==|!=|in|not in) [({{]?"({names})"|case "({names})"')
    sources = (file for file in Path(meshkit_chaos.__file__).parent.rglob("*.py") if "kinds" not in file.parts)
    assert not [file for file in sources if asks.search(file.read_text(encoding="utf-8"))]
