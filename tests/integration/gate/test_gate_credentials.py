"""Tests that masked credentials change no gate decision, and that commands which act on a record get them back."""

import json
from pathlib import Path

import pytest

from tests.support.gate.life_model import FAST, MESH, SLOW
from tests.support.gate.real_repository import blocking_codes, commit_and_push, gate_decision, imported_run, start_repository
from tests.support.run.in_process_cli import command

CREDENTIALS = "vars: {db_password: made-up-default, lease_token: strict}\n"
PROBE = """indicators:
  welcome: {probe: {http: {url: "http://${member.host}:${member.port.client}/health?token=made-up-url"}, need: any}}
"""


def edit(file, old, new):
    text = Path(file).read_text()
    assert old in text
    Path(file).write_text(text.replace(old, new))


def commit_credentials(election=FAST):
    Path("mesh.yaml").write_text(MESH % election + CREDENTIALS)
    edit("mesh.yaml", 'body: "{}",', 'body: "{}", headers: {Authorization: Bearer made-up-header},')
    edit("chaos-scenarios.yaml", "indicators:\n  ", PROBE + "  ")
    edit("chaos-scenarios.yaml", "indicators: [one-leader]", "indicators: [one-leader, welcome]")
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


def test_a_masked_setting_of_another_commit_is_noticed(tmp_path, monkeypatch):
    """A mask does not hide that a run used other settings."""
    start_repository(tmp_path, monkeypatch)
    build = commit_credentials()
    edit("mesh.yaml", "lease_token: strict", "lease_token: lenient")
    commit_and_push()
    imported_run(commit=build)
    assert blocking_codes(build) == {"a": "other-subject"}


def test_a_changed_probe_blocks_without_quoting_its_credential(tmp_path, monkeypatch):
    """The decision reports the change, but not the value."""
    start_repository(tmp_path, monkeypatch)
    commit_credentials()
    edit("chaos-scenarios.yaml", "/health?token=made-up-url", "/health?serializable=true&token=made-up-other")
    imported_run()
    decision = gate_decision()
    assert (decision["open"], "made-up" in str(decision)) == (False, False)


def test_shrink_needs_a_masked_variable_again(tmp_path, monkeypatch):
    """The record lacks the value, so the user must pass it."""
    start_repository(tmp_path, monkeypatch)
    commit_credentials(SLOW)
    run = imported_run("--var", "db_password=made-up-option") + "/runs/a/001"
    rejected = command("shrink", run, "--out", "smaller")
    assert (rejected.code, "--var db_password=" in rejected.err) == (2, True)
    command("shrink", run, "--out", "smaller", "--var", "db_password=made-up-option", "--runs", "1")
    assert "token=made-up-url" in next(Path("smaller").glob("*.yaml")).read_text()
