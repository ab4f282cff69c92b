"""Tests of `ci run --build`, which tests another commit than the pipeline's from a shallow clone."""

from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.team_repository import job_results
from tests.support.gate.git_repository import git


def add_environment(team, settings="environments: [simulated-mesh.yaml, big.yaml]"):
    Path("big.yaml").write_text(Path("simulated-mesh.yaml").read_text().replace("name: simulated-mesh", "name: big"))
    team.add_settings(settings)


def retest(team, commit, *words):
    """Do what the on-demand pipeline does, and return the exit code of the gate for the commit."""
    team.start_job()
    assert team.ci("run", f"--build={commit[:12]}", "--trigger=on-demand", *words) == 0, team.log
    assert team.ci("report", "--no-gate") == 0, team.log
    assert len(git("worktree", "list").splitlines()) == 1
    return team.ci("gate", f"--subject=commit={commit}")


@pytest.mark.sample(1)
@pytest.mark.parametrize("branch", ["main", "release/1"])
def test_the_build_alone_opens_the_gate(team, branch):
    """Every required file runs in every environment, whatever the nightly tags are, although main is broken by now."""
    team.share_history_in_directory()
    add_environment(team)
    for name in ("listed", "unlisted"):
        Path(f"{name}.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("leader-killed", name))
    team.edit("chaos-project.yaml", "[chaos-scenarios.yaml]", "[chaos-scenarios.yaml, listed.yaml]\ntags: [other]")
    team.push()
    commit = team.push(branch)
    team.git("checkout", "--quiet", "main")
    team.slow_down()
    team.edit("chaos-scenarios.yaml", "hold: 6s", "hold: 7s")
    team.push()
    assert retest(team, commit) == 0, team.log
    assert [one.subject for one in job_results()] == [{"commit": commit, "branch": branch, "trigger": "on-demand"}] * 5


def test_a_release_branch_runs_in_its_own_environments_and_files(team):
    """Main has renamed both since."""
    team.share_history_in_directory()
    team.add_settings("environments: [simulated-mesh.yaml]\nbranches: [main, release/*]")
    team.push()
    commit = team.push("release/1")
    team.git("checkout", "--quiet", "main")
    team.git("mv", "simulated-mesh.yaml", "big.yaml")
    team.edit("chaos-scenarios.yaml", "simulated-mesh.yaml", "big.yaml")
    team.git("mv", "chaos-scenarios.yaml", "new.yaml")
    team.edit("chaos-project.yaml", "simulated-mesh.yaml", "big.yaml")
    team.edit("chaos-project.yaml", "chaos-scenarios.yaml", "new.yaml")
    team.push()
    assert retest(team, commit, "--holds-secrets") == 0, team.log


def test_each_cluster_has_its_own_job(team):
    """The gate opens after the last one."""
    team.share_history_in_directory()
    add_environment(team, "clusters: [{id: eu, environment: simulated-mesh.yaml}, {id: us, environment: big.yaml}]")
    commit = team.push()
    team.push()
    assert [retest(team, commit, f"--cluster={name}", "--holds-secrets") for name in ("us", "eu")] == [2, 0]


def test_scenarios_and_repeats_complete_a_series(team):
    """These are the inputs that the gate suggests after a fix."""
    team.share_history_in_directory()
    team.slow_down()
    team.push()
    assert team.night() == (1, 1)
    team.edit("simulated-mesh.yaml", "5600ms", "1400ms")
    commit = team.push()
    team.push()
    assert retest(team, commit) == 1
    assert retest(team, commit, "--scenarios=leader-killed", "--repeat=10") == 0, team.log


@pytest.mark.sample(1)
@pytest.mark.parametrize("branch", ["feature", "release/1"])
def test_a_job_with_secrets_rejects_an_unreviewed_commit(team, branch):
    """A pipeline may test its own commit, as without --build. A merge does not review the commits inside it."""
    commit = team.push(branch)
    for started_on, words, code in (("main", ["--holds-secrets"], 4), ("main", [], 0), (branch, ["--holds-secrets"], 0)):
        team.start_job(started_on)
        assert team.ci("run", f"--build={commit}", *words) == code, team.log
        assert [one.subject["branch"] for one in job_results()] == [branch] * (not code)
    team.git("checkout", "--quiet", "main")
    team.git("merge", "--quiet", "--no-ff", "--no-edit", branch)
    team.push()
    team.start_job()
    assert team.ci("run", f"--build={commit}", "--holds-secrets") == 4


@pytest.mark.sample(3)
@pytest.mark.parametrize("option", ["--shard=1/2", "--trigger=nightly", "--night=3", "--scenarios=typo", "--build=--all"])
def test_invalid_options_run_nothing(team, option):
    """In particular, the results of a given build never replace a nightly run."""
    assert (team.ci("run", "--build=HEAD", option), job_results()) == (4, [])


@pytest.mark.sample("false-False", "true-True")
@pytest.mark.parametrize(("value", "ran"), [("", False), ("false", False), ("no", False), ("true", True), ("yes", True)])
def test_a_running_system_needs_the_input_deployed(team, monkeypatch, value, ran):
    """The project key describes the pipeline's own commit."""
    team.add_settings("environments: [staging]\ndeployed: true")
    commit = team.push()
    monkeypatch.setenv("CHAOS_DEPLOYED", value)
    assert team.ci("run", f"--build={commit}") == (4 if ran else 2), team.log
    assert any("--deployed" in step["command"] for step in team.result["steps"]) is ran


@pytest.mark.parametrize("platform", ["github", "azure"])
def test_only_a_project_with_a_running_system_gets_the_input_deployed(team, platform):
    """GitLab needs no declaration for a variable."""
    for environment, has_input in (("simulated-mesh.yaml", False), ("staging", True)):
        assert run(["pipelines", "init", platform, "--force", f"--env={environment}"]) == 0
        assert ("deployed" in next(Path().rglob("chaos-on-demand.yml")).read_text()) is has_input
