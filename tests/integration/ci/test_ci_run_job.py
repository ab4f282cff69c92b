"""Tests of `ci run`, `ci recover` and `ci check` on a simulated system."""

import os
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.ci.jobs.variables import secret_files
from meshkit_chaos.cli.app import run
from meshkit_chaos.plan import seed_of_night, seeded_injection_offset
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.invocation_log import read_invocation_log
from tests.support.ci.pipelines.leaked_secrets import find_files_with_secret, plant_leaked_secret
from tests.support.ci.team_repository import job_results

NATIVE = """\
kind: process
command: ["${binary.mesh}"]
binaries: {mesh: {path: mesh, build: [cc, -o, mesh, mesh.c]}}
"""


def add_second_file(team, *, limit="5s"):
    text = Path("chaos-scenarios.yaml").read_text()
    Path("more.yaml").write_text(text.replace("leader-killed", "second").replace("within: 5s", f"within: {limit}"))
    team.edit("chaos-project.yaml", "[chaos-scenarios.yaml]", "[more.yaml, chaos-scenarios.yaml]")


def scenario_verdicts():
    return {scenario.scenario: scenario.verdict for result in job_results() for scenario in result.scenarios}


def test_a_later_file_runs_and_does_not_hide_an_earlier_failure(team):
    """Every listed file runs, and the job fails if one of them does."""
    add_second_file(team, limit="800ms")
    assert team.ci("run") == 1
    assert scenario_verdicts() == {"second": "fail", "leader-killed": "pass"}


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("option", "code", "ran"),
    [
        ("--scenarios=second", 0, {"second"}),
        ("--scenarios=sec* leader-killed", 0, {"second", "leader-killed"}),
        ("--scenarios=second typo", 4, set()),
        ("--scenarios=--help", 4, set()),
        ("--scenarios=none-*", 2, set()),
        ("--shard=1/2", 0, {"second"}),
        ("--shard=2/2", 0, {"leader-killed"}),
        ("--shard=3/3", 4, set()),
        ("--cluster=eu-1", 4, set()),
    ],
)
def test_selection_spans_files_and_an_empty_one_never_passes(team, option, code, ran):
    """A file without a selected scenario is skipped."""
    add_second_file(team)
    assert (team.ci("run", option), set(scenario_verdicts())) == (code, ran)


