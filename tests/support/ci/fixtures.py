"""Fixtures for the tests of the `ci` commands and the project file."""

import json
import os
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.team_repository import TeamRepository


@pytest.fixture(autouse=True)
def outside_ci(tmp_path, monkeypatch):
    """An empty working directory, without the variables of the CI system that runs these tests."""
    for name in list(os.environ):
        if name.startswith(("GITHUB_", "GITLAB_", "CI_", "CHAOS_", "TF_BUILD", "JENKINS_", "RUNNER_")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def team(tmp_path, monkeypatch, capsys):
    return TeamRepository(tmp_path, monkeypatch, capsys)


@pytest.fixture
def gate(team, capsys):
    """A function that returns the gate's decision. The repository gets a second environment, big.yaml."""

    def check(commit="HEAD"):
        capsys.readouterr()
        refs = ("--policy-ref=origin/main", "--overrides-ref=origin/main")
        run(["gate", "check", *refs, f"--subject=commit={commit}", "--format=json"])
        return json.loads(capsys.readouterr().out)

    Path("big.yaml").write_text(Path("simulated-mesh.yaml").read_text().replace("name: simulated-mesh", "name: big"))
    return check
