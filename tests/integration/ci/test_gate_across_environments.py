"""Tests that the gate keeps environments and projects apart, and that its commands then open it."""

import contextlib
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.gate_commands import BOTH, MANUAL, NIGHT, ONLY_BIG, follow, record


@pytest.mark.sample(2)
@pytest.mark.parametrize("ran", ["", "--env=big.yaml", "--env=./simulated-mesh.yaml"])
def test_each_project_environment_needs_a_pass(team, gate, ran):
    """The job of the other environment was lost."""
    team.add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    team.push()
    record(f"{NIGHT} {ran}")
    assert (follow(gate()), gate()["open"]) == (0, True)


def test_each_project_cluster_needs_a_pass(team, gate):
    """The policy does not repeat the list."""
    team.add_settings("clusters: [{id: eu, environment: big.yaml}, {id: us, environment: big.yaml}]")
    team.push()
    for cluster, opens in (("eu", False), ("us", True)):
        record(f"{NIGHT} --env=big.yaml --subject=cluster={cluster}")
        assert gate()["open"] is opens


@pytest.mark.sample(2)
@pytest.mark.parametrize("branch", ["feature", "release/1"])
def test_an_unreviewed_branch_cannot_remove_an_environment(team, gate, branch):
    """The gate opens once the removal is merged."""
    team.add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    team.push()
    team.git("rm", "big.yaml")
    team.edit("chaos-project.yaml", "big.yaml, ", "")
    team.push(branch)
    record(MANUAL.replace("main", branch))
    assert not gate()["open"]
    team.push()
    assert gate("HEAD~1")["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("change", ["renamed", "harder", "fixed-offset"])
def test_each_environment_needs_a_strict_pass_under_any_name(team, gate, change):
    """The other environment has the newest result, and that result is sufficient."""
    team.add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    build = team.push()
    if change == "renamed":
        team.git("mv", "big.yaml", "large.yaml")
        team.edit("chaos-project.yaml", "big.yaml", "large.yaml")
    else:
        record(f"{MANUAL} --env=big.yaml {'--offset=0s' if change == 'fixed-offset' else ''}")
        team.edit("chaos-scenarios.yaml", "hold: 6s", "hold: 8s" if change == "harder" else "hold: 6s")
    team.push()
    team.git("checkout", "--quiet", build)
    team.git("restore", "--source=main", "chaos-scenarios.yaml")
    record(NIGHT)
    assert (follow(gate()), gate()["open"]) == (0, True)


def test_two_files_with_one_id_must_both_run_in_each_environment(team, gate):
    """Three of the four results are not enough."""
    Path("other.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("fault: kill", "fault: pause"))
    team.edit("chaos-project.yaml", "[chaos-scenarios.yaml]", "[chaos-scenarios.yaml, other.yaml]")
    team.add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    team.push()
    for options in ("", "--env=big.yaml", "--file=other.yaml"):
        record(f"{NIGHT} {options}")
    assert (follow(gate()), gate()["open"]) == (0, True)


def test_a_fix_is_confirmed_in_the_failing_environment_after_a_rename(team, gate):
    """Eleven passes in the other environment are not enough."""
    team.add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    team.edit("big.yaml", "1500ms", "5600ms")
    team.push()
    assert record(f"{NIGHT} --env=big.yaml") == 1
    team.edit("big.yaml", "5600ms", "1500ms")
    team.git("mv", "big.yaml", "large.yaml")
    team.edit("chaos-project.yaml", "big.yaml", "large.yaml")
    team.push()
    record(f"{MANUAL} --repeat=11")
    record(f"{MANUAL} --env=large.yaml")
    assert (follow(gate()), gate()["open"]) == (0, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("file", "old", "new"), [("large.yaml", "count: 5", "count: 3"), ("big.yaml", "simulated-big", "other")]
)
def test_a_branch_cannot_weaken_an_environment_by_renaming_its_file_or_class(team, gate, file, old, new):
    """The other environment has the newest result."""
    team.edit("big.yaml", "count: 3", "count: 5")
    team.edit("big.yaml", "name: big", "name: simulated-big")
    team.edit("chaos-gate.yaml", "match:", "environment_class: simulated-*\nmatch:")
    team.add_settings("environments: [big.yaml, simulated-mesh.yaml]")
    team.push()
    Path("big.yaml").rename(file)
    team.edit(file, old, new)
    team.push("feature")
    for option in (f"--env={file}", ""):
        assert record(f"{MANUAL.replace('main', 'feature')} {option}") == 0
    assert not gate()["open"]


def test_advice_uses_the_projects_environment_for_a_cluster(team, gate):
    """The cluster's last run used another file."""
    record(f"{NIGHT} --subject=cluster=us")
    team.edit("big.yaml", "1500ms", "5600ms")
    team.add_settings("clusters: [{id: us, environment: big.yaml}]")
    team.push()
    assert (follow(gate()), gate()["open"]) == (1, False)


@pytest.mark.sample(2)
@pytest.mark.parametrize("settings", ONLY_BIG)
def test_a_pass_in_another_file_does_not_replace_the_only_environment(team, gate, settings):
    """The run has the cluster's label, but forgot its --env."""
    team.edit("big.yaml", "1500ms", "5600ms")
    team.add_settings(settings)
    team.push()
    assert record(f"{MANUAL} --subject=cluster=us") == 0
    assert (follow(gate()), gate()["open"]) == (1, False)


@pytest.mark.sample(2)
@pytest.mark.parametrize("settings", BOTH)
@pytest.mark.parametrize(("wanted", "opens"), [("simulated-*", True), ("'*i*'", False)])
def test_only_environments_of_the_required_class_need_a_pass(team, gate, settings, wanted, opens):
    """The class comes from git, so no run is needed to learn it."""
    team.edit("chaos-gate.yaml", "match:", f"environment_class: {wanted}\nmatch:")
    team.add_settings(settings)
    team.push()
    record(f"{MANUAL} --subject=cluster=eu")
    assert gate()["open"] is opens


@pytest.mark.sample(2)
@pytest.mark.parametrize("settings", BOTH)
def test_a_branch_must_pass_in_the_environments_that_it_adds(team, gate, settings):
    """Main lists none."""
    team.push()
    team.add_settings(settings)
    team.push("feature")
    record(f"{MANUAL.replace('main', 'feature')} --subject=cluster=eu")
    assert (follow(gate()), gate()["open"]) == (0, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize("label", ["", "--subject=cluster=america"])
def test_a_cluster_inherits_the_failures_of_its_file(team, gate, label):
    """Eleven passes in the other cluster do not confirm the fix."""
    team.edit("big.yaml", "1500ms", "5600ms")
    team.push()
    assert record(f"{NIGHT} --env=big.yaml {label}") == 1
    team.edit("big.yaml", "5600ms", "1500ms")
    team.add_settings(BOTH[1])
    team.push()
    record(f"{NIGHT} --env=big.yaml --subject=cluster=us")
    record(f"{NIGHT} --repeat=11 --subject=cluster=eu")
    assert (follow(gate()), gate()["open"]) == (0, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize("settings", ONLY_BIG)
@pytest.mark.parametrize(("option", "opens"), [("--env=big.yaml", False), ("", False), ("--env=../big.yaml", True)])
def test_paths_are_relative_to_the_directory_of_the_run(team, gate, settings, option, opens):
    """A subdirectory has a copy of the required file."""
    Path("dev").mkdir()
    Path("dev/big.yaml").write_text(Path("big.yaml").read_text())
    team.add_settings(settings)
    team.push()
    assert record(f"{MANUAL} {option} --subject=cluster=us", "dev") == 0
    assert gate()["open"] is opens


def test_a_failure_from_a_subdirectory_can_be_confirmed_as_fixed(team, gate):
    """The failed run had no --env."""
    Path("src").mkdir(exist_ok=True)
    team.add_settings("environments: [simulated-mesh.yaml]")
    team.edit("simulated-mesh.yaml", "1500ms", "5600ms")
    team.push()
    assert record(NIGHT, "src") == 1
    team.edit("simulated-mesh.yaml", "5600ms", "1500ms")
    team.push()
    record(NIGHT)
    assert (follow(gate()), gate()["open"]) == (0, True)


def copy_project(folder):
    Path(folder).mkdir()
    for name in ("chaos-scenarios.yaml", "simulated-mesh.yaml", "chaos-gate.yaml"):
        Path(folder, name).write_text(Path(name).read_text())


@pytest.mark.sample(2)
@pytest.mark.parametrize("remote", [False, True])
def test_named_projects_in_one_repository_are_separate(team, gate, tmp_path, monkeypatch, remote):
    """A project keeps its results when only its name changes."""
    for name in "xy":
        copy_project(name)
        Path(name, "chaos-project.yaml").write_text(f"version: 1\nname: {name}\n")
        team.edit(f"{name}/chaos-gate.yaml", "match:", f"files: [{name}/chaos-scenarios.yaml]\nmatch:")
    team.edit("y/simulated-mesh.yaml", "1500ms", "5600ms")
    build = team.push()
    for name in "xy":
        monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / f"history-{name * remote}"))
        with contextlib.chdir(name):
            record(NIGHT)
            assert not remote or run(["history", "push", "git:origin#chaos-history"]) == 0
    team.edit("x/chaos-project.yaml", "name: x", "name: renamed")
    team.push()
    for name, code in (("x", "passed"), ("y", "failed")):
        monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / f"history-{name * 2 * remote}"))
        with contextlib.chdir(name):
            assert not remote or run(["history", "pull", "git:origin#chaos-history"]) == 0
            assert [item["code"] for item in gate(build)["items"]] == [code]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("old", "new"), [("name: simulated-mesh", "name: stub"), ("count: 5", "count: 3"), ("1500ms", "1s")])
