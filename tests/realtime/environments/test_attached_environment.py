"""Tests for attached environments: operator commands inject faults, which are undone even if the runner dies."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.cli import app
from meshkit_chaos.environments.kinds.attached.environment import AttachedEnvironment
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.faults import Kill, MemberState, Pause, Resume, Start
from meshkit_chaos.run.engine.restarts import detect_start
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from tests.support.command_stopping import stop_command
from tests.support.environments.attached_mesh import Mesh, wait_for
from tests.support.environments.attached_runs import attach_mesh, read_run_record, run, run_and_close, start


@pytest.fixture
def mesh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Mesh]:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_COMMANDS", raising=False)
    running = Mesh(tmp_path / "mesh", "staging-mesh")
    try:
        yield running
    finally:
        running.end()


def test_observation_reports_actual_member_state(mesh: Mesh) -> None:
    """Observation reflects the real state of the processes, even when no action caused that state."""

    async def look(environment: AttachedEnvironment) -> tuple[dict[str, MemberState], ...]:
        first = await environment.observe()
        os.kill(mesh.pid("node-1"), signal.SIGSTOP)
        mesh.end_member("node-2")
        return first, await environment.observe()

    before, after = run_and_close(attach_mesh(mesh), look)
    assert {name: (state.up, state.paused) for name, state in before.items()} == dict.fromkeys(mesh.ports, (True, False))
    assert (after["node-1"].up, after["node-1"].paused) == (True, True)
    assert after["node-2"] == MemberState(up=False, paused=False)
    assert after["node-3"] == before["node-3"]


def test_actions_take_effect_and_are_idempotent(mesh: Mesh) -> None:
    """Repeating an action changes nothing. In particular, starting a running member starts no second process."""

    async def pull(environment: AttachedEnvironment) -> list[dict[str, str]]:
        seen = []
        for call in (Pause("node-1"), Resume("node-1"), Kill("node-2"), Start("node-2")):
            await environment.pull(call)
            await environment.pull(call)
            seen.append(mesh.states)
        return seen

    paused, resumed, killed, started = run_and_close(attach_mesh(mesh), pull)
    up = dict.fromkeys(mesh.ports, "up")
    assert paused == {**up, "node-1": "paused"}
    assert killed == {**up, "node-2": "down"}
    assert resumed == started == up
    assert mesh.acts.count("start node-2") == 1
    assert mesh.acts.count("resume node-1") == 1


def test_start_time_is_when_the_member_begins_running(mesh: Mesh) -> None:
    """A start action returns once the member is ready, but the recorded time is when it was first seen running."""
    warming = mesh.folder / "warming"

    async def start(environment: AttachedEnvironment) -> tuple[int | None, int]:
        await environment.pull(Kill("node-2"))
        warming.touch()
        async with detect_start(environment, SystemClock(), (Start("node-2"),)) as running:
            starting = asyncio.create_task(environment.pull(Start("node-2")))
            while environment.running_since("node-2") is None:  # noqa: ASYNC110  # waits for another process
                await asyncio.sleep(0.02)
            assert not starting.done(), "it is not ready yet"
            warmed = SystemClock().monotonic_ns()
            warming.unlink()
            await starting
        return running.since, warmed

    since, warmed = run_and_close(attach_mesh(mesh), start)
    assert since is not None
    assert since <= warmed


def test_hung_action_is_killed_with_its_process_group(mesh: Mesh, golden) -> None:
    """On timeout, the action's command and all its children are killed, and the error quotes its last output."""
    mesh.write_environment(lambda text: text.replace("lever_timeout: 3s", "lever_timeout: 2s"))
    environment = attach_mesh(mesh)
    mesh.make("hangs")
    with pytest.raises(EnvironmentProblem) as raised:
        run_and_close(environment, lambda it: it.pull(Pause("node-1")))
    assert str(raised.value) == golden
    left = subprocess.run(["ps", "-ewwo", "args"], capture_output=True, text=True, check=True).stdout
    assert str(mesh.folder) not in left.replace(str(mesh.folder / "member.py"), "")


