"""Tests the search for the worst injection offset: which offset it tries next, and its overall result."""

from pathlib import Path

import pytest

from meshkit_chaos.history.importing.values import to_history_values
from meshkit_chaos.history.views.injection_windows import filter_by_window
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.results import read_results
from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.virtual_runs import ENVIRONMENT, SECOND, scenario_file_text, scenario_text

WINDOW = Duration(10 * SECOND)
LEASED = ENVIRONMENT.replace("simulated: {", "simulated: {lease: {for: 8s, renewed: 5s}, ")
SCENARIO = scenario_file_text(
    scenario_text(steps="[{fault: kill, id: leader-dies, target: {role: leader}, hold: 10s}]").replace(
        "within: 5s}]", "within: 6s}]"
    )
)


def run_worst_command(tmp_path: Path, *more: object) -> CommandOutcome:
    file = write_scenario_files(tmp_path, SCENARIO, environment=LEASED)
    return command("worst", "leader-killed", "--file", file, "--seed", 3, "--out", tmp_path / "out", "--format", "json", *more)


def test_worst_offset_of_a_lease_is_found_and_reproducible(tmp_path: Path, golden) -> None:
    """With an 8 s lease, the outage lasts up to 8 s plus an election, and the printed command reproduces the worst offset."""
    ended = run_worst_command(tmp_path, "--spread", "10s", "--runs", 10)
    assert (ended.code, len(ended.data["runs"])) == (1, 10)
    assert {run["seed"] for run in ended.data["runs"]} == {3}
    err_lines = ended.err.splitlines()
    worst = next(line for line in err_lines if line.startswith("the worst injection offset is "))
    assert worst == golden
    again = next(line for line in err_lines if line.startswith("to repeat it: ")).split()[4:]
    once = command(*again, "--out", tmp_path / "again", "--format", "json")
    (run,) = once.data["runs"]
    assert run["verdict"] == "fail"
    assert run["findings"][-1]["measured"]["lo"] > 9 * SECOND


def test_shrink_keeps_an_explicit_injection_offset(tmp_path: Path) -> None:
    """The seed alone would inject at another point of the lease, where nothing fails."""
    file = write_scenario_files(tmp_path, SCENARIO, environment=LEASED)
    arguments = ("leader-killed", "--file", file, "--spread", "10s", "--seed", 7, "--format", "json")
    assert command("run", *arguments, "--out", tmp_path / "drawn").code == 0
    assert command("run", *arguments, "--offset", "4500ms", "--out", tmp_path / "chosen").code == 1
    run = tmp_path / "chosen" / "runs" / "leader-killed" / "001"
    smaller = command("shrink", run, "--env", tmp_path / "lab.yaml", "--out", tmp_path / "smaller", "--runs", 4, "--confirm", 2)
    assert "--seed 7 --offset 4500ms" in smaller.out, smaller.err


def test_search_runs_are_not_compared_with_other_runs(tmp_path: Path) -> None:
    """The history keeps search runs separate from nightly runs, because they deliberately seek the worst case."""
    assert run_worst_command(tmp_path, "--spread", "10s", "--runs", 4).code in (0, 1)
    results = read_results(tmp_path / "out")
    assert results.started.scenarios[0].sought
    _, scenarios = to_history_values(results)
    assert all(filter_by_window(scenarios, window) == () for window in (0, WINDOW.ns))


@pytest.mark.parametrize(
    ("more", "said"),
    [
        ((), "no range of injection times to search"),
        (("--spread", "10s", "--for", "0s"), "--for 0s leaves no time"),
        (("--spread", "soon"), "--spread"),
    ],
)
def test_invalid_search_options_are_usage_errors(tmp_path: Path, more: tuple[str, ...], said: str) -> None:
    """Options that leave nothing to search are a usage error, and nothing runs."""
    ended = run_worst_command(tmp_path, *more)
    assert ended.code == 4
    assert said in ended.err
    assert not (tmp_path / "out").exists()
