"""Tests that a build must pass the scenarios of the protected branch that it belongs to, and no others."""

from pathlib import Path

import pytest

from tests.support.gate.gate_commands import run_gate_check
from tests.support.gate.git_repository import LEADER_POLICY, commit_all, git, init_repository
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import SCENARIO, scenario_text
from tests.support.run.virtual_runs import scenario_file_text as document


def scenario_file_text(*names: str) -> str:
    return document(*(scenario_text(head=SCENARIO.replace("leader-killed", name)) for name in names))


def run_on_branch(name: str, branch: str, text: str, *selection: str, code: int = 0) -> None:
    file = write_scenario_files(Path("lab"), text)
    subject = ("--subject", f"commit={name}", "--subject", f"branch={branch}")
    assert command("run", *selection, "--file", file, "--out", f"results/{name}", *subject).code == code
    assert command("history", "import", f"results/{name}").code == 0


def test_required_scenarios_are_read_from_git(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Even after partial runs, git shows which scenarios were retired, added on another branch, or moved to another file."""
    init_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(LEADER_POLICY.replace("leader-killed", '"*"'), encoding="utf-8")
    run_on_branch("m0", "main", scenario_file_text("a", "b"))
    commit_all("two scenarios")
    git("branch", "release/1.1")
    run_on_branch("m1", "main", scenario_file_text("a", "c"), "a", "c")
    commit_all("b is retired, c is new")
    assert run_gate_check("--policy-ref", "main", subject="m1").code == 0
    run_on_branch("r1", "release/1.1", scenario_file_text("a", "b"), "a", "b")
    git("checkout", "-q", "lab")
    assert run_gate_check("--policy-ref", "main", subject="r1").code == 0
    run_on_branch("m2", "main", scenario_file_text("a"), "a")
    Path("lab/more.yaml").write_text(scenario_file_text("c"), encoding="utf-8")
    commit_all("c moved")
    assert "c has no valid result for this build" in run_gate_check("--policy-ref", "main", subject="m2").out
