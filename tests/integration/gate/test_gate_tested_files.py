"""Tests of which files make a pass count for a commit, and which commits share a failure (rules 3 and 5)."""

import json
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import blocking_codes, gate_decision, imported_ci_run, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import MESH, SLOW
from tests.support.run.in_process_cli import command


def write(name, text="new"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


@pytest.fixture(autouse=True)
def build(tmp_path, monkeypatch):
    """The commit of a project with source, settings, a version stamp, documentation and a second project."""
    start_repository(tmp_path, monkeypatch)
    for name in ("src/node.py", "src/version.py", "src/LICENSE", "README.md", "help/used.md", "probes/lib.sh", "other/main.py"):
        write(name, "old")
    write("chaos-project.yaml", "version: 1\nstamps: [src/version.py]\ninputs: [help]\ntest_inputs: [probes]\n")
    write("other/chaos-project.yaml", "version: 1\n")
    return commit_and_push()


@pytest.mark.sample(2)
@pytest.mark.parametrize("file", ["src/node.py", "src/LICENSE", "src/new.py", "src/plugins/a b.py", "help/used.md", "help/new"])
def test_a_pass_with_an_edited_system_does_not_count(file, monkeypatch):
    """That also holds in CI. The decision names the file and the key to add."""
    monkeypatch.setenv("CI", "true")
    write(file)
    imported_run()
    (item,) = gate_decision()["items"]
    assert (item["code"], item["rule"], repr(file) in item["sentence"]) == ("other-subject", 3, True)
    assert "`stamps`" in item["notes"][0]


@pytest.mark.sample(2)
@pytest.mark.parametrize("how", ["deleted", "hidden from git", "declared in the same edit"])
def test_a_disguised_edit_does_not_count(how):
    """The declarations come from the commit."""
    write("src/node.py")
    if how == "deleted":
        Path("src/node.py").unlink()
    elif how == "hidden from git":
        git("update-index", "--assume-unchanged", "src/node.py")
    else:
        write("chaos-project.yaml", "version: 1\nstamps: [src]\n")
    imported_run()
    assert blocking_codes() == {"a": "other-subject"}


def test_the_gate_pulls_the_shared_history_first(tmp_path, monkeypatch):
    """A missing branch is an empty history, a teammate's failure blocks, and an unreachable remote closes the gate."""
    git("init", "-q", "--bare", remote := str(tmp_path / "state/origin.git"))
    git("remote", "add", "origin", remote)
    imported_run()
    assert [item["rule"] for item in gate_decision()["items"]] == [0, 4], "the policy's branch cannot be fetched"
    git("push", "-q", "origin", "main")
    assert gate_decision()["open"]
    with monkeypatch.context() as teammate:
        teammate.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "state/theirs"))
        write("mesh.yaml", MESH % SLOW)
        imported_ci_run()
        assert command("history", "push", "git:origin#chaos-history").code == 0
    local = ("--policy-ref", "origin/main", "--history", "chaos-history")
    assert gate_decision(refs=local)["open"]
    Path(remote).rename(f"{remote}.away")
    assert [item["rule"] for item in gate_decision()["items"]] == [0, 4]
    Path(f"{remote}.away").rename(remote)
    assert blocking_codes() == {"a": "failed"}


def test_plan_shows_both_lists():
    """The stamp is part of the system, and the declared directory part of the test."""
    text = json.dumps(command("plan", "--format", "json").data)
    assert ("src/" in text, "probes/lib.sh" in text, "README.md" in text) == (True, True, False)
