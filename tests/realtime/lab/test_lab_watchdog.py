"""Tests for the watchdog process: races in which it could miss something, and runners that hang."""

import json
import os
import select
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.commands.processes import pidfd_open
from meshkit_chaos.run.rollback.watchdog import HeartbeatMonitor, _watch_runner
from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import LabRun, Sandbox, assert_undone, let_pass, wait_for

RUNNER_THAT_FORKS = """
import os, sys
from pathlib import Path
from meshkit_chaos.scenario.input_files import load_scenarios_and_environment
from meshkit_chaos.base.clock import SystemClock, boot_id, ulid
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import Journal
from meshkit_chaos.plan import make_plan
from meshkit_chaos.run.rollback.watchdog_client import Watchdog

folder, file, gate = Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3]
scenarios, described, _ = load_scenarios_and_environment(file, None)
plan = make_plan(scenarios.scenarios[0], described, capabilities_of(described), seed=1)
clock = SystemClock()
marker = ulid(clock)
journal = Journal.create(folder, clock)
journal.append(ev.RunStarted(
    schema=1, run=marker, plan=plan, tool="", python="", platform="", environment_class="", subject={}, repeat=1,
    wall_ns=clock.wall_ns(), boot=boot_id(), owner=os.getuid(), pid=os.getpid(), deployed=True,
    environment_id=described.name, environment_folder="environment"))
watchdog = Watchdog.start(folder)
journal.append(ev.WatchdogStarted(pid=watchdog.pid))
journal.append(ev.DeployIntended(marker=marker, data="", deadline=clock.monotonic_ns() + 60 * 10**9), sync=True)
if os.fork() == 0:
    os.setsid()
    open(gate).read()  # between fork and exec for as long as nobody writes to the gate
    os.execve("/bin/sleep", ["sleep", "60"], {**os.environ, MARKER_VARIABLE: marker})
journal.append(ev.PhaseEntered(phase="deploy"))
os.wait()
"""


def test_member_between_fork_and_exec_is_found(lab: Sandbox) -> None:
    """Such a member has no marker yet, but it holds the journal's lock until exec, so the watchdog waits for it."""
    gate, folder = lab.folder / "gate", lab.folder / "out" / "runs" / "leader-paused" / "001"
    os.mkfifo(gate)
    file = lab.folder / "chaos-scenarios.yaml"
    process = subprocess.Popen(
        [sys.executable, "-P", "-c", RUNNER_THAT_FORKS, str(folder), str(file), str(gate)],
        env=lab.variables(),
        start_new_session=True,
    )
    nowhere = lab.folder / "nothing"
    nowhere.touch()
    run = LabRun(lab, process, lab.folder / "out", "leader-paused", nowhere, nowhere)
    run.in_phase("deploy")
    run.strike()
    run.ended()
    let_pass(0.3)
    assert any(seen.is_watchdog for seen in lab.alive()), "the watchdog waits for what is between fork and exec"
    gate.write_text("go on")
    lab.gone(what="member between fork and exec")
    assert_undone(run)


def test_watchdog_survives_a_process_group_kill(lab: Sandbox) -> None:
    """CI kills the whole process group, but the watchdog has its own session and still rolls back."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    os.killpg(run.process.pid, signal.SIGKILL)
    run.ended()
    lab.gone(what="process group killed")
    assert_undone(run)


def test_watchdog_ignores_termination_signals(lab: Sandbox) -> None:
    """SIGINT, SIGTERM and SIGHUP do not stop the watchdog, which still rolls back when the runner dies."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        os.kill(run.watchdog, number)
    run.strike()

    run.ended()
    lab.gone(what="watchdog signalled, runner killed")
    assert_undone(run)


