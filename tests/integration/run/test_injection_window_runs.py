"""Tests runs with an injection window: when they inject, and that the steady state must hold until then."""

from pathlib import Path

import pytest

from meshkit_chaos.plan import seed_of_night
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import SECOND, scenario_file_text, scenario_text

SPREAD = scenario_file_text(scenario_text(more="spread: 10s"))


def test_night_option_sets_the_seed_and_conflicts_with_seed(tmp_path: Path) -> None:
    """``--night`` determines the seed, so combining it with ``--seed`` would be ambiguous."""
    file = write_scenario_files(tmp_path, SPREAD)
    ended = command("run", "--file", file, "--night", 3, "--out", tmp_path / "out", "--format", "json")
    assert [run["seed"] for run in ended.data["runs"]] == [seed_of_night(3)]
    both = command("run", "--file", file, "--night", 3, "--seed", 3, "--out", tmp_path / "none")
    assert both.code == 4
    assert "--seed and --night" in both.err


@pytest.mark.parametrize("window", ["10", "-1s", "soon"])
def test_invalid_spread_is_rejected(tmp_path: Path, window: str) -> None:
    """An invalid ``--spread`` is a usage error, reported before anything runs."""
    file = write_scenario_files(tmp_path)
    ended = command("run", "--file", file, "--spread", window, "--out", tmp_path / "out")
    assert ended.code == 4
    assert "--spread" in ended.err
    assert not (tmp_path / "out").exists()


def test_plan_and_console_show_the_injection_offset(tmp_path: Path, golden, monkeypatch) -> None:
    """``plan`` shows the injection offset, and so does a run whose window comes from the command line."""
    monkeypatch.chdir(tmp_path)
    file = write_scenario_files(tmp_path, SPREAD)
    shown = command("plan", "--file", file, "--seed", 1)
    assert shown.out == golden
    file = write_scenario_files(tmp_path / "plain")
    ended = command("run", "--file", file, "--seed", 1, "--spread", "2s", "--out", tmp_path / "out", "--format", "json")
    assert ended.code == 0, ended.err
    assert ended.err == golden
    (run,) = ended.data["runs"]
    assert (run["moment"], run["spread"]) == (1_236_000_000, 2 * SECOND)


@pytest.mark.parametrize(("more", "told"), [((), True), (("--spread", "2s"), False), (("--offset", "1s"), False)])
def test_repeats_at_the_same_offset_print_a_warning(tmp_path: Path, more: tuple[str, ...], told: bool) -> None:
    """``--repeat`` alone injects at one offset every time, which is pointed out unless the user set a window or an offset."""
    file = write_scenario_files(tmp_path)
    ended = command("run", "--file", file, "--repeat", 2, *more, "--seed", 1, "--out", tmp_path / "out")
    assert ended.code == 0, ended.err
    assert ("leader-killed: all 2 runs inject at the same point in your system's periodic" in ended.err) is told
