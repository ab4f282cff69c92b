"""Tests that the scenario files in git determine what is required, and that only reviewed branches set limits."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import LAX, MESH, POLICY, SLOW, write_scenarios


def test_tags_come_from_git_and_not_from_earlier_results(repo):
    """A scenario that main has just tagged is required, although it last ran without the tag."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', "tags: [release]"))
    write_scenarios("a", "b", more="    tags: [release]\n")
    repo.commit()
    repo.run()
    write_scenarios("b", "a", more="    tags: [release]\n")
    repo.commit()
    repo.run("b")
    assert repo.blocking_codes() == {"a": "other-subject"}


def test_broken_file_blocks_unless_the_policy_excludes_it(repo):
    """A scenario file that does not load closes the gate, because its requirements are unknown, unless
    ``files`` leaves it out.
    """
    repo.start()
    write_scenarios("example", file="examples/one.yaml", more="    no-such-key: 1\n")
    repo.commit()
    repo.run()
    assert repo.blocking_codes() == {"": "too-few-scenarios"}
    Path("chaos-gate.yaml").write_text(f"{POLICY}files: [chaos-scenarios.yaml]\n")
    before = repo.graph.head
    repo.commit()
    assert repo.decide(before)["open"]


@pytest.mark.parametrize("selector", ['"*"', "b"])
@pytest.mark.parametrize(("takes", "opens"), [(1, True), (SLOW, False)])
def test_build_from_before_a_rename_is_evaluated_by_its_old_id(repo, selector, takes, opens):
    """A build that ran under the old id with a lax limit passes only if its time also meets main's current limit."""
    repo.start()
    write_scenarios("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % takes)
    for _ in range(2):
        old = repo.commit()
        repo.run()
    write_scenarios("b", more="    was: a\n")
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', selector))
    repo.commit()
    assert repo.decide(old)["open"] == opens


@pytest.mark.parametrize(("limit", "opens"), [(2, True), (LAX, False)])
def test_a_branch_may_rename_a_scenario_but_not_relax_it(repo, limit, opens):
    """A branch's run under a new id is compared with main's scenario, so a rename cannot hide a raised limit."""
    repo.start()
    repo.branch_off("feature")
    write_scenarios("b", limit=limit, more="    was: a\n")
    repo.commit()
    repo.run(branch="feature")
    assert repo.decide()["open"] == opens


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
def test_only_a_listed_branch_raises_its_own_limit(repo, branch, policy, opens):
    """Only a branch that the policy lists can raise a limit, and the decision names the commit whose limits it used."""
    fork = repo.start(policy)
    repo.branch_off(branch)
    write_scenarios("a", limit=LAX)
    Path("mesh.yaml").write_text(MESH % SLOW)
    tip = repo.commit()
    repo.run(branch=branch)
    found = repo.decide()
    assert (found["open"], found["limits"]) == (
        opens,
        f"origin/{branch} at {tip[:12]}" if opens else f"origin/main at {fork[:12]}",
    )


def test_release_branch_requires_its_fork_point_and_own_additions(repo):
    """A release branch requires the scenarios that it added, but not those that main added after the fork."""
    repo.start()
    repo.create_branch("release/1.0")
    write_scenarios("a", "later")
    repo.commit()
    repo.check_out("release/1.0")
    write_scenarios("a", "own")
    repo.commit()
    repo.run("a", branch="release/1.0")
    assert repo.blocking_codes() == {"own": "missing"}


@pytest.mark.parametrize("policy", ["", 'branches: ["release/*"]\n'])
def test_a_commit_of_main_cannot_claim_an_old_release_branch(repo, policy):
    """A run's branch label does not select an old release branch's requirements if git shows that the commit is not on it."""
    repo.start(policy)
    repo.create_branch("release/1.0")
    write_scenarios("a", "later")
    repo.commit()
    repo.run("a", branch="release/1.0")
    assert repo.blocking_codes() == {"later": "missing"}


def test_a_new_release_branch_inherits_the_failing_nights_of_main(repo):
    """Main's failed nightly runs count for a new release branch, because cutting a branch fixes nothing."""
    repo.start("failures: {at_most: 0, nights: 5}\n")
    Path("slow.yaml").write_text(MESH % SLOW)
    repo.run_in_ci("--env", "slow.yaml")
    repo.commit()
    repo.branch_off("release/1.0")
    repo.commit()
    repo.run(branch="release/1.0")
    assert repo.blocking_codes() == {"a": "failed"}


@pytest.mark.parametrize("limit", [2, LAX])
def test_each_file_with_the_same_id_must_run(repo, limit):
    """A scenario with the same id in another file needs its own run."""
    repo.start()
    write_scenarios("a", limit=LAX)
    write_scenarios("a", limit=limit, file="other.yaml")
    repo.commit()
    repo.run()
    assert repo.blocking_codes() == {"a": "missing"}
    repo.run("--file", "other.yaml")
    assert repo.blocking_codes() == {}


def test_policy_with_explicit_ids_ignores_examples_and_broken_files(repo):
    """An id in the policy refers to the scenario that has been run under it, not to an example with the same id."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', "a"))
    write_scenarios("a", limit=LAX)
    write_scenarios("a", file="aaa/example.yaml")
    write_scenarios("broken", file="aaa/broken.yaml", more="    no-such-key: 1\n")
    repo.commit()
    assert "--file" not in "".join(decision_after_a_new_commit(repo)["items"][0]["commands"])
    repo.run()
    assert repo.blocking_codes() == {}


def decision_after_a_new_commit(repo):
    repo.run()
    repo.commit()
    return repo.decide()


@pytest.mark.parametrize(("selector", "label"), [("tags: [release]", "tags: [release]"), ("severity: high", "severity: high")])
def test_removing_a_label_does_not_clear_a_failure(repo, selector, label):
    """A failed scenario still blocks after the tag or severity that selected it is removed."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', selector))
    write_scenarios("a", more=f"    {label}\n")
    Path("mesh.yaml").write_text(MESH % SLOW)
    failed = repo.commit()
    repo.run()
    write_scenarios("a")
    repo.commit()
    assert repo.blocking_codes(failed)["a"] == "failed"


def test_one_scenario_for_two_environments_must_run_in_both(repo):
    """Two scenario files that differ only in their environment both need a run."""
    repo.start()
    Path("large.yaml").write_text(MESH % SLOW)
    Path("other.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("mesh.yaml", "large.yaml"))
    repo.commit()
    repo.run()
    assert repo.blocking_codes() == {"a": "missing"}


def test_a_merged_build_that_meets_a_new_limit_needs_no_new_run(repo):
    """A pass still counts if its time meets a stricter new limit, even if it is the only build in the history."""
    repo.start()
    write_scenarios("a", limit=LAX)
    build = repo.commit()
    repo.run()
    write_scenarios("a")
    repo.commit()
    assert repo.decide(build)["open"]


@pytest.mark.parametrize("key", ["scenarios", "objectives", "steps", "version"])
def test_a_file_with_a_misspelt_key_is_still_a_scenario_file(repo, key):
    """A file with an unusual name and a misspelt key still blocks, and the decision says that only the build
    has the mistake.
    """
    repo.start()
    repo.branch_off("feature")
    write_scenarios("b", file="more.yaml")
    Path("more.yaml").write_text(Path("more.yaml").read_text().replace(f"{key}:", f"{key[:-1]}:"))
    build = repo.commit()
    repo.run(branch="feature")
    decision = repo.decide()
    assert (decision["exit_code"], f"more.yaml of commit {build[:12]} cannot" in decision["sentence"]) == (2, True)


@pytest.mark.parametrize("file", ["chaos-scenarios.yaml", "more.yaml", "chaos/night.yml"])
@pytest.mark.parametrize("selector", ['scenarios: ["*"]', "severity: low"])
def test_a_scenario_that_never_ran_is_required(repo, file, selector):
    """A scenario in any file is required even if it never ran, and the suggested command opens the gate."""
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', selector))
    write_scenarios(*["a"] * (file == "chaos-scenarios.yaml"), "new", file=file)
    commit = repo.commit()
    repo.run("a")
    assert repo.blocking_codes() == {"new": "missing"}
    assert not repo.decide(trusted=False)["open"]
    (line,) = next(one for one in repo.decide()["items"] if one["scenario"] == "new")["commands"]
    assert repo.record(line) == 0
    assert repo.decide(commit)["open"]


@pytest.mark.parametrize("policy", ["", "files: [chaos-scenarios.yaml, docs/more.yaml]\n"])
@pytest.mark.parametrize("again", [("--shard", "2/2"), ()], ids=["the shard", "the whole file"])
def test_a_lost_shard_of_a_file_outside_git_closes_the_gate(repo, again, policy, golden):
    """A missing shard blocks even if its file is ignored by git, as a generated file would be."""
    repo.start(policy)
    write_scenarios("b", "c", file="docs/more.yaml")
    repo.run()
    repo.run("--file", "docs/more.yaml", "--shard", "1/2")
    assert repo.decide()["sentence"] == golden
    repo.run("--file", "docs/more.yaml", *again)
    assert repo.decide()["open"]
