"""Starts commands against an attached system, and reads their records."""

import asyncio
import subprocess
import sys
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from meshkit_chaos.cli import app
from meshkit_chaos.environments.kinds.attached.environment import AttachedEnvironment
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.run.targets.persistent import attach_environment
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from tests.support.environments.attached_mesh import Mesh


def attach_mesh(mesh: Mesh) -> AttachedEnvironment:
    """Register ``mesh`` as an attached environment with its commands allowed."""
    described = load_environment_file(mesh.folder / "mesh.yaml")
    state = attach_environment(described, {}, environment_id=mesh.name, allow_commands=True, wait=Duration(0))
    return AttachedEnvironment(state, environment_folder(mesh.name))


def run_and_close[T](environment: AttachedEnvironment, work: Callable[[AttachedEnvironment], Coroutine[Any, Any, T]]) -> T:
    """Run ``work`` on the environment, close the environment and return the result."""

    async def whole() -> T:
        try:
            return await work(environment)
        finally:
            await environment.close()

    return asyncio.run(whole())


def run(mesh: Mesh, out: Path, *more: str) -> int:
    """Run the mesh's scenario in this process and return the exit code."""
    return app.run(["run", "--file", mesh.file, "--out", str(out), *more])


def start(mesh: Mesh, out: Path) -> subprocess.Popen[bytes]:
    """Start a run of the mesh's scenario in a separate process."""
    words = [sys.executable, "-m", "meshkit_chaos", "run", "--file", mesh.file, "--out", str(out), "--allow-commands"]
    return subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True)


def read_run_record(out: Path) -> Record:
    (journal,) = out.glob("runs/*/001/journal.jsonl")
    return read_record(journal.parent)
