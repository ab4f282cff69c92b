"""Tests that a watchdog retries a failed rollback, and that `env status` shows this."""

import asyncio
import threading
import time
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.run.rollback.after_crash import read_events
from meshkit_chaos.run.rollback.unattended import WatchdogRollback
from tests.support.cli.file_mesh import FileMesh
from tests.support.run.in_process_cli import command


def test_env_status_shows_watchdog_retries(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Status shows the action's output, the attempts and the next retry. Once the action works, the system is restored."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    mesh = FileMesh(tmp_path / "mesh")
    mesh.write(start="test -e works || { echo connection refused >&2; exit 1; }; ")
    run = mesh.crash()
    record = read_events(run)
    cleaned: list[bool] = []

    def clean() -> None:
        cleaner = WatchdogRollback(run, record, SystemClock(), leases=())
        cleaned.append(asyncio.run(cleaner.roll_back(record, "the runner died")))

    watchdog = threading.Thread(target=clean)
    watchdog.start()
    until = time.monotonic() + 60
    while "the watchdog has tried" not in (status := command("env", "status").out):
        assert time.monotonic() < until, status
    assert "connection refused" in status
    assert "it retries at" in status
    (mesh.folder / "works").touch()
    watchdog.join()
    assert (cleaned, mesh.up) == ([True], ["a", "b", "c"])
    assert command("env", "status").code == 0
