"""Tests that a pass must use the build's own settings, and that the suggested run supplies whatever else an old build needs."""

from pathlib import Path

import pytest

from tests.support.gate.gate_commands import blocking_codes, follow_advice, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, SLOW, edit_file, write_scenarios


def git_move(old, new):
    Path(new).parent.mkdir(exist_ok=True)
    git("mv", old, new)


@pytest.mark.sample(1)
@pytest.mark.parametrize("where", ["main's tip", "an earlier commit of main", "a moved file", "before the build"])
def test_a_pass_with_the_settings_of_another_commit_does_not_count(tmp_path, monkeypatch, where):
    """A slow build that passed with another commit's settings is blocked, and the suggested run shows its failure."""
    fast = start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    if where == "before the build":
        git("checkout", "-q", fast)
    else:
        Path("mesh.yaml").write_text(MESH % FAST)
        if where == "a moved file":
            git_move("mesh.yaml", "lab.yaml")
            edit_file("chaos-scenarios.yaml", "mesh.yaml", "lab.yaml")
        commit_and_push()
    imported_run(commit=build)
    if where == "an earlier commit of main":
        Path("mesh.yaml").write_text(MESH % 4)
        commit_and_push()
    assert blocking_codes(build) == {"a": "other-subject"}
    follow_advice(build)
    assert blocking_codes(build) == {"a": "failed"}


@pytest.mark.sample(1)
@pytest.mark.parametrize("known_by", ["names: [etcd_server_is_leader]", "exposition: page.txt"])
@pytest.mark.parametrize("moved", [False, True])
def test_a_new_scenario_can_use_a_metric_that_main_declared(tmp_path, monkeypatch, known_by, moved):
    """The advice also restores main's declaration of a new metric, without which the run would be rejected."""
    start_repository(tmp_path, monkeypatch)
    Path("page.txt").write_text("etcd_server_is_leader 1\n")
    edit_file("mesh.yaml", "every: 500ms", f"every: 500ms, {known_by}")
    build = commit_and_push()
    imported_run()
    Path("page.txt").write_text("etcd_server_is_leader 1\netcd_server_has_leader 1\n")
    Path("mesh.yaml").write_text(Path("mesh.yaml").read_text().replace("is_leader]", "is_leader, etcd_server_has_leader]"))
    write_scenarios("a", "new")
    edit_file(
        "chaos-scenarios.yaml", "indicators:\n", 'indicators:\n  led: {promql: sum(etcd_server_has_leader), good: ">= 2"}\n'
    )
    if moved:
        git_move("mesh.yaml", "lab.yaml")
        edit_file("chaos-scenarios.yaml", "mesh.yaml", "lab.yaml")
    commit_and_push()
    follow_advice(build)
    assert blocking_codes(build) == {}


@pytest.mark.sample(1)
@pytest.mark.parametrize("change", ["hold: 6s", "hold: 5s"])
def test_more_runs_use_the_required_scenario_after_its_file_moved(tmp_path, monkeypatch, change):
    """If the policy requires a second run, the suggested command uses the required version of the scenario
    from the moved file.
    """
    build = start_repository(tmp_path, monkeypatch)
    Path("chaos-scenarios.yaml").unlink()
    write_scenarios("a", file="chaos/all.yaml")
    edit_file("chaos/all.yaml", "hold: 5s", change)
    Path("chaos-gate.yaml").write_text(Path("chaos-gate.yaml").read_text() + "runs: 2\n")
    commit_and_push()
    imported_run("--file", "chaos/all.yaml", commit=build)
    assert blocking_codes(build) == {"a": "too-few-runs"}
    follow_advice(build)
    assert blocking_codes(build) == {}


def test_a_lost_shard_of_a_file_that_main_moved_gets_a_command(tmp_path, monkeypatch):
    """The gate suggests a command for a missing shard of a moved file, because it reads the scenarios from
    the build's commit.
    """
    start_repository(tmp_path, monkeypatch)
    write_scenarios("a", "b")
    build = commit_and_push()
    imported_run("--shard", "1/2")
    git_move("chaos-scenarios.yaml", "all.yaml")
    commit_and_push()
    follow_advice(build)
    assert blocking_codes(build) == {}


@pytest.mark.sample(1)
@pytest.mark.parametrize(("branch", "how"), [("release/1.0", "edited"), ("feature", "moved"), ("feature", "copied")])
@pytest.mark.parametrize(("own", "after_advice"), [(SLOW, {"a": "failed"}), (FAST, {})])
def test_a_branch_cannot_pass_by_naming_an_easier_environment_file(tmp_path, monkeypatch, branch, how, own, after_advice):
    """The advice runs the build with its version of the environment file that main names."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % own)
    Path("dev.yaml").write_text((MESH % FAST).replace("rejoin: 200ms", "rejoin: 100ms"))
    commit_and_push()
    git("checkout", "-q", "-b", branch)
    file = "chaos-scenarios.yaml" if how == "edited" else "other.yaml"
    text = Path("chaos-scenarios.yaml").read_text()
    if how == "moved":
        git("rm", "-q", "chaos-scenarios.yaml")
    Path(file).write_text(text.replace("mesh.yaml", "dev.yaml"))
    build = commit_and_push()
    imported_run("--file", file, branch=branch)
    assert blocking_codes(build) == {"a": "no-objective"}
    follow_advice(build)
    assert blocking_codes(build) == after_advice


@pytest.mark.sample(1)
@pytest.mark.parametrize(("renamed", "used"), [("mesh.yaml", "eu.yaml"), ("mesh.yaml", "copy.yaml"), ("west.yaml", "eu.yaml")])
@pytest.mark.parametrize(("own", "after_advice"), [(SLOW, {"a": "failed"}), (FAST, {})])
def test_a_renamed_file_cannot_supply_later_settings(tmp_path, monkeypatch, renamed, used, own, after_advice):
    """Main renames and tunes the scenario's file or a cluster's. The suggested run uses the hotfix's version."""
    start_repository(tmp_path, monkeypatch)
    edit_file("chaos-gate.yaml", '["*"]', '["*"], clusters: [eu]')
    Path(renamed).write_text(MESH % own)
    commit_and_push()
    git("checkout", "-qb", "release/1")
    build = commit_and_push()
    git("checkout", "-q", "main")
    git("mv", renamed, "eu.yaml")
    Path("eu.yaml").write_text((MESH % FAST).replace("200ms", "100ms"))
    Path("chaos-scenarios.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace(renamed, "eu.yaml"))
    commit_and_push()
    imported_run("--env", "eu.yaml", "--subject", "cluster=eu")
    Path(used).write_text(Path("eu.yaml").read_text())
    imported_run("--env", used, "--subject", "cluster=eu", commit=build, branch="release/1")
    assert blocking_codes(build) == {"a": "other-subject"}
    follow_advice(build)
    assert blocking_codes(build) == after_advice