def test_failed_action_reports_exit_code_and_output(mesh: Mesh) -> None:
    """The error for a failed command contains its exit code and its last output."""
    mesh.make("breaks-pause")
    with pytest.raises(EnvironmentProblem, match=r"action pause of node-1 .* exited with code 3; last output: no such thing"):
        run_and_close(attach_mesh(mesh), lambda it: it.pull(Pause("node-1")))


def test_failed_observation_raises_an_error(mesh: Mesh, golden) -> None:
    """A failed observation is never reported as a member that is down, or a fault would seem to have taken effect."""
    mesh.make("blind")
    with pytest.raises(EnvironmentProblem) as raised:
        run_and_close(attach_mesh(mesh), lambda it: it.observe())
    assert str(raised.value) == golden


def test_environment_commands_need_permission(
    mesh: Mesh, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without permission, the run lists every command, runs none and exits with code 2.

    Registration stores the permission, which lasts until the environment file changes.
    """
    assert run(mesh, tmp_path / "out") == 2
    stderr = capsys.readouterr().err
    assert "environment staging-mesh, action pause: " in stderr
    assert '"lever.py", "pause", "${member.name}"' in stderr
    assert "--allow-commands" in stderr
    assert not (mesh.folder / "acts").exists()
    assert not (tmp_path / "out").exists()
    assert open_environment(environment_folder(mesh.name)) is None
    monkeypatch.setenv("MESHKIT_CHAOS_ALLOW_COMMANDS", "1")
    assert app.run(["env", "up", str(mesh.folder / "mesh.yaml")]) == 0
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_COMMANDS")
    attach_environment(
        load_environment_file(mesh.folder / "mesh.yaml"), {}, environment_id=mesh.name, allow_commands=False, wait=Duration(0)
    )
    mesh.write_environment(lambda text: text.replace("lever_timeout: 3s", "lever_timeout: 4s"))
    with pytest.raises(CannotRun, match="that you have not allowed to run"):
        attach_environment(
            load_environment_file(mesh.folder / "mesh.yaml"),
            {},
            environment_id=mesh.name,
            allow_commands=False,
            wait=Duration(0),
        )


def test_scenario_commands_need_separate_permission(
    mesh: Mesh, tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """Registering an environment allows its own commands, but not the commands of the scenarios that run on it."""
    attach_mesh(mesh)
    probe = f"  by-command: {{probe: {{command: [touch, {tmp_path / 'touched'}], every: 1s}}}}\n"
    mesh.write_scenario(
        "pause",
        "700ms",
        lambda text: text.replace("defaults:", probe + "defaults:").replace("verify: [all-alive]", "verify: [by-command]"),
    )
    assert run(mesh, tmp_path / "out", "--env", mesh.name) == 2
    stderr = capsys.readouterr().err
    assert stderr == golden
    assert "lever" not in stderr
    assert not (tmp_path / "touched").exists()


def test_missing_program_is_reported_before_registration(mesh: Mesh, capsys: pytest.CaptureFixture[str], golden) -> None:
    """A missing program makes the registration fail, and ``doctor`` reports a program that disappears later."""
    mesh.write_environment(lambda text: text.replace(f"pause: {{do: [{sys.executable}", "pause: {do: [./no-such-tool"))
    assert app.run(["env", "up", str(mesh.folder / "mesh.yaml"), "--allow-commands"]) == 2
    assert capsys.readouterr().err == golden
    tool = mesh.folder / "no-such-tool"
    tool.symlink_to(sys.executable)
    assert app.run(["env", "up", str(mesh.folder / "mesh.yaml"), "--allow-commands"]) == 0
    assert capsys.readouterr().out == golden
    assert app.run(["doctor"]) == 0
    tool.unlink()
    assert app.run(["doctor"]) == 2
    assert "no-such-tool" in capsys.readouterr().out


@pytest.mark.parametrize("fault", ["pause", "kill"])
def test_complete_run_passes_on_attached_mesh(mesh: Mesh, tmp_path: Path, fault: str) -> None:
    """The fault takes effect, the mesh recovers, the verdict is pass, and every member is up afterwards."""
    mesh.write_scenario(fault, "1200ms")
    before = {name: mesh.pid(name) for name in ("node-1", "node-3")}
    assert run(mesh, tmp_path / "out", "--allow-commands") == 0
    assert mesh.states == dict.fromkeys(mesh.ports, "up")
    assert {name: mesh.pid(name) for name in before} == before
    record = read_run_record(tmp_path / "out")
    assert record.started is not None
    assert not record.started.deployed
    assert [event.bit for _, event in record.of(ev.EffectObserved)] == [True]
    assert [event.clean for _, event in record.of(ev.EnvironmentVerified)] == [True]
    assert app.run(["env", "down", mesh.name]) == 0
    assert mesh.states == dict.fromkeys(mesh.ports, "up")


def test_restart_without_identity_check_is_rejected(mesh: Mesh, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Without ``observe.identity`` a restart cannot be verified, so planning fails before any action runs."""
    mesh.write_environment(lambda text: "\n".join(line for line in text.splitlines() if "identity:" not in line))
    mesh.write_scenario("restart", "1s", lambda text: text.replace(", hold: 1s", ""))
    assert run(mesh, tmp_path / "out", "--allow-commands") == 2
    assert "observe.identity" in capsys.readouterr().err
    assert mesh.acts == []


def test_action_without_effect_makes_the_run_invalid(mesh: Mesh, tmp_path: Path) -> None:
    """If a command exits with code 0 but does nothing, observation shows that the fault did not take effect."""
    mesh.write_environment(lambda text: text.replace("lever_timeout: 3s", "lever_timeout: 2s"))
    mesh.make("lies")
    assert run(mesh, tmp_path / "out", "--allow-commands") == 2
    verdict = judge(read_run_record(tmp_path / "out"))
    assert verdict.verdict == "invalid"
    assert any("did not take effect" in finding.sentence for finding in verdict.findings)


def test_failed_undo_leaves_environment_dirty_until_recovered(
    mesh: Mesh, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The run exits with code 3, the next run is rejected with a hint, and ``recover`` works once the undo does."""
    mesh.write_scenario("pause", "300ms", lambda text: text.replace("within: 10s", "within: 2s"))
    mesh.make("breaks-resume")
    assert run(mesh, tmp_path / "out", "--allow-commands") == 3
    assert mesh.state("node-2") == "paused"
    assert run(mesh, tmp_path / "again", "--allow-commands") == 3
    assert f"recover {mesh.name}" in capsys.readouterr().err
    assert app.run(["env", "down", mesh.name]) == 3
    mesh.cure("breaks-resume")
    assert app.run(["recover", mesh.name]) == 0
    assert mesh.states == dict.fromkeys(mesh.ports, "up")
    mesh.write_scenario("pause", "1200ms")  # long enough to always be observed: a pass needs evidence
    assert run(mesh, tmp_path / "then") == 0


def test_watchdog_reverts_when_runner_is_killed(mesh: Mesh, tmp_path: Path) -> None:
    """If the runner gets SIGKILL while a member is paused, the watchdog resumes the member and the run does not pass."""
    mesh.write_scenario("pause", "60s")
    process = start(mesh, tmp_path / "out")
    wait_for(lambda: mesh.state("node-2") == "paused", what="node-2 is paused")
    process.kill()
    process.wait()
    wait_for(lambda: mesh.state("node-2") == "up", what="node-2 runs again", within=60)
    record = wait_for_final_record(tmp_path / "out")
    assert [event.writer for _, event in record.of(ev.WriterChanged)] == ["watchdog"]
    assert [event.clean for _, event in record.of(ev.EnvironmentVerified)] == [True]
    assert judge(record).verdict != "pass"
    wait_for(lambda: app.run(["env", "status"]) == 0, what="nothing is open any more", within=60)


FREEZE_ACTION = """named_levers:
  frozen:
    do: [%(python)s, -I, -S, lever.py, pause, "${member.name}", "${member.port.http}"]
    undo: [%(python)s, -I, -S, lever.py, resume, "${member.name}", "${member.port.http}"]
    check: {command: [sh, -c, 'test "$(sh look.sh paused $0)" = "yes"', "${member.name}"]}
    within: 5s
"""


def write_custom_action_scenario(mesh: Mesh, hold: str) -> None:
    """Add a custom action that freezes a member, and write a scenario that uses it."""
    mesh.write_environment(lambda text: text + FREEZE_ACTION % {"python": sys.executable})
    mesh.write_scenario("lever", hold, lambda text: text.replace("target: {names", "with: {name: frozen}, target: {names"))


def test_custom_action_is_applied_and_undone(mesh: Mesh, tmp_path: Path) -> None:
    """In a complete run, a custom action freezes a member, the member recovers, and the mesh ends as it began."""
    write_custom_action_scenario(mesh, "2500ms")
    assert run(mesh, tmp_path / "out", "--allow-commands") == 0
    assert mesh.acts == ["pause node-2", "resume node-2"]
    assert mesh.states == dict.fromkeys(mesh.ports, "up")


def test_watchdog_reverts_custom_action(mesh: Mesh, tmp_path: Path) -> None:
    """If the runner gets SIGKILL while a custom action is active, the watchdog runs the environment's undo command."""
    write_custom_action_scenario(mesh, "60s")
    process = start(mesh, tmp_path / "out")
    wait_for(lambda: mesh.state("node-2") == "paused", what="node-2 is frozen")
    process.kill()
    process.wait()
    wait_for(lambda: mesh.state("node-2") == "up", what="node-2 runs again", within=60)
    record = wait_for_final_record(tmp_path / "out")
    assert [event.clean for _, event in record.of(ev.EnvironmentVerified)] == [True]


def wait_for_final_record(out: Path) -> Record:
    """Wait until the run has verified its environment, and return its record."""
    wait_for(lambda: read_run_record(out).last(ev.EnvironmentVerified), what="the environment was verified", within=60)
    return read_run_record(out)


def test_running_action_is_killed_before_rollback(mesh: Mesh, tmp_path: Path) -> None:
    """A pause command that is still running when the runner is killed does not take effect after the rollback."""
    mesh.write_scenario("pause", "60s")
    mesh.make("slow", "1.5")
    process = start(mesh, tmp_path / "out")
    wait_for((mesh.folder / "begun").exists, what="the lever has begun")
    process.kill()
    process.wait()
    wait_for_final_record(tmp_path / "out")
    time.sleep(1.6)  # wait out the action's delay: an absence cannot be polled for
    assert mesh.states == dict.fromkeys(mesh.ports, "up")


def test_recover_reverts_when_runner_and_watchdog_are_dead(
    mesh: Mesh, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The member stays paused and the next run is rejected. ``recover`` resumes it without needing permission again."""
    mesh.write_scenario("pause", "60s")
    process = start(mesh, tmp_path / "out")
    wait_for(lambda: mesh.state("node-2") == "paused", what="node-2 is paused")
    watchdog = read_run_record(tmp_path / "out").first(ev.WatchdogStarted)
    assert watchdog is not None
    stop_command(process.pid)  # so that it cannot roll back when it sees its watchdog die
    os.kill(watchdog[1].pid, signal.SIGKILL)
    process.kill()
    process.wait()
    assert mesh.state("node-2") == "paused"
    assert run(mesh, tmp_path / "again", "--allow-commands", "--wait", "5s") == 3
    assert app.run(["recover", mesh.name, "--format", "json"]) == 0
    assert json.loads(capsys.readouterr().out)[0]["left"] == []
    assert mesh.states == dict.fromkeys(mesh.ports, "up")
