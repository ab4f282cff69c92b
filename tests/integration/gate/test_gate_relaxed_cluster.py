"""Tests that the gate checks for relaxed scenarios in each required cluster."""

from pathlib import Path

import pytest

from tests.support.gate.gate_repository import POLICY, TOO_STRICT, commit_all, create_override, init_repository, run_and_import
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import scenario_file_text, scenario_text


def test_later_cluster_does_not_hide_a_relaxed_limit_in_another(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A limit that the build raised for the cluster that ran first blocks the gate, although the next cluster is unchanged."""
    init_repository(tmp_path, monkeypatch)
    Path("chaos-gate.yaml").write_text(POLICY.replace("]}", "], clusters: [eu, us]}"), encoding="utf-8")
    write_scenario_files(Path("eu"), TOO_STRICT)
    write_scenario_files(Path("us"))
    commit_all("two clusters")
    for cluster in ("eu", "us"):
        file, out = write_scenario_files(Path(cluster)), Path("results") / cluster
        command("run", "--file", file, "--out", out, "--subject", "commit=c1", "--subject", f"cluster={cluster}")
        command("history", "import", out)
    ended = command("gate", "check", "--subject", "commit=c1", "--policy-ref", "main")
    assert ended.code == 1, ended.out
    assert "but the required limit is 500 ms" in ended.out


@pytest.mark.parametrize("second", ["eu", "us"])
def test_time_beyond_the_protected_limit_needs_an_override(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, second: str
) -> None:
    """A run that passed only by a raised limit blocks until an override, despite a later proper pass in any cluster."""
    init_repository(tmp_path, monkeypatch)
    command("init", "--simulated", "mesh")
    file, mesh = Path("mesh/chaos-scenarios.yaml"), Path("mesh/simulated-mesh.yaml")
    scenarios, members = file.read_text(encoding="utf-8"), mesh.read_text(encoding="utf-8")
    for cluster, within, election in (("eu", "9s", "3s"), (second, "2s", "1s")):
        file.write_text(scenarios.replace("within: 5s", f"within: {within}", 1), encoding="utf-8")
        mesh.write_text(members.replace("1500ms", election), encoding="utf-8")
        out = Path("results") / within
        command("run", "--file", file, "--out", out, "--seed", 1, "--subject", "commit=c1", "--subject", f"cluster={cluster}")
        command("history", "import", out)
    commit_all("two seconds")
    check = ("gate", "check", "--subject", "commit=c1", "--policy-ref", "main", "--overrides-ref", "main")
    ended = command(*check)
    assert ended.code == 1, ended.out
    assert "but the required limit is 2 s" in ended.out
    assert "fix it and test the new build" in ended.out
    create_override()
    commit_all("an override")
    assert command(*check).code == 0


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
    run_and_import("failed", TOO_STRICT)
    both = "[{converge: one-leader, within: 500ms}, {id: dropped, converge: one-leader, within: 1s}]"
    write_scenario_files(Path("docs"), scenario_file_text(scenario_text(objectives=both)))
    Path(".gitignore").unlink()
    create_override()
    commit_all("two objectives and an override")
    ended = command("gate", "check", "--subject", "commit=c1", "--policy-ref", "main", "--overrides-ref", "main")
    assert (ended.code, "dropped" in ended.out) == (2, True), ended.out
