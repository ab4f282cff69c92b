"""Nightly runs on a long-running mesh with seeded failures: one failure each for low seeds, then several at once.

A night is one run together with everything that goes wrong during it. A morning is what a person does afterwards: run
``recover`` and follow its advice.
"""

import contextlib
import os
import random
import re
import shutil
import signal
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from meshkit_chaos.cli import app
from tests.support.lab.supervised_etcd import MEMBERS, SupervisedEtcd

_RUN_TIMEOUT_S: Final = 180.0
_RECOVER_ATTEMPTS: Final = 3

_VERIFY_PHASE_ENTRY: Final = '"phase":"verify"'

TROUBLES: Final[dict[str, tuple[str, ...]]] = {
    "runner": ("killed", "terminated"),
    "watchdog": ("killed",),
    "state": ("removed",),
    "undo": ("fails", "fails fails fails", "lies", "hangs", "fails " * 60),
    "inject": ("fails", "late", "later"),
    "manager": ("brings the member back",),
    "colleague": ("stops another member", "restarts another member", "freezes another member"),
}
"""The ways in which each party can misbehave. For actions, each word describes one upcoming call."""


@dataclass(frozen=True, kw_only=True)
class NightPlan:
    """The fault, its target and everything that goes wrong in one nightly run."""

    seed: int
    fault: str
    target: str
    after: float
    troubles: dict[str, str]

    @classmethod
    def of(cls, seed: int) -> NightPlan:
        """Build the plan for a seed. The first seeds have one trouble each, and later seeds have two to five."""
        chance = random.Random(seed)  # only needs to be reproducible
        alone = [(who, how) for who, ways in TROUBLES.items() for how in ways]
        if seed < len(alone):
            troubles = dict([alone[seed]])
        else:
            who = chance.sample(sorted(TROUBLES), chance.randint(2, 5))
            troubles = {one: chance.choice(TROUBLES[one]) for one in who}
        fault = chance.choice(("kill", "stop", "pause"))
        return cls(
            seed=seed,
            fault=fault,
            target=chance.choice(MEMBERS),
            after=chance.uniform(0, 1.5),
            troubles=dict(sorted(troubles.items())),
        )

    def __str__(self) -> str:
        summary = "; ".join(f"{who}: {' '.join(how.split()[:4])}" for who, how in self.troubles.items())
        return f"night {self.seed}, {self.fault} of {self.target}; {summary}"


@dataclass(kw_only=True)
class RecoveryLog:
    """The exit code and output of each ``recover`` attempt, with the members that were really broken at that time."""

    said: list[tuple[int, str, list[str]]] = field(default_factory=list)


class Runner:
    """A ``run`` command in a forked process, which avoids the cost of starting an interpreter."""

    def __init__(self, mesh: SupervisedEtcd, file: Path, out: Path) -> None:
        self.out = out
        self._code: int | None = None
        words = ["run", "--file", str(file), "--out", str(out), "--allow-commands", "--wait", "20s"]
        self.pid = _fork_command(words, out.with_suffix(".said"))

    def journal(self) -> str:
        files = list(self.out.glob("runs/*/*/journal.jsonl"))
        return files[0].read_text(errors="replace") if files else ""

    def watchdog(self) -> int | None:
        found = re.search(r'"watchdog.started","pid":(\d+)', self.journal())
        return int(found[1]) if found else None

    def until(self, look: Callable[[], object], *, within: float) -> None:
        """Wait until ``look`` returns a true value, the run ends or ``within`` seconds have passed."""
        until = time.monotonic() + within
        while not look() and self.code(wait=False) is None and time.monotonic() < until:
            time.sleep(0.05)

    def code(self, *, wait: bool) -> int | None:
        """Return the exit code, or None while the run is in progress."""
        if self._code is None:
            pid, status = os.waitpid(self.pid, 0 if wait else os.WNOHANG)
            self._code = os.waitstatus_to_exitcode(status) if pid else None
        return self._code


def _fork_command(words: list[str], output: Path) -> int:
    pid = os.fork()
    if pid:
        return pid
    code = 70
    try:
        os.setsid()
        with output.open("w", buffering=1) as file:
            for descriptor in (1, 2):
                os.dup2(file.fileno(), descriptor)
            sys.stdout = sys.stderr = file
            code = app.run(words)
    finally:
        os._exit(code)


def run_troubled_night(night: NightPlan, mesh: SupervisedEtcd, out: Path) -> Runner:
    """Start a run, apply the night's troubles while its fault is active, and wait for the run to end."""
    undo = "resume" if night.fault == "pause" else "start"
    mesh.moods(undo, *night.troubles.get("undo", "").split())
    mesh.moods(night.fault, *night.troubles.get("inject", "").split())
    runner = Runner(mesh, mesh.write_scenario(fault=night.fault, target=night.target, hold="3s"), out)
    runner.until(lambda: "fault.intended" in runner.journal(), within=_RUN_TIMEOUT_S)
    if runner.code(wait=False) is None:
        time.sleep(night.after)  # vary the timing of the troubles
        _disturb_members(night, mesh)
        if _VERIFY_PHASE_ENTRY in runner.journal():  # a run is not responsible for changes made after its verification
            mesh.mend()
        _disturb_tool(night, runner)
    until = time.monotonic() + _RUN_TIMEOUT_S
    while runner.code(wait=False) is None:
        if time.monotonic() > until:
            os.kill(runner.pid, signal.SIGKILL)
            raise AssertionError(f"{night}: the run did not end")
        time.sleep(0.05)
    return runner


def _disturb_members(night: NightPlan, mesh: SupervisedEtcd) -> None:
    """Apply what colleagues and the process manager do to the members."""
    other = next(member for member in MEMBERS if member != night.target)
    with contextlib.suppress(Exception):  # supervisord rejects requests that do not fit the current state
        if "manager" in night.troubles:
            mesh.tell("start", night.target)
        match night.troubles.get("colleague"):
            case "stops another member":
                mesh.tell("stop", other)
            case "restarts another member":
                mesh.tell("stop", other)
                mesh.tell("start", other)
            case "freezes another member":
                mesh.tell("signal", other, "STOP")


def _disturb_tool(night: NightPlan, runner: Runner) -> None:
    """Apply the troubles that affect the tool itself: its state, watchdog and runner."""
    watchdog = runner.watchdog()
    if "state" in night.troubles:
        shutil.rmtree(os.environ["MESHKIT_CHAOS_STATE"], ignore_errors=True)
    with contextlib.suppress(ProcessLookupError):
        if "watchdog" in night.troubles and watchdog is not None:
            os.kill(watchdog, signal.SIGKILL)
        if runner.code(wait=False) is None and "runner" in night.troubles:
            os.kill(runner.pid, signal.SIGKILL if night.troubles["runner"] == "killed" else signal.SIGTERM)


def recover_after_night(night: NightPlan, runner: Runner, mesh: SupervisedEtcd) -> RecoveryLog:
    """Run ``recover`` until it succeeds, fixing the actions after each failure, and log the mesh's real state."""
    morning = RecoveryLog()
    for number in range(_RECOVER_ATTEMPTS):
        output = runner.out.with_suffix(f".morning-{number}")
        _, status = os.waitpid(_fork_command(["recover", str(runner.out), "--allow-commands", "--wait", "60s"], output), 0)
        code = os.waitstatus_to_exitcode(status)
        wrong = mesh.until_whole(within=10) if code == 0 else mesh.wrong()
        morning.said.append((code, output.read_text(), wrong))
        if code == 0:
            break
        mesh.cure()
    return morning
