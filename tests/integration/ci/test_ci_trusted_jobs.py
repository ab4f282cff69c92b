"""Tests of `ci report`, `ci gate` and `ci notify`, with the history in a branch of a real git repository."""

import os
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.ci.jobs.variables import git_variables
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.fake_approvals_api import serve_github_approvals
from tests.support.gate.git_repository import git
from tests.support.history.git_http_server import serve_git
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.threaded_server import serve_in_thread

OVERRIDE = (
    "--override-scenario=leader-killed",
    "--override-objective=converge-one-leader converge-writes",
    "--override-accept=9s",
    "--override-reason=-known",
    "--override-ticket=MESH-1",
)


def test_gate_opens_only_for_the_tested_commit_and_names_it(team):
    """A closed gate also removes the outputs of an earlier decision. The job fetches no results into its checkout."""
    tested = team.git("rev-parse", "HEAD")
    assert team.night() == (0, 0)
    team.git("push", "--quiet", "origin", "HEAD:refs/tags/v1")
    (team.source / "main.c").write_text("untested")
    team.push()
    team.start_job()
    assert team.ci("gate", "--subject=commit=v1") == 0
    assert Path("chaos-gate/outputs.env").read_text() == f"CHAOS_GATE_OPEN=true\nCHAOS_GATE_COMMIT={tested}\n"
    assert (team.ci("gate"), team.result["outputs"]) == (2, {})
    assert not Path("chaos-gate/outputs.env").exists()
    assert "chaos-history" not in git("branch", "--all")
    assert len(git("worktree", "list").splitlines()) == 1


def test_a_branch_cannot_choose_its_own_policy_or_history(team):
    """Neither can a tag that is named like the trusted ref."""
    team.slow_down()
    team.edit("chaos-scenarios.yaml", "within: 5s", "within: 5900ms")
    team.edit("chaos-project.yaml", "#chaos-history", "#elsewhere\nbranches: [feature]\nname: other")
    team.push("feature")
    team.start_job("feature")
    team.git("push", "--quiet", "origin", "HEAD:refs/tags/origin/main")
    assert team.ci("run") == 0
    assert 0 not in (team.ci("report"), team.ci("gate"))
    assert git("-C", team.origin, "branch", "--format=%(refname:short)").split() == ["chaos-history", "feature", "main"]


def test_a_passing_second_attempt_does_not_clear_a_failure(team):
    """The results of all attempts are found, however the artifacts are nested."""
    team.slow_down()
    assert team.ci("run") == 1
    Path("chaos-results").rename("attempt-1")
    team.git("checkout", ".")
    assert team.ci("run") == 0
    Path("attempt-1").rename("chaos-results/attempt-1")
    assert team.ci("report") == 1


def test_report_without_results_fails_although_the_gate_is_open(team):
    """A job that lost its artifact must not look like a green night."""
    team.share_history_in_directory()
    assert team.night() == (0, 0)
    team.start_job()
    assert team.ci("report") == 2


@pytest.mark.sample(1)
@pytest.mark.parametrize(("name", "code"), [("HEAD", 2), ("@", 2), ("HEAD^0", 2), ("HEAD~1", 0)])
def test_head_in_the_workflow_input_is_the_pipelines_commit(team, monkeypatch, name, code):
    """The job checks out main, which has passed, but the pipeline is for an untested commit."""
    team.share_history_in_directory()
    assert team.night() == (0, 0)
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    (team.source / "main.c").write_text("untested")
    monkeypatch.setenv("GITHUB_SHA", team.push("feature"))
    monkeypatch.setenv("CHAOS_SUBJECT", f"commit={name}")
    team.start_job()
    assert team.ci("gate") == code, team.log
    assert team.ci("gate", "--subject=commit=HEAD") == 0  # on the command line, HEAD is the checkout


