"""Tests that the scenario files in git determine what is required, and that only reviewed branches set limits."""

from pathlib import Path

import pytest

from tests.support.gate.gate_commands import (
    APPROVAL_OPTIONS,
    blocking_codes,
    follow_advice,
    gate_decision,
    imported_ci_run,
    imported_run,
)
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import LAX, MESH, POLICY, SLOW, write_scenarios
from tests.support.run.in_process_cli import command


def test_a_branch_named_like_a_release_grants_no_override(tmp_path, monkeypatch):
    """An override on an unlisted branch with a release-like name is rejected, because an override also raises a limit."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    bad = commit_and_push()
    imported_run()
    git("checkout", "-qb", "release-notes")
    command("gate", "override", "a", "converge-one-leader", "--within", "9s", "--subject", f"commit={bad}", *APPROVAL_OPTIONS)
    commit_and_push()
    found = gate_decision(bad, refs=("--policy-ref", "origin/main", "--overrides-ref", "HEAD"))
    assert (found["open"], found["overrides"][0]["refusal"]) == (False, "unprotected")


@pytest.mark.sample(2)
@pytest.mark.parametrize("label", ["release/1.0", "refs/tags/v1.0.1", "main", "feature"])
@pytest.mark.parametrize("policy", ["", 'branches: ["release/*"]\n'])
def test_hotfix_belongs_to_its_release_branch_despite_run_labels(tmp_path, monkeypatch, policy, label):
    """The hotfix's own scenario is required, and the suggested command names the release branch."""
    start_repository(tmp_path, monkeypatch, policy)
    git("checkout", "-qb", "release/1.0")
    write_scenarios("a", "own")
    hotfix = commit_and_push()
    imported_run("a", branch=label)
    found = gate_decision()
    (item,) = (one for one in found["items"] if one["code"] != "passed")
    assert item["commands"] == [f"meshkit-chaos run own --build {hotfix} --policy-ref origin/main --subject branch=release/1.0"]
    assert found["branch"] == "release/1.0"


def test_advice_works_after_both_files_moved(tmp_path, monkeypatch):
    """The old build has neither file at the new path."""
    old = start_repository(tmp_path, monkeypatch)
    imported_run()
    write_scenarios("a", "new")
    Path("chaos").mkdir()
    git("mv", "chaos-scenarios.yaml", "mesh.yaml", "chaos")
    commit_and_push()
    follow_advice(old)
    assert gate_decision(old)["open"]


def test_merging_a_release_branch_back_does_not_move_its_fork_point(tmp_path, monkeypatch):
    """After a merge back in which main keeps its own scenario file, the branch must still meet the limit at its fork point."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-qb", "release/1.0")
    write_scenarios("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    imported_run(branch="release/1.0")
    git("checkout", "-q", "main")
    git("merge", "-q", "--no-ff", "-s", "ours", "-m", "merge back", "release/1.0")
    commit_and_push()
    assert blocking_codes(build) == {"a": "failed"}
    assert gate_decision(build)["items"][0].get("last_good") is None  # it would name the blocked build


@pytest.mark.sample(2)
@pytest.mark.parametrize("entry", ["more/b.yaml", "./more/b.yaml", "more/*"])
def test_a_listed_file_that_moved_closes_the_gate(tmp_path, monkeypatch, entry):
    """A listed file that moved blocks until the policy is updated.

    A release branch then still requires it under its old path.
    """
    start_repository(tmp_path, monkeypatch, f'files: [chaos-scenarios.yaml, "{entry}"]\n')
    write_scenarios("b", file="more/b.yaml")
    commit_and_push()
    git("checkout", "-qb", "release/1.0")
    hotfix = commit_and_push()
    imported_run(branch="release/1.0")
    git("checkout", "-q", "main")
    git("mv", "more", "other")
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"": "too-few-scenarios"}
    Path("chaos-gate.yaml").write_text(Path("chaos-gate.yaml").read_text().replace("more/", "other/"))
    commit_and_push()
    assert blocking_codes(hotfix) == {"b": "missing"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("spelling", ["capitals", "tag object"])
def test_a_failure_under_another_spelling_of_the_commit_blocks(tmp_path, monkeypatch, spelling):
    """A failure under an upper-case hash or a tag object's hash blocks, although its run had no checkout to resolve it."""
    commit = start_repository(tmp_path, monkeypatch)
    git("tag", "-am", "v1", "v1")
    stated = commit.upper() if spelling == "capitals" else git("rev-parse", "v1")
    Path("slow.yaml").write_text(MESH % SLOW)
    Path(".git").rename("away")
    command("run", "--env", "slow.yaml", "--out", "results/bad", "--subject", f"commit={stated}")
    Path("away").rename(".git")
    command("history", "import", "results/bad")
    imported_run()
    assert blocking_codes() == {"a": "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("way_out", ["renamed", "fork"])
def test_a_renamed_repository_does_not_lose_its_failures(tmp_path, monkeypatch, way_out):
    """Without a project name, a new remote URL would start a second project, so the gate blocks until a name is chosen."""
    start_repository(tmp_path, monkeypatch)
    git("config", "remote.origin.url", "https://git.invalid/team/old.git")
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_ci_run("--env", "slow.yaml")
    git("config", "remote.origin.url", "https://git.invalid/team/new.git")
    imported_run()
    ended = command("gate", "check", "--subject", "commit=HEAD")
    assert (ended.code, "MESHKIT_CHAOS_PROJECT to git.invalid/team/old " in ended.err) == (2, True)
    if way_out == "renamed":
        monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "git.invalid/team/old")
    else:
        Path("chaos-notify.yaml").write_text("project: fork\n")
    assert blocking_codes() == ({"a": "failed"} if way_out == "renamed" else {})


@pytest.mark.sample(2)
@pytest.mark.parametrize("mistake", ["typo", "syntax", "moved"])
def test_a_broken_file_does_not_lift_the_limits_of_a_scenario_named_by_id(tmp_path, monkeypatch, mistake):
    """Main has tightened the limit since the build passed."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', "a") + "files: [chaos-scenarios.yaml]\n" * (mistake == "moved"))
    Path("mesh.yaml").write_text(MESH % SLOW)
    write_scenarios("a", limit=LAX)
    build = commit_and_push()
    imported_run()
    write_scenarios("a", more={"syntax": "  - [\n", "moved": ""}.get(mistake, "    titel: x\n"))
    if mistake == "moved":
        git("mv", "chaos-scenarios.yaml", "all.yaml")
    commit_and_push()
    assert blocking_codes(build).get("") == "too-few-scenarios"
