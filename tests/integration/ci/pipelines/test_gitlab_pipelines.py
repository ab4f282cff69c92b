"""Runs the generated GitLab pipeline, unedited, under gitlab-ci-local."""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.support.ci.pipelines.act_runner import git
from tests.support.ci.pipelines.shipped_pipelines import CLUSTER_SETTINGS, FULL_SETTINGS, render_pipelines, with_changes
from tests.support.ci.pipelines.starter_repository import INSTALL, StarterRepository
from tests.support.notify.fake_jira import FakeJira
from tests.support.notify.threaded_server import serve_in_thread

pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which("gitlab-ci-local"), reason="needs gitlab-ci-local and rsync: .ci/install"),
]


SCOPES = {"CHAOS_GIT_TOKEN": "chaos-trusted/*", "JIRA_TOKEN": "chaos-trusted/notify"}
NIGHT = {"CI_PIPELINE_SOURCE": "schedule", "CI_PIPELINE_SCHEDULE_DESCRIPTION": "chaos-nightly"}


@dataclass
class Pipeline:
    """The checkout and the output of one pipeline run."""

    folder: Path
    log: str

    @property
    def jobs(self) -> dict[str, str]:
        """PASS, WARN or FAIL for each job that ran."""
        return {name: result for result, name in re.findall(r"^ *(PASS|WARN|FAIL) +(\S+)", self.log, re.MULTILINE)}


def run_pipeline(repository, *words, ref="main", scopes=SCOPES, folder=None, **variables) -> Pipeline:
    """Run a pipeline in a new clone, or more jobs of the pipeline in ``folder``. Jobs get only their environment's secrets.

    Jobs that run scenarios cannot use --shell-isolation, with which gitlab-ci-local deletes new files before ``after_script``.
    """
    if folder is None:
        folder = Path(tempfile.mkdtemp(dir=repository.folder))
        git(folder, "clone", "--quiet", "--branch", ref, str(repository.origin), ".")
        (folder / ".git/info/exclude").write_text(".gitlab-ci-local*\n")  # otherwise they count as uncommitted changes
    secrets = {name: {"values": {scope: f"secret-{name}"}} for name, scope in scopes.items()}
    (folder / ".gitlab-ci-local-variables.yml").write_text(json.dumps(secrets))
    variables |= {"GITLAB_CI": "true"} | ({} if ref == "main" else {"CI_COMMIT_TAG": ref})
    command = [
        "gitlab-ci-local",
        *words,
        "--force-shell-executor",
        "--concurrency=1",
        "--no-artifacts-to-source",
        "--no-color",
    ]
    command += [
        f"--ignore-predefined-vars={','.join(variables)}",
        *(f"--variable={key}={one}" for key, one in variables.items()),
    ]
    done = subprocess.run(command, cwd=folder, env=repository.variables, capture_output=True, text=True, check=False)
    assert not list(repository.folder.rglob("*chaos-venv*")), done.stdout
    return Pipeline(folder, done.stderr + done.stdout)


@pytest.fixture
def repository(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory) -> StarterRepository:
    """A repository whose jobs create their virtual environment without pip, which saves several seconds in each job."""
    made = StarterRepository(tmp_path)
    python = tmp_path / "bin/python3"
    python.parent.mkdir()
    python.write_text(f'#!/bin/sh\nexec "{sys.executable}" -S "$@" --without-pip\n')
    python.chmod(0o755)
    made.variables["PATH"] = f"{python.parent}:{made.variables['PATH']}"
    made.variables["NODE_COMPILE_CACHE"] = str(tmp_path_factory.getbasetemp() / "node-cache")
    return made


