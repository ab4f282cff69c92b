"""Tests that a pass must use the build's own settings, and that the suggested run supplies whatever else an old build needs."""

from pathlib import Path

import pytest

from tests.support.gate.gate_repository import git
from tests.support.gate.life_model import FAST, MESH, SLOW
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

WITH_VARIABLE = MESH % FAST + "vars: {tier: small}\n"


def replace_in_file(file, old, new):
    text = Path(file).read_text()
    assert old in text
    Path(file).write_text(text.replace(old, new))


def git_move(old, new):
    Path(new).parent.mkdir(exist_ok=True)
    git("mv", old, new)


@pytest.mark.sample(2)
@pytest.mark.parametrize("lab", ["an untracked copy", "committed on main", "a new cluster's file"])
def test_file_that_the_build_lacks_cannot_supply_later_settings(tmp_path, monkeypatch, lab):
    """A pass with such a file does not count, and the advice omits the ``--env`` option."""
    own, later = SLOW, FAST
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % own)
    build = commit_and_push()
    Path("mesh.yaml").write_text(MESH % later)
    text = (MESH % later).replace("rejoin: 200ms", "rejoin: 100ms" if lab == "a new cluster's file" else "rejoin: 200ms")
    if lab != "an untracked copy":
        Path("lab.yaml").write_text(text)
    commit_and_push()
    Path("lab.yaml").write_text(text)
    imported_run("--env", "lab.yaml", commit=build)
    assert blocking_codes(build) == {"a": "other-subject"}
    assert not any("--env" in line for line in follow_advice(build))
    assert blocking_codes(build) == {"a": "failed"}


@pytest.mark.sample(2)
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
            replace_in_file("chaos-scenarios.yaml", "mesh.yaml", "lab.yaml")
        commit_and_push()
    imported_run(commit=build)
    if where == "an earlier commit of main":
        Path("mesh.yaml").write_text(MESH % 4)
        commit_and_push()
    assert blocking_codes(build) == {"a": "other-subject"}
    follow_advice(build)
    assert blocking_codes(build) == {"a": "failed"}


def test_pass_from_a_later_checkout_counts_if_settings_are_equal(tmp_path, monkeypatch):
    """The pass counts, with a note, if main has changed only the scrape interval."""
    build = start_repository(tmp_path, monkeypatch)
    replace_in_file("mesh.yaml", "500ms", "250ms")
    commit_and_push()
    imported_run(commit=build)
    assert (blocking_codes(build), len(gate_decision(build)["notes"])) == ({}, 1)


@pytest.mark.sample(2)
@pytest.mark.parametrize(("options", "noted"), [(("--var", "tier=big"), True), ((), False)])
def test_decision_notes_a_variable_that_overrides_the_file(tmp_path, monkeypatch, options, noted):
    """A pass with a ``--var`` override counts, with a note, because pipelines name the binary or image under test that way."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(WITH_VARIABLE)
    commit_and_push()
    imported_run(*options)
    found = gate_decision()
    assert (found["open"], any("--var tier=" in note for note in found["notes"])) == (True, noted)


@pytest.mark.sample(2)
@pytest.mark.parametrize("known_by", ["names: [etcd_server_is_leader]", "exposition: page.txt"])
@pytest.mark.parametrize("moved", [False, True])
def test_a_new_scenario_can_use_a_metric_that_main_declared(tmp_path, monkeypatch, known_by, moved):
    """The advice also restores main's declaration of a new metric, without which the run would be rejected."""
    start_repository(tmp_path, monkeypatch)
    Path("page.txt").write_text("etcd_server_is_leader 1\n")
    replace_in_file("mesh.yaml", "every: 500ms", f"every: 500ms, {known_by}")
    build = commit_and_push()
    imported_run()
    Path("page.txt").write_text("etcd_server_is_leader 1\netcd_server_has_leader 1\n")
    Path("mesh.yaml").write_text(Path("mesh.yaml").read_text().replace("is_leader]", "is_leader, etcd_server_has_leader]"))
    write_scenarios("a", "new")
    replace_in_file(
        "chaos-scenarios.yaml", "indicators:\n", 'indicators:\n  led: {promql: sum(etcd_server_has_leader), good: ">= 2"}\n'
    )
    if moved:
        git_move("mesh.yaml", "lab.yaml")
        replace_in_file("chaos-scenarios.yaml", "mesh.yaml", "lab.yaml")
    commit_and_push()
    follow_advice(build)
    assert blocking_codes(build) == {}


@pytest.mark.sample(2)
@pytest.mark.parametrize("later", [FAST, SLOW])
def test_the_advice_covers_an_environment_that_was_passed_with_env(tmp_path, monkeypatch, later):
    """The advice handles an ``--env`` file to which main has since added members, with or without changing its settings."""
    start_repository(tmp_path, monkeypatch)
    Path("eu.yaml").write_text(MESH % FAST)
    build = commit_and_push()
    imported_run("--env", "eu.yaml")
    Path("eu.yaml").write_text((MESH % later).replace("count: 3", "count: 5"))
    commit_and_push()
    assert "--env eu.yaml" in follow_advice(build)[0]
    assert blocking_codes(build) == {}


