"""Tests the jobs from ``pipelines init --bisect --compare``: their permissions, and their scripts on a real system."""

import json
import os
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from meshkit_chaos.cli.app import run
from tests.support.bisect.fake_pull_requests import TOKEN, FakePullRequests
from tests.support.bisect.made_up_repository import MadeUpRepository, election_timeout_header
from tests.support.ci.pipelines.github_steps import start_step
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.preloaded.commands import search_path

ROUTES = """version: 1
project: Tiny
channels: [{id: issues, github: {token: {env: GITHUB_TOKEN}}}]
routes: [{id: all, to: [issues]}]
"""
GITHUB, AZURE = Path(".github/workflows"), Path("azure-pipelines")
INIT_OPTIONS = (
    "--env mesh.yaml --native --routes chaos-notify.yaml --bisect 1h --compare mesh.yaml --install true --runs-on lab"
)


@pytest.fixture
def written(repository: MadeUpRepository) -> MadeUpRepository:
    Path("chaos-notify.yaml").write_text(ROUTES)
    for platform in ("github", "azure"):
        assert run(["pipelines", "init", platform, *INIT_OPTIONS.split()]) == 0
    return repository


def load_jobs(file: Path) -> dict[str, Any]:
    jobs = yaml.safe_load(file.read_text())["jobs"]
    return jobs if isinstance(jobs, dict) else {job.get("job"): job for job in jobs}


def run_pipeline_step(file: Path, command: str, variables: dict[str, str], *, code: int = 0) -> str:
    """Run a step's script in the current directory and return its output."""
    steps = (one for job in load_jobs(file).values() for one in job.get("steps", ()))
    found = next(one for one in steps if command in (one.get("run") or one.get("bash", "")))
    given = {**os.environ, "PATH": search_path(), **variables}
    log_file = Path("said.txt").absolute()
    log_file.unlink(missing_ok=True)
    process = start_step(
        {"shell": "bash", "run": found.get("run") or found["bash"]}, folder=Path.cwd(), variables=given, output=log_file
    )
    assert process.wait() == code, log_file.read_text()
    return log_file.read_text()


def test_build_jobs_have_no_write_permission(written: MadeUpRepository) -> None:
    """Build jobs are read-only, the comment job runs no pull request code, and self-hosted runners take no forks."""
    compare, bisect = load_jobs(GITHUB / "chaos-compare.yml")["compare"], load_jobs(GITHUB / "chaos-nightly.yml")["bisect"]
    assert compare["permissions"] == bisect["permissions"] == {"contents": "read"}
    assert not any(
        word in json.dumps([compare, load_jobs(AZURE / "chaos-compare.yml")]).lower() for word in ("secret", "token")
    )
    assert "full_name == github.repository && fromJSON('[\"lab\"]') || 'ubuntu-24.04'" in compare["runs-on"]
    assert load_jobs(GITHUB / "chaos-compare-comment.yml")["comment"]["steps"][0]["with"]["ref"] == "main"
    assert run(["pipelines", "check"]) == 0


def run_nightly_and_notify(repository: MadeUpRepository, variables: dict[str, str], *, code: int) -> None:
    """Build, run and report. The run is repeated if the machine was too busy for a verdict."""
    for _ in range(20):
        shutil.rmtree("chaos-results", ignore_errors=True)
        with repository.start("ci", "run", "--native", "--trusted-branch=main") as process:
            process.communicate()
        if process.returncode == code:
            break
    else:
        pytest.fail("twenty runs had no verdict")
    run_pipeline_step(GITHUB / "chaos-nightly.yml", "ci report", variables, code=code)


def test_failed_night_gets_one_bisect_comment_on_its_ticket(written: MadeUpRepository) -> None:
    """The range and injection offset come from the report job's artifact. A second comment job posts no duplicate."""
    github, nightly = FakeGitHub(token=TOKEN), GITHUB / "chaos-nightly.yml"
    written.git("remote", "add", "origin", str(written.folder))
    written.git("add", "chaos-notify.yaml", "chaos-project.yaml")
    written.commit("Add a gate", {"chaos-gate.yaml": '{version: 1, match: commit, requirements: [{id: a, scenarios: ["*"]}]}'})
    with serve_in_thread(github) as url:
        variables = {"GITHUB_API_URL": url, "GITHUB_REPOSITORY": "acme/mesh", "GITHUB_TOKEN": TOKEN}
        run_nightly_and_notify(written, variables, code=0)
        assert "nothing to bisect" in run_pipeline_step(nightly, "ci bisect", {})
        written.harmless(1)
        culprit = written.commit("Wait longer", election_timeout_header(1400))
        run_nightly_and_notify(written, variables, code=1)
        assert f"The failure was introduced by {culprit[:10]}" in run_pipeline_step(nightly, "ci bisect", {})
        for did in ("commented", "already posted"):
            assert did in run_pipeline_step(nightly, "ci comment", variables)
        github.close_by_hand(1)
        assert "has no open ticket" in run_pipeline_step(nightly, "ci comment", variables)
    (comment,) = github.issues[1].comments
    seed = json.loads(next(Path("chaos-results").glob("*/verdict.json")).read_text())["runs"][0]["seed"]
    for part in (culprit[:10], "Jürgen Weiß", " certain", f"leader-killed --seed {seed} "):
        assert part in comment.body
        assert part in Path("chaos-bisect/1/bisect.html").read_text()
    assert not github.wrong


def test_regressing_pull_request_fails_and_gets_a_comment(written: MadeUpRepository) -> None:
    """Two real builds are compared, and the failure appears in the check summary and in a comment."""
    github = FakePullRequests({7: written.commit("Wait longer", election_timeout_header(1400))})
    run_pipeline_step(
        GITHUB / "chaos-compare.yml", "ci compare", {"GITHUB_ACTIONS": "true", "GITHUB_STEP_SUMMARY": "summary.md"}, code=1
    )
    Path("chaos-compare").rename("compared")
    with serve_in_thread(github) as url:
        variables = {"GITHUB_API_URL": url, "GITHUB_REPOSITORY": "acme/mesh", "GITHUB_TOKEN": TOKEN, "RUNNER_TEMP": "."}
        run_pipeline_step(GITHUB / "chaos-compare-comment.yml", " comment ", {**variables, "HEAD_COMMIT": written.head})
    assert "| ✗ | leader-killed, converge-one-leader | " in Path("summary.md").read_text()
    assert github.comments[0]["body"].endswith(Path("summary.md").read_text())
