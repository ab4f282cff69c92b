"""Tests that the gate keeps environments and projects apart, and that its commands then open it."""

from pathlib import Path

import pytest

from tests.support.ci.gate_commands import BOTH, MANUAL, NIGHT, ONLY_BIG
from tests.support.gate.sample_project import add_settings, edit_file


@pytest.fixture(autouse=True)
def starter(repo):
    repo.start_from_starter()


@pytest.mark.parametrize("ran", ["", "--env=big.yaml", "--env=./simulated-mesh.yaml"])
def test_each_project_environment_needs_a_pass(repo, ran):
    """The job of the other environment was lost."""
    add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    repo.commit()
    repo.record(f"{NIGHT} {ran}")
    assert (repo.follow(repo.decide()), repo.decide()["open"]) == (0, True)


def test_each_project_cluster_needs_a_pass(repo):
    """The policy does not repeat the list."""
    add_settings("clusters: [{id: eu, environment: big.yaml}, {id: us, environment: big.yaml}]")
    repo.commit()
    for cluster, opens in (("eu", False), ("us", True)):
        repo.record(f"{NIGHT} --env=big.yaml --subject=cluster={cluster}")
        assert repo.decide()["open"] is opens


@pytest.mark.parametrize("branch", ["feature", "release/1"])
def test_an_unreviewed_branch_cannot_remove_an_environment(repo, branch):
    """The gate opens once the removal is merged."""
    add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    repo.commit("main")
    Path("big.yaml").unlink()
    edit_file("chaos-project.yaml", "big.yaml, ", "")
    repo.commit(branch)
    repo.record(MANUAL.replace("main", branch))
    assert not repo.decide()["open"]
    repo.commit("main")
    assert repo.decide("HEAD~1")["open"]


