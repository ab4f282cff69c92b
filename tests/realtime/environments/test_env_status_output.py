"""Tests for the output of ``env up``, ``env status`` and ``env down`` for healthy, degraded and failed environments."""

from pathlib import Path

import pytest

from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import Quarantine, save_quarantine
from tests.support.run.in_process_cli import command

MESH = """version: 1
name: lab
kind: process
members: {count: 2, name: "node-${index}"}
ports: [client, peer]
command: [%s]
"""
ATTACHED = """version: 1
name: staging
kind: attached
members: [m-1, m-2, m-3]
host: 10.0.0.${member.index}
ports: {client: 2379}
levers:
  kill: {do: ["true"], undo_with: start}
  start: {do: ["true"]}
observe:
  up: {command: [sh, -c, "test ! -e gone-${member.name} || { echo no such object; exit 9; }"]}
"""


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_failed_deployment_leaves_no_environment(here: Path, golden) -> None:
    """After a failed ``env up``, both ``env status`` and ``env down`` agree that the environment does not exist."""
    (here / "lab.yaml").write_text(MESH % 'sh, -c, "echo broken; exit 1"', encoding="utf-8")
    failed = command("env", "up", "lab.yaml")
    assert failed.code == 2
    assert failed.err == golden
    assert "broken" in failed.err
    assert command("env", "status").out == golden
    assert command("env", "down", "lab").err == golden


def test_up_and_status_print_member_addresses(here: Path) -> None:
    """Both commands list each member's address by port, and the quarantine of an earlier deployment is dropped."""
    (here / "lab.yaml").write_text(MESH % 'sleep, "300"', encoding="utf-8")
    save_quarantine(environment_folder("lab"), Quarantine(run="", differences=("node-1 was down before the reboot",)))
    try:
        up = command("env", "up", "lab.yaml", "--format", "json")
        status = command("env", "status")
        assert status.code == 0
        for member, places in up.data["addresses"].items():
            assert list(places) == ["client", "peer"]
            assert f"  {member}  client {places['client']}  peer {places['peer']}\n" in status.out
        assert command("env", "status", "--format", "json").data[0]["addresses"] == up.data["addresses"]
    finally:
        assert command("env", "down", "lab").code == 0


def test_unobservable_member_is_reported_separately(here: Path, golden) -> None:
    """One member is shown as unknown, the others keep their real state, and the command exits with code 2."""
    (here / "staging.yaml").write_text(ATTACHED, encoding="utf-8")
    assert command("env", "up", "staging.yaml", "--allow-commands").code == 0
    (here / "gone-m-2").touch()
    status = command("env", "status", "staging")
    assert status.code == 2
    first, unseen, *addresses = status.out.splitlines()
    assert first == golden
    assert unseen.startswith("  m-2 is unknown (")
    assert unseen == golden
    assert addresses[2] == "  m-3  client 10.0.0.3:2379"


def test_status_separates_current_state_from_dirty_reason(here: Path) -> None:
    """A member that was started by hand is shown as up, but the environment is reported as dirty until it is recovered."""
    (here / "staging.yaml").write_text(ATTACHED, encoding="utf-8")
    assert command("env", "up", "staging.yaml", "--allow-commands").code == 0
    save_quarantine(environment_folder("staging"), Quarantine(run="", differences=("m-2 is down",)))
    status = command("env", "status", "staging")
    assert status.code == 3
    assert status.out.splitlines()[:2] == [
        "staging: m-1 up, m-2 up, m-3 up; DIRTY until you run `meshkit-chaos recover staging`; this was found after a run:",
        "  - m-2 is down",
    ]