@pytest.mark.sample(2)
@pytest.mark.parametrize(("old", "new"), [("hold:", "hld:"), ("objectives:", "objective:"), ("version: 1", "version: [1")])
def test_pull_request_fails_with_an_invalid_scenario_file_that_the_project_does_not_list(team, old, new):
    """The gate reads that file unless the policy excludes it."""
    Path("more.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace(old, new))
    assert (team.ci("check"), "lint more.yaml" in team.log) == (4, True)
    team.edit("chaos-gate.yaml", "match:", "files: [chaos-scenarios.yaml]\nmatch:")
    assert team.ci("check") == 0


def test_pull_request_cannot_delete_the_project_file(team):
    """Jobs would fall back to another history."""
    team.git("rm", "--quiet", "chaos-project.yaml")
    Path(".github/workflows").mkdir(parents=True, exist_ok=True)
    Path(".github/workflows/chaos-nightly.yml").write_text("# Options: meshkit-chaos pipelines init github\njobs: {}\n")
    assert team.ci("check") == 4


def test_gate_stays_closed_if_its_decision_cannot_be_stored(team):
    """Stored decisions count the renewals of overrides."""
    assert team.night() == (0, 0)
    (team.origin / "hooks/pre-receive").write_text("#!/bin/sh\nexit 1\n")
    (team.origin / "hooks/pre-receive").chmod(0o755)
    assert (team.ci("gate"), team.result["outputs"]) == (2, {})
    assert Path("chaos-gate/not-stored.md").exists()


def test_failure_is_stored_and_notified_once_despite_an_invalid_policy(team, monkeypatch):
    """A later job then notifies about the blocked release."""
    slack = FakeSlack()
    monkeypatch.setenv("SLACK_TOKEN", slack.token)
    with serve_in_thread(slack) as address:
        channel = f'{{id: chat, slack: {{channel: C0123456789, token: {{env: SLACK_TOKEN}}, api: "{address}/api"}}}}'
        Path("routes.yaml").write_text(f"version: 1\nchannels: [{channel}]\nroutes: [{{id: all, to: [chat]}}]\n")
        team.add_settings("name: MeshKit\nroutes: routes.yaml")
        team.slow_down()
        team.edit("chaos-gate.yaml", "match:", "macth:")
        bad = team.push()
        assert team.night() == (1, 4)
        sent = len(slack.messages)
        assert sent > 0
        assert (team.ci("report"), len(slack.messages)) == (4, sent)
        team.edit("chaos-gate.yaml", "macth:", "match:")
        team.push()
        team.start_job()
        assert (team.ci("gate", f"--subject=commit={bad}"), team.ci("notify")) == (1, 0)
    assert (len(slack.messages), slack.wrong) == (sent + 1, [])


def test_an_override_needs_another_approver_and_lasts_one_run(team, monkeypatch):
    """Neither the requester nor the person who reran the pipeline can approve."""
    team.share_history_in_directory()
    team.slow_down()
    tip = team.push()
    assert team.night() == (1, 1)
    variables = {
        "ACTIONS": "true",
        "REPOSITORY": "a/b",
        "RUN_ID": "7",
        "ACTOR": "kim",
        "TRIGGERING_ACTOR": "bo",
        "TOKEN": "t" * 9,
    }
    for name, value in variables.items():
        monkeypatch.setenv(f"GITHUB_{name}", value)
    for approvers, code in (([], 2), (["kim"], 2), (["bo"], 2), (["lee"], 0)):
        approvals = [
            {"state": "approved", "environments": [{"name": "chaos-override"}], "user": {"login": one}} for one in approvers
        ]
        with serve_github_approvals(approvals, token=variables["TOKEN"]) as address:
            monkeypatch.setenv("GITHUB_API_URL", address)
            assert team.ci("gate", *OVERRIDE) == code, team.log
    assert team.ci("gate") == 1
    assert git("-C", team.origin, "rev-parse", "main").strip() == tip


def test_attempts_of_one_pipeline_run_are_no_renewals(team, monkeypatch):
    """The third pipeline run still needs a second approver."""
    team.slow_down()
    team.push()
    team.night()
    variables = {"ACTIONS": "true", "SERVER_URL": "https://git.invalid", "REPOSITORY": "a/b", "ACTOR": "kim", "TOKEN": "t" * 9}
    approvals = [{"state": "approved", "environments": [{"name": "chaos-override"}], "user": {"login": "lee"}}]
    with serve_github_approvals(approvals, token=variables["TOKEN"]) as address:
        for attempt, (number, code) in enumerate((("7", 0), ("7", 0), ("7", 0), ("8", 0), ("8", 0), ("9", 1)), 1):
            for name, value in (variables | {"API_URL": address, "RUN_ID": number, "RUN_ATTEMPT": str(attempt)}).items():
                monkeypatch.setenv(f"GITHUB_{name}", value)
            team.start_job()
            assert team.ci("gate", *OVERRIDE, f"--override-reason=attempt {attempt}") == code, team.log
        team.start_job()
        monkeypatch.setenv("GITHUB_RUN_ID", "7")
        assert team.ci("gate", *OVERRIDE, "--override-accept=1 night") == 1  # the build itself has failed


def test_the_subject_can_name_a_branch_that_is_not_checked_out(team):
    """A job's clone has it only as a remote branch."""
    team.share_history_in_directory()
    build = team.push("release/1")
    assert team.night("release/1") == (0, 0)
    team.start_job()
    assert (team.ci("gate", "--subject=commit=release/1"), team.result["outputs"]["commit"]) == (0, build)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "option",
    [
        "--history=chaos-history",
        "--subject=tag=v1",
        "--history=git:origin#main",
        OVERRIDE[0],
        OVERRIDE[3],
    ],
)
def test_gate_rejects_options_that_it_could_not_honour(team, option):
    """A history inside the checkout is lost, and an override needs all its inputs."""
    assert team.ci("gate", option) == 4