def test_an_excluded_scenario_file_cannot_supply_an_easier_environment(team, gate, old, new):
    """It has the required scenario's id."""
    team.edit("simulated-mesh.yaml", "count: 3", "count: 5")
    copy_project("dev")
    team.edit("dev/simulated-mesh.yaml", old, new)
    team.edit("chaos-gate.yaml", "match:", "files: [chaos-scenarios.yaml]\nmatch:")
    team.push()
    assert record(f"{MANUAL} --file=dev/chaos-scenarios.yaml") == 0
    assert (follow(gate()), gate()["open"]) == (0, True)


def test_last_good_commit_is_from_the_environment_that_failed(team, gate):
    """The other environment passes throughout."""
    team.add_settings(BOTH[0])
    commits = []
    for _ in range(3):
        commits.append(team.push())
        for option in ("", "--env=big.yaml"):
            record(f"{NIGHT} {option}")
        Path("big.yaml").write_text(Path("big.yaml").read_text().replace("1500ms", "5600ms"))
    assert [gate()["items"][0][key]["subject"]["commit"] for key in ("last_good", "first_bad")] == commits[:2]


@pytest.mark.sample(2)
@pytest.mark.parametrize("label", ["tag=v1", "version=1", "branch=release/1"])
def test_last_good_commit_of_an_untested_build_is_the_newest_pass(team, gate, label):
    """An older commit passed without main's label."""
    record(MANUAL.replace("branch=main", label))
    parent = team.push()
    record(NIGHT)
    team.push()
    assert gate()["items"][0]["last_good"]["subject"]["commit"] == parent


