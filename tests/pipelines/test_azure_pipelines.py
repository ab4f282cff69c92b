"""Runs every script step of the Azure pipelines, against the simulated environment and the etcd lab."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from html import escape
from pathlib import Path

import pytest
from act_runner import copy_project, git
from azure_runner import Agent, AzureJobResult
from fake_approvals_api import azure_approval, serve_azure_approvals
from fake_github import FakeGitHub
from threaded_server import serve_in_thread

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.dashboard.shared.page_url_paths import run_page

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]


LAB, SIMULATED = "src/meshkit_chaos/demo/etcd-lab.yaml", "src/meshkit_chaos/starter/simulated-mesh.yaml"


def commit_all(agent: Agent, message: str) -> None:
    """Commit all changes, and make later pipeline runs use that commit."""
    git(agent.repository, "add", "--all")
    git(agent.repository, "commit", "--quiet", "--allow-empty", "--message", message)
    agent.variables["Build.SourceVersion"] = git(agent.repository, "rev-parse", "HEAD").strip()


@pytest.fixture
def issues() -> FakeGitHub:
    """A fake GitHub in which the project's own routes open tickets."""
    return FakeGitHub(token="token-of-issues", repository="acme/mesh")


@pytest.fixture
def agent(tmp_path: Path, issues: FakeGitHub) -> Iterator[Agent]:
    """An agent with the project's own repository."""
    repository = tmp_path / "repository"
    copy_project(repository)
    git(repository, "init", "--quiet", "--initial-branch=main")
    git(tmp_path, "init", "--quiet", "--bare", "history.git")
    git(repository, "add", "--all")
    git(repository, "commit", "--quiet", "--message", "as it is")
    kept = {name: os.environ[name] for name in ("PATH", "HOME", "LANG", "MESHKIT_CHAOS_MACHINE") if name in os.environ}
    with serve_in_thread(issues) as address:
        yield Agent(
            repository=repository,
            folder=tmp_path / "agent",
            variables={
                "Build.SourceVersion": git(repository, "rev-parse", "HEAD").strip(),
                "Build.SourceBranch": "refs/heads/main",
                "Build.Repository.Uri": str(tmp_path / "history.git"),
                "Build.Repository.Name": "acme/mesh",
                "System.CollectionUri": "https://azure.example/acme/",
                "System.AccessToken": "stand-in",
                "GITHUB_TOKEN": "token-of-issues",
            },
            environment={
                **kept,
                "MESHKIT_CHAOS_STATE": str(tmp_path / "state"),
                "PIP_NO_BUILD_ISOLATION": "0",
                "GITHUB_API_URL": address,
            },
        )


def test_the_pull_request_pipeline_runs_to_its_end(agent: Agent) -> None:
    """The pipeline runs lint, the pipeline check, scenario tests and a simulated run, and publishes its results."""
    job = agent.run("chaos-pull-request.yml")["documents"]
    assert job.failed == [], job.said
    assert "Run the scenarios in the simulated environment" in job.steps
    assert (agent.artifacts / "chaos-results-1-1" / "junit.xml").is_file()


def test_a_lint_error_fails_the_pull_request_and_no_later_step_hides_it(agent: Agent) -> None:
    """The steps that always run find no results, and fail as well."""
    scenarios = agent.repository / "src/meshkit_chaos/demo/chaos-scenarios.yaml"
    scenarios.write_text(scenarios.read_text().replace("objectives:", "objectivs:", 1))
    git(agent.repository, "commit", "--quiet", "--all", "--message", "a misspelt key")
    job = agent.run("chaos-pull-request.yml")["documents"]
    assert job.result == "Failed"
    assert job.failed[0] == "Lint the YAML files"
    assert {"Publish the verdict", "publish", "PublishTestResults@2"} <= set(job.failed)


def test_on_demand_takes_its_parameters_as_data(agent: Agent) -> None:
    """A parameter that looks like a shell command is treated as an unknown scenario id."""
    job = agent.run("chaos-on-demand.yml", {"scenarios": "$(touch", "seed": "7"})["chaos"]
    assert job.result == "Failed"
    assert "there is no scenario '$(touch'" in job.said


@pytest.mark.lab
def test_on_demand_runs_requested_scenario(agent: Agent) -> None:
    """The requested scenario and seed run on the lab and the results are kept.

    A busy machine may make the run inconclusive and red.
    """
    job = agent.run("chaos-on-demand.yml", {"scenarios": "leader-paused", "seed": "7"})["chaos"]
    assert "seed 7" in job.said
    verdict = read_results(agent.artifacts / "chaos-results-1-1").verdict.verdict
    assert verdict != "fail", job.said
    assert (job.failed == []) is (verdict == "pass"), job.said


RELEASE_PIPELINE = """\
jobs:
  - template: chaos-release-gate.yml
  - job: release
    dependsOn: chaos_release_gate
    steps:
      - bash: echo released
"""


