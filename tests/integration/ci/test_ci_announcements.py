"""Tests of the runs that `ci start` announces, and of the gate while their results are missing."""

import json
import shlex
from contextlib import nullcontext
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.gate.git_repository import git
from tests.support.history.bucket_server import BUCKET, s3_variables, shared_s3_address
from tests.support.history.postgres_server import create_database

CLUSTERS = "clusters: [{id: eu, environment: simulated-mesh.yaml}, {id: us, environment: simulated-mesh.yaml}]"


def blocking_items():
    """Return the items that closed the gate in the last `ci gate` or `ci report`."""
    decision = json.loads(Path("chaos-gate/chaos-gate-log.jsonl").read_text().splitlines()[-1])["body"]
    return [item for item in decision["items"] if item["code"] != "passed"]


def announce(team, *words):
    team.start_job()
    assert team.ci("start", *words) == 0, team.log


@pytest.fixture
def shared(team):
    """A history in a directory that all jobs share. The commit has passed there."""
    team.share_history_in_directory()
    assert team.night() == (0, 0), team.log
    return team.folder / "history"


def test_a_lost_result_closes_the_gate_until_it_is_voided(team, monkeypatch):
    """The next night's pass and report do not answer for it."""
    for number in (1, 2):
        monkeypatch.setenv("BUILD_URL", f"https://ci.example/{number}")
        announce(team)
    assert team.night() == (0, 2)
    (item,) = blocking_items()
    assert (item["code"], item["rule"], "ci.example/1" in item["sentence"]) == ("missing", 4, True)
    monkeypatch.chdir(team.source)
    assert run([*shlex.split(item["commands"][0].partition(" --")[0])[1:], "--reason=lost", "--by=ann", "--approver=bo"]) == 0
    team.push()
    team.start_job()
    assert team.ci("gate") == 0, team.log


def test_a_cancelled_pipelines_report_answers_its_announcement(team, shared, monkeypatch):
    """It has no results, and its build is not the pipeline's commit. A later pass then opens the gate."""
    team.push()
    monkeypatch.setenv("BUILD_URL", "https://ci.example/1")
    announce(team, "--build=HEAD~1")
    assert (team.ci("report", "--no-gate"), team.ci("gate")) == (2, 2)
    monkeypatch.setenv("BUILD_URL", "https://ci.example/2")
    assert team.night() == (0, 0), team.log


def test_a_rerun_of_only_the_scenario_job_is_refused(team, monkeypatch):
    """Its failure could get lost unnoticed."""
    team.share_history_in_directory()
    monkeypatch.setenv("BUILD_URL", "https://ci.example/1")
    announce(team)
    monkeypatch.setenv("GITHUB_RUN_ATTEMPT", "2")
    assert (team.ci("run"), "rerun all jobs" in team.log) == (2, True)
    assert (team.ci("start"), team.ci("run")) == (0, 0), team.log


@pytest.mark.parametrize(("branch", "fails", "stored"), [("main", True, 1), ("main", False, 0), ("feature", True, 0)])
def test_an_on_demand_run_stores_only_a_protected_commits_failure(team, branch, fails, stored):
    """Without `keep`, nothing else enters the history."""
    team.share_history_in_directory()
    if fails:
        team.slow_down()
    team.push(branch)
    team.start_job(branch)
    assert (team.ci("run", "--trigger=on-demand"), team.ci("report", "--no-gate", "--failures-only")) == (fails, 0), team.log
    assert len(list(team.folder.glob("history/**/records/**/*.gz"))) == stored


@pytest.mark.sample(1)
@pytest.mark.parametrize("kind", ["s3", "postgresql"])
def test_a_history_on_a_server_stores_announcements(team, monkeypatch, kind):
    """A lost result closes the gate, and the next night opens it."""
    bucket = f"s3://{BUCKET}/announcements-{kind}"
    with create_database() if kind == "postgresql" else nullcontext("") as database:
        for name, value in s3_variables(shared_s3_address()).items():
            monkeypatch.setenv(name, value)
        team.edit("chaos-project.yaml", "git:origin#chaos-history", f"{database}\nartifacts: {bucket}" if database else bucket)
        team.push()
        announce(team)
        assert team.night() == (0, 0), team.log
        announce(team)
        assert (team.ci("gate"), team.night()) == (2, (0, 0)), team.log


