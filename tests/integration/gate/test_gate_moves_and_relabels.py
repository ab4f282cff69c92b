"""Tests that moving a file, renaming a label or using an incomplete clone does not remove a requirement."""

import shlex
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import blocking_codes, gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import write_scenarios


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


@pytest.mark.sample(1)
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