@pytest.mark.sample(2)
@pytest.mark.parametrize("change", ["hold: 6s", "hold: 5s"])
def test_more_runs_use_the_required_scenario_after_its_file_moved(tmp_path, monkeypatch, change):
    """If the policy requires a second run, the suggested command uses the required version of the scenario
    from the moved file.
    """
    build = start_repository(tmp_path, monkeypatch)
    Path("chaos-scenarios.yaml").unlink()
    write_scenarios("a", file="chaos/all.yaml")
    replace_in_file("chaos/all.yaml", "hold: 5s", change)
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


def test_advice_uses_the_current_id_after_a_discarded_pass(tmp_path, monkeypatch):
    """If main renamed a scenario after a pass with the wrong settings, the suggested run uses the new id."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    Path("mesh.yaml").write_text(MESH % FAST)
    commit_and_push()
    imported_run(commit=build)
    write_scenarios("z", more="    was: a\n")
    commit_and_push()
    follow_advice(build)
    assert blocking_codes(build) == {"z": "failed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize(("us", "after_advice"), [(SLOW, {"a": "failed"}), (FAST, {})])
@pytest.mark.parametrize("order", [("us", "eu"), ("eu", "us")])
def test_advice_for_a_missing_cluster_uses_its_own_environment(tmp_path, monkeypatch, us, after_advice, order):
    """The command takes the missing cluster's environment from an earlier build, not from the other cluster that passed."""
    start_repository(tmp_path, monkeypatch)
    replace_in_file("chaos-gate.yaml", '["*"]', '["*"], clusters: [eu, us]')
    Path("us.yaml").write_text(MESH % FAST)
    earlier = commit_and_push()
    Path("us.yaml").write_text(MESH % us)
    build = commit_and_push()
    for cluster in order:
        git("checkout", "-q", build if cluster == "eu" else earlier)
        imported_run(*["--env", "us.yaml"] * (cluster == "us"), "--subject", f"cluster={cluster}")
    (line,) = follow_advice(build)
    assert ("--env us.yaml" in line, blocking_codes(build)) == (True, after_advice)


@pytest.mark.sample(2)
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


ROLE = "roles:\n  spare: {http: {url: 'http://${member.host}:${member.port.client}/'}}\n"


def test_a_new_role_on_main_does_not_let_mains_settings_count(tmp_path, monkeypatch):
    """The slow build was tested in a checkout of main."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = commit_and_push()
    Path("mesh.yaml").write_text((MESH % FAST).replace("roles:\n", ROLE))
    commit_and_push()
    imported_run(commit=build)
    assert blocking_codes(build) == {"a": "other-subject"}


@pytest.mark.sample(2)
@pytest.mark.parametrize(("renamed", "used"), [("mesh.yaml", "eu.yaml"), ("mesh.yaml", "copy.yaml"), ("west.yaml", "eu.yaml")])
@pytest.mark.parametrize(("own", "after_advice"), [(SLOW, {"a": "failed"}), (FAST, {})])
def test_a_renamed_file_cannot_supply_later_settings(tmp_path, monkeypatch, renamed, used, own, after_advice):
    """Main renames and tunes the scenario's file or a cluster's. The suggested run uses the hotfix's version."""
    start_repository(tmp_path, monkeypatch)
    replace_in_file("chaos-gate.yaml", '["*"]', '["*"], clusters: [eu]')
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


@pytest.mark.sample(2)
@pytest.mark.parametrize("options", [(), ("--env", "mesh.yaml")])
def test_advice_has_no_variable_that_the_build_lacks(tmp_path, monkeypatch, options):
    """Main's nightly run sets a variable that was added after the release branch forked."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-qb", "release/1")
    build = commit_and_push()
    git("checkout", "-q", "main")
    Path("mesh.yaml").write_text(WITH_VARIABLE)
    commit_and_push()
    imported_run(*options, "--var", "tier=big", "--subject", "trigger=nightly")
    assert ("--var" in follow_advice(build)[0], blocking_codes(build)) == (False, {})


@pytest.mark.sample(2)
@pytest.mark.parametrize(("own", "after_advice"), [(FAST, {}), (SLOW + 2, {"a": "failed"})])
def test_an_accepted_failure_with_later_settings_is_no_result_of_the_build(tmp_path, monkeypatch, own, after_advice):
    """The build may be slower than the time that the override accepts."""
    start_repository(tmp_path, monkeypatch)
    Path("mesh.yaml").write_text(MESH % own)
    build = commit_and_push()
    Path("mesh.yaml").write_text(MESH % SLOW)
    commit_and_push()
    imported_run(commit=build)
    assert blocking_codes(build) == {"a": "failed"}
    accept = ("--within", f"{SLOW + 1}s", "--subject", f"commit={build}")
    assert command("gate", "override", "a", "converge-one-leader", *accept, *APPROVAL_OPTIONS).code == 0
    commit_and_push()
    assert blocking_codes(build) == {"a": "other-subject"}
    follow_advice(build)
    assert blocking_codes(build) == after_advice
