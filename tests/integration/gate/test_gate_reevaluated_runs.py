"""A less strict run whose samples miss a required objective is a failure, which a luckier run does not clear."""

import json
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import (
    gate_decision,
    imported_run,
)
from tests.support.gate.git_repository import commit_all, commit_and_push, git, start_repository
from tests.support.run.in_process_cli import command


def edit_scenarios(replacements):
    file = Path("chaos-scenarios.yaml")
    for old, new in replacements.items():
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))


@pytest.mark.sample(2)
@pytest.mark.parametrize("checkout", [("-b", "fix/one"), ("--detach",)])
def test_the_advice_for_an_unmerged_commit_names_a_branch(tmp_path, monkeypatch, checkout):
    """Without the label, the run would open or close the default branch's tickets."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    git("checkout", "-q", *checkout)
    Path("code").write_text("changed")
    commit_all("Change")
    assert "branch=unmerged" in gate_decision()["items"][0]["commands"][0].split()


def test_a_build_that_is_too_old_for_a_scenario_is_advised_to_use_a_release_branch(tmp_path, monkeypatch):
    """After main has renamed a metric, its scenario is invalid on the build, and the release branch opens the gate."""
    build = start_repository(tmp_path, monkeypatch)
    edit_scenarios({"etcd_server_is_leader": "leading"})
    commit_and_push()
    assert command("run", "--out", "results/new", "--subject", f"commit={build}").code == 2
    assert command("history", "import", "results/new").code == 0
    assert "release it from a release branch" in str(gate_decision(build)["items"][0]["notes"])
    git("update-ref", "refs/remotes/origin/release/1", build)
    git("checkout", "-q", build)
    imported_run(branch="release/1")
    assert gate_decision(build, ("--policy-ref", "origin/main", "--subject", "branch=release/1"))["open"]


def test_a_branch_named_like_the_start_of_its_hash_is_resolved(tmp_path, monkeypatch):
    """A pass for such a branch is stored under the commit's hash."""
    build = start_repository(tmp_path, monkeypatch)
    git("branch", build[0])
    imported_run(commit=build[0])
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("build", "label"), [("main", "main"), ("feature", "unmerged")])
def test_a_given_build_is_unmerged_only_if_the_policy_branch_lacks_it(tmp_path, monkeypatch, build, label):
    """The policy's ref is a local branch."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-q", "-b", "feature")
    git("commit", "-q", "--allow-empty", "-m", "change")
    ended = command("run", "--build", build, "--policy-ref", "main", "--out", "results/given", "--format", "json")
    assert json.loads(ended.out)["subject"].get("branch") == label