def test_nightly_run_opens_gate_only_for_its_commit(agent: Agent, issues: FakeGitHub) -> None:
    """After a nightly run, a release of that commit goes out and a release of an untested commit is blocked.

    This test uses the simulated environment. Other tests cover the slower lab.
    """
    nightly = agent.repository / "azure-pipelines/chaos-nightly.yml"
    nightly.write_text(nightly.read_text().replace(LAB, SIMULATED))
    (agent.repository / "azure-pipelines/release.yml").write_text(RELEASE_PIPELINE)
    commit_all(agent, "a simulated night")
    night = agent.run("chaos-nightly.yml")
    jobs = ("chaos_1", "chaos_2", "history", "gate", "chaos_tell", "dashboard")
    assert {name: job.failed for name, job in night.items()} == {name: [] for name in jobs}, night
    assert issues.issues == {}
    assert "##vso[task.uploadsummary]" in night["gate"].said
    assert (agent.artifacts / "chaos-gate-1-1" / "chaos-gate-log.jsonl").is_file()
    pages = agent.artifacts / "chaos-dashboard-1-1"
    for result in (read_results(agent.artifacts / f"chaos-results-{number}-1-1") for number in (1, 2)):
        assert all(escape(one.findings[0].sentence) in (pages / run_page(one.run)).read_text() for one in result.verdict.runs)

    opened = agent.run("release.yml")
    assert opened["chaos_release_gate"].failed == [], opened["chaos_release_gate"].said
    assert "released" in opened["release"].said

    commit_all(agent, "not tested by any night")
    closed = agent.run("release.yml")
    assert closed["chaos_release_gate"].failed == ["Check the release gate"]
    assert "release" not in closed


def test_rerun_publishes_again_but_failure_still_blocks(agent: Agent, issues: FakeGitHub) -> None:
    """If the rerun passes, its job turns green and both results are kept, but the gate stays blocked."""
    nightly = agent.repository / "azure-pipelines/chaos-nightly.yml"
    nightly.write_text(nightly.read_text().replace(LAB, SIMULATED))
    scenarios = agent.repository / "src/meshkit_chaos/demo/chaos-scenarios.yaml"
    good = scenarios.read_text()
    scenarios.write_text(good.replace("within: 5s}", "within: 500ms}", 1))
    commit_all(agent, "a limit that the simulated mesh misses")
    first = agent.run("chaos-nightly.yml")
    assert {name for name, job in first.items() if job.failed} == {"chaos_1", "gate"}, first
    scenarios.write_text(good)
    git(agent.repository, "commit", "--quiet", "--all", "--message", "luck, which no rerun would have from a commit")
    second = agent.run("chaos-nightly.yml", again=first)
    assert second["chaos_2"] is first["chaos_2"]
    assert {name: job.failed for name, job in second.items() if job.failed} == {"gate": ["Check the release gate"]}, second
    verdicts = {folder.name: read_results(folder).verdict.verdict for folder in sorted(agent.artifacts.glob("chaos-results-*"))}
    assert verdicts == {"chaos-results-1-1-1": "fail", "chaos-results-1-2-2": "pass", "chaos-results-2-1-1": "pass"}
    assert len(issues.issues) == 1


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


def test_override_opens_gate_only_if_another_person_approved(agent: Agent, issues: FakeGitHub) -> None:
    """A failed nightly run blocks the release and opens one ticket. Only another person's approval opens the gate.

    A missing approval, the author's own and a rejected one leave it blocked. The approved override is saved with its approver
    and appears in the decision.
    """
    nightly = agent.repository / "azure-pipelines/chaos-nightly.yml"
    nightly.write_text(nightly.read_text().replace(LAB, SIMULATED))
    scenarios = agent.repository / "src/meshkit_chaos/demo/chaos-scenarios.yaml"
    scenarios.write_text(scenarios.read_text().replace("within: 5s}", "within: 500ms}", 1))
    commit_all(agent, "a limit that the simulated mesh misses")
    night = agent.run("chaos-nightly.yml")
    assert (night["history"].result, night["gate"].result) == ("Succeeded", "Failed"), night
    assert night["chaos_tell"].failed == [], night["chaos_tell"].said
    assert [issue.title for issue in issues.open_ones() if "leader-killed" in issue.title], issues.issues
    assert len(issues.issues) == 1
    assert issues.wrong == []

    for approval, reason in [
        (None, "did not wait for an approval"),
        (azure_approval(("approved", "kim")), "nobody but kim@example.org"),
        (azure_approval(("rejected", "lee"), status="rejected"), "rejected by lee@example.org"),
    ]:
        blocked = run_release_with_override(agent, approval)
        assert reason in blocked["chaos_override"].said
        assert blocked["chaos_override"].failed == ["Record the override and its approver"]
        assert blocked["chaos_release_gate"].failed == ["Check the release gate"], blocked["chaos_release_gate"].said
        assert "release" not in blocked
    opened = run_release_with_override(agent, azure_approval(("approved", "lee")))
    assert [job.failed for job in opened.values()] == [[], [], []], opened
    assert "released" in opened["release"].said
    kept = (agent.artifacts / "chaos-override-1-1/chaos-overrides.yaml").read_text()
    assert "lee@example.org" in kept
    assert agent.variables["Build.SourceVersion"] in kept
    assert "lee@example.org" in (agent.artifacts / "chaos-gate-1-1/chaos-gate-log.jsonl").read_text()
    assert "stand-in" not in kept
