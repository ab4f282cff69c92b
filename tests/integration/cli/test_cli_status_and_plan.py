"""Regression tests for `env status`, `plan` and `--wait`, which users consult before and after a run."""

import os
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.environments.network.isolated.client import require_network_support
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import OPEN_RUN, EnvironmentState, save_state, take_lease
from meshkit_chaos.run.execute import choose_results_directory
from meshkit_chaos.scenario.environment.model import NetworkSettings
from meshkit_chaos.scenario.loading import load_environment
from tests.support.cli.file_mesh import ENVIRONMENT, SCENARIOS
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.listening_lab import LISTENERS, kill_one_scenario

LAB = "listeners"


@pytest.fixture
def registered(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Register an environment without running members, and return the scenario file."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    file = write_scenario_files(tmp_path / "docs", kill_one_scenario(), environment=LISTENERS)
    described = load_environment((file.parent / "lab.yaml").read_bytes(), path="lab.yaml").value
    assert described is not None
    state = EnvironmentState(
        id=LAB,
        marker="01M84SZAJNY0QXHDBSC6C21A87",
        owner=os.getuid(),
        boot=boot_id(),
        data=str(tmp_path),
        description=described,
        members=(),
    )
    save_state(environment_folder(LAB), state)
    return file


def test_a_crashed_run_shows_in_the_status(registered: Path) -> None:
    """An open run without a lease holder has crashed, so status exits with code 3 and suggests ``recover``."""
    (environment_folder(LAB) / OPEN_RUN).write_text("somewhere", encoding="utf-8")
    crashed = command("env", "status")
    assert crashed.code == 3
    assert f"meshkit-chaos recover {LAB}" in crashed.out
    held = take_lease(environment_folder(LAB), holder="a run")
    try:
        assert command("env", "status").code == 0
    finally:
        os.close(held)


def test_one_unreadable_environment_does_not_hide_the_others(registered: Path, golden) -> None:
    """An unreadable environment is reported alongside the readable ones."""
    damaged = environment_folder("damaged")
    damaged.mkdir()
    (damaged / "environment.json").write_text("{", encoding="utf-8")
    (damaged / "environment.json").chmod(0o600)
    ended = command("env", "status", "--format", "json")
    assert ended.code == 3
    assert [status["id"] for status in ended.data] == ["damaged", LAB]
    assert ended.data[0]["dirty"][0] == golden


def test_status_of_unknown_environment_lists_known_ones(registered: Path) -> None:
    """An unknown id is a usage error that lists the known ids."""
    ended = command("env", "status", "lister")
    assert ended.code == 4
    assert LAB in ended.err


def test_plan_accepts_id_of_persistent_environment(registered: Path) -> None:
    """``plan --env`` takes an id as ``run --env`` does."""
    ended = command("plan", "--file", registered, "--env", LAB)
    assert ended.code == 0, ended
    assert LAB in ended.out


def test_wait_option_reports_the_wait_once(registered: Path) -> None:
    """``--wait`` prints once what it is waiting for, and for how long."""
    held = take_lease(environment_folder(LAB), holder="run 01J of jo")
    try:
        ended = command("run", "--file", registered, "--env", LAB, "--wait", "300ms")
    finally:
        os.close(held)
    assert ended.err.count("waiting for up to 300ms") == 1
    assert ended.code == 2


def test_plan_for_attached_environment_deploys_nothing(tmp_path: Path) -> None:
    """The plan for an attached environment says that it uses the running system."""
    (tmp_path / "env.yaml").write_text(ENVIRONMENT.format(start="", observe="", ready="up", more=""), encoding="utf-8")
    (tmp_path / "chaos-scenarios.yaml").write_text(SCENARIOS, encoding="utf-8")
    ended = command("plan", "--file", tmp_path / "chaos-scenarios.yaml")
    assert ended.code == 0, ended
    assert "  attach      to the running system; nothing is deployed\n" in ended.out
    assert "until ready" not in ended.out


def test_plan_reports_missing_netem_support(tmp_path: Path) -> None:
    """Many kernels lack netem. A run would then be rejected, and the plan says so."""
    file = write_scenario_files(tmp_path, kill_one_scenario(), environment=LISTENERS + "network: {backend: netem}\n")
    try:
        require_network_support(NetworkSettings(backend="netem"))
        lacking = ""
    except CannotRun as error:
        lacking = error.message
    ended = command("plan", "--file", file)
    assert ended.code == (2 if lacking else 0), ended
    assert lacking in ended.out


@pytest.mark.parametrize("fault", ["cpu-pressure, with: {share: 5%}", "memory-pressure, with: {left: 1mb}"])
def test_plan_reports_unsupported_pressure_faults(tmp_path: Path, fault: str) -> None:
    """The plan names each fault that this machine cannot inject, with the reason for which a run would reject it."""
    text = kill_one_scenario().replace("fault: kill", f"fault: {fault}")
    file = write_scenario_files(tmp_path, text, environment=LISTENERS)
    reason = condition_unavailable_reason("limit-cpu" if "cpu" in fault else "limit-memory")
    ended = command("plan", "--file", file)
    assert ended.code == (2 if reason else 0), ended
    assert reason in ended.out
    assert (fault.partition(",")[0] + " is not possible" in ended.out) == bool(reason)


def test_simultaneous_runs_get_separate_directories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Runs that start in the same second without --out get different results directories."""
    monkeypatch.chdir(tmp_path)
    assert len({choose_results_directory(None) for _ in range(5)}) == 5
