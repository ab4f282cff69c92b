"""Tests that ``gate check`` is safe without options: it trusts neither the build's own rules nor another version's verdicts."""

import sqlite3
from contextlib import chdir, closing
from pathlib import Path

import pytest

from meshkit_chaos.api import check_gate
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.run.targets.prebuilt import find_prebuilt
from meshkit_chaos.scenario.input_files import load_environment_file
from tests.support.gate.gate_commands import gate_decision, imported_ci_run, imported_run
from tests.support.gate.git_repository import commit_all, commit_and_push, git, start_repository
from tests.support.gate.sample_project import LAX, MESH, SLOW, write_scenarios
from tests.support.run.in_process_cli import command


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    start_repository(tmp_path, monkeypatch)


def test_a_branch_cannot_raise_its_own_limit():
    """Its own rules apply only where ``origin`` has none, and the decision then says so."""
    git("checkout", "-qb", "pr")
    Path("mesh.yaml").write_text(MESH % SLOW)
    write_scenarios("a", limit=LAX)
    build = commit_all("Raise the limit")
    imported_run(branch="pr")
    assert (gate_decision(refs=())["exit_code"], check_gate({"commit": build}).open) == (1, False)
    git("update-ref", "-d", "refs/remotes/origin/main")
    decision = gate_decision(refs=())
    assert (decision["open"], "working tree" in decision["notes"][-1]) == (True, True)


def test_a_clone_that_has_not_fetched_gets_the_newest_rules(tmp_path_factory, monkeypatch):
    """The gate pulls the shared history, so it fetches the policy's branch too."""
    origin, clone = Path.cwd(), tmp_path_factory.mktemp("clone")
    Path("chaos-project.yaml").write_text("version: 1\nhistory: git:origin#chaos-history\n")
    build = commit_all("Share the history")
    git("clone", "-q", origin, clone)
    monkeypatch.chdir(clone)
    imported_run()
    assert command("gate", "check", f"--subject=commit={build}").code == 0
    for scenarios, is_open in ((("a", "b"), False), (("a",), True)):
        with chdir(origin):
            write_scenarios(*scenarios)
            commit_all("Change the scenarios")
        assert (
            check_gate({"commit": build}).open if is_open else command("gate", "check", f"--subject=commit={build}").code == 0
        ) == is_open


def test_a_clone_of_one_branch_gets_the_rules_of_origin(tmp_path_factory, monkeypatch):
    """The branch has dropped a scenario."""
    Path("chaos-project.yaml").write_text("version: 1\nhistory: git:origin#chaos-history\n")
    write_scenarios("a", "b")
    commit_all("Share the history")
    git("checkout", "-qb", "pr")
    write_scenarios("a")
    build = commit_all("Drop a scenario")
    git("checkout", "-q", "main")
    git("clone", "-q", "--single-branch", "--branch=pr", Path.cwd(), clone := tmp_path_factory.mktemp("clone"))
    monkeypatch.chdir(clone)
    imported_run(branch="pr")
    done = command("gate", "check", f"--subject=commit={build}")
    assert (done.code, "BLOCKED: b " in done.out) == (2, True), done


def test_ignored_output_behind_a_start_script_is_found():
    """Git lists the directory for all its files."""
    for name, text in {"start.sh": 'exec "${APP:-docs}/server"', "docs/server": ""}.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    Path("web.yaml").write_text(
        "{version: 1, name: web, kind: process, members: [a], command: [sh, '${environment.dir}/start.sh']}"
    )
    commit, environment = commit_all("Add a script"), load_environment_file(Path("web.yaml"))
    assert find_prebuilt(FilesOfCommit(Checkout.containing(Path()), commit, environment, (), ""), environment, {}).names == (
        "docs",
    )


def test_a_void_counts_once_origin_has_it():
    """The same person cannot approve it."""
    build = git("rev-parse", "HEAD")
    imported_run()
    Path("mesh.yaml").write_text(MESH % SLOW)
    imported_ci_run()
    git("checkout", "-q", "mesh.yaml")
    void = ("history", "invalidate", gate_decision(refs=())["items"][0]["evidence"], "--reason=a port was in use", "--by=ann")
    assert (command(*void, "--approver=Ann").code, command(*void, "--approver=bo").code) == (4, 0)
    assert not gate_decision(build, refs=())["open"]
    commit_and_push()
    assert gate_decision(build, refs=())["open"]


def test_the_verdict_in_the_index_is_not_trusted():
    """Here another version has indexed a failure as a pass."""
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run()
    with closing(sqlite3.connect(next(Path("chaos-history").glob("*.sqlite")))) as index:
        tables = [
            name for (name,) in index.execute("SELECT name FROM sqlite_master WHERE type = 'table' AND sql LIKE '%verdict %'")
        ]
        index.executescript(";".join(f"UPDATE {name} SET verdict = 'pass'" for name in tables))
    assert gate_decision(refs=())["exit_code"] == 1
    assert command("history", "verify").code == 0
