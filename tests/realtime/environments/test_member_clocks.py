"""Tests for clock faults on real processes: the member gets the requested time, and the machine's after the revert."""

import asyncio
import json
import shutil
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.kinds.process.impairments import condition_unavailable_reason
from meshkit_chaos.faults import CATALOGUE, Aim, Impose, Kill, LeverCall, Lift, MovedClock, Start
from meshkit_chaos.slo import Duration
from tests.support.run.virtual_runs import parse_test_environment

pytestmark = pytest.mark.skipif(bool(condition_unavailable_reason("move-clock")), reason="libfaketime is not installed")


TIME_REPORTER = """\
import os, select, time
while True:
    with open("next", "w") as file: file.write(f"{time.time()} {time.monotonic()}")
    os.replace("next", "told")
    select.select([], [], [], 0.01)
"""
"""A program that keeps writing its current wall and monotonic time to a file."""
TIMED_WAITER = """\
#include <pthread.h>
#include <stdio.h>
#include <time.h>
static double now(void) { struct timespec t; clock_gettime(CLOCK_MONOTONIC, &t); return t.tv_sec + t.tv_nsec / 1e9; }
int main(void) {
  pthread_condattr_t by; pthread_cond_t never; pthread_mutex_t held = PTHREAD_MUTEX_INITIALIZER;
  pthread_condattr_init(&by); pthread_condattr_setclock(&by, CLOCK_MONOTONIC); pthread_cond_init(&never, &by);
  pthread_mutex_lock(&held);
  for (;;) {
    double begin = now(); struct timespec until; clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_nsec += 20000000; if (until.tv_nsec >= 1000000000) { until.tv_nsec -= 1000000000; until.tv_sec++; }
    pthread_cond_timedwait(&never, &held, &until);
    printf("%f\\n", now() - begin); fflush(stdout);
  }
}
"""
"""A program that repeatedly waits 20 ms on the monotonic clock, as .NET does, and prints each wait's length."""
MEMBERS = f"""
version: 1
name: clocks
kind: process
clock: wall
members: {{count: 2, name: "node-${{index}}"}}
command: [{sys.executable}, -I, -S, -c, {json.dumps(TIME_REPORTER)}]
"""
Work = Callable[[ProcessEnvironment], Awaitable[None]]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[Work], None]:
    """Return a function that deploys, runs ``work``, tears down and checks that no shared memory is left."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))

    def execute(work: Work, text: str = MEMBERS) -> None:
        environment = ProcessEnvironment.prepare(
            tmp_path / "environment",
            parse_test_environment(text),
            environment_id="clocks",
            marker=ulid(SystemClock()),
            overrides={},
        )

        async def whole() -> None:
            try:
                await environment.deploy()
                await work(environment)
            finally:
                assert await environment.teardown() == ()
                await environment.close()

        asyncio.run(whole())
        assert [file for file in Path("/dev/shm").iterdir() if environment.marker in file.name] == []

    return execute


def read_clock_offsets(environment: ProcessEnvironment, member: str) -> tuple[float, float]:
    """Return how many seconds the member's wall clock and monotonic clock are ahead of the machine's."""
    report = Path(next(spec for spec in environment.state.members if spec.name == member).folder) / "told"
    seen = report.stat().st_mtime_ns if report.exists() else 0
    while not report.exists() or report.stat().st_mtime_ns == seen:
        time.sleep(0.002)
    wall, monotonic = map(float, report.read_text().split())
    return wall - SystemClock().wall_ns() / 1e9, monotonic - time.monotonic()


def move_clock(seconds: float = 0.0, gains: float = 0.0, layer: str = "one") -> Impose:
    condition = MovedClock(ahead=seconds, gains=gains)
    return Impose(member="node-1", condition=condition, layer=layer, lasting=Duration(60 * 10**9))


def restore_clock(layer: str = "one") -> Lift:
    return Lift(member="node-1", condition="move-clock", layer=layer)


def near(seconds: float) -> object:
    return pytest.approx(seconds, abs=0.5)


@pytest.mark.parametrize("seconds", [3600.0, -3600.0, 0.75, 366 * 86400.0])
def test_running_process_sees_the_requested_time(run: Callable[[Work], None], seconds: float) -> None:
    """Only the target's wall clock jumps, its monotonic clock is unaffected, and the revert restores the machine's time."""

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        await environment.pull(move_clock(seconds))
        assert read_clock_offsets(environment, "node-1") == (near(seconds), near(0))
        assert read_clock_offsets(environment, "node-2") == (near(0), near(0))
        (reading,) = (await environment.observe())["node-1"].conditions.values()
        assert reading.figures["seconds ahead"] == pytest.approx(seconds, abs=0.05)
        await environment.pull(restore_clock())
        assert read_clock_offsets(environment, "node-1") == (near(0), near(0))
        after = await environment.observe()
        assert diff_fingerprints(before, after) == ()
        assert after["node-1"].identity == before["node-1"].identity

    run(work)


def test_monotonic_clock_moves_with_clock_all(run: Callable[..., None]) -> None:
    """With ``clock: all``, both clocks jump by the same amount and both are restored afterwards."""

    async def work(environment: ProcessEnvironment) -> None:
        (_, before) = read_clock_offsets(environment, "node-1")
        await environment.pull(move_clock(3600))
        wall, monotonic = read_clock_offsets(environment, "node-1")
        assert (wall, monotonic - before) == (near(3600), near(3600))
        await environment.pull(restore_clock())
        wall, monotonic = read_clock_offsets(environment, "node-1")
        assert (wall, monotonic - before) == (near(0), near(0))

    run(work, MEMBERS.replace("clock: wall", "clock: all"))


@pytest.mark.skipif(shutil.which("gcc") is None, reason="needs a C compiler")
def test_monotonic_waits_keep_their_duration(run: Callable[..., None], tmp_path: Path) -> None:
    """However the wall clock is changed, a timed wait neither returns early nor hangs."""
    program = tmp_path / "waiting"
    subprocess.run(["gcc", "-x", "c", "-", "-o", str(program), "-lpthread"], input=TIMED_WAITER.encode(), check=True)

    async def work(environment: ProcessEnvironment) -> None:
        log = Path(next(spec.log for spec in environment.state.members if spec.name == "node-1"))
        for calls in (
            (),
            (move_clock(3600),),
            (move_clock(-7200),),
            (move_clock(gains=1.0),),
            (move_clock(gains=-0.5),),
            (restore_clock(),),
        ):
            for call in calls:
                await environment.pull(call)
            assert min(read_next_values(log, 20)) >= 0.02

    run(work, MEMBERS[: MEMBERS.index("command:")] + f"command: [{program}]\n")


def read_next_values(log: Path, count: int) -> list[float]:
    """Return the numbers on the next ``count`` lines of the log, skipping the line that is being written."""
    begin = len(log.read_text(encoding="ascii").splitlines()) + 1
    while len(lines := log.read_text(encoding="ascii").splitlines()) <= begin + count:
        time.sleep(0.01)
    return [float(line) for line in lines[begin : begin + count]]


def test_clock_drifts_and_is_restored(run: Callable[[Work], None]) -> None:
    """The drift is visible in the running process, continues after a restart, and is fully removed by the revert."""

    async def work(environment: ProcessEnvironment) -> None:
        for gains in (1.0, -0.5):
            began = time.monotonic()
            await environment.pull(move_clock(gains=gains))
            done = time.monotonic()
            await asyncio.sleep(0.5)
            for calls in ((), (move_clock(gains=gains),), (Kill("node-1"), Start("node-1"))):
                for call in calls:
                    await environment.pull(call)
                least = time.monotonic() - done
                off = (read_clock_offsets(environment, "node-1"))[0]
                assert least * abs(gains) - 0.05 <= off / gains * abs(gains) <= (time.monotonic() - began) * abs(gains) + 0.05
            (reading,) = (await environment.observe())["node-1"].conditions.values()
            assert reading.figures["gains a second"] == pytest.approx(gains, abs=abs(gains) / 3)
            await environment.pull(restore_clock())
            assert (read_clock_offsets(environment, "node-1"))[0] == near(0)
            assert (await environment.observe())["node-1"].conditions == {}

    run(work)


def test_clock_shifts_add_up_and_revert_independently(run: Callable[[Work], None]) -> None:
    """Two faults on one member are reverted separately, and a killed member restarts with the same clock offset."""

    async def work(environment: ProcessEnvironment) -> None:
        steps: tuple[tuple[LeverCall, float], ...] = (
            (move_clock(100), 100),
            (move_clock(100), 100),
            (move_clock(-1000, layer="two"), -900),
            (Kill("node-1"), -900),
            (restore_clock(), -1000),
            (restore_clock(), -1000),
            (restore_clock("two"), 0),
        )
        for call, seconds in steps:
            await environment.pull(call)
            await environment.pull(Start("node-1"))
            assert (read_clock_offsets(environment, "node-1"))[0] == near(seconds), call

    run(work)


@pytest.mark.parametrize(
    ("kind", "parameters"),
    [
        ("clock-jump", {"by": "100ms"}),
        ("clock-jump", {"by": "366d", "direction": "back"}),
        ("clock-skew", {"drift": "1%"}),
        ("clock-skew", {"drift": "100%", "off": "5s"}),
        ("clock-skew", {"drift": "99%", "direction": "slow"}),
        ("clock-skew", {"off": "1h", "direction": "slow"}),
    ],
)
def test_clock_faults_take_effect_at_extreme_parameters(
    run: Callable[[Work], None], kind: str, parameters: dict[str, str]
) -> None:
    """The effect is measured on the member: it is absent before the injection and present afterwards."""
    fault = CATALOGUE[kind]
    aim = Aim(
        node="it",
        targets=("node-1",),
        members=("node-1", "node-2"),
        parameters=fault.completed(parameters),
        lasting=Duration(1),
    )

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        assert fault.effect(aim, "node-1", before, before) is not None
        for call in fault.inject(aim):
            await environment.pull(call)
        assert fault.effect(aim, "node-1", before, await environment.observe()) is None
        for call in fault.revert(aim):
            await environment.pull(call)
        assert diff_fingerprints(before, await environment.observe()) == ()

    run(work)
