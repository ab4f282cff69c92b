"""Tests that the scenario files in git determine what is required, and that only reviewed branches set limits."""

from __future__ import annotations

from pathlib import Path

import pytest
from command_lines import command
from gate_repository import git
from life_model import LAX, MESH, POLICY, SLOW
from real_repository import PEOPLE, blocking, decision, imported_run, pushed, start, write


@pytest.mark.parametrize("file", ["chaos-scenarios.yaml", "more.yaml", "chaos/night.yml"])
@pytest.mark.parametrize("selector", ['scenarios: ["*"]', "severity: low"])
def test_a_scenario_that_never_ran_is_required(tmp_path, monkeypatch, file, selector):
    """A scenario in any file is required even if it never ran, and the suggested command opens the gate."""
    start(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', selector))
    write(*["a"] * (file == "chaos-scenarios.yaml"), "new", file=file)
    commit = pushed()
    imported_run("a")
    assert blocking() == {"new": "missing"}
    assert not decision(refs=())["open"]
    (line,) = next(one for one in decision()["items"] if one["scenario"] == "new")["commands"]
    assert command(*line.split()[1:], "--out", "results/again").code == 0
    command("history", "import", "results/again")
    assert decision(commit)["open"]


def test_tags_come_from_git_and_not_from_earlier_results(tmp_path, monkeypatch):
    """A scenario that main has just tagged is required, although it last ran without the tag."""
    start(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', "tags: [release]"))
    write("a", "b", more="    tags: [release]\n")
    pushed()
    imported_run()
    write("b", "a", more="    tags: [release]\n")
    pushed()
    imported_run("b")
    assert blocking() == {"a": "other-subject"}


def test_the_policy_can_leave_files_out_and_a_broken_file_closes_the_gate(tmp_path, monkeypatch):
    """A scenario file that does not load closes the gate, because its requirements are unknown, unless
    ``files`` leaves it out.
    """
    start(tmp_path, monkeypatch)
    write("example", file="examples/one.yaml", more="    no-such-key: 1\n")
    pushed()
    imported_run()
    assert blocking() == {"": "too-few-scenarios"}
    Path("chaos-gate.yaml").write_text(f"{POLICY}files: [chaos-scenarios.yaml]\n")
    before = git("rev-parse", "HEAD")
    pushed()
    assert decision(before)["open"]


@pytest.mark.parametrize("selector", ['"*"', "b"])
@pytest.mark.parametrize(("takes", "opens"), [(1, True), (SLOW, False)])
def test_a_build_from_before_a_rename_is_judged_by_its_old_id(tmp_path, monkeypatch, selector, takes, opens):
    """A build that ran under the old id with a lax limit passes only if its time also meets main's current limit."""
    start(tmp_path, monkeypatch)
    write("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % takes)
    for _ in range(2):
        old = pushed()
        imported_run()
    write("b", more="    was: a\n")
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', selector))
    pushed()
    assert decision(old)["open"] == opens


@pytest.mark.parametrize(("limit", "opens"), [(2, True), (LAX, False)])
def test_a_branch_may_rename_a_scenario_but_not_relax_it(tmp_path, monkeypatch, limit, opens):
    """A branch's run under a new id is compared with main's scenario, so a rename cannot hide a raised limit."""
    start(tmp_path, monkeypatch)
    git("checkout", "-qb", "feature")
    write("b", limit=limit, more="    was: a\n")
    pushed()
    imported_run(branch="feature")
    assert decision()["open"] == opens


@pytest.mark.parametrize(
    ("branch", "policy", "opens"),
    [
        ("release-notes", "", False),
        ("release/1.0", "", False),
        ("master", "", False),
        ("release-notes", 'branches: ["release/*"]\n', False),
        ("release/1.0", 'branches: ["release/*"]\n', True),
    ],
)
def test_only_a_listed_branch_raises_its_own_limit(tmp_path, monkeypatch, branch, policy, opens):
    """Only a branch that the policy lists can raise a limit, and the decision names the commit whose limits it used."""
    fork = start(tmp_path, monkeypatch, policy)
    git("checkout", "-qb", branch)
    write("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % SLOW)
    tip = pushed()
    imported_run(branch=branch)
    found = decision()
    assert (found["open"], found["limits"]) == (
        opens,
        f"origin/{branch} at {tip[:12]}" if opens else f"origin/main at {fork[:12]}",
    )


def test_a_release_branch_keeps_its_fork_point_and_answers_for_what_it_adds(tmp_path, monkeypatch):
    """A release branch requires the scenarios that it added, but not those that main added after the fork."""
    start(tmp_path, monkeypatch)
    git("branch", "release/1.0")
    write("a", "later")
    pushed()
    git("checkout", "-q", "release/1.0")
    write("a", "own")
    pushed()
    imported_run("a", branch="release/1.0")
    assert blocking() == {"own": "missing"}


@pytest.mark.parametrize("policy", ["", 'branches: ["release/*"]\n'])
def test_a_commit_of_main_cannot_claim_an_old_release_branch(tmp_path, monkeypatch, policy):
    """A run's branch label does not select an old release branch's requirements if git shows that the commit is not on it."""
    start(tmp_path, monkeypatch, policy)
    git("update-ref", "refs/remotes/origin/release/1.0", "HEAD")
    write("a", "later")
    pushed()
    imported_run("a", branch="release/1.0")
    assert blocking() == {"later": "missing"}


def test_a_branch_named_like_a_release_grants_no_override(tmp_path, monkeypatch):
    """An override on an unlisted branch with a release-like name is rejected, because an override also raises a limit."""
    start(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    bad = pushed()
    imported_run()
    git("checkout", "-qb", "release-notes")
    command("gate", "override", "a", "converge-one-leader", "--within", "9s", "--subject", f"commit={bad}", *PEOPLE)
    pushed()
    found = decision(bad, refs=("--policy-ref", "origin/main", "--overrides-ref", "HEAD"))
    assert (found["open"], found["overrides"][0]["refusal"]) == (False, "unprotected")


@pytest.mark.parametrize("label", ["release/1.0", "refs/tags/v1.0.1", "main", "feature"])
@pytest.mark.parametrize("policy", ["", 'branches: ["release/*"]\n'])
def test_a_hotfix_belongs_to_its_release_branch_whatever_its_runs_say(tmp_path, monkeypatch, policy, label):
    """The hotfix's own scenario is required, and the suggested command names the release branch and restores no file."""
    start(tmp_path, monkeypatch, policy)
    git("checkout", "-qb", "release/1.0")
    write("a", "own")
    hotfix = pushed()
    imported_run("a", branch=label)
    found = decision()
    (item,) = (one for one in found["items"] if one["code"] != "passed")
    assert item["commands"] == [f"meshkit-chaos run own --subject commit={hotfix} --subject branch=release/1.0"]
    assert found["branch"] == "release/1.0"


def test_a_new_release_branch_inherits_the_failing_nights_of_main(tmp_path, monkeypatch):
    """Main's failed nightly runs count for a new release branch, because cutting a branch fixes nothing."""
    start(tmp_path, monkeypatch, "failures: {at_most: 0, nights: 5}\n")
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_run("--env", "slow.yaml")
    pushed()
    git("checkout", "-qb", "release/1.0")
    pushed()
    imported_run(branch="release/1.0")
    assert blocking() == {"a": "failed"}


@pytest.mark.parametrize(("limit", "missing"), [(2, True), (LAX, False)])
def test_a_stricter_scenario_of_the_same_id_in_another_file_must_run_too(tmp_path, monkeypatch, limit, missing):
    """A stricter scenario with the same id in another file needs its own run, but an equally strict copy does not."""
    start(tmp_path, monkeypatch)
    write("a", limit=LAX)
    write("a", limit=limit, file="other.yaml")
    pushed()
    imported_run()
    assert blocking() == ({"a": "missing"} if missing else {})
    imported_run("--file", "other.yaml")
    assert blocking() == {}


def test_the_advice_fetches_an_environment_that_moved_with_its_scenarios(tmp_path, monkeypatch):
    """The suggested command restores both moved files, because the old build has neither at the new path."""
    old = start(tmp_path, monkeypatch)
    imported_run()
    write("a", "new")
    Path("chaos").mkdir()
    git("mv", "chaos-scenarios.yaml", "mesh.yaml", "chaos")
    pushed()
    (line,) = next(one for one in decision(old)["items"] if one["scenario"] == "new")["commands"]
    git("checkout", "-q", old)
    restore, run = (words.split()[1:] for words in line.split(" && "))
    git(*restore)
    assert command(*run, "--out", "results/again").code == 0


def test_a_policy_that_names_its_scenarios_ignores_examples_and_broken_files(tmp_path, monkeypatch):
    """An id in the policy refers to the scenario that has been run under it, not to an example with the same id."""
    start(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', "a"))
    write("a", limit=LAX)
    write("a", file="aaa/example.yaml")
    write("broken", file="aaa/broken.yaml", more="    no-such-key: 1\n")
    pushed()
    assert "--file" not in "".join(decision_after_a_new_commit()["items"][0]["commands"])
    imported_run()
    assert blocking() == {}


def decision_after_a_new_commit():
    imported_run()
    pushed()
    return decision()


def test_merging_a_release_branch_back_does_not_move_its_fork_point(tmp_path, monkeypatch):
    """After a merge back in which main keeps its own scenario file, the branch must still meet the limit at its fork point."""
    start(tmp_path, monkeypatch)
    git("checkout", "-qb", "release/1.0")
    write("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = pushed()
    imported_run(branch="release/1.0")
    git("checkout", "-q", "main")
    git("merge", "-q", "--no-ff", "-s", "ours", "-m", "merge back", "release/1.0")
    pushed()
    assert blocking(build) == {"a": "no-objective"}


@pytest.mark.parametrize(("selector", "label"), [("tags: [release]", "tags: [release]"), ("severity: high", "severity: high")])
def test_taking_a_label_off_does_not_undo_a_failure(tmp_path, monkeypatch, selector, label):
    """A failed scenario still blocks after the tag or severity that selected it is removed."""
    start(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', selector))
    write("a", more=f"    {label}\n")
    Path("mesh.yaml").write_text(MESH % SLOW)
    failed = pushed()
    imported_run()
    write("a")
    pushed()
    assert blocking(failed) == {"a": "failed"}


def test_one_scenario_for_two_environments_must_run_in_both(tmp_path, monkeypatch):
    """Two scenario files that differ only in their environment both need a run."""
    start(tmp_path, monkeypatch)
    Path("large.yaml").write_text(MESH % SLOW)
    Path("other.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("mesh.yaml", "large.yaml"))
    pushed()
    imported_run()
    assert blocking() == {"a": "missing"}


@pytest.mark.parametrize("entry", ["more/b.yaml", "./more/b.yaml", "more/*"])
def test_a_listed_file_that_moved_closes_the_gate(tmp_path, monkeypatch, entry):
    """A listed file that moved blocks until the policy is updated.

    A release branch then still requires it under its old path.
    """
    start(tmp_path, monkeypatch, f'files: [chaos-scenarios.yaml, "{entry}"]\n')
    write("b", file="more/b.yaml")
    pushed()
    git("checkout", "-qb", "release/1.0")
    hotfix = pushed()
    imported_run(branch="release/1.0")
    git("checkout", "-q", "main")
    git("mv", "more", "other")
    pushed()
    imported_run()
    assert blocking() == {"": "too-few-scenarios"}
    Path("chaos-gate.yaml").write_text(Path("chaos-gate.yaml").read_text().replace("more/", "other/"))
    pushed()
    assert blocking(hotfix) == {"b": "missing"}


def test_a_merged_build_that_meets_a_new_limit_needs_no_new_run(tmp_path, monkeypatch):
    """A pass still counts if its time meets a stricter new limit, even if it is the only build in the history."""
    start(tmp_path, monkeypatch)
    write("a", limit=LAX)
    build = pushed()
    imported_run()
    write("a")
    pushed()
    assert decision(build)["open"]


@pytest.mark.parametrize("spelling", ["capitals", "tag object"])
def test_a_failure_under_another_spelling_of_the_commit_blocks(tmp_path, monkeypatch, spelling):
    """A failure under an upper-case hash or a tag object's hash blocks, although its run had no checkout to resolve it."""
    commit = start(tmp_path, monkeypatch)
    git("tag", "-am", "v1", "v1")
    stated = commit.upper() if spelling == "capitals" else git("rev-parse", "v1")
    Path("slow.yaml").write_text(MESH % SLOW)
    Path(".git").rename("away")
    command("run", "--env", "slow.yaml", "--out", "results/bad", "--subject", f"commit={stated}")
    Path("away").rename(".git")
    command("history", "import", "results/bad")
    imported_run()
    assert blocking() == {"a": "failed"}


@pytest.mark.parametrize("key", ["scenarios", "objectives", "steps", "version"])
def test_a_file_with_a_misspelt_key_is_still_a_scenario_file(tmp_path, monkeypatch, key, golden):
    """A file with an unusual name and a misspelt key still blocks, and the decision says that only the build
    has the mistake.
    """
    start(tmp_path, monkeypatch)
    git("checkout", "-qb", "feature")
    write("b", file="more.yaml")
    Path("more.yaml").write_text(Path("more.yaml").read_text().replace(f"{key}:", f"{key[:-1]}:"))
    pushed()
    imported_run(branch="feature")
    assert decision()["exit_code"] == 2
    assert decision()["sentence"] == golden


@pytest.mark.parametrize("policy", ["", "files: [chaos-scenarios.yaml, docs/more.yaml]\n"])
@pytest.mark.parametrize("again", [("--shard", "2/2"), ()], ids=["the shard", "the whole file"])
def test_a_lost_shard_of_a_file_outside_git_closes_the_gate(tmp_path, monkeypatch, again, policy, golden):
    """A missing shard blocks even if its file is ignored by git, as a generated file would be."""
    start(tmp_path, monkeypatch, policy)
    write("b", "c", file="docs/more.yaml")
    imported_run()
    imported_run("--file", "docs/more.yaml", "--shard", "1/2")
    assert decision()["sentence"] == golden
    imported_run("--file", "docs/more.yaml", *again)
    assert decision()["open"]


@pytest.mark.parametrize("way_out", ["renamed", "fork"])
def test_a_renamed_repository_does_not_lose_its_failures(tmp_path, monkeypatch, way_out):
    """Without a project name, a new remote URL would start a second project, so the gate blocks until a name is chosen."""
    start(tmp_path, monkeypatch)
    git("config", "remote.origin.url", "https://git.invalid/team/old.git")
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_run("--env", "slow.yaml")
    git("config", "remote.origin.url", "https://git.invalid/team/new.git")
    imported_run()
    ended = command("gate", "check", "--subject", "commit=HEAD")
    assert (ended.code, "MESHKIT_CHAOS_PROJECT to git.invalid/team/old " in ended.err) == (2, True)
    if way_out == "renamed":
        monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "git.invalid/team/old")
    else:
        Path("chaos-notify.yaml").write_text("project: fork\n")
    assert blocking() == ({"a": "failed"} if way_out == "renamed" else {})