def test_two_files_with_one_id_must_both_run_in_each_environment(repo):
    """Three of the four results are not enough."""
    Path("other.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("fault: kill", "fault: pause"))
    edit_file("chaos-project.yaml", "[chaos-scenarios.yaml]", "[chaos-scenarios.yaml, other.yaml]")
    add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    repo.commit()
    for options in ("", "--env=big.yaml", "--file=other.yaml"):
        repo.record(f"{NIGHT} {options}")
    assert (repo.follow(repo.decide()), repo.decide()["open"]) == (0, True)


def test_advice_uses_the_projects_environment_for_a_cluster(repo):
    """The cluster's last run used another file."""
    repo.record(f"{NIGHT} --subject=cluster=us")
    edit_file("big.yaml", "1500ms", "5600ms")
    add_settings("clusters: [{id: us, environment: big.yaml}]")
    repo.commit()
    assert (repo.follow(repo.decide()), repo.decide()["open"]) == (1, False)


@pytest.mark.parametrize("settings", ONLY_BIG)
def test_a_pass_in_another_file_does_not_replace_the_only_environment(repo, settings):
    """The run has the cluster's label, but forgot its --env."""
    edit_file("big.yaml", "1500ms", "5600ms")
    add_settings(settings)
    repo.commit()
    assert repo.record(f"{MANUAL} --subject=cluster=us") == 0
    assert (repo.follow(repo.decide()), repo.decide()["open"]) == (1, False)


@pytest.mark.parametrize("settings", BOTH)
@pytest.mark.parametrize(("wanted", "opens"), [("simulated-*", True), ("'*i*'", False)])
def test_only_environments_of_the_required_class_need_a_pass(repo, settings, wanted, opens):
    """The class comes from git, so no run is needed to learn it."""
    edit_file("chaos-gate.yaml", "match:", f"environment_class: {wanted}\nmatch:")
    add_settings(settings)
    repo.commit()
    repo.record(f"{MANUAL} --subject=cluster=eu")
    assert repo.decide()["open"] is opens


@pytest.mark.parametrize("settings", BOTH)
def test_a_branch_must_pass_in_the_environments_that_it_adds(repo, settings):
    """Main lists none."""
    repo.commit("main")
    add_settings(settings)
    repo.commit("feature")
    repo.record(f"{MANUAL.replace('main', 'feature')} --subject=cluster=eu")
    assert (repo.follow(repo.decide()), repo.decide()["open"]) == (0, True)


@pytest.mark.parametrize("label", ["", "--subject=cluster=america"])
def test_a_cluster_inherits_the_failures_of_its_file(repo, label):
    """Eleven passes in the other cluster do not confirm the fix."""
    edit_file("big.yaml", "1500ms", "5600ms")
    repo.commit()
    assert repo.record(f"{NIGHT} --env=big.yaml {label}") == 1
    edit_file("big.yaml", "5600ms", "1500ms")
    add_settings(BOTH[1])
    repo.commit()
    repo.record(f"{NIGHT} --env=big.yaml --subject=cluster=us")
    repo.record(f"{NIGHT} --repeat=11 --subject=cluster=eu")
    assert (repo.follow(repo.decide()), repo.decide()["open"]) == (0, True)


def test_last_good_commit_is_from_the_environment_that_failed(repo):
    """The other environment passes throughout."""
    add_settings(BOTH[0])
    commits = []
    for _ in range(3):
        commits.append(repo.commit())
        for option in ("", "--env=big.yaml"):
            repo.record(f"{NIGHT} {option}")
        Path("big.yaml").write_text(Path("big.yaml").read_text().replace("1500ms", "5600ms"))
    assert [repo.decide()["items"][0][key]["subject"]["commit"] for key in ("last_good", "first_bad")] == commits[:2]


@pytest.mark.parametrize("label", ["tag=v1", "version=1", "branch=release/1"])
def test_last_good_commit_of_an_untested_build_is_the_newest_pass(repo, label):
    """An older commit passed without main's label."""
    repo.record(MANUAL.replace("branch=main", label))
    parent = repo.commit_change()
    repo.record(NIGHT)
    repo.commit_change()
    assert repo.decide()["items"][0]["last_good"]["subject"]["commit"] == parent


def test_an_older_build_needs_no_pass_in_a_new_cluster(repo):
    """The decision names the cluster."""
    repo.record(f"{NIGHT} --subject=cluster=eu")
    add_settings(BOTH[1])
    repo.commit()
    decision = repo.decide("HEAD~1")
    assert (decision["open"], any(note.endswith("cluster us") for note in decision["notes"])) == (True, True)


def test_an_older_build_needs_no_pass_in_a_new_environment(repo):
    """The build has no such file. The id of a running environment is not required either."""
    repo.record(NIGHT)
    add_settings("environments: [big.yaml, staging, simulated-mesh.yaml]")
    repo.commit()
    assert repo.decide("HEAD~1")["open"]


@pytest.mark.parametrize("order", [("--env=big.yaml", ""), ("", "--env=big.yaml")])
def test_a_pass_does_not_replace_an_invalid_night_in_another_environment(repo, order):
    """The suggested command repeats the run that was invalid."""
    edit_file("big.yaml", "1500ms", "70s")
    repo.commit()
    for option in order:
        repo.record(f"{NIGHT} {option}")
    assert (repo.follow(repo.decide()), repo.decide()["open"]) == (2, False)


def test_a_fix_is_confirmed_in_the_environment_that_failed(repo):
    """Eleven passes elsewhere show nothing."""
    edit_file("big.yaml", "1500ms", "5600ms")
    repo.commit()
    assert repo.record(f"{NIGHT} --env=big.yaml") == 1
    edit_file("big.yaml", "5600ms", "1500ms")
    repo.commit()
    repo.record(f"{NIGHT} --repeat=11")
    assert (repo.follow(repo.decide()), repo.decide()["open"]) == (0, True)


def test_passes_in_another_checkout_do_not_confirm_a_fix(repo):
    """The build has one pass of its own, and needs eleven."""
    edit_file("simulated-mesh.yaml", "1500ms", "5600ms")
    repo.commit("main")
    assert repo.record(NIGHT) == 1
    edit_file("simulated-mesh.yaml", "5600ms", "2s")
    build = repo.commit("main")
    repo.record(NIGHT)
    edit_file("simulated-mesh.yaml", "election: 2s", "election: 1s")
    repo.commit("main")
    repo.record(f"run --repeat=11 --subject=commit={build}")
    assert (repo.follow(repo.decide(build)), repo.decide(build)["open"]) == (0, True)
