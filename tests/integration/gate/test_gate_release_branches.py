"""Tests that the gate finds a build's release branch in git, and stays closed if it cannot."""

import shlex
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import (
    APPROVAL_OPTIONS,
    blocking_codes,
    gate_decision,
    imported_run,
)
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import LAX, MESH, SLOW, write_scenarios
from tests.support.run.in_process_cli import command

LISTED_BRANCHES = 'branches: [main, "release/*"]\n'
POLICIES = pytest.mark.parametrize("policy", ["", LISTED_BRANCHES], ids=["unlisted", "listed"])


def create_release_with_own_scenario():
    git("checkout", "-qb", "release/1.0")
    write_scenarios("a", "own")
    return commit_and_push()


@pytest.mark.sample(1)
@POLICIES
@pytest.mark.parametrize(
    ("options", "label"),
    [
        (["--single-branch"], "release/1.0"),
        (["--depth=1"], "release/1.0"),
        (["--depth=1"], "refs/tags/v1"),
        (["--depth=1", "--no-single-branch"], "main"),
        (["--depth=1", "--no-single-branch"], "hotfix"),
    ],
)
def test_an_incomplete_clone_closes_the_gate_until_it_is_fetched(tmp_path, monkeypatch, policy, options, label):
    """An incomplete clone blocks until the suggested fetch, because the release branch may require a scenario
    that main lacks.
    """
    start_repository(tmp_path, monkeypatch, policy)
    git("checkout", "-qb", "release/1.0")
    build = commit_and_push()
    git("tag", "v1")
    imported_run(branch=label)
    if label == "release/1.0":
        write_scenarios("a", "own")
        commit_and_push()
    git("checkout", "-q", "main")
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(Path("chaos-history").resolve()))
    git("clone", "-q", *options, Path.cwd().as_uri(), "results/clone")
    monkeypatch.chdir("results/clone")
    git("fetch", "-q", *(one for one in options if "depth" in one), "origin", "tag", "v1")
    assert not gate_decision(build)["open"]
    for _ in range(2):
        for item in [one for one in gate_decision(build)["items"] if one["code"] == "too-few-scenarios"]:
            git(*shlex.split(item["commands"][0])[1:])
    assert gate_decision(build)["branch"] == "release/1.0"
    assert blocking_codes(build) == ({"own": "missing"} if policy and label == "release/1.0" else {})


@POLICIES
def test_deleting_a_release_branch_does_not_open_the_gate(tmp_path, monkeypatch, policy):
    """Neither deleting the branch nor naming another one in a run removes the scenario that the build added."""
    start_repository(tmp_path, monkeypatch, policy)
    create_release_with_own_scenario()
    imported_run("a", branch="release/1.0")
    git("update-ref", "-d", "refs/remotes/origin/release/1.0")
    assert blocking_codes() == {"": "too-few-scenarios", "own": "missing"}
    imported_run("a", branch="main")
    assert blocking_codes() == {"own": "missing"}


def test_merging_a_release_branch_does_not_inherit_its_limits(tmp_path, monkeypatch):
    """A build with a commit of main that the release branch lacks cannot use that branch's laxer limit."""
    start_repository(tmp_path, monkeypatch, LISTED_BRANCHES)
    git("checkout", "-qb", "release/1.0")
    write_scenarios("a", limit=LAX)
    commit_and_push()
    git("checkout", "-q", "main")
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    git("checkout", "-qb", "feature")
    git("merge", "-q", "-m", "merge", "release/1.0")
    commit_and_push()
    imported_run(branch="release/1.0")
    assert blocking_codes() == {"a": "failed"}


@pytest.mark.sample(1)
@pytest.mark.parametrize(("revoked_on", "read_from"), [("main", "release"), ("release/1.0", "main"), ("main", "older")])
def test_a_revocation_counts_wherever_the_override_is_read(tmp_path, monkeypatch, revoked_on, read_from):
    """A revocation on either protected branch applies to an override from any ref, even after the revocation is reverted."""
    start_repository(tmp_path, monkeypatch, LISTED_BRANCHES)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run()
    command(
        "gate",
        "override",
        "a",
        "converge-one-leader",
        "--within",
        "9s",
        f"--subject=commit={build}",
        "--id=o",
        *APPROVAL_OPTIONS,
    )
    ref = {"older": commit_and_push(), "release": "origin/release/1.0", "main": "origin/main"}[read_from]
    git("checkout", "-qb", "release/1.0")
    commit_and_push()
    refs = ("--policy-ref", "origin/main", "--overrides-ref", ref)
    assert gate_decision(build, refs)["open"]
    git("checkout", "-q", revoked_on)
    assert command("gate", "revoke", "o", "--reason", "too slow", "--by", "cy").code == 0
    commit_and_push()
    found = gate_decision(build, refs)
    assert (found["open"], found["overrides"][0]["refusal"]) == (False, "revoked")
    git("revert", "--no-commit", "HEAD")
    commit_and_push()
    assert gate_decision(build, refs)["overrides"][0]["refusal"] == "revoked"


