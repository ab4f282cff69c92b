"""Tests that masked credentials change no gate decision, and that commands which act on a record get them back."""

import json
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, start_repository
from tests.support.gate.sample_project import FAST, MESH, SLOW, edit_file
from tests.support.run.in_process_cli import command

CREDENTIALS = "vars: {db_password: made-up-default, lease_token: strict}\n"
PROBE = """indicators:
  welcome: {probe: {http: {url: "http://${member.host}:${member.port.client}/health?token=made-up-url"}, need: any}}
"""


def commit_credentials(election=FAST):
    Path("mesh.yaml").write_text(MESH % election + CREDENTIALS)
    edit_file("mesh.yaml", 'body: "{}",', 'body: "{}", headers: {Authorization: Bearer made-up-header},')
    edit_file("chaos-scenarios.yaml", "indicators:\n  ", PROBE + "  ")
    edit_file("chaos-scenarios.yaml", "indicators: [one-leader]", "indicators: [one-leader, welcome]")
    return commit_and_push()


@pytest.mark.parametrize("options", [(), ("--var", "db_password=made-up-option")])
def test_a_pass_with_masked_credentials_counts(tmp_path, monkeypatch, options):
    """The gate does not mistake a mask for a changed setting."""
    start_repository(tmp_path, monkeypatch)
    commit_credentials()
    out = imported_run(*options)
    decision = gate_decision()
    assert (decision["open"], "made-up" in str(decision)) == (True, False)
    judged = command("judge", f"{out}/runs/a/001", "--file", "chaos-scenarios.yaml", "--format", "json")
    assert (judged.code, json.loads(judged.out).get("what_if", False)) == (0, False)


def test_shrink_needs_a_masked_variable_again(tmp_path, monkeypatch):
    """The record lacks the value, so the user must pass it."""
    start_repository(tmp_path, monkeypatch)
    commit_credentials(SLOW)
    run = imported_run("--var", "db_password=made-up-option") + "/runs/a/001"
    rejected = command("shrink", run, "--out", "smaller")
    assert (rejected.code, "--var db_password=" in rejected.err) == (2, True)
    command("shrink", run, "--out", "smaller", "--var", "db_password=made-up-option", "--runs", "1")
    assert "token=made-up-url" in next(Path("smaller").glob("*.yaml")).read_text()
