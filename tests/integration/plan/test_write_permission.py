"""Tests of which workloads and checks need ``--allow-writes`` or ``--allow-load``."""

import json
from pathlib import Path

import pytest

from meshkit_chaos import api
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.gate.decision.strictness import find_relaxations
from meshkit_chaos.plan.permissions import find_writers
from meshkit_chaos.scenario.input_files import load_scenarios_and_environment
from tests.support.run.in_process_cli import command

CHECKS = [
    {"http": {"url": "http://${member.host}:${member.port.main}/"}},
    {"tcp": {"address": "${member.host}:${member.port.main}", "send": "SET a 1", "expect": "OK"}},
    {"command": ["true"]},
]


def write_project(folder: Path, check: dict, writing: str) -> Path:
    """Write files for an attached system, in which only the check at the place ``writing`` declares that it writes."""
    at = {place: check | {"writes": place == writing} for place in ("probe", "unused", "prerequisite", "role", "ready")}
    environment = {
        "version": 1,
        "name": "store",
        "kind": "attached",
        "members": ["a"],
        "host": "127.0.0.1",
        "ports": {"main": 1},
        "levers": {"kill": {"do": ["true"], "undo_with": "start"}, "start": {"do": ["true"]}},
        "observe": {"up": {"command": ["true"]}},
        "ready": at["ready"],
        "roles": {"leader": at["role"]},
    }
    scenario = {
        "id": "trial",
        "title": "A trial",
        "owner": "team",
        "prerequisites": [{"name": "set-up", "check": at["prerequisite"]}],
        "steady_state": {"for": "2s", "indicators": ["up"]},
        "steps": [{"fault": "kill", "target": {"role": "leader"}, "hold": "5s"}],
        "objectives": [{"recover": "up", "within": "5s"}],
    }
    indicators = {"up": {"probe": at["probe"]}, "other": {"probe": at["unused"]}}
    (folder / "store.yaml").write_text(json.dumps(environment))
    file = folder / "chaos-scenarios.yaml"
    file.write_text(json.dumps({"version": 1, "environment": "store.yaml", "indicators": indicators, "scenarios": [scenario]}))
    return file


@pytest.mark.parametrize("check", CHECKS)
@pytest.mark.parametrize(("place", "count"), [("probe", 1), ("prerequisite", 1), ("role", 1), ("ready", 1), ("unused", 0)])
def test_every_check_that_a_run_sends_can_declare_writes(tmp_path: Path, check: dict, place: str, count: int) -> None:
    """The probe of an indicator that no selected scenario uses needs no permission."""
    file, environment, _ = load_scenarios_and_environment(write_project(tmp_path, check, place), None)
    assert len(find_writers(file.scenarios, environment)) == count


@pytest.mark.parametrize(("method", "count"), [("PUT", 1), ("DELETE", 1), ("POST", 0)])
def test_a_probe_writes_by_its_method(tmp_path: Path, method: str, count: int) -> None:
    """Only POST needs the declaration."""
    check = {"http": CHECKS[0]["http"] | {"method": method}}
    file, environment, _ = load_scenarios_and_environment(write_project(tmp_path, check, "unused"), None)
    assert len(find_writers(file.scenarios, environment)) == count


def test_a_writing_probe_is_rejected_on_a_running_system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No run starts."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    with pytest.raises(CannotRun) as raised:
        api.run(file=write_project(tmp_path, CHECKS[2], "probe"), allow_commands=True, out=tmp_path / "out")
    assert ("--allow-writes" in raised.value.hint, (tmp_path / "out").exists()) == (True, False)


def test_declaring_that_a_probe_writes_relaxes_nothing(tmp_path: Path) -> None:
    """The gate must not block the commit that adds the key."""
    old, new = (load_scenarios_and_environment(write_project(tmp_path, CHECKS[0], one), None)[0] for one in ("", "probe"))
    assert find_relaxations(old.scenarios[0], new.scenarios[0]) == ()


@pytest.mark.parametrize(
    ("loads", "option"),
    [
        ([CHECKS[0]], None),
        ([{"http": CHECKS[0]["http"] | {"method": "HEAD"}, "rate": 50}, {"grpc": {"address": "a:1"}, "rate": 50}], None),
        ([{"http": CHECKS[0]["http"] | {"method": "POST"}}], "--allow-writes"),
        ([CHECKS[1]], "--allow-writes"),
        ([CHECKS[0] | {"rate": 101}], "--allow-load"),
        ([CHECKS[0] | {"rate": 60}] * 2, "--allow-load"),
    ],
)
def test_a_load_needs_permission_to_write_or_to_be_heavy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, loads: list[dict], option: str | None
) -> None:
    """The rates of a scenario's loads add up. ``plan`` names the option, and without it no run starts."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    file = write_project(tmp_path, CHECKS[0], "")
    text = json.loads(file.read_text())
    text["workloads"] = {f"load-{number}": {"model": "requests"} | load for number, load in enumerate(loads)}
    text["scenarios"][0]["objectives"] += [{"serve": name} for name in text["workloads"]]
    file.write_text(json.dumps(text))
    notes = command("plan", "--file", file, "--format", "json").data["notes"]
    assert [note.split()[0] for note in notes if note.startswith(("--allow-writes", "--allow-load"))] == [option] * bool(option)
    if option:
        other = {"--allow-load": "--allow-writes", "--allow-writes": "--allow-load"}[option]
        result = command("run", "--file", file, "--allow-commands", other, "--out", tmp_path / "out")
        assert (result.code, option in result.err, (tmp_path / "out").exists()) == (2, True, False)
