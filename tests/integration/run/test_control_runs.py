"""Tests control runs in full virtual invocations: runs without their faults, which show whether a fault caused a failure."""

from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.history.importing.values import to_history_values
from meshkit_chaos.verdict.results import read_results
from tests.support.run.virtual_runs import invoke, scenario_file_text, scenario_text

REPEATS = "repeats: {up_to: 5, fail_at: 3}"
ROUTES = """version: 1
project: mesh
channels: [{id: issues, github: {repository: mesh/meshkit, token: {env: GITHUB_TOKEN}}}]
routes: [{id: tickets, to: [issues], occasions: [first-failure]}]
"""
STRICT = "[{converge: one-leader, within: 1s}]"


@pytest.mark.parametrize("objectives", [STRICT, "[{converge: one-leader, within: 5s}]"])
def test_control_runs_do_not_count_as_runs(tmp_path: Path, objectives: str) -> None:
    """The verdict, runs, objectives and history values are the same with and without control runs."""
    text = scenario_file_text(scenario_text(objectives=objectives, more=REPEATS))
    with_it, without = (invoke(tmp_path / name, text, control=name == "with") for name in ("with", "without"))
    assert with_it.code == without.code
    (one,), (other,) = (to_history_values(read_results(ran.out))[1] for ran in (with_it, without))
    assert (one.verdict, one.objectives, one.flaky, len(one.runs)) == (
        other.verdict,
        other.objectives,
        other.flaky,
        len(other.runs),
    )
    assert [run.plan_digest for run in one.runs] == [run.plan_digest for run in other.runs]
    assert len(read_results(with_it.out).verdict.controls) == len(one.runs)


def test_ticket_includes_the_blame(tmp_path: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """The ticket preview contains the same blame sentence as the reports."""
    ran = invoke(tmp_path / "out", scenario_file_text(scenario_text(objectives=STRICT, more=REPEATS)), control=True)
    (tmp_path / "notify.yaml").write_text(ROUTES, encoding="utf-8")
    history = str(tmp_path / "no-history")
    run(["notify", "preview", str(ran.out), "--routes", str(tmp_path / "notify.yaml"), "--history", history])
    assert capsys.readouterr().out == golden
