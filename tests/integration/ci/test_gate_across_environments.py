"""Tests that the gate keeps environments and projects apart, and that its commands then open it."""

import contextlib
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.gate_commands import MANUAL, NIGHT, ONLY_BIG, follow, record


@pytest.mark.sample(1)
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


@pytest.mark.sample(1)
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


@pytest.mark.sample(1)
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


@pytest.mark.sample(1)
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


@pytest.mark.sample(1)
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
