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
    """A green night releases, and a red night in the same workspaces does not. The next test covers the installation."""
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


def test_the_install_script_installs_the_pinned_versions(tmp_path, monkeypatch) -> None:
    """Every installed dependency has the version in the constraints. This test uses pip's configured index."""
    constraints = shutil.copy(ROOT / "src/meshkit_chaos/ci/pipelines/constraints.txt", tmp_path / "chaos-constraints.txt")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TOOL_SOURCE", str(ROOT))
    subprocess.run(["sh", "-c", PAGE.partition("```shell\n")[2].partition("```")[0]], check=True)
    subprocess.run([".venv-chaos/bin/meshkit-chaos", "ci", "--help"], check=True)
    frozen = subprocess.check_output(
        [".venv-chaos/bin/python", "-I", "-m", "pip", "freeze", "--exclude=meshkit-chaos"], text=True
    )
    installed, pinned = (set(text.lower().replace("_", "-").split()) for text in (frozen, constraints.read_text()))
    assert installed
    assert installed <= pinned
