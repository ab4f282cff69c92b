"""Tests of decisions and advice that combine results from several branches, scenario ids, clusters and jobs."""

from pathlib import Path

from tests.support.gate.gate_commands import gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, start_repository
from tests.support.gate.sample_project import POLICY, write_scenarios
from tests.support.run.in_process_cli import command


def test_backtest_follows_a_later_rename(tmp_path, monkeypatch):
    """Like ``gate check``, the backtest reads from git that the policy's id is the new id of the scenario that passed."""
    build = start_repository(tmp_path, monkeypatch)
    imported_run()
    write_scenarios("b", more="    was: a\n")
    Path("chaos-gate.yaml").write_text(POLICY.replace('"*"', "b"))
    commit_and_push()
    assert gate_decision(build)["open"]
    assert command("gate", "backtest", "--format", "json").data["blocked"] == []
