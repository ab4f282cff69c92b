"""Tests for the watchdog: races in which it could miss something, its deadlines, and the runner's heartbeat."""

import json
import os
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.commands.processes import pidfd_open
from meshkit_chaos.faults import Resume
from meshkit_chaos.run.rollback.watchdog import HeartbeatMonitor, _watch_runner, earliest_deadline
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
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


def test_member_between_fork_and_exec_is_found(corner: Sandbox) -> None:
    """Such a member has no marker yet, but it holds the journal's lock until exec, so the watchdog waits for it."""
    gate, folder = corner.folder / "gate", corner.folder / "out" / "runs" / "leader-paused" / "001"
    os.mkfifo(gate)
    file = corner.folder / "chaos-scenarios.yaml"
    process = subprocess.Popen(
        [sys.executable, "-P", "-c", RUNNER_THAT_FORKS, str(folder), str(file), str(gate)],
        env=corner.variables(),
        start_new_session=True,
    )
    nowhere = corner.folder / "nothing"
    nowhere.touch()
    run = LabRun(corner, process, corner.folder / "out", "leader-paused", nowhere, nowhere)
    run.in_phase("deploy")
    run.strike()
    run.ended()
    let_pass(0.3)
    assert any(seen.is_watchdog for seen in corner.alive()), "the watchdog waits for what is between fork and exec"
    gate.write_text("go on")
    corner.gone(what="member between fork and exec")
    assert_undone(run)


def test_watchdog_survives_a_process_group_kill(corner: Sandbox) -> None:
    """CI kills the whole process group, but the watchdog has its own session and still rolls back."""
    run = corner.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    os.killpg(run.process.pid, signal.SIGKILL)
    run.ended()
    corner.gone(what="process group killed")
    assert_undone(run)


@pytest.mark.parametrize(
    "number",
    [signal.SIGINT, signal.SIGTERM, signal.SIGHUP],
    ids=lambda number: number.name,
)
def test_watchdog_ignores_termination_signals(corner: Sandbox, number: signal.Signals) -> None:
    """SIGINT, SIGTERM and SIGHUP do not stop the watchdog, which still rolls back when the runner dies."""
    run = corner.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    os.kill(run.watchdog, number)
    run.strike()
    run.ended()
    corner.gone(what=f"watchdog told {number.name}, runner killed")
    assert_undone(run)


def test_late_watchdog_changes_nothing(corner: Sandbox) -> None:
    """A watchdog that is resumed after ``recover`` has already rolled back finds nothing to do and exits."""
    run = corner.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    watchdog = run.watchdog
    os.kill(watchdog, signal.SIGSTOP)
    run.strike()
    run.ended()
    code, stdout, _ = corner.command("recover", str(run.out))
    assert code == 0, stdout
    lines = len(run.entries())
    os.kill(watchdog, signal.SIGCONT)
    wait_for(lambda: not corner.alive(), within=60, what=lambda: f"the watchdog goes: {corner.left()}")
    assert_undone(run)
    assert len(run.entries()) == lines


def test_runner_hung_in_a_revert_is_killed_at_its_deadline(corner: Sandbox) -> None:
    """The revert's deadline applies, rather than the fault's, which may be much later."""
    scenarios = corner.folder / "chaos-scenarios.yaml"
    scenarios.write_text(scenarios.read_text().replace("within: 8s, verify", "within: 2s, verify"))
    run = corner.run("leader-killed-long")
    held_until = run.reached(ev.FaultIntended).deadline
    run.reached(ev.FaultInjected)
    for seen in corner.members():
        os.kill(seen.pid, signal.SIGSTOP)  # without its peers, the restarted member never becomes ready
    run.strike(signal.SIGINT)
    deadline = run.reached(ev.RevertIntended).deadline
    run.hang()
    assert not run.events(ev.RevertDone)
    assert run.ended(within=60) == 2
    corner.gone(what="runner that hung while undoing")
    assert_undone(run)
    taken_over = next(entry for entry, _ in run.record().of(ev.WriterChanged))
    assert deadline <= taken_over.t < held_until


@pytest.mark.sample(1)
@pytest.mark.parametrize("standing", [False, True], ids=["deployed", "standing"])
def test_the_next_run_starts_after_a_hung_run_was_killed(corner: Sandbox, standing: bool) -> None:
    """The hung runner is killed before the rollback. The command reports that and runs the next scenario."""
    if standing:
        assert corner.command("env", "up", str(corner.folder / "etcd-lab.yaml"), "--name", "lab")[0] == 0
    run = corner.run("leader-paused", "leader-killed", *(("--env", "lab") if standing else ()))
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


def record_of(*events: ev.AnyEvent) -> Record:
    return Record(entries=tuple(ev.Entry(seq=seq, t=seq, event=event) for seq, event in enumerate(events)))


