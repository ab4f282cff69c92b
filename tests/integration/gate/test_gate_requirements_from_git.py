"""Tests that the scenario files in git determine what is required, and that only reviewed branches set limits."""

from pathlib import Path

import pytest

from tests.support.gate.gate_repository import git
from tests.support.gate.life_model import LAX, MESH, POLICY, SLOW
from tests.support.gate.real_repository import (
    APPROVAL_OPTIONS,
    blocking_codes,
    commit_and_push,
    follow_advice,
    gate_decision,
    imported_run,
    start_repository,
    write_scenarios,
)
from tests.support.run.in_process_cli import command


@pytest.mark.sample(2)
@pytest.mark.parametrize("file", ["chaos-scenarios.yaml", "more.yaml", "chaos/night.yml"])
@pytest.mark.parametrize("selector", ['scenarios: ["*"]', "severity: low"])
def test_a_scenario_that_never_ran_is_required(tmp_path, monkeypatch, file, selector):
    """A scenario in any file is required even if it never ran, and the suggested command opens the gate."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', selector))
    write_scenarios(*["a"] * (file == "chaos-scenarios.yaml"), "new", file=file)
    commit = commit_and_push()
    imported_run("a")
    assert blocking_codes() == {"new": "missing"}
    assert not gate_decision(refs=())["open"]
    (line,) = next(one for one in gate_decision()["items"] if one["scenario"] == "new")["commands"]
    assert command(*line.split()[1:], "--out", "results/again").code == 0
    command("history", "import", "results/again")
    assert gate_decision(commit)["open"]


def test_tags_come_from_git_and_not_from_earlier_results(tmp_path, monkeypatch):
    """A scenario that main has just tagged is required, although it last ran without the tag."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', "tags: [release]"))
    write_scenarios("a", "b", more="    tags: [release]\n")
    commit_and_push()
    imported_run()
    write_scenarios("b", "a", more="    tags: [release]\n")
    commit_and_push()
    imported_run("b")
    assert blocking_codes() == {"a": "other-subject"}


def test_broken_file_blocks_unless_the_policy_excludes_it(tmp_path, monkeypatch):
    """A scenario file that does not load closes the gate, because its requirements are unknown, unless
    ``files`` leaves it out.
    """
    start_repository(tmp_path, monkeypatch)
    write_scenarios("example", file="examples/one.yaml", more="    no-such-key: 1\n")
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"": "too-few-scenarios"}
    Path("chaos-gate.yaml").write_text(f"{POLICY}files: [chaos-scenarios.yaml]\n")
    before = git("rev-parse", "HEAD")
    commit_and_push()
    assert gate_decision(before)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("selector", ['"*"', "b"])
@pytest.mark.parametrize(("takes", "opens"), [(1, True), (SLOW, False)])
def test_build_from_before_a_rename_is_evaluated_by_its_old_id(tmp_path, monkeypatch, selector, takes, opens):
    """A build that ran under the old id with a lax limit passes only if its time also meets main's current limit."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % takes)
    for _ in range(2):
        old = commit_and_push()
        imported_run()
    write_scenarios("b", more="    was: a\n")
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', selector))
    commit_and_push()
    assert gate_decision(old)["open"] == opens


@pytest.mark.sample(2)
@pytest.mark.parametrize(("limit", "opens"), [(2, True), (LAX, False)])
def test_a_branch_may_rename_a_scenario_but_not_relax_it(tmp_path, monkeypatch, limit, opens):
    """A branch's run under a new id is compared with main's scenario, so a rename cannot hide a raised limit."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-qb", "feature")
    write_scenarios("b", limit=limit, more="    was: a\n")
    commit_and_push()
    imported_run(branch="feature")
    assert gate_decision()["open"] == opens


