"""Tests that every report of a run that could not restore the system says so, with the action's last output."""

import contextlib
import os
import signal
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal.events import WatchdogStarted
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.cli.file_mesh import MEMBERS, FileMesh
from tests.support.run.in_process_cli import command

REPORT_FILES = ("verdict.json", "summary.md", "report.html", "junit.xml")


@pytest.mark.parametrize(
    ("start", "ready", "told"),
    [
        ("rm -f ready-$0; ", "ready", "not ready"),
        ("echo connection refused >&2; exit 1; ", "up", "last output: connection refused"),
    ],
    ids=["up at another address", "not up"],
)
def test_all_reports_show_why_environment_is_dirty(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, start: str, ready: str, told: str
) -> None:
    """Every report and the console give the reason, and none claims that no fault remains."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    mesh = FileMesh(tmp_path / "mesh")
    mesh.write(start=start, ready=ready)
    for member in MEMBERS:
        (mesh.folder / f"ready-{member}").touch()
    out = tmp_path / "out"
    ended = command("run", "--file", mesh.folder / "scenarios.yaml", "--out", out, "--allow-commands")
    (journal,) = out.glob("runs/*/*/journal.jsonl")
    with contextlib.suppress(ProcessLookupError):  # the watchdog would keep trying to restore the system
        os.kill(read_record(journal.parent).first(WatchdogStarted)[1].pid, signal.SIGKILL)
    assert ended.code == 3, ended
    texts = {name: (out / name).read_text(encoding="utf-8") for name in REPORT_FILES} | {"console": ended.out}
    assert [name for name, text in texts.items() if told not in " ".join(text.split())] == []
    assert [name for name, text in texts.items() if "no fault remains" in text] == []
