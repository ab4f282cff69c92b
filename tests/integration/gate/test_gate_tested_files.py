"""Tests of which files make a pass count for a commit, and which commits share a failure (rules 3 and 5)."""

import json
from pathlib import Path

import pytest

from meshkit_chaos.verdict.tested_files import compare_lists
from tests.support.gate.gate_repository import git
from tests.support.gate.life_model import FAST, MESH, SLOW
from tests.support.gate.real_repository import (
    blocking_codes,
    commit_and_push,
    gate_decision,
    imported_ci_run,
    imported_run,
    start_repository,
)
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


def test_other_edits_do_not_matter():
    """They are a declared stamp, documentation, another project, and what jobs leave behind."""
    for file in (
        "src/version.py",
        "README.md",
        "other/main.py",
        "junit.xml",
        "src/node.log",
        "src/__pycache__/x.py",
        "out/a.py",
    ):
        write(file)
    imported_run()
    assert gate_decision()["open"]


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


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("file", "stays"),
    [
        ("README.md", True),
        ("probes/lib.sh", True),
        ("other/main.py", True),
        ("src/version.py", True),
        ("src/node.py", False),
        ("help/used.md", False),
    ],
)
def test_only_a_change_of_the_system_clears_a_failure(file, stays):
    """The next commit passes by luck."""
    write("mesh.yaml", MESH % SLOW)
    imported_ci_run()
    write("mesh.yaml", MESH % FAST)
    write(file)
    commit_and_push()
    imported_run()
    assert blocking_codes() == ({"a": "failed"} if stays else {})


def test_a_failure_of_an_edited_system_stays_with_its_label_only(build):
    """The next commit has the build's files, which never failed."""
    write("mesh.yaml", MESH % SLOW)
    imported_run()
    write("mesh.yaml", MESH % FAST)
    imported_run()
    commit_and_push()
    imported_run()
    assert (blocking_codes(build), blocking_codes()) == ({"a": "failed"}, {})


def test_projects_neither_require_nor_credit_each_other():
    """The other project has a scenario with the same id, and one of its own."""
    text = Path("chaos-scenarios.yaml").read_text()
    write("other/chaos-scenarios.yaml", text + text.partition("scenarios:\n")[2].replace("id: a", "id: b"))
    write("other/mesh.yaml", MESH % FAST)
    commit_and_push()
    imported_run("a", "--file", "other/chaos-scenarios.yaml")
    assert blocking_codes() == {"a": "missing"}
    imported_run()
    assert gate_decision()["open"]


def test_the_gate_pulls_the_shared_history_first(tmp_path, monkeypatch):
    """A missing branch is an empty history, a teammate's failure blocks, and an unreachable remote closes the gate."""
    git("init", "-q", "--bare", remote := str(tmp_path / "state/origin.git"))
    git("remote", "add", "origin", remote)
    imported_run()
    assert gate_decision()["open"]
    with monkeypatch.context() as teammate:
        teammate.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "state/theirs"))
        write("mesh.yaml", MESH % SLOW)
        imported_run()
        assert command("history", "push", "git:origin#chaos-history").code == 0
    local = ("--policy-ref", "origin/main", "--history", "chaos-history")
    assert gate_decision(refs=local)["open"]
    Path(remote).rename(f"{remote}.away")
    assert [item["rule"] for item in gate_decision()["items"]] == [0, 1]
    Path(f"{remote}.away").rename(remote)
    assert blocking_codes() == {"a": "failed"}


def test_plan_shows_both_lists():
    """The stamp is part of the system, and the declared directory part of the test."""
    text = json.dumps(command("plan", "--format", "json").data)
    assert ("src/" in text, "probes/lib.sh" in text, "README.md" in text) == (True, True, False)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("other", "answer"),
    [
        ({"a": "1", "b": "2"}, "same"),
        ({"a": "1"}, "different"),
        ({"a": "3", "b": ""}, "different"),
        ({"a": "1", "b": ""}, "unknown"),
        ({}, "unknown"),
    ],
)
def test_lists_are_the_same_only_if_every_hash_is_known(other, answer):
    """One known difference is enough to tell them apart."""
    assert compare_lists({"a": "1", "b": "2"}, other) == compare_lists(other, {"a": "1", "b": "2"}) == answer


@pytest.mark.sample(2)
@pytest.mark.parametrize("is_tested", [False, True])
@pytest.mark.parametrize(
    ("edits", "blocked"),
    [
        ({}, "a"),
        ({"id: a": "id: b"}, "b"),
        ({"id: a": "id: b", "within: 2s": "within: 2500ms"}, "b"),
        ({"id: a": "id: b", "role: leader": "count: 1"}, ""),
    ],
)
def test_a_new_version_or_id_does_not_clear_a_failure(edits, blocked, is_tested):
    """The rename has no `was`. Only other steps make another scenario."""
    write("mesh.yaml", MESH % SLOW)
    imported_ci_run()
    write("mesh.yaml", MESH % FAST)
    write("src/version.py")
    for old, new in edits.items():
        write("chaos-scenarios.yaml", Path("chaos-scenarios.yaml").read_text().replace(old, new))
    commit_and_push()
    if is_tested:
        imported_run()
    assert [name for name, code in blocking_codes().items() if code == "failed"] == list(blocked)
