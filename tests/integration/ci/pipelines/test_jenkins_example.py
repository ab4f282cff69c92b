"""Runs the shell commands of the documented Jenkinsfile with Jenkins's variables. Jenkins itself is not run."""

import re
import shutil
import subprocess

import pytest

from tests.support.ci.pipelines.act_runner import git
from tests.support.ci.pipelines.starter_repository import StarterRepository
from tests.support.paths import ROOT

pytestmark = pytest.mark.timeout(900)


PAGE = (ROOT / "docs/automate/ci-other.md").read_text(encoding="utf-8")


def run_stage(repository: StarterRepository, name: str, commit: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a stage in its agent's reused workspace, and return its first failed command, or else its last command."""
    stage = PAGE.partition(f"stage('{name}')")[2].partition("stage('")[0]
    workspace = repository.folder / re.findall(r"label '(\w+)'", stage)[0]
    if not workspace.exists():
        git(repository.folder, "clone", "--quiet", str(repository.origin), workspace.name)
    git(workspace, "fetch", "--quiet")
    git(workspace, "checkout", "--quiet", "--detach", commit)
    variables |= repository.variables | {"JENKINS_URL": "https://jenkins.example/", "GIT_COMMIT": commit}
    done = []
    for step, argument in re.findall(r"\b(sh|unstash) '(.*)'", stage):
        if step == "unstash":
            shutil.copytree(repository.folder / "chaos/chaos-results", workspace / "chaos-results")
            continue
        done.append(
            subprocess.run(["sh", "-ec", argument], cwd=workspace, env=variables, capture_output=True, text=True, check=False)
        )
        if done[-1].returncode and "catchError" not in stage:
            break
    return next((one for one in done if one.returncode), done[-1])


def test_the_jenkinsfile_releases_only_a_commit_that_passed(tmp_path) -> None:
    """A green night releases, and a red night in the same workspaces does not."""
    repository = StarterRepository(tmp_path)
    link = 'mkdir -p .venv-chaos/bin && ln -sf "$(command -v meshkit-chaos)" .venv-chaos/bin'
    for name, text in {"install-chaos.sh": link, "release.sh": 'echo "released $1"', ".gitignore": ".venv-chaos/"}.items():
        (repository.work / name).write_text(text)
    for code in (0, 1):
        commit = repository.push_failure() if code else repository.push("Add chaos tests")
        assert run_stage(repository, "Start", commit, BRANCH_NAME="main", BUILD_NUMBER=str(code + 1)).returncode == 0
        for stage in ("Run", "Report"):
            done = run_stage(repository, stage, commit, BRANCH_NAME="main", BUILD_NUMBER=str(code + 1))
            assert done.returncode == code, done.stdout + done.stderr
        done = run_stage(repository, "Release", commit, BRANCH_NAME="v1", TAG_NAME="v1", BUILD_NUMBER="1")
        assert (done.returncode, f"released {commit}" in done.stdout) == (code, not code), done.stdout + done.stderr
