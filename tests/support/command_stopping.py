"""Helpers that send SIGSTOP to a command and to the process of its current run."""

import contextlib
import os
import signal
from pathlib import Path


def find_runner_pids(command: int) -> list[int]:
    """Return the children that a command has forked for runs, identified by having the same command line."""
    own, found = Path(f"/proc/{command}/cmdline").read_bytes(), []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            parent = int((process / "stat").read_text().rpartition(")")[2].split()[1])
            if parent == command and (process / "cmdline").read_bytes() == own:
                found.append(int(process.name))
    return found


def stop_command(command: int) -> None:
    os.kill(command, signal.SIGSTOP)
    for runner in find_runner_pids(command):
        with contextlib.suppress(ProcessLookupError):
            os.kill(runner, signal.SIGSTOP)
