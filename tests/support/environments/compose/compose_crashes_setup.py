"""Builders, fixtures and sample values for ``test_compose_crashes.py`` and the tests that build on it."""

import contextlib
import os
import signal

from tests.support.command_stopping import stop_command
from tests.support.lab.lab_runs import LabRun, let_pass


def wait_for_event(run: LabRun, kind: type, number: int = 1) -> None:
    """Wait for the n-th event of a type for as long as the run lasts, since containers are slow on a busy machine."""
    while sum(isinstance(entry.event, kind) for entry in run.entries()) < number:
        assert run.process.poll() is None, run.said()
        let_pass(0.03)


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