def test_token_replaces_the_checkouts_and_goes_only_to_origin(team, monkeypatch):
    """The server rejects a request with two headers. The token appears in no output and no file."""
    team.start_job()
    assert team.ci("run") == 0
    with serve_git(team.folder, token="write-token") as address:
        git("remote", "set-url", "origin", f"{address}/origin.git")
        git("config", f"http.{address}/.extraheader", "Authorization: Bearer expired")
        assert team.ci("report") == 2
        monkeypatch.setenv("CHAOS_GIT_TOKEN", "write-token")
        assert team.ci("report", "--verbose") == 0, team.log
    assert "write-token" not in team.log + Path(".git/config").read_text()
    query = ["git", "config", "--get-urlmatch", "http.extraheader", "https://elsewhere.example/origin.git"]
    assert subprocess.run(query, env=os.environ | git_variables(), capture_output=True, check=False).stdout == b""


def test_azures_token_goes_only_to_its_organisation(team, monkeypatch):
    """The repository may be hosted elsewhere."""
    urls = ("https://azure.example/acme/mesh/_git/mesh", "https://azure.example/others/mesh", "https://github.example/a/b")
    team.git("remote", "set-url", "origin", urls[2])
    monkeypatch.setenv("SYSTEM_ACCESSTOKEN", "job-token")
    monkeypatch.setenv("SYSTEM_COLLECTIONURI", "https://azure.example/acme/")
    query, variables = ["git", "config", "--get-urlmatch", "http.extraheader"], os.environ | git_variables()
    assert [subprocess.run([*query, url], env=variables, check=False).returncode for url in urls] == [0, 1, 1]


@pytest.mark.sample(1)
def test_the_results_for_bisect_include_the_last_pass(team):
    """The job's first pull skips the bundles of other commits, but a search cannot begin without a good one."""
    assert team.night() == (0, 0)
    team.slow_down()
    team.push()
    team.start_job()
    assert (team.ci("run"), team.ci("report", "--for-bisect")) == (1, 1), team.log
    exported = Path("chaos-gate/recent-results").iterdir()
    assert sorted(read_results(out).verdict.verdict for out in exported) == ["fail", "pass"]
