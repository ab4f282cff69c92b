"""Runs every script step of the generated Azure pipelines against the simulated environment."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.ci.jobs.workspace import find_results
from meshkit_chaos.plan import seed_of_night
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import git
from tests.support.ci.pipelines.azure_runner import Agent, AzureJobResult
from tests.support.ci.pipelines.fake_approvals_api import azure_approval, serve_azure_approvals
from tests.support.ci.pipelines.starter_repository import INSTALL, StarterRepository
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.paths import ROOT

pytestmark = pytest.mark.timeout(900)


RELEASE_PIPELINE = """\
jobs:
  - template: chaos-release-gate.yml
  - template: chaos-tell.yml
    parameters: {dependsOn: chaos_release_gate}
  - job: release
    dependsOn: chaos_release_gate
    steps:
      - bash: echo released
"""


@pytest.fixture
def issues() -> FakeGitHub:
    """A fake GitHub in which the routes open tickets."""
    return FakeGitHub(token="token-of-issues", repository="acme/mesh")


@pytest.fixture
def repository(tmp_path: Path) -> StarterRepository:
    """A repository with a release pipeline, whose scenarios run in its own pool."""
    made = StarterRepository(tmp_path)
    (made.work / "chaos-notify.yaml").write_text((ROOT / "chaos-notify.yaml").read_text())
    options = ("--routes=chaos-notify.yaml", "--simulated=simulated-mesh.yaml", "--runs-on=own", f"--install={INSTALL}")
    made.tool("pipelines", "init", "azure", *options)
    (made.work / "azure-pipelines/release.yml").write_text(RELEASE_PIPELINE)
    with (made.work / "chaos-project.yaml").open("a") as project:
        project.write("release_jobs: [{file: azure-pipelines/release.yml, job: release}]\n")
    return made


@pytest.fixture
def agent(repository: StarterRepository, issues: FakeGitHub) -> Iterator[Agent]:
    """An agent for the repository's main branch."""
    with serve_in_thread(issues) as address:
        yield Agent(
            repository=repository.work,
            folder=repository.folder / "agent",
            variables={
                "Build.SourceVersion": repository.push("Add chaos tests"),
                "Build.SourceBranch": "refs/heads/main",
                "Build.Repository.Uri": str(repository.origin),
                "Build.Repository.Name": "acme/mesh",
                "System.CollectionUri": "https://azure.example/acme/",
                "System.AccessToken": "stand-in",
                "GITHUB_TOKEN": "token-of-issues",
            },
            environment=repository.variables | {"GITHUB_API_URL": address},
        )


def failed_jobs(jobs: dict[str, AzureJobResult]) -> dict[str, str]:
    return {name: job.said for name, job in jobs.items() if job.failed}


def published_verdicts(agent: Agent) -> list[str]:
    return [read_results(folder).verdict.verdict for folder in find_results(agent.artifacts.glob("chaos-results-*"))]


def test_a_pull_request_passes_until_it_has_a_lint_error(agent: Agent, repository: StarterRepository) -> None:
    """After a lint error, the steps that always run find no results, and fail as well."""
    assert failed_jobs(agent.run("chaos-pull-request.yml")) == {}
    assert published_verdicts(agent) == ["pass"]
    scenarios = repository.work / "chaos-scenarios.yaml"
    scenarios.write_text(scenarios.read_text().replace("objectives:", "objectivs:", 1))
    agent.variables["Build.SourceVersion"] = repository.push("Misspell a key")
    job = agent.run("chaos-pull-request.yml")["documents"]
    assert job.failed == ["Check the pull request", "PublishTestResults@2", "publish"]


def test_a_reused_workspace_never_publishes_earlier_results(agent: Agent) -> None:
    """The second run fails before it starts, because a parameter that looks like a command is an unknown scenario id."""
    agent.variables["chaosHistory"] = "git:origin#other-history"
    kept = agent.run("chaos-on-demand.yml", {"scenarios": "leader-killed", "seed": "7", "keep": "yes"})
    assert failed_jobs(kept) == {}
    assert "seed 7" in kept["chaos"].said
    assert "other-history" in git(agent.repository, "ls-remote", "origin")
    (stale := agent.folder / "own/s/stale").touch()
    job = agent.run("chaos-on-demand.yml", {"scenarios": "$(touch"})["chaos"]
    assert "there is no scenario '$(touch'" in job.said
    assert published_verdicts(agent) == []
    assert not stale.exists()


