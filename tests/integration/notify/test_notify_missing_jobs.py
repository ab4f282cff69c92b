"""Tests that the nightly summary is green only if every job has reported."""

from pathlib import Path

import pytest

from tests.support.gate.gate_commands import imported_run
from tests.support.gate.git_repository import commit_and_push, start_repository
from tests.support.gate.sample_project import FAST, MESH, write_scenarios
from tests.support.notify.notification_simulator import CHANNELS
from tests.support.run.in_process_cli import command

ROUTES = "[{id: all, to: [chat], occasions: [summary]}]"


@pytest.mark.parametrize("later", [False, True])
@pytest.mark.parametrize(
    ("settings", "title"),
    [
        ("environments: [mesh.yaml, big.yaml]", "no result from environment big.yaml so far"),
        ("environments: [mesh.yaml]", "all 1 scenario passed"),
        ("scenarios: [chaos-scenarios.yaml, sub/more.yaml]", "no result from scenario file sub/more.yaml so far"),
        ("scenarios: [chaos-scenarios.yaml, typo.yaml]", "no result from scenario file typo.yaml so far"),
        ("scenarios: [chaos-scenarios.yaml, sub/more.yaml]\ntags: [other]", "all 1 scenario passed"),
    ],
)
def test_the_tested_commit_defines_the_jobs(tmp_path, monkeypatch, settings, title, later):
    """A later commit's project file does not apply."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-notify.yaml").write_text(f"version: 1\nproject: alpha\nchannels:{CHANNELS}routes: {ROUTES}\n")
    Path("chaos-project.yaml").write_text(f"version: 1\n{settings}\n")
    Path("mesh.yaml").write_text(MESH % FAST)
    write_scenarios("a")
    write_scenarios("b", file="sub/more.yaml")
    commit_and_push()
    out = imported_run()
    if later:
        Path("chaos-project.yaml").write_text("version: 1\nenvironments: [new.yaml]\n")
        commit_and_push()
    assert title in command("notify", "preview", out).out
