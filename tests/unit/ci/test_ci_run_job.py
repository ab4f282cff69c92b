"""Tests of `ci run`, `ci recover` and `ci check` on a simulated system."""

import os
from pathlib import Path

from meshkit_chaos.ci.jobs.variables import secret_files
from meshkit_chaos.scenario.project.settings import Cluster


def test_secret_files_are_private_and_temporary(monkeypatch):
    """The commands see only the path, and only their own cluster's file."""
    monkeypatch.setenv("CHAOS_FILE_MESH_KEY", "line 1\nline 2")
    monkeypatch.setenv("CHAOS_FILE_OTHER_KEY", "other")
    with secret_files(Cluster(id="eu-1", environment="a.yaml", secret_files=("MESH_KEY",))):
        file = Path(os.environ["MESH_KEY"])
        assert (file.read_text(), file.stat().st_mode & 0o777) == ("line 1\nline 2\n", 0o600)
        assert os.environ.keys().isdisjoint(("CHAOS_FILE_MESH_KEY", "CHAOS_FILE_OTHER_KEY", "OTHER_KEY"))
    assert not file.exists()
