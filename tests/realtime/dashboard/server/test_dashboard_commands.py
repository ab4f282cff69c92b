"""Tests for the dashboard commands: writing monitoring files, and starting and stopping the server."""

import http.client
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.history.history_builder import TWO_SCENARIOS, evidence_of, make_variant, open_test_history, write_results_dir
from tests.support.run.in_process_cli import command


@pytest.fixture
def place(tmp_path: Path) -> str:
    """The path of a history with one invocation."""
    with open_test_history(tmp_path / "history") as held:
        held.add(write_results_dir(make_variant(evidence_of(TWO_SCENARIOS), 0), tmp_path / "out"))
    return str(tmp_path / "history")


def test_metrics_file_is_replaced_atomically(place: str, tmp_path: Path) -> None:
    """The file is replaced, is world-readable and leaves no temporary file. The path - prints the same text."""
    file = tmp_path / "textfile" / "chaos.prom"
    file.parent.mkdir()
    file.write_text("old", encoding="utf-8")
    assert command("dashboard", "metrics", str(file), "--history", place).code == 0
    assert [one.name for one in file.parent.iterdir()] == ["chaos.prom"]
    assert file.stat().st_mode & 0o444 == 0o444
    assert command("dashboard", "metrics", "-", "--history", place).out == file.read_text(encoding="utf-8")
    assert 'verdict="fail"} 1' in file.read_text(encoding="utf-8")


def test_unwritable_metrics_file_is_an_error(place: str, tmp_path: Path, golden) -> None:
    """A path that cannot be written gives an error message and exit code 4."""
    ended = command("dashboard", "metrics", tmp_path / "nowhere" / "chaos.prom", "--history", place)
    assert ended.code == 4
    assert ended.err == golden


def test_missing_history_writes_no_metrics(tmp_path: Path) -> None:
    """Without a history, the command fails and writes no file that could be mistaken for current data."""
    assert command("dashboard", "metrics", str(tmp_path / "chaos.prom"), "--history", str(tmp_path / "none")).code == 2
    assert not (tmp_path / "chaos.prom").exists()


def test_grafana_command_writes_dashboard_and_alerts(tmp_path: Path) -> None:
    """The command writes two files and prints their paths."""
    printed = command("dashboard", "grafana", tmp_path / "monitoring").out.split()
    assert sorted(printed) == sorted(str(one) for one in (tmp_path / "monitoring").iterdir())
    assert len(printed) == 2


@pytest.fixture
def serving(place: str) -> Iterator[tuple[subprocess.Popen[str], int]]:
    """The serve command as a subprocess, and the free port that it printed."""
    pytest.importorskip("uvicorn", reason="pip install 'meshkit-chaos[dashboard]': the dashboard is served")
    line = [sys.executable, "-m", "meshkit_chaos", "dashboard", "serve", "--port", "0", "--history", place]
    with subprocess.Popen(line, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        first_line = process.stderr.readline()
        try:
            found = re.search(r"http://127\.0\.0\.1:(\d+);", first_line)
            assert found is not None, first_line
            yield process, int(found[1])
        finally:
            process.kill()


@pytest.mark.parametrize("told", [signal.SIGTERM, signal.SIGINT])
def test_server_exits_cleanly_on_signal(serving: tuple[subprocess.Popen[str], int], told: signal.Signals) -> None:
    """The server responds and then exits with code 0 on a signal, so that a supervisor sees no failure."""
    process, port = serving
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=300)
    connection.request("GET", "/")
    assert b"too-strict" in connection.getresponse().read()
    connection.close()
    process.send_signal(told)
    assert process.wait(60) == 0


def test_port_in_use_is_reported(place: str) -> None:
    """The error names the port, and exit code 2 separates it from a failed test."""
    pytest.importorskip("uvicorn", reason="pip install 'meshkit-chaos[dashboard]': the dashboard is served")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        ended = command("dashboard", "serve", "--port", port, "--history", place)
    assert ended.code == 2
    assert f"listen on 127.0.0.1:{port}" in ended.err