def test_from_an_empty_repository_to_an_overridden_release(repository) -> None:
    """A green night, a red night with its ticket, a blocked release, a merged override and the release."""
    jira = FakeJira(user="chaos@example.org", token="secret-JIRA_TOKEN")
    with serve_in_thread(jira) as site:
        channel = {"site": site, "project": "MESH", "issue_type": "Bug", "user": jira.user, "token": {"env": "JIRA_TOKEN"}}
        route = {"id": "tickets", "to": ["jira"], "occasions": ["first-failure", "recovered"]}
        routes = {"version": 1, "project": "mesh", "channels": [{"id": "jira", "jira": channel}], "routes": [route]}
        (repository.work / "chaos-notify.yaml").write_text(json.dumps(routes))
        notes = repository.tool("pipelines", "init", "gitlab", "--routes=chaos-notify.yaml", f"--install={INSTALL}")
        assert dict(re.findall(r"variable (\w+) \(.*? scope (\S+)\)", notes)) == SCOPES
        own = repository.work / ".gitlab-ci.yml"
        own.write_text(own.read_text().replace("\n# ", "\n").replace("./release.sh", "echo released $CHAOS_GATE_COMMIT"))
        with (repository.work / "chaos-project.yaml").open("a") as project:
            project.write("release_jobs: [{file: .gitlab-ci.yml, job: release}]\n")
        repository.tool("pipelines", "check")
        good = repository.push("Add chaos tests")
        green = run_pipeline(repository, **NIGHT)
        assert green.jobs == dict.fromkeys(("chaos-start", "chaos-run", "chaos-report", "chaos-dashboard"), "PASS"), green.log
        assert not jira.issues

        bad = repository.push_failure()
        red = run_pipeline(repository, **NIGHT)
        assert red.jobs == green.jobs | {"chaos-run": "FAIL", "chaos-report": "FAIL"}, red.log
        assert ["leader-killed" in one.fields["summary"] for one in jira.issues.values()] == [True], red.log

        git(repository.origin, "tag", "v1", bad)
        blocked = run_pipeline(repository, "--shell-isolation", ref="v1", CHAOS_SUBJECT=f"commit={good}", CI_COMMIT_SHA=good)
        assert blocked.jobs == {"chaos-release-gate": "FAIL", "chaos-notify": "PASS"}, blocked.log

        details = (
            "--within=5s",
            f"--subject=commit={bad}",
            "--reason=known",
            "--ticket=MESH-1",
            "--author=ann",
            "--approver=bo",
        )
        repository.tool("gate", "override", "leader-killed", "converge-one-leader", *details)
        repository.push("Accept the slow election")
        opened = run_pipeline(repository, "--shell-isolation", ref="v1", CHAOS_HISTORY="git:origin#ignored")
        assert opened.jobs == {"chaos-release-gate": "PASS", "chaos-notify": "PASS", "release": "PASS"}, opened.log
        assert f"released {bad}" in opened.log
        assert jira.wrong == []


def test_a_merge_request_is_checked_unless_it_could_read_the_token(repository) -> None:
    """With a token in every environment, the job fails before the user's own steps, and does not print the token."""
    repository.tool("pipelines", "init", "gitlab", "--simulated=simulated-mesh.yaml", f"--install={INSTALL}")
    prepare = repository.work / ".gitlab/chaos-prepare.yml"
    prepare.write_text(prepare.read_text().replace('"true"', "echo own-step; cd .gitlab"))
    repository.push("Add chaos tests")
    checked = run_pipeline(repository, CI_PIPELINE_SOURCE="merge_request_event")
    assert checked.jobs == {"chaos-check": "PASS"}, checked.log
    assert "own-step" in checked.log
    exposed = run_pipeline(repository, scopes={"CHAOS_GIT_TOKEN": "*"}, CI_PIPELINE_SOURCE="merge_request_event")
    assert exposed.jobs == {"chaos-check": "FAIL"}, exposed.log
    assert "could read CHAOS_GIT_TOKEN" in exposed.log
    assert not re.search("own-step|secret-CHAOS", exposed.log)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("run", "recover"), [("true", "true"), ("kill -9 $$", "true"), ("false", "false")])
def test_each_job_recovers_with_its_own_installation_and_removes_it(repository, run, recover) -> None:
    """The installation lasts until the rollback, whichever command fails, and git does not list its files."""
    tool = repository.work / "tool"
    tool.write_text(f'#!/bin/sh\necho "$2 by $0"\ngit status --short\nif [ $2 = run ]; then {run}; else {recover}; fi\n')
    tool.chmod(0o755)
    repository.tool("pipelines", "init", "gitlab", "--shards=2", '--install=cp tool "$VIRTUAL_ENV/bin/meshkit-chaos"')
    repository.push("Add chaos tests")
    night = run_pipeline(repository, "chaos-run-1", "chaos-run-2", **NIGHT)
    ran, recovered = (set(re.findall(rf"{name} by {night.folder}/(\S+)", night.log)) for name in ("run", "recover"))
    assert (len(ran), recovered) == (2, ran), night.log
    assert "?? .chaos-venv" not in night.log
    assert set(night.jobs.values()) == {"PASS" if run == "true" else "FAIL"}, night.log


def test_a_retry_runs_nothing_and_missing_results_fail_the_report(repository) -> None:
    """GitLab passes on only the last attempt's artifacts, so a retry must not produce a pass."""
    repository.tool("pipelines", "init", "gitlab", f"--install={INSTALL}")
    repository.push("Add chaos tests")
    retried = run_pipeline(repository, CHAOS_PIPELINE="on-demand", CHAOS_KEEP="true", CI_JOB_RETRY_COUNT="1")
    assert retried.jobs == {"chaos-announce": "PASS", "chaos-on-demand": "FAIL", "chaos-keep": "FAIL"}, retried.log
    assert "there are no results" in retried.log


