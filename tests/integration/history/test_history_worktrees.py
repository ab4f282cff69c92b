"""Tests of which history a command uses in a linked git worktree."""

from pathlib import Path

import pytest

from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, write_scenarios
from tests.support.run.in_process_cli import command


@pytest.fixture
def main(tmp_path, monkeypatch):
    start_repository(tmp_path, monkeypatch)
    monkeypatch.delenv("MESHKIT_CHAOS_HISTORY", raising=False)
    Path("mesh.yaml").write_text(MESH % FAST)
    write_scenarios("a")
    commit_and_push()
    assert command("run", "--out", str(tmp_path / "out")).code == 0
    return Path.cwd()


@pytest.mark.parametrize(
    "settings", ["", "history: git:origin#results", "history: runs\nartifacts: files", "history: sqlite:///db/runs.sqlite"]
)
def test_results_outlive_the_worktree(main, tmp_path, monkeypatch, settings):
    """Both checkouts read the same history, which has its evidence after the worktree is removed."""
    if settings:
        Path("chaos-project.yaml").write_text(f"version: 1\n{settings}\n")
        commit_and_push()
    git("worktree", "add", "--detach", str(tmp_path / "old build"))
    monkeypatch.chdir(tmp_path / "old build")
    assert command("history", "import", str(tmp_path / "out")).code == 0
    listed = command("history", "list").out
    monkeypatch.chdir(main)
    git("worktree", "remove", "--force", str(tmp_path / "old build"))
    assert command("history", "list").out == listed != ""
    assert command("history", "verify").code == 0


@pytest.mark.parametrize("reason", ["exists", "option", "variable", "bare"])
def test_a_worktree_can_have_its_own_history(main, tmp_path, monkeypatch, reason):
    """Nothing is written to the main checkout."""
    if reason == "bare":
        git("clone", "--bare", ".", str(tmp_path / "bare/.git"))
        monkeypatch.chdir(tmp_path / "bare")
    git("worktree", "add", "--detach", str(tmp_path / "linked"))
    monkeypatch.chdir(tmp_path / "linked")
    if reason == "exists":
        Path("chaos-history").mkdir()
    if reason == "variable":
        monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", "chaos-history")
    options = ["--history=chaos-history"] if reason == "option" else []
    assert command("history", "import", str(tmp_path / "out"), *options).code == 0
    assert (Path("chaos-history/index.sqlite").exists(), (main / "chaos-history").exists()) == (True, False)