@pytest.mark.sample(2)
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
    fork = start_repository(tmp_path, monkeypatch, policy)
    git("checkout", "-qb", branch)
    write_scenarios("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % SLOW)
    tip = commit_and_push()
    imported_run(branch=branch)
    found = gate_decision()
    assert (found["open"], found["limits"]) == (
        opens,
        f"origin/{branch} at {tip[:12]}" if opens else f"origin/main at {fork[:12]}",
    )


def test_release_branch_requires_its_fork_point_and_own_additions(tmp_path, monkeypatch):
    """A release branch requires the scenarios that it added, but not those that main added after the fork."""
    start_repository(tmp_path, monkeypatch)
    git("branch", "release/1.0")
    write_scenarios("a", "later")
    commit_and_push()
    git("checkout", "-q", "release/1.0")
    write_scenarios("a", "own")
    commit_and_push()
    imported_run("a", branch="release/1.0")
    assert blocking_codes() == {"own": "missing"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("policy", ["", 'branches: ["release/*"]\n'])
def test_a_commit_of_main_cannot_claim_an_old_release_branch(tmp_path, monkeypatch, policy):
    """A run's branch label does not select an old release branch's requirements if git shows that the commit is not on it."""
    start_repository(tmp_path, monkeypatch, policy)
    git("update-ref", "refs/remotes/origin/release/1.0", "HEAD")
    write_scenarios("a", "later")
    commit_and_push()
    imported_run("a", branch="release/1.0")
    assert blocking_codes() == {"later": "missing"}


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


def test_a_new_release_branch_inherits_the_failing_nights_of_main(tmp_path, monkeypatch):
    """Main's failed nightly runs count for a new release branch, because cutting a branch fixes nothing."""
    start_repository(tmp_path, monkeypatch, "failures: {at_most: 0, nights: 5}\n")
    Path("slow.yaml").write_text(MESH % SLOW)
    imported_run("--env", "slow.yaml")
    commit_and_push()
    git("checkout", "-qb", "release/1.0")
    commit_and_push()
    imported_run(branch="release/1.0")
    assert blocking_codes() == {"a": "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("limit", [2, LAX])
def test_each_file_with_the_same_id_must_run(tmp_path, monkeypatch, limit):
    """A scenario with the same id in another file needs its own run."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", limit=LAX)
    write_scenarios("a", limit=limit, file="other.yaml")
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"a": "missing"}
    imported_run("--file", "other.yaml")
    assert blocking_codes() == {}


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


def test_policy_with_explicit_ids_ignores_examples_and_broken_files(tmp_path, monkeypatch):
    """An id in the policy refers to the scenario that has been run under it, not to an example with the same id."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', "a"))
    write_scenarios("a", limit=LAX)
    write_scenarios("a", file="aaa/example.yaml")
    write_scenarios("broken", file="aaa/broken.yaml", more="    no-such-key: 1\n")
    commit_and_push()
    assert "--file" not in "".join(decision_after_a_new_commit()["items"][0]["commands"])
    imported_run()
    assert blocking_codes() == {}


def decision_after_a_new_commit():
    imported_run()
    commit_and_push()
    return gate_decision()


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
@pytest.mark.parametrize(("selector", "label"), [("tags: [release]", "tags: [release]"), ("severity: high", "severity: high")])
def test_removing_a_label_does_not_clear_a_failure(tmp_path, monkeypatch, selector, label):
    """A failed scenario still blocks after the tag or severity that selected it is removed."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', selector))
    write_scenarios("a", more=f"    {label}\n")
    Path("mesh.yaml").write_text(MESH % SLOW)
    failed = commit_and_push()
    imported_run()
    write_scenarios("a")
    commit_and_push()
    assert blocking_codes(failed)["a"] == "failed"


def test_one_scenario_for_two_environments_must_run_in_both(tmp_path, monkeypatch):
    """Two scenario files that differ only in their environment both need a run."""
    start_repository(tmp_path, monkeypatch)
    Path("large.yaml").write_text(MESH % SLOW)
    Path("other.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("mesh.yaml", "large.yaml"))
    commit_and_push()
    imported_run()
    assert blocking_codes() == {"a": "missing"}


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


def test_a_merged_build_that_meets_a_new_limit_needs_no_new_run(tmp_path, monkeypatch):
    """A pass still counts if its time meets a stricter new limit, even if it is the only build in the history."""
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", limit=LAX)
    build = commit_and_push()
    imported_run()
    write_scenarios("a")
    commit_and_push()
    assert gate_decision(build)["open"]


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
@pytest.mark.parametrize("key", ["scenarios", "objectives", "steps", "version"])
def test_a_file_with_a_misspelt_key_is_still_a_scenario_file(tmp_path, monkeypatch, key):
    """A file with an unusual name and a misspelt key still blocks, and the decision says that only the build
    has the mistake.
    """
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-qb", "feature")
    write_scenarios("b", file="more.yaml")
    Path("more.yaml").write_text(Path("more.yaml").read_text().replace(f"{key}:", f"{key[:-1]}:"))
    build = commit_and_push()
    imported_run(branch="feature")
    decision = gate_decision()
    assert (decision["exit_code"], f"more.yaml of commit {build[:12]} cannot" in decision["sentence"]) == (2, True)


@pytest.mark.parametrize("policy", ["", "files: [chaos-scenarios.yaml, docs/more.yaml]\n"])
@pytest.mark.parametrize("again", [("--shard", "2/2"), ()], ids=["the shard", "the whole file"])
def test_a_lost_shard_of_a_file_outside_git_closes_the_gate(tmp_path, monkeypatch, again, policy, golden):
    """A missing shard blocks even if its file is ignored by git, as a generated file would be."""
    start_repository(tmp_path, monkeypatch, policy)
    write_scenarios("b", "c", file="docs/more.yaml")
    imported_run()
    imported_run("--file", "docs/more.yaml", "--shard", "1/2")
    assert gate_decision()["sentence"] == golden
    imported_run("--file", "docs/more.yaml", *again)
    assert gate_decision()["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("way_out", ["renamed", "fork"])
def test_a_renamed_repository_does_not_lose_its_failures(tmp_path, monkeypatch, way_out):
    """Without a project name, a new remote URL would start a second project, so the gate blocks until a name is chosen."""
    start_repository(tmp_path, monkeypatch)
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
