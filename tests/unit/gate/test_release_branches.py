"""Tests that the gate finds a build's release branch in git, and stays closed if it cannot."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import LAX, MESH, POLICY, SLOW, write_scenarios

LISTED_BRANCHES = 'branches: [main, "release/*"]\n'


def test_remedy_names_the_branch_for_the_first_override(repo):
    """If there is no overrides file yet, the remedy says to merge it into the branch from which overrides are read."""
    repo.start(LISTED_BRANCHES)
    repo.branch_off("release/1.0")
    Path("mesh.yaml").write_text(MESH % SLOW)
    repo.commit()
    repo.run(branch="release/1.0")
    assert "into main" in repo.decide()["items"][0]["remedy"]


def test_broken_scenario_at_the_fork_point_has_a_remedy(repo):
    """If the scenario file is wrong at the fork point, the advice is to list the branch in the policy, which opens the gate."""
    repo.start()
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text().replace("hold:", "hld:"))
    repo.commit()
    repo.branch_off("release/1.0")
    write_scenarios("a")
    build = repo.commit()
    repo.run(branch="release/1.0")
    assert "unless the policy lists it in `branches`" in str(repo.decide()["items"])
    repo.check_out("main")
    Path("chaos-gate.yaml").write_text(Path("chaos-gate.yaml").read_text() + "branches: [main, release/1.0]\n")
    write_scenarios("a")
    repo.commit()
    assert repo.decide(build)["open"]


def test_new_requirement_has_a_remedy_for_an_unlisted_branch(repo):
    """An unlisted branch's fork point can never get a new scenario, so the remedy explains what to do instead."""
    repo.start()
    repo.branch_off("release/1.0")
    build = repo.commit()
    repo.run(branch="release/1.0")
    repo.check_out("main")
    Path("chaos-gate.yaml").write_text(Path("chaos-gate.yaml").read_text().replace('scenarios: ["*"]', "tags: [release]"))
    write_scenarios("a", "b", more="    tags: [release]\n")
    repo.commit()
    assert repo.decide(build)["items"][0]["code"] == "too-few-scenarios"
    assert "unless the policy lists it in `branches`" in repo.decide(build)["items"][0]["remedy"]


RENAMED_ON_MAIN = {
    "a glob": ('scenarios: ["old*", keep]', 'scenarios: ["new*", keep]', "new", "    was: old\n"),
    "an id": ("scenarios: [old, keep]", "scenarios: [new, keep]", "new", "    was: old\n"),
    "a tag": ("tags: [one, kept]", "tags: [two, kept]", "old", "    tags: [two]\n"),
}


@pytest.mark.parametrize("listed", ["", 'branches: [main, "release/*"]\n'])
@pytest.mark.parametrize("renamed", RENAMED_ON_MAIN)
def test_release_branch_keeps_a_scenario_that_main_renamed(repo, renamed, listed):
    """If main renames a scenario or tag in the policy too, the release branch must still run and pass it under the old name."""
    before, after, name, more = RENAMED_ON_MAIN[renamed]
    repo.start()
    write_scenarios("keep", file="more.yaml", more="    tags: [kept]\n")
    write_scenarios("old", more="    tags: [one]\n")
    Path("slow.yaml").write_text(MESH % SLOW)
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', before) + listed)
    repo.commit()
    repo.create_branch("release/1")
    write_scenarios(name, more=more)
    Path("chaos-gate.yaml").write_text(POLICY.replace('scenarios: ["*"]', after) + listed)
    repo.commit()
    repo.check_out("release/1")
    repo.commit()
    repo.run("--file", "more.yaml", branch="release/1")
    assert repo.blocking_codes() == {"old": "missing"}
    repo.run(branch="release/1")
    assert repo.decide()["open"]
    repo.run("--env", "slow.yaml", branch="release/1")
    assert repo.blocking_codes() == {"old": "failed"}


@pytest.mark.parametrize("renames", [[("b2", "b")], [("b2", "b"), ("b3", "b2")], [("b2", "b"), ("b2", "")]], ids=str)
@pytest.mark.parametrize("backported", [{"limit": LAX}, {}], ids=["relaxed", "exact"])
def test_a_backport_keeps_the_limit_of_main_after_main_renames_it(repo, renames, backported):
    """The rename neither frees a relaxed backport nor blocks an exact one."""
    repo.start()
    repo.create_branch("release/1")
    write_scenarios("b", file="more.yaml")
    repo.commit()
    repo.check_out("release/1")
    write_scenarios("b", file="more.yaml", **backported)
    Path("slow.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    repo.run(branch="release/1")
    repo.run("--file", "more.yaml", *(["--env", "slow.yaml"] if backported else []), branch="release/1")
    repo.check_out("main")
    for name, was in renames:
        write_scenarios(name, file="more.yaml", more=f"    was: {was}\n" if was else "")
        repo.commit()
    assert list(repo.blocking_codes(build).values()) == (["failed"] if backported else [])


POLICIES = pytest.mark.parametrize("policy", ["", LISTED_BRANCHES], ids=["unlisted", "listed"])


def create_release_with_own_scenario(repo):
    repo.branch_off("release/1.0")
    write_scenarios("a", "own")
    return repo.commit()


@POLICIES
@pytest.mark.parametrize("label", ["hotfix", "main"])
def test_hotfix_must_meet_the_limits_of_its_release_branch(repo, policy, label):
    """A hotfix on top of a release branch must meet that branch's limit, although main has since relaxed it."""
    repo.start(policy)
    create_release_with_own_scenario(repo)
    repo.check_out("main")
    write_scenarios("a", limit=LAX)
    repo.commit()
    repo.check_out("release/1.0")
    repo.branch_off("hotfix")
    write_scenarios("a", "own", limit=LAX)
    Path("mesh.yaml").write_text(MESH % SLOW)
    repo.commit()
    repo.run(branch=label)
    assert (repo.decide()["branch"], repo.blocking_codes()["a"]) == ("release/1.0", "failed")


@POLICIES
@pytest.mark.parametrize("order", [1, -1])
def test_suggested_commands_work_in_any_order(repo, policy, order):
    """The commands work in any order, although the build's branch and main each have a scenario in one file that the other
    lacks.
    """
    repo.start()
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', '"*", named') + policy)
    repo.commit()
    build = create_release_with_own_scenario(repo)
    repo.check_out("main")
    write_scenarios("a", "named")
    repo.commit()
    repo.check_out(build)
    repo.run("a", branch="release/1.0")
    assert repo.blocking_codes() == {"own": "missing", "named": "missing"}
    for line in repo.suggested_commands()[::order]:
        repo.record(line)
    assert repo.decide()["open"]