def test_an_older_build_needs_no_pass_in_a_new_cluster(team, gate):
    """The decision names the cluster."""
    record(f"{NIGHT} --subject=cluster=eu")
    team.add_settings(BOTH[1])
    team.push()
    decision = gate("HEAD~1")
    assert (decision["open"], any(note.endswith("cluster us") for note in decision["notes"])) == (True, True)


def test_an_older_build_needs_no_pass_in_a_new_environment(team, gate):
    """The build has no such file. The id of a running environment is not required either."""
    record(NIGHT)
    team.add_settings("environments: [big.yaml, staging, simulated-mesh.yaml]")
    team.push()
    assert gate("HEAD~1")["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("order", [("--env=big.yaml", ""), ("", "--env=big.yaml")])
def test_a_pass_does_not_replace_an_invalid_night_in_another_environment(team, gate, order):
    """The suggested command repeats the run that was invalid."""
    team.edit("big.yaml", "1500ms", "70s")
    team.push()
    for option in order:
        record(f"{NIGHT} {option}")
    assert (follow(gate()), gate()["open"]) == (2, False)


def test_a_fix_is_confirmed_in_the_environment_that_failed(team, gate):
    """Eleven passes elsewhere show nothing."""
    team.edit("big.yaml", "1500ms", "5600ms")
    team.push()
    assert record(f"{NIGHT} --env=big.yaml") == 1
    team.edit("big.yaml", "5600ms", "1500ms")
    team.push()
    record(f"{NIGHT} --repeat=11")
    assert (follow(gate()), gate()["open"]) == (0, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize("branches", ["", "branches: [main, release/1]"])
@pytest.mark.parametrize("has_commits", [False, True])
def test_a_hotfix_at_the_fork_point_has_the_limits_of_its_release_branch(team, gate, branches, has_commits):
    """Main has relaxed them since."""
    team.edit("chaos-gate.yaml", "match:", f"{branches}\nmatch:")
    fork = team.push()
    team.git("push", "--quiet", "origin", "main:release/1")
    if has_commits:
        team.push("release/1")
    team.git("checkout", "--quiet", "main")
    team.edit("chaos-scenarios.yaml", "within: 5s", "within: 9s")
    team.push()
    team.git("checkout", "--quiet", fork)
    team.slow_down()
    team.push("hotfix")
    team.git("restore", "--source=main", "chaos-scenarios.yaml")
    assert (record(MANUAL.replace("main", "release/1")), gate()["open"]) == (0, False)
