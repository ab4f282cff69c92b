"""Tests that the gate checks for relaxed scenarios in each required cluster."""

from pathlib import Path

import pytest

from tests.support.gate.gate_commands import TOO_STRICT, create_override, import_standard_run
from tests.support.gate.git_repository import commit_all, init_repository
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import scenario_file_text, scenario_text


def test_compare_shows_the_cluster_that_failed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``history compare`` shows a cluster's failure, although another cluster passed with the same build afterwards."""
    init_repository(tmp_path, monkeypatch)
    for cluster, text in (("eu", TOO_STRICT), ("us", None)):
        file = write_scenario_files(Path("docs"), text)
        command("run", "--file", file, "--out", cluster, "--subject", "commit=c1", "--subject", f"cluster={cluster}")
        command("history", "import", cluster)
    assert "pass → fail" in command("history", "compare", "cluster=us", "commit=c1").out


def test_override_does_not_hide_a_dropped_objective(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An override for the remaining objective does not cover an objective that the build removed."""
    init_repository(tmp_path, monkeypatch)
    import_standard_run("failed", TOO_STRICT)
    both = "[{converge: one-leader, within: 500ms}, {id: dropped, converge: one-leader, within: 1s}]"
    write_scenario_files(Path("docs"), scenario_file_text(scenario_text(objectives=both)))
    Path(".gitignore").unlink()
    create_override()
    commit_all("two objectives and an override")
    ended = command("gate", "check", "--subject", "commit=c1", "--policy-ref", "main", "--overrides-ref", "main")
    assert (ended.code, "dropped" in ended.out) == (2, True), ended.out