def test_one_lost_cluster_closes_the_gate(team):
    """After the pipeline's report, an on-demand run of that cluster opens it, and affects no other cluster."""
    team.share_history_in_directory()
    team.add_settings(CLUSTERS)
    commit = team.push()
    assert team.night() == (0, 0)
    announce(team)
    assert (team.ci("run", "--cluster=eu"), team.ci("report")) == (0, 2)
    assert [item["sentence"].partition(":")[0] for item in blocking_items()] == ["cluster us"]
    announce(team, "--cluster=us", f"--build={commit}")
    assert (team.ci("run", "--cluster=us", f"--build={commit}"), team.ci("report")) == (0, 0), team.log


def test_only_the_scenarios_that_will_run_are_announced(team):
    """The nightly run has the project's tags and files, and an on-demand run its own selection."""
    team.share_history_in_directory()
    text = Path("chaos-scenarios.yaml").read_text()
    Path("untagged.yaml").write_text(text.replace("leader-killed", "untagged").replace("[smoke]", "[long]"))
    Path("unlisted.yaml").write_text(text.replace("leader-killed", "unlisted"))
    team.edit("chaos-project.yaml", "[chaos-scenarios.yaml]", "[chaos-scenarios.yaml, untagged.yaml]")
    team.add_settings("tags: [smoke]")
    Path("chaos-gate.yaml").write_text(
        "version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: a, scenarios: ['*']}]\n"
    )
    team.push()
    team.start_job()
    assert (team.ci("run", "--build=HEAD"), team.ci("report")) == (0, 0), team.log
    missing = []
    for words in ((), ("--scenarios=unt*",), ("--build=HEAD",)):
        announce(team, *words)
        assert team.ci("gate") == 2
        missing.append(sorted(item["scenario"] for item in blocking_items()))
    assert missing == [["leader-killed"], ["leader-killed", "untagged"], ["leader-killed", "unlisted", "untagged"]]


def test_a_given_build_is_announced_instead_of_the_pipelines_commit(team, shared):
    """The pipeline's own commit can still be released."""
    team.edit("simulated-mesh.yaml", "election: 1500ms", "election: 1400ms")
    team.push()
    assert team.night() == (0, 0)
    announce(team, "--build=HEAD~1")
    assert (team.ci("gate"), team.ci("gate", "--subject=commit=HEAD~1")) == (0, 2)


def test_a_pull_request_announces_nothing(team, shared, monkeypatch):
    """Its results are never stored."""
    monkeypatch.setenv("GITLAB_CI", "true")
    monkeypatch.setenv("CI_PIPELINE_SOURCE", "merge_request_event")
    announce(team, "--trigger=nightly")
    assert not list(shared.rglob("announcements"))


def test_a_backtest_ignores_later_announcements(team, shared, capsys):
    """The night had opened the gate."""
    announce(team)
    assert run(["gate", "backtest", f"--history={shared}"]) == 0
    assert "blocked 0 of 1" in capsys.readouterr().out


def test_the_job_fails_if_the_announcement_is_not_stored(team):
    """It still writes the series."""
    (hook := team.origin / "hooks/pre-receive").write_text("#!/bin/sh\nexit 1\n")
    hook.chmod(0o755)
    team.start_job()
    assert (team.ci("start"), Path("chaos-start/series.json").exists()) == (2, True)


def test_the_run_is_announced_although_the_policy_is_invalid(team):
    """The job fails afterwards."""
    Path("chaos-gate.yaml").write_text("version: [\n")
    team.push()
    team.start_job()
    assert team.ci("start") == 4
    assert "announcements/" in git("-C", team.origin, "ls-tree", "-r", "--name-only", "chaos-history")