def test_nightly_run_opens_gate_only_for_its_commit(agent: Agent, repository: StarterRepository, issues: FakeGitHub) -> None:
    """Each night gets the next number and publishes only its own results. An untested commit is blocked."""
    for number in (1, 2):
        night = agent.run("chaos-nightly.yml")
        assert (list(night), failed_jobs(night)) == (["start", "chaos_1", "report", "dashboard"], {})
        assert all(word in night["chaos_1"].said for word in ("trigger=nightly", f"--seed={seed_of_night(number)}"))
        assert published_verdicts(agent) == ["pass"]
    assert issues.issues == {}
    assert "##vso[task.uploadsummary]" in night["report"].said
    assert (agent.artifacts / "chaos-dashboard-1-1/index.html").is_file()
    assert failed_jobs(agent.run("chaos-recover.yml")) == {}

    opened = agent.run("release.yml")
    assert failed_jobs(opened) == {}
    assert f"variable=commit;isOutput=true]{agent.variables['Build.SourceVersion']}" in opened["chaos_release_gate"].said
    assert "released" in opened["release"].said

    agent.variables["Build.SourceVersion"] = repository.push_election("1400ms")
    closed = agent.run("release.yml")
    assert closed["chaos_release_gate"].failed == ["Check the release gate"]
    assert "release" not in closed


def test_rerun_publishes_again_but_failure_still_blocks(
    agent: Agent, repository: StarterRepository, issues: FakeGitHub
) -> None:
    """If the rerun passes, its job turns green and both results are kept, but the gate stays blocked."""
    lucky = """steps: [{bash: 'test "$SYSTEM_JOBATTEMPT" = 1 || sed -i "s/within: 500ms/within: 5s/" chaos-scenarios.yaml'}]"""
    (repository.work / "azure-pipelines/chaos-prepare.yml").write_text(lucky)
    agent.variables["Build.SourceVersion"] = repository.push_failure()
    first = agent.run("chaos-nightly.yml")
    assert list(failed_jobs(first)) == ["chaos_1", "report"]
    second = agent.run("chaos-nightly.yml", again=first)
    assert list(failed_jobs(second)) == ["report"]
    assert published_verdicts(agent) == ["fail", "pass"]
    assert len(issues.issues) == 1


@pytest.mark.sample(1)
@pytest.mark.parametrize("environment", ["", "./simulated-mesh.yaml", "other.yaml"])
def test_environment_parameter_replaces_that_of_the_cluster(
    agent: Agent, repository: StarterRepository, environment: str
) -> None:
    """A pipeline that requests another environment must not inject faults into the cluster's own."""
    (repository.work / "clusters.yaml").write_text("version: 1\nclusters: [{id: eu, environment: simulated-mesh.yaml}]")
    (repository.work / "other.yaml").write_text(
        (repository.work / "simulated-mesh.yaml").read_text().replace("1500ms", "5600ms")
    )
    repository.tool("pipelines", "init", "azure", "--force", "--matrix=clusters.yaml")
    step = {"template": "chaos-run-steps.yml", "parameters": {"cluster": {"CLUSTER": "eu"}, "environment": environment}}
    (repository.work / "azure-pipelines/own.yml").write_text(json.dumps({"jobs": [{"job": "own", "steps": [step]}]}))
    agent.variables["Build.SourceVersion"] = repository.push("Add a cluster")
    agent.run("own.yml")
    assert published_verdicts(agent) == ["fail" if environment == "other.yaml" else "pass"]