S = 10**9
DEPLOY = ev.DeployIntended(marker="m", data="", deadline=100 * S)
FAULT = ev.FaultIntended(node="a", fault="pause", members=("x",), calls=(), undo=(Resume("x"),), deadline=60 * S)
REVERT = ev.RevertIntended(node="a", members=("x",), calls=(Resume("x"),), deadline=20 * S)


@pytest.mark.sample(8)
@pytest.mark.parametrize(
    ("events", "expected"),
    [
        ((), None),
        ((DEPLOY,), 100 * S),
        ((DEPLOY, FAULT), 60 * S),
        ((DEPLOY, FAULT, REVERT), 22 * S),
        ((DEPLOY, FAULT, REVERT, ev.RevertDone(node="a")), 100 * S),
        ((DEPLOY, FAULT, REVERT, ev.RevertFailed(node="a", reason="no")), 60 * S),
        ((DEPLOY, ev.TeardownIntended(marker="m", deadline=30 * S)), 32 * S),
        ((DEPLOY, ev.TeardownIntended(marker="m", deadline=30 * S), ev.TeardownDone(left=())), None),
    ],
)
def test_earliest_pending_deadline_applies(events: tuple[ev.AnyEvent, ...], expected: int | None) -> None:
    """Every unfinished intent has a deadline. Reverts and teardowns get a little longer to report their failure."""
    assert earliest_deadline(record_of(*events)) == expected


def test_retried_revert_has_a_new_deadline() -> None:
    """A second revert intent after a failure has its own deadline."""
    failed = ev.RevertFailed(node="a", reason="no")
    again = ev.RevertIntended(node="a", members=("x",), calls=(), deadline=40 * S)
    assert earliest_deadline(record_of(FAULT, REVERT, failed, again)) == 42 * S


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


class HeartbeatPipe:
    """A runner's heartbeat pipe and its monitor, polled at times that the test chooses."""

    def __init__(self) -> None:
        self.reading, self.writing = os.pipe()
        self.signs = HeartbeatMonitor(self.reading, os.getpid())
        self.now = 0

    def missing(self, *, looks: int, every: int = S // 10) -> bool:
        """Poll ``looks`` times, ``every`` nanoseconds apart, and return whether the last poll found the heartbeat missing."""
        for _ in range(looks):
            self.now += every
            missing = self.signs.is_overdue(self.now)
        return missing

    def show_life(self) -> None:
        """Send one heartbeat."""
        os.write(self.writing, b".")

    def close(self) -> None:
        os.close(self.reading)
        os.close(self.writing)


@pytest.fixture
def pulse() -> Iterator[HeartbeatPipe]:
    made = HeartbeatPipe()
    try:
        yield made
    finally:
        made.close()


def test_heartbeat_is_missing_after_thirty_seconds(pulse: HeartbeatPipe) -> None:
    """The heartbeat counts as missing after 300 silent polls, a tenth of a second apart."""
    assert not pulse.missing(looks=300)
    assert pulse.missing(looks=2)


def test_one_heartbeat_resets_the_timer(pulse: HeartbeatPipe) -> None:
    """Each heartbeat restarts the count, however rare heartbeats are on a busy machine."""
    for _ in range(20):
        assert not pulse.missing(looks=290)
        pulse.show_life()


def test_machine_suspend_does_not_count_as_silence(pulse: HeartbeatPipe) -> None:
    """Hours between two polls, in which neither process ran, count no more than one slow poll."""
    pulse.show_life()
    assert not pulse.missing(looks=10)
    assert not pulse.missing(looks=5, every=3600 * S)
    assert not pulse.missing(looks=250)


def test_starved_watchdog_waits_longer(pulse: HeartbeatPipe) -> None:
    """If the watchdog itself runs only every five seconds, the runner may be silent for ten minutes."""
    assert not pulse.missing(looks=120, every=5 * S)


def test_closed_heartbeat_pipe_is_not_a_missing_heartbeat(pulse: HeartbeatPipe) -> None:
    """The runner closes the pipe when its loop ends and it writes the report. Only deadlines apply after that."""
    os.close(pulse.writing)
    assert not pulse.missing(looks=1000)
    pulse.writing = os.open(os.devnull, os.O_WRONLY)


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
def test_runner_stopped_outside_a_fault_is_rolled_back(corner: Sandbox, phase: str) -> None:
    """With no deadline near, the missing heartbeat is noticed within half a minute, and nothing of the mesh is left."""
    run = corner.run("leader-paused")
    run.in_phase(phase)
    run.hang()
    deadline = run.events(ev.DeployIntended)[0].deadline
    assert deadline - SystemClock().monotonic_ns() > 45 * S, "it is not the deadline that ends it"
    assert run.ended(within=60) == 2
    corner.gone(what="runner stopped outside of any fault")
    verdict = assert_undone(run)
    assert verdict.outcome == "crashed"
    assert "no heartbeat" in run.events(ev.WriterChanged)[0].reason
