"""Tests for the ``test`` command: its exit codes and its text, JSON and JUnit output."""

from pathlib import Path

from tests.support.cli.scenario_test_files import first_files, write_test_file
from tests.support.run.in_process_cli import command

__all__ = ["first_files"]  # fixtures


def test_a_recorded_run_is_a_test(tmp_path: Path, golden) -> None:
    """A stored run is evaluated with the current thresholds. A path that is not a run of a known scenario is an error."""
    assert command("run", "--out", "night").code == 0
    record = "version: 1\nscenarios: chaos-scenarios.yaml\ntests:\n  - {record: RECORD, expect: pass}\n"
    write_test_file(record.replace("RECORD", "night/runs/leader-killed/001"))
    assert command("test").code == 0
    write_test_file(record.replace("RECORD", "night"))
    ended = command("test")
    assert ended.code == 4
    assert "chaos-scenarios.test.yaml:4" in ended.err
    file = Path("chaos-scenarios.yaml")
    file.write_text(file.read_text("utf-8").replace("id: leader-killed", "id: other"), encoding="utf-8")
    write_test_file(record.replace("RECORD", "night/runs/leader-killed/001"))
    ended = command("test")
    assert ended.code == 4
    assert ended.err == golden
