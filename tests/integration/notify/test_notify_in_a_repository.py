"""Tests of the commands in tickets and of the gate's state in the summary, in a real repository."""

import json
import re
import shlex
from pathlib import Path

import pytest

from meshkit_chaos.history.model import PastScenario
from tests.support.gate.gate_commands import REFS, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, ROUTES, SLOW, write_scenarios
from tests.support.run.in_process_cli import command

TICKETS = """version: 1
project: alpha
channels: [{id: issues, github: {repository: mesh/meshkit, token: {env: B}}}]
routes: [{id: all, to: [issues]}]
"""


@pytest.mark.parametrize(
    ("name", "file"), [("b", "chaos-scenarios.yaml"), ("a", "chaos-scenarios.yaml"), ("b", "sub/more.yaml")]
)
def test_an_older_build_is_reproduced_with_the_newer_scenario(tmp_path, monkeypatch, name, file):
    """The scenario is new or stricter. The command fails in a clean checkout, and no later commit is the last good one."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-notify.yaml").write_text(ROUTES % "alpha")
    Path("mesh.yaml").write_text(MESH % SLOW)
    write_scenarios("a", limit=5)
    build = commit_and_push()
    Path("mesh.yaml").write_text(MESH % FAST)
    write_scenarios(name, file=file)
    fixed = commit_and_push()
    imported_run("--file", file)
    assert command("run", "--file", file, "--build", build, "--out", "results/old").code == 1
    preview = command("notify", "preview", "results/old").out
    assert f"Z, {build[:10]}" in preview
    assert f"Z, {fixed[:10]}" not in preview
    assert command(*shlex.split(re.search(r'"command": ?"([^"]+)"', preview)[1])[1:]).code == 1


def test_the_commands_of_a_ticket_work_in_a_fresh_clone(tmp_path, monkeypatch):
    """They reproduce the failure, although main has been fixed since, and `bisect` accepts the rest but for the simulation."""
    (tmp_path / "ci").mkdir()
    start_repository(tmp_path / "ci", monkeypatch)
    Path("chaos-notify.yaml").write_text(TICKETS)
    Path("chaos-project.yaml").write_text(f"version: 1\nname: alpha\nhistory: git:{tmp_path / 'shared.git'}#chaos-history\n")
    git("init", "-q", "--bare", str(tmp_path / "shared.git"))
    good = commit_and_push()
    imported_run()
    Path("mesh.yaml").write_text(MESH % SLOW)
    bad = commit_and_push()
    out = imported_run()
    assert command("history", "push").code == 0
    assert "bisect" not in command("notify", "preview", out, "--format", "json").out
    monkeypatch.setattr(PastScenario, "simulated", False)
    (preview,) = json.loads(command("notify", "preview", out, "--format", "json").out)
    body = json.loads(preview["rendered"]["body"])["body"]
    checkout, run, pull, bisect = map(shlex.split, re.findall(r"^(?:git|meshkit-chaos) .*", body, re.MULTILINE))
    Path("mesh.yaml").write_text(MESH % FAST)
    commit_and_push()

    git("clone", "-q", ".", str(tmp_path / "clone"))
    monkeypatch.chdir(tmp_path / "clone")
    assert "history pull" in command("bisect", "a").err
    git(*checkout[1:])
    assert (command(*run[1:]).code, command(*pull[1:]).code) == (1, 0)
    assert bisect[-4:] == ["--good", good, "--bad", bad]
    assert "(kind: simulated) cannot deploy" in command(*bisect[1:]).err


@pytest.mark.parametrize(("more", "state"), [((), "open"), (("b",), "closed")])
def test_the_summary_says_whether_the_gate_is_open(tmp_path, monkeypatch, more, state):
    """A night on which everything passed is not green if the gate lacks another scenario's result."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-notify.yaml").write_text(ROUTES % "alpha")
    write_scenarios("a", *more)
    commit_and_push()
    out = imported_run("a")
    Path("decision.json").write_text(command("gate", "check", *REFS, "--subject", "commit=HEAD", "--format", "json").out)
    previews = json.loads(command("notify", "preview", out, "--decision", "decision.json", "--format", "json").out)
    (summary,) = (one for one in previews if one["occasion"] == "summary")
    assert summary["title"].endswith(f"passed; the gate is {state}")
    assert ('"good"' in summary["rendered"]["body"]) == (state == "open")