def test_the_build_parameter_alone_opens_the_gate(agent: Agent, repository: StarterRepository) -> None:
    """An older commit runs on every cluster, and its results are stored. Without `build`, only the first cluster runs."""
    commit = repository.push_older_build("azure")
    agent.variables["Build.SourceVersion"] = git(repository.work, "rev-parse", "HEAD").strip()
    assert list(agent.run("chaos-on-demand.yml")) == ["chaos_1", "report"]
    jobs = agent.run("chaos-on-demand.yml", {"build": commit[:12]})
    assert (list(jobs), failed_jobs(jobs)) == (["start", "chaos_1", "chaos_2", "report"], {})
    repository.tool("ci", "gate", "--trusted-branch=main", f"--subject=commit={commit}")


def test_the_night_after_a_fix_runs_the_series_unless_its_first_job_fails(agent: Agent, repository: StarterRepository) -> None:
    """An unreachable history does not stop the scenarios."""
    agent.variables["Build.SourceVersion"] = repository.push_election("5600ms")
    agent.run("chaos-nightly.yml")
    agent.variables |= {"Build.SourceVersion": repository.push_election("1400ms"), "chaosHistory": "git:./missing#history"}
    assert ("start" in failed_jobs(agent.run("chaos-nightly.yml")), published_verdicts(agent)) == (True, ["pass"])
    del agent.variables["chaosHistory"]
    assert (failed_jobs(agent.run("chaos-nightly.yml")), published_verdicts(agent)) == ({}, ["pass"] * 3)


OVERRIDE_PARAMETERS = {
    "overrideScenario": "leader-killed",
    "overrideObjective": "converge-one-leader",
    "overrideAccept": "5s",
    "overrideReason": "slow elections are known; fixed next week",
    "overrideTicket": "MESH-123",
}
REQUESTER_VARIABLES = {
    "Build.RequestedForEmail": "kim@example.org",
    "Build.RequestedForId": "id-of-kim",
    "Build.QueuedById": "id-of-kim",
}


def run_release_with_override(agent: Agent, approval: dict[str, object] | None) -> dict[str, AzureJobResult]:
    """Run a release that requests an override, with Azure reporting the given approval."""
    agent.variables |= {
        **REQUESTER_VARIABLES,
        "Build.BuildId": "42",
        "System.StageName": "__default",
        "System.TeamProject": "My project",
        "System.TeamProjectId": "project-id",
    }
    lines = "".join(f"      {name}: {json.dumps(text)}\n" for name, text in OVERRIDE_PARAMETERS.items())
    asking = RELEASE_PIPELINE.replace("chaos-release-gate.yml\n", f"chaos-release-gate.yml\n    parameters:\n{lines}")
    (agent.repository / "azure-pipelines/asking.yml").write_text(asking)
    with serve_azure_approvals(build="42", approval=approval, token="stand-in") as address:
        agent.variables["System.CollectionUri"] = address
        return agent.run("asking.yml")


def test_override_opens_gate_only_if_another_person_approved(
    agent: Agent, repository: StarterRepository, issues: FakeGitHub
) -> None:
    """A failed nightly run opens one ticket. A missing approval, the author's own and a rejected one leave the gate blocked."""
    agent.variables["Build.SourceVersion"] = repository.push_failure()
    agent.run("chaos-nightly.yml")
    assert ["leader-killed" in issue.title for issue in issues.open_ones()] == [True]
    assert issues.wrong == []
    for approval, reason in [
        (None, "did not wait for an approval"),
        (azure_approval(("approved", "kim")), "only kim@example.org"),
        (azure_approval(("rejected", "lee"), status="rejected"), "rejected by lee@example.org"),
    ]:
        blocked = run_release_with_override(agent, approval)
        assert reason in failed_jobs(blocked)["chaos_release_gate"]
        assert "release" not in blocked
    opened = run_release_with_override(agent, azure_approval(("approved", "lee")))
    assert failed_jobs(opened) == {}
    assert "released" in opened["release"].said
    decision = (agent.artifacts / "chaos-gate-1-1/chaos-gate-log.jsonl").read_text()
    assert "lee@example.org" in decision
    assert "stand-in" not in decision
