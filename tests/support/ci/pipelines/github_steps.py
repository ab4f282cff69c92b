"""Starts and cancels single steps of a shipped workflow as GitHub's runner does.

To cancel, the runner sends SIGINT to the step's entry process, SIGTERM 7.5 s later, and SIGKILL to the whole tree 2.5 s after
that.
"""

import contextlib
import os
import signal
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from meshkit_chaos.environments.commands.processes import read_process_stat
from tests.support.ci.pipelines.shipped_pipelines import parse_pipeline_yaml

INTERRUPTED_S, TERMINATED_S = 7.5, 2.5
SHELL = ("bash", "-e")


def find_step(workflow: str, job: str, command: str) -> dict[str, Any]:
    """Return the step of a workflow's job that runs this command."""
    steps: list[dict[str, Any]] = parse_pipeline_yaml(workflow)["jobs"][job]["steps"]
    return next(step for step in steps if command in step.get("run", ""))


def start_step(step: Mapping[str, Any], *, folder: Path, variables: Mapping[str, str], output: Path) -> subprocess.Popen[bytes]:
    """Start a step's script in GitHub's default shell."""
    script = folder / "step.sh"
    script.write_text(step["run"])
    with output.open("wb") as stream:
        return subprocess.Popen(
            [*SHELL, str(script)], cwd=folder, env=dict(variables), stdin=subprocess.DEVNULL, stdout=stream, stderr=stream
        )


def cancel_step(process: subprocess.Popen[bytes]) -> list[str]:
    """Cancel a step with the runner's signal sequence, and return the signals that were needed."""
    sent = []
    for number, patience in ((signal.SIGINT, INTERRUPTED_S), (signal.SIGTERM, TERMINATED_S)):
        process.send_signal(number)
        sent.append(number.name)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(timeout=patience)
            return sent
    kill_tree(process.pid)
    process.wait(timeout=300)
    return [*sent, "SIGKILL"]


def kill_tree(pid: int) -> None:
    """Kill the process and then its children, as the runner does. A child that was already reparented survives."""
    children = children_of(pid)
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)
    for child in children:
        kill_tree(child)


def children_of(pid: int) -> list[int]:
    found = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdecimal():
            with contextlib.suppress(OSError, IndexError, ValueError):
                fields = (entry / "stat").read_text().rpartition(")")[2].split()
                if int(fields[1]) == pid and read_process_stat(int(entry.name)) is not None:
                    found.append(int(entry.name))
    return found
