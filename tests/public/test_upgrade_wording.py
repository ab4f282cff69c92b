"""Earlier releases worded everything differently. Their stored data must mean the same to this version."""

import os
import subprocess
import sys

import pytest
from fake_github import FakeGitHub
from in_process_cli import command, write_scenario_files
from threaded_server import serve_in_thread
from virtual_runs import scenario_file_text, scenario_text

pytestmark = pytest.mark.slow

TOKEN = "ghp_hunter2hunter2hunter2"
ROUTES = """
version: 1
project: mesh
channels: [{id: tickets, github: {repository: acme/mesh, token: {file: token}, api: "%s"}}]
routes: [{id: failures, to: [tickets], occasions: [first-failure, changed, recovered]}]
"""
RUN_ARGS = ("run", "--file", "docs/chaos-scenarios.yaml", "--subject", "branch=main", "--seed", "1", "--out")
SEND_ARGS = ("notify", "send", "--routes", "routes.yaml", "--history")


@pytest.fixture
def earlier(released, tmp_path, monkeypatch):
    """Runs a command of the earlier release, in a directory with one failing scenario, and returns its exit code."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    write_scenario_files(
        tmp_path / "docs", scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 500ms}]"))
    )
    variables = {**os.environ, "PYTHONPATH": str(released / "src")}
    return lambda *words: subprocess.run([sys.executable, "-m", "meshkit_chaos", *words], env=variables, check=False).returncode


def list_notification_occasions():
    return [one["occasion"] for one in command("notify", "status", "--all", "--history", "history", "--format", "json").data]


def test_an_earlier_history_verifies(earlier):
    """Nothing is reported as damaged, or as evaluated differently."""
    assert earlier(*RUN_ARGS, "results") == 1
    assert earlier("history", "import", "results", "--history", "history") == 0
    verified = command("history", "verify", "--history", "history", "--format", "json")
    assert verified.code == 0, verified
    assert verified.data["changed"] == []


def test_an_upgrade_repeats_no_message_and_opens_no_second_ticket(earlier, tmp_path):
    """A further failure continues the old thread. Without the old history, the ticket is found by its marker."""
    tracker = FakeGitHub(token=TOKEN)
    with serve_in_thread(tracker) as api:
        (tmp_path / "routes.yaml").write_text(ROUTES % api)
        (tmp_path / "token").write_text(TOKEN)
        assert earlier(*RUN_ARGS, "first") == 1
        assert earlier(*SEND_ARGS, "history", "first") == 0
        assert command(*SEND_ARGS, "history", "first").code == 0
        assert list_notification_occasions() == ["first-failure"]
        assert command(*RUN_ARGS, "second").code == 1
        assert command(*SEND_ARGS, "history", "second").code == 0
        assert list_notification_occasions() == ["first-failure", "still-failing"]
        assert command(*SEND_ARGS, "new-history", "second").code == 0
    assert len(tracker.issues) == 1
    assert tracker.wrong == []
