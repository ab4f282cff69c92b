"""Tests that moving a file, renaming a label or using an incomplete clone does not remove a requirement."""

import shlex
from pathlib import Path

import pytest

from tests.support.gate.gate_repository import git
from tests.support.gate.life_model import FAST, LAX, MESH, POLICY, SLOW
from tests.support.gate.real_repository import (
    blocking_codes,
    commit_and_push,
    gate_decision,
    imported_run,
    start_repository,
    write_scenarios,
)
from tests.support.history.history_builder import open_test_history, prune_as_an_earlier_release


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "moves",
    [
        {"chaos-scenarios.yaml": "basic.yaml"},
        {"chaos-scenarios.yaml": "zz.yaml"},
        {"more.yaml": "a.yaml"},
        {"chaos-scenarios.yaml": "b.yaml", "more.yaml": "a.yaml"},
    ],
    ids=str,
)
@pytest.mark.parametrize("both_ran", [False, True])
def test_two_files_with_one_id_must_both_run_after_a_move(tmp_path, monkeypatch, moves, both_ran):
    """Moving the files neither excuses a missing result nor loses an existing one."""
    start_repository(tmp_path, monkeypatch)
    Path("more.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("fault: kill", "fault: pause"))
    build = commit_and_push()
    imported_run()
    if both_ran:
        imported_run("--file", "more.yaml")
    for old, new in moves.items():
        git("mv", old, new)
    commit_and_push()
    assert blocking_codes(build) == ({} if both_ran else {"a": "missing"})


@pytest.mark.sample(2)
@pytest.mark.parametrize("both_ran", [False, True])
def test_two_files_with_one_id_must_both_run_after_a_rename(tmp_path, monkeypatch, both_ran):
    """Both files are still required after they rename their scenario with ``was``."""
    start_repository(tmp_path, monkeypatch)

    def copy():
        Path("more.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("fault: kill", "fault: pause"))

    copy()
    build = commit_and_push()
    imported_run()
    if both_ran:
        imported_run("--file", "more.yaml")
    write_scenarios("b", more="    was: a\n")
    copy()
    commit_and_push()
    assert gate_decision(build)["open"] == both_ran


def select_by(key, label):
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', f"{key}: [{label}]"))


def write_labelled(key, *, good, bad):
    """Write two scenarios with the labels ``good`` and ``bad``. If ``bad`` is None, the failing scenario is left out."""
    write_scenarios("good", limit=LAX, more=f"    {key}: [{good}]\n")
    kept = Path("chaos-scenarios.yaml").read_text()
    if bad is not None:
        write_scenarios("bad", more=f"    {key}: [{bad}]\n")
        kept += Path("chaos-scenarios.yaml").read_text().partition("scenarios:\n")[2]
    Path("chaos-scenarios.yaml").write_text(kept)


@pytest.mark.sample(2)
@pytest.mark.parametrize("key", ["tags", "modules"])
@pytest.mark.parametrize(
    ("first", "changes", "blocks"),
    [
        ("old", [("old", None)], True),
        ("old", [("old", "other")], True),
        ("old", [("new", "new")], True),
        ("other", [("new", "new")], True),
        ("other", [("new", "other"), ("new", None)], False),
    ],
)
def test_a_failure_stays_required_after_its_label_is_renamed(tmp_path, monkeypatch, key, first, changes, blocks):
    """A failure blocks if the policy selects the scenario by the labels that it had in the run, or by those it has now."""
    start_repository(tmp_path, monkeypatch)
    select_by(key, "old")
    write_labelled(key, good="old", bad=first)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run()
    for good, bad in changes:
        select_by(key, good)
        write_labelled(key, good=good, bad=bad)
        commit_and_push()
    assert blocking_codes(build) == ({"bad": "failed"} if blocks else {})


@pytest.mark.sample(2)
@pytest.mark.parametrize("options", [["--depth=1"], ["--single-branch"], ["--depth=1", "--no-single-branch"], []], ids=str)
def test_clone_without_the_commit_blocks_until_it_is_fetched(tmp_path, monkeypatch, options):
    """The gate suggests a fetch, which reveals that the hotfix added a scenario that never ran. No result names its branch."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(Path("chaos-history").resolve()))
    git("clone", "-q", *options, Path.cwd().as_uri(), "results/clone")
    git("checkout", "-qb", "release/1.0")
    write_scenarios("a", "own")
    build = commit_and_push()
    imported_run("a", branch="refs/tags/v1")
    monkeypatch.chdir("results/clone")
    (item,) = [item for item in gate_decision(build)["items"] if item["code"] == "too-few-scenarios"]
    for line in item["commands"][0].split(" && "):
        git(*shlex.split(line)[1:])
    assert blocking_codes(build) == {"own": "missing"}


def test_commits_of_another_repository_stay_opaque_ids(tmp_path, monkeypatch):
    """A complete clone that has none of the tested commits decides by its own scenario files."""
    start_repository(tmp_path, monkeypatch)
    imported_run(commit="ab" * 20)
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(Path("chaos-history").resolve()))
    git("clone", "-q", Path.cwd().as_uri(), "results/clone")
    monkeypatch.chdir("results/clone")
    assert gate_decision("ab" * 20)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("election", "retest"), [(SLOW, False), (FAST, True)])
def test_a_retest_is_suggested_only_if_it_can_open_the_gate(tmp_path, monkeypatch, election, retest):
    """No retest is suggested if a run needed the raised limit, because that run stays on record."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-qb", "feature")
    write_scenarios("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % election)
    commit_and_push()
    imported_run(branch="feature")
    (item,) = gate_decision()["items"]
    assert any("meshkit-chaos run" in command for command in item["commands"]) == retest


def start_release_branch(tmp_path, monkeypatch, key, label):
    """Create a release branch on which only the scenario ``good`` has run. Return its build, with main checked out."""
    start_repository(tmp_path, monkeypatch)
    select_by(key, "old")
    write_labelled(key, good="old", bad=label)
    commit_and_push()
    git("checkout", "-qb", "release/1")
    build = commit_and_push()
    imported_run("good", branch="release/1")
    git("checkout", "-q", "main")
    return build


@pytest.mark.sample(2)
@pytest.mark.parametrize("mistake", ["    bogus: 1\n", "\t[", "<<<<<<< HEAD\n"])
def test_a_broken_file_on_main_closes_the_gate_of_a_release_branch_until_it_is_fixed(tmp_path, monkeypatch, mistake):
    """Main's labels decide what the branch must pass, so they must be known."""
    build = start_release_branch(tmp_path, monkeypatch, "tags", "other")
    valid = Path("chaos-scenarios.yaml").read_text()
    for text, opens in ((valid + mistake, False), (valid, True)):
        Path("chaos-scenarios.yaml").write_text(text)
        commit_and_push()
        assert gate_decision(build)["open"] == opens


def test_the_advice_for_a_pruned_failure_starts_with_a_run(tmp_path, monkeypatch):
    """An override alone would leave the build without a result."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run()
    commit_and_push()
    imported_run()
    with open_test_history(Path("chaos-history")) as history:
        prune_as_an_earlier_release(history, history.invocations()[-1].invocation)
    (item,) = gate_decision(build)["items"]
    assert (item["code"], ["meshkit-chaos run" in one for one in item["commands"]]) == ("failed", [True])