def test_late_watchdog_changes_nothing(lab: Sandbox) -> None:
    """A watchdog that is resumed after ``recover`` has already rolled back finds nothing to do and exits."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    watchdog = run.watchdog
    os.kill(watchdog, signal.SIGSTOP)
    run.strike()
    run.ended()
    code, stdout, _ = lab.command("recover", str(run.out))
    assert code == 0, stdout
    lines = len(run.entries())
    os.kill(watchdog, signal.SIGCONT)
    wait_for(lambda: not lab.alive(), within=60, what=lambda: f"the watchdog goes: {lab.left()}")
    assert_undone(run)
    assert len(run.entries()) == lines


def test_runner_hung_in_a_revert_is_killed_at_its_deadline(lab: Sandbox) -> None:
    """The revert's deadline applies, rather than the fault's, which may be much later."""
    scenarios = lab.folder / "chaos-scenarios.yaml"
    scenarios.write_text(scenarios.read_text().replace("within: 8s, verify", "within: 2s, verify"))
    run = lab.run("leader-killed-long")
    held_until = run.reached(ev.FaultIntended).deadline
    run.reached(ev.FaultInjected)
    for seen in lab.members():
        os.kill(seen.pid, signal.SIGSTOP)  # without its peers, the restarted member never becomes ready
    run.strike(signal.SIGINT)
    deadline = run.reached(ev.RevertIntended).deadline
    run.hang()
    assert not run.events(ev.RevertDone)
    assert run.ended(within=60) == 2
    lab.gone(what="runner that hung while undoing")
    assert_undone(run)
    taken_over = next(entry for entry, _ in run.record().of(ev.WriterChanged))
    assert deadline <= taken_over.t < held_until


@pytest.mark.sample(1)
@pytest.mark.parametrize("standing", [False, True], ids=["deployed", "standing"])
def test_the_next_run_starts_after_a_hung_run_was_killed(lab: Sandbox, standing: bool) -> None:
    """The hung runner is killed before the rollback. The command reports that and runs the next scenario."""
    if standing:
        assert lab.command("env", "up", str(lab.folder / "lab.yaml"), "--name", "lab")[0] == 0
    run = lab.run("leader-paused", "leader-killed", *(("--env", "lab") if standing else ()))
    run.reached(ev.FaultInjected)
    runner = run.hang()
    assert run.ended(within=120) == 2, run.said()
    assert not Path(f"/proc/{runner}").exists()
    assert "watchdog took over" in run.said()
    runs = json.loads((run.out / "verdict.json").read_text())["runs"]
    assert {one["scenario"]: (one["outcome"], one["environment"]) for one in runs} == {
        "leader-paused": ("crashed", "clean"),
        "leader-killed": ("completed", "clean"),
    }


S = 10**9


def test_watchdog_without_a_runner_exits_with_an_error(tmp_path: Path) -> None:
    """If neither the runner nor its journal exists, the watchdog exits by itself with a non-zero code."""
    words = [sys.executable, "-P", "-m", "meshkit_chaos.run.rollback.watchdog", str(tmp_path), "2147483646", "1", "--"]
    done = subprocess.run(words, capture_output=True, timeout=300, check=False)
    assert done.stdout == b"ready\n"
    assert done.returncode != 0


class _TailThatKillsRunner:
    """A fake journal tail that kills and reaps the runner while its deadline is being read."""

    finished = False

    def __init__(self, runner: subprocess.Popen[bytes]) -> None:
        self._runner = runner

    def read_deadline(self) -> int:
        self._runner.kill()
        self._runner.wait()
        return 0


def test_runner_that_exits_at_its_deadline_is_rolled_back() -> None:
    """The watchdog still decides to roll back, even though there is no process left to kill."""
    runner = subprocess.Popen(["/bin/sleep", "60"])
    descriptor = pidfd_open(runner.pid)
    reading, writing = os.pipe()
    try:
        signs = HeartbeatMonitor(reading, runner.pid)
        assert _watch_runner(_TailThatKillsRunner(runner), descriptor, SystemClock(), signs)  # type: ignore[arg-type]  # the fake has all that is used
    finally:
        for one in (descriptor, reading, writing):
            os.close(one)


HEARTBEAT_PROGRAM = """
import os, sys, time
for _ in range(20):
    os.write(1, b".")
    time.sleep(0.05)
time.sleep(60)
"""


class _TailWithoutDeadline:
    """A fake journal tail that has no deadline and never finishes."""

    finished = False

    def read_deadline(self) -> None:
        return None


def test_stopped_runner_is_killed_without_a_deadline() -> None:
    """A runner that sent heartbeats and was then stopped is killed once it has been silent for the limit."""
    runner = subprocess.Popen([sys.executable, "-I", "-S", "-c", HEARTBEAT_PROGRAM], stdout=subprocess.PIPE)
    assert runner.stdout is not None
    descriptor = pidfd_open(runner.pid)
    try:
        select.select([runner.stdout], [], [], 30)
        os.kill(runner.pid, signal.SIGSTOP)
        signs = HeartbeatMonitor(runner.stdout.fileno(), runner.pid, limit_ns=S // 2)
        why = _watch_runner(_TailWithoutDeadline(), descriptor, SystemClock(), signs)  # type: ignore[arg-type]  # the fake has all that is used
        assert why is not None
        assert "no heartbeat" in why
        assert runner.wait(timeout=300) == -signal.SIGKILL
    finally:
        runner.kill()
        runner.wait()
        runner.stdout.close()
        os.close(descriptor)


@pytest.mark.sample(1)
@pytest.mark.parametrize("phase", ["baseline", pytest.param("settle", marks=pytest.mark.nightly)])
def test_runner_stopped_outside_a_fault_is_rolled_back(lab: Sandbox, phase: str) -> None:
    """With no deadline near, the missing heartbeat is noticed within half a minute, and nothing of the mesh is left."""
    run = lab.run("leader-paused")
    run.in_phase(phase)
    run.hang()
    deadline = run.events(ev.DeployIntended)[0].deadline
    assert deadline - SystemClock().monotonic_ns() > 45 * S, "it is not the deadline that ends it"
    assert run.ended(within=60) == 2
    lab.gone(what="runner stopped outside of any fault")
    verdict = assert_undone(run)
    assert verdict.outcome == "crashed"
    assert "no heartbeat" in run.events(ev.WriterChanged)[0].reason
