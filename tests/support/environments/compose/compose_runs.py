"""Starts commands on containers, waits for their events, and kills and recovers their runs."""

import contextlib
import math
import os
import re
import signal
import time
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.environments.commands.processes import read_process_stat
from tests.support.command_stopping import stop_command
from tests.support.environments.forked_command import ForkedCommand
from tests.support.environments.polling import eventually
from tests.support.lab.lab_runs import LabRun, Sandbox


@dataclass
class ForkingSandbox(Sandbox):
    """A sandbox whose commands are forks of the test. Of their processes, ``alive`` sees only the watchdogs and programs."""

    commands: list[ForkedCommand] = field(default_factory=list)

    def start(self, *arguments: str, scenario: str = "", out: Path | None = None, cwd: Path | None = None) -> LabRun:
        errors, output = (self.folder / f"{name}-{len(self.commands)}" for name in ("stderr", "stdout"))
        command = ForkedCommand(arguments, cwd=cwd or self.folder, env=self.variables(), stdout=output, stderr=errors)
        self.commands.append(command)
        return LabRun(self, command, out or self.folder / "out", scenario, errors, output)

    def wait_for_watchdog(self, *, attempts: float = math.inf) -> None:
        """Wait until the watchdog exits, or kill it after that many more failed attempts. Each can take half a minute."""
        watchdogs, last = [process.pid for process in self.alive()], self.failed_attempts() + attempts

        def is_done() -> bool:
            running = any((stat := read_process_stat(pid)) and stat[0] != "Z" for pid in watchdogs)
            return not running or self.failed_attempts() >= last

        eventually(is_done, within=300, what=self.left)
        super().sweep()

    def failed_attempts(self) -> int:
        """Return how often the watchdog has tried to restore the environment."""
        notes = "".join(file.read_text() for file in self.state.glob("environments/*/quarantine.json"))
        return int(found[1].replace("once", "1")) if (found := re.search(r"has tried (\w+)", notes)) else 0

    def sweep(self) -> None:
        for command in self.commands:
            command.kill()
            command.wait()
        super().sweep()


def wait_for_event(run: LabRun, kind: type, number: int = 1) -> None:
    """Wait for the n-th event of a type for as long as the run lasts, since containers are slow on a busy machine."""
    while sum(isinstance(entry.event, kind) for entry in run.entries()) < number:
        assert run.process.poll() is None, run.said()
        time.sleep(0.05)


def run_recover(run: LabRun) -> tuple[int, str]:
    """Run ``recover`` and return its exit code and combined output."""
    code, printed, stderr = run.corner.command("recover", str(run.out), within=180)
    return code, printed + stderr


def kill_together(*pids: int) -> None:
    """Stop and then kill all the processes, so that none notices the death of another."""
    for act in (stop_command, lambda pid: os.kill(pid, signal.SIGKILL)):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError, FileNotFoundError):
                act(pid)