@pytest.mark.sample(2)
@pytest.mark.parametrize("night", [7, 8])
def test_each_night_has_its_own_offset_and_control_runs(team, monkeypatch, night):
    """The run number chooses the offset within the project's window. Inputs without a value are ignored."""
    team.edit("chaos-scenarios.yaml", "  spread: 10s", "  ")
    team.add_settings("spread: 4s\ncontrol: true")
    variables = {"GITHUB_ACTIONS": "true", "GITHUB_RUN_NUMBER": str(night), "CHAOS_SEED": " ", "CHAOS_REPEAT": "$(repeats)"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert team.ci("run") == 0
    (result,) = job_results()
    assert result.runs[0].moment == seeded_injection_offset(Duration.parse("4s"), seed=seed_of_night(night)).ns
    assert len(result.controls) == 1


def test_on_demand_runs_ignore_the_nightly_settings(team):
    """They can select any scenario, and have no control runs."""
    team.add_settings("tags: [other]\ncontrol: true")
    assert team.ci("run", "--trigger=on-demand") == 0
    assert [len(result.controls) for result in job_results()] == [0]


def test_results_name_the_commit_that_is_checked_out(team, monkeypatch):
    """A pipeline that checks out another commit must not produce a pass for its own."""
    monkeypatch.setenv("GITLAB_CI", "true")
    monkeypatch.setenv("CI_COMMIT_SHA", "a" * 40)
    assert team.ci("run") == 0
    assert f"--subject=commit={team.git('rev-parse', 'HEAD')}" in team.result["steps"][0]["command"]


@pytest.mark.sample(1)
def test_the_printed_command_repeats_the_run(team, monkeypatch):
    """The job and the `run` command build the same request, including the permissions from variables."""
    team.add_settings("control: true")
    monkeypatch.setenv("MESHKIT_CHAOS_ALLOW_WRITES", "1")
    monkeypatch.setenv("MESHKIT_CHAOS_ALLOW_CORDON", "1")
    monkeypatch.setenv("MESHKIT_CHAOS_ALLOW_LOAD", "1")
    assert team.ci("run", "--shard=1/2", "--repeat=2") == 0, team.log
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_WRITES")
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_CORDON")
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_LOAD")
    assert run([*team.result["steps"][0]["command"], "--out=chaos-results/again"]) == 0
    again, job = (read_invocation_log(log.parent)[0] for log in sorted(Path("chaos-results").glob("*/invocation.jsonl")))
    assert {"--allow-writes", "--allow-cordon", "--allow-load"} <= set(job.options)
    assert structs.replace(again, invocation=job.invocation, wall_ns=job.wall_ns, out=job.out, ci_attempt=1) == job


def test_a_reused_workspace_does_not_publish_an_earlier_pass(team, monkeypatch):
    """The earlier results are moved away, even if this job then runs nothing."""
    monkeypatch.setenv("JENKINS_URL", "https://ci.test")
    monkeypatch.setenv("BUILD_NUMBER", "1")
    assert team.ci("run") == 0
    monkeypatch.setenv("BUILD_NUMBER", "11")
    Path("chaos-project.yaml").write_text("version: [")
    assert team.ci("run") == 4
    assert job_results() == []
    assert len(list(Path("chaos-results.earlier").iterdir())) == 1


@pytest.mark.sample(2)
@pytest.mark.parametrize("file", ["logs/node-1.log", "samples/leaked"])
def test_recover_keeps_a_killed_jobs_leaked_secret_out_of_the_upload(team, file):
    """This also works with an invalid project file."""
    assert team.ci("run") == 0
    (out,) = Path("chaos-results").iterdir()
    out.with_suffix(".unfinished").touch()
    plant_leaked_secret(out, file)
    Path("chaos-project.yaml").write_text("version: [")
    assert team.ci("recover") == 2
    assert find_files_with_secret(Path("chaos-results")) == []


def test_a_job_with_secrets_reads_the_project_from_the_trusted_branch(team):
    """A branch cannot point such a job at other files."""
    add_second_file(team)
    team.push("feature")
    team.start_job("feature")
    assert team.ci("run", "--holds-secrets") == 0
    assert set(scenario_verdicts()) == {"leader-killed"}


@pytest.mark.sample(2)
@pytest.mark.parametrize(("branches", "ran"), [("main", {"leader-killed"}), ("main, release/*", {"leader-killed", "second"})])
def test_a_job_with_secrets_runs_a_release_branch_after_main_has_moved_its_files(team, branches, ran):
    """Only a protected branch can list further files."""
    add_second_file(team)
    team.push("release/1")
    team.git("checkout", "--quiet", "main")
    team.git("mv", "simulated-mesh.yaml", "big.yaml")
    team.add_settings(f"environments: [big.yaml]\nbranches: [{branches}]")
    team.push()
    team.start_job("release/1")
    assert (team.ci("run", "--holds-secrets"), set(scenario_verdicts())) == (0, ran)


def test_recover_removes_the_secret_files_of_a_killed_job(team, monkeypatch):
    """The job never leaves the block that would remove them."""
    monkeypatch.setenv("CHAOS_FILE_MESH_KEY", "key")
    with secret_files(None):
        assert (team.ci("recover"), Path(os.environ["MESH_KEY"]).exists()) == (0, False)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("chaos-overrides.yaml", "version: 1\noverrides:\n  - {id: x, scenari: leader-killed}\n"),
        ("chaos-overrides.yaml", "<<<<<<< HEAD\n"),
        ("chaos-overrides.yaml", "services: {}\n"),
        ("chaos-gate.yaml", "version: 1\nrequirments: []\n"),
        ("chaos-gate.yaml", "version: 1\noverrides: []\n"),
        ("chaos-gate.yaml", None),
    ],
)
@pytest.mark.parametrize("with_project", [True, False])
def test_pull_request_fails_with_a_malformed_gate_file(team, file, text, with_project):
    """After the merge, such a file would stop every release."""
    if not with_project:
        Path("chaos-project.yaml").unlink()
    Path(file).unlink() if text is None else Path(file).write_text(text)
    assert team.ci("check") == 4


@pytest.mark.sample(2)
@pytest.mark.parametrize("setting", ["shards: 2", "tags: [typo]"])
def test_pull_request_fails_if_a_nightly_job_would_have_no_scenario(team, setting):
    """Otherwise the mistake shows in the next night."""
    team.add_settings(setting)
    assert team.ci("check") in (2, 4)


def test_pull_request_fails_if_a_scenario_does_not_fit_a_nightly_environment(team):
    """Each file is valid by itself."""
    Path("big.yaml").write_text(Path("simulated-mesh.yaml").read_text().replace("  leader:", "  primary:"))
    team.add_settings("environments: [big.yaml]")
    assert team.ci("check") == 4


@pytest.mark.sample(2)
@pytest.mark.parametrize(("source", "code"), [("int main(void) { return 0; }", 0), ("int main(void) {", 1)])
def test_pull_request_fails_if_it_breaks_the_native_build(team, source, code):
    """Build commands run only with --native."""
    Path("mesh.yaml").write_text(
        Path("simulated-mesh.yaml").read_text().replace("kind: simulated", NATIVE).partition("\nsimulated:")[0]
    )
    Path("mesh.c").write_text(source)
    team.add_settings("environments: [mesh.yaml]")
    assert (team.ci("check"), Path("mesh").exists()) == (0, False)
    assert team.ci("check", "--native") == code