def test_the_build_variable_alone_opens_the_gate(repository) -> None:
    """An older commit runs on every cluster, and its results are stored."""
    commit = repository.push_older_build("gitlab")
    retest = run_pipeline(repository, CHAOS_PIPELINE="on-demand", CHAOS_BUILD=commit[:12])
    assert retest.jobs == dict.fromkeys(("chaos-announce", "chaos-on-demand-eu", "chaos-on-demand-us", "chaos-keep"), "PASS"), (
        retest.log
    )
    repository.tool("ci", "gate", "--trusted-branch=main", f"--subject=commit={commit}")


def test_the_scenarios_run_after_the_first_job_has_failed(repository) -> None:
    """Here that job lacks its token."""
    repository.tool("pipelines", "init", "gitlab", f"--install={INSTALL}")
    repository.push("Add chaos tests")
    night = run_pipeline(repository, "--needs", "chaos-run", scopes={}, **NIGHT)
    assert night.jobs == {"chaos-start": "FAIL", "chaos-run": "PASS"}, night.log


def test_each_shard_is_stored_by_its_own_job(repository) -> None:
    """The gate needs both shards, and the report receives their results through the jobs that stored them."""
    file = repository.work / "chaos-scenarios.yaml"
    content = yaml.safe_load(file.read_text())
    content["scenarios"].append(content["scenarios"][0] | {"id": "second"})
    file.write_text(json.dumps(content))
    repository.tool("pipelines", "init", "gitlab", "--shards=2", f"--install={INSTALL}")
    repository.push("Add chaos tests")
    folder = run_pipeline(repository, "chaos-run-1", "chaos-run-2", **NIGHT).folder
    shutil.rmtree(folder / "chaos-results")
    later = ("chaos-store-1", "chaos-store-2", "chaos-report")
    night = run_pipeline(repository, *later, "--shell-isolation", folder=folder, **NIGHT)
    assert night.jobs == dict.fromkeys(later, "PASS"), night.log


@pytest.mark.parametrize("settings", [CLUSTER_SETTINGS, with_changes(FULL_SETTINGS, bisect="1h")], ids=["clusters", "bisect"])
def test_only_jobs_without_user_code_are_in_a_trusted_environment(repository, settings) -> None:
    """After expansion, a job either checks for secrets and runs user code, or is trusted and runs none."""
    (repository.work / ".gitlab").mkdir()
    for name, text in render_pipelines("gitlab", settings).items():
        (repository.work / name).write_text(text)
    repository.push("Add chaos tests")
    preview = run_pipeline(repository, "--preview", **NIGHT).log
    jobs = {name: job for name, job in yaml.safe_load(preview.partition("---\n")[2]).items() if name.startswith("chaos-")}
    assert len(jobs) > 15
    for name, job in jobs.items():
        runs_user_code = job["script"][-1].removeprefix("exec ").split()[2] in ("run", "check", "recover", "bisect")
        assert job.get("environment", {}).get("name", "").startswith("chaos-trusted/") != runs_user_code, name
        assert ("SLACK_TOKEN" in job["before_script"][0]) == ("true" in job["before_script"]) == runs_user_code, name


def test_credentials_reach_only_the_installation_and_the_login(repository) -> None:
    """GitLab passes a variable to the whole job, so the job unsets it after its step."""
    show = 'echo "{}:${{INDEX:-}}:${{REGISTRY:-}}:"'.format
    options = ("--install-secret=INDEX", "--login-secret=REGISTRY", f"--install={INSTALL}", f"--install={show('install')}")
    repository.tool("pipelines", "init", "gitlab", *options)
    for step in ("login", "prepare"):
        file = repository.work / f".gitlab/chaos-{step}.yml"
        file.write_text(file.read_text().replace('"true"', json.dumps(show(step))))
    repository.push("Add chaos tests")
    night = run_pipeline(repository, "chaos-run", scopes={"INDEX": "*", "REGISTRY": "chaos-run"}, **NIGHT)
    assert night.jobs == {"chaos-run": "PASS"}, night.log
    assert re.findall(r"> (\w+:[\w-]*:[\w-]*:)$", night.log, re.MULTILINE) == [
        "install:secret-INDEX:secret-REGISTRY:",
        "login::secret-REGISTRY:",
        "prepare:::",
    ]