@pytest.mark.sample(2)
@POLICIES
@pytest.mark.parametrize("label", ["refs/tags/v1", "main"])
def test_a_hotfix_stays_with_its_release_branch_after_a_merge_back(tmp_path, monkeypatch, policy, label):
    """After a merge back into main that drops the branch's scenario, the hotfix still requires that scenario."""
    start_repository(tmp_path, monkeypatch, policy)
    build = create_release_with_own_scenario()
    imported_run("a", branch=label)
    git("checkout", "-q", "main")
    git("merge", "-q", "--no-ff", "-s", "ours", "-m", "merge back", "release/1.0")
    commit_and_push()
    assert blocking_codes(build) == {"own": "missing"}


@pytest.mark.sample(2)
@pytest.mark.parametrize(("policy", "opens"), [(LISTED_BRANCHES, False), ("", True), ("branches: [main]\n", True)])
def test_a_single_branch_clone_cannot_rule_out_a_revocation(tmp_path, monkeypatch, policy, opens):
    """A single-branch clone blocks an override only if the policy lists other branches, which could hold a revocation."""
    start_repository(tmp_path, monkeypatch, policy)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    git("remote", "add", "-t", "main", "origin", "https://git.invalid/team/mesh.git")
    imported_run()
    command("gate", "override", "a", "converge-one-leader", "--within", "9s", f"--subject=commit={build}", *APPROVAL_OPTIONS)
    commit_and_push()
    assert gate_decision(build)["open"] is opens
    git("remote", "set-branches", "origin", "*")
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@POLICIES
@pytest.mark.parametrize("label", ["hotfix", "release/1.0", "main"])
def test_hotfix_merged_into_main_first_keeps_its_release_branch(tmp_path, monkeypatch, policy, label):
    """A hotfix that is merged into main before its release branch still requires that branch's scenario."""
    start_repository(tmp_path, monkeypatch, policy)
    create_release_with_own_scenario()
    git("checkout", "-qb", "hotfix")
    build = commit_and_push()
    imported_run("a", branch=label)
    git("checkout", "-q", "main")
    git("merge", "-q", "--no-ff", "-s", "ours", "-m", "merge", "hotfix")
    commit_and_push()
    assert blocking_codes(build) == {"own": "missing"}


@POLICIES
def test_merged_pull_request_ignores_a_later_release_branch(tmp_path, monkeypatch, policy):
    """A release branch that was cut after the merge contains the pull request, but its own scenario is not required of it."""
    start_repository(tmp_path, monkeypatch, policy)
    git("checkout", "-qb", "feature")
    build = commit_and_push()
    imported_run(branch="feature")
    git("checkout", "-q", "main")
    git("merge", "-q", "--no-ff", "-m", "merge", "feature")
    commit_and_push()
    create_release_with_own_scenario()
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@POLICIES
@pytest.mark.parametrize("later", ["nothing", "another release", "the branch moves on", "the hotfix is only a tag"])
def test_an_unmerged_hotfix_stays_with_a_release_branch_that_was_merged_back(tmp_path, monkeypatch, policy, later):
    """Only the commit on which the hotfix was made is in main."""
    start_repository(tmp_path, monkeypatch, policy)
    create_release_with_own_scenario()
    git("checkout", "-qb", "hotfix")
    build = commit_and_push()
    imported_run("a", branch="hotfix")
    git("checkout", "-q", "main")
    git("merge", "-q", "--no-ff", "-s", "ours", "-m", "merge back", "release/1.0")
    commit_and_push()
    if later == "the hotfix is only a tag":
        git("tag", "v1.0.1", build)
        git("update-ref", "-d", "refs/remotes/origin/hotfix")
    elif later != "nothing":
        git("checkout", *(["-qb", "release/2.0"] if later == "another release" else ["-q", "release/1.0"]))
        Path("notes").write_text("later")
        commit_and_push()
    assert blocking_codes(build) == {"own": "missing"}


@pytest.mark.sample(2)
@POLICIES
@pytest.mark.parametrize("label", ["stacked", "release/2.0"])
def test_a_branch_on_top_of_a_merged_feature_is_no_hotfix(tmp_path, monkeypatch, policy, label):
    """A release branch contains the feature only because main did, so main's newer scenario is required."""
    start_repository(tmp_path, monkeypatch, policy)
    git("checkout", "-qb", "feature")
    commit_and_push()
    git("checkout", "-qb", "stacked")
    build = commit_and_push()
    imported_run(branch=label)
    git("checkout", "-q", "main")
    git("merge", "-q", "--no-ff", "-m", "merge", "feature")
    git("update-ref", "refs/remotes/origin/release/2.0", commit_and_push())
    write_scenarios("a", "new")
    commit_and_push()
    assert blocking_codes(build) == {"new": "missing"}
