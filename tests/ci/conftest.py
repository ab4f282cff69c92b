"""Fixtures for the tests of the `ci` commands and the project file."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

for directory in ("pipelines", "notify", "history", "run"):
    sys.path.insert(0, str(Path(__file__).parents[1] / directory))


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
    from team_repository import TeamRepository  # noqa: PLC0415  # needs the path above

    return TeamRepository(tmp_path, monkeypatch, capsys)
