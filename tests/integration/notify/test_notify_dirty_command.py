"""Tests that the command in a dirty environment's message recovers the run that it is about."""

import shlex
from pathlib import Path

import pytest

from tests.support.gate.git_repository import start_repository
from tests.support.gate.sample_project import ROUTES
from tests.support.history.history_builder import crash_results
from tests.support.run.in_process_cli import command


@pytest.mark.parametrize("out", ["results/1", "my results"])
def test_the_command_names_the_results_directory(tmp_path, monkeypatch, out):
    """Without it, ``recover`` finds only persistent environments, and reports that there is nothing to do."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-notify.yaml").write_text(ROUTES % "mesh")
    assert command("run", "--out", out, "--subject", "branch=main").code == 0
    crash_results(Path(out), before="effect.observed")
    assert command("history", "import", out).code == 0
    assert shlex.join(["meshkit-chaos", "recover", out]) in command("notify", "preview", out).out
