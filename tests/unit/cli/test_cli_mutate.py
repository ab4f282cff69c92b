"""Tests for ``mutate``, which distorts stored runs to check that objectives notice."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import INDICATORS, invoke, scenario_file_text, scenario_text

BLIND_INDICATORS = INDICATORS.replace(
    "sum(etcd_server_is_leader)", "sum(etcd_server_is_leader) or absent(etcd_server_is_leader)"
)
BLIND_INDICATORS = BLIND_INDICATORS.replace('"== 1"', '"== 1", missing: skip')
OPTIONAL = "[{converge: one-leader, within: 5s, disturbance: optional}]"


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give each test its own working directory."""
    monkeypatch.chdir(tmp_path)


def test_sound_scenario_exits_with_0(tmp_path: Path) -> None:
    """Every distortion of a passing run is detected. The argument can also be a single run."""
    out = invoke(tmp_path / "out").out
    ended = command("mutate", out)
    assert ended.code == 0, ended
    assert ended.out.count("✓") == 6
    assert "6 distortions, 0 not detected" in ended.err
    assert command("mutate", out / "runs" / "leader-killed" / "001").code == 0


def test_blind_objective_exits_with_1(tmp_path: Path) -> None:
    """A query that invents a good value and skips missing data still passes when its metric disappears."""
    text = scenario_file_text(scenario_text(objectives=OPTIONAL), indicators=BLIND_INDICATORS)
    ended = command("mutate", invoke(tmp_path / "out", text).out)
    assert ended.code == 1, ended
    assert "✗ vanishes        pass         still passes although the indicator's series disappear at" in ended.out


def test_json_names_every_mutant(tmp_path: Path) -> None:
    """The JSON lists each distortion with its scenario and whether it survived."""
    data = command("mutate", invoke(tmp_path / "out").out, "--format", "json").data["mutants"]
    assert [one["mutation"] for one in data][:2] == ["never recovers", "recovers late"]
    assert {one["scenario"] for one in data} == {"leader-killed"}
    assert not any(one["survives"] for one in data)


def test_run_without_passing_objective_exits_with_2(tmp_path: Path, golden) -> None:
    """A run in which no key objective passed cannot be mutated, which does not count as a pass."""
    text = scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 500ms}]"))
    ended = command("mutate", invoke(tmp_path / "out", text).out)
    assert ended.code == 2
    assert ended.err == golden
    assert [one["scenario"] for one in command("mutate", tmp_path / "out", "--format", "json").data["skipped"]] == [
        "leader-killed"
    ]


def test_file_option_mutates_current_objectives(tmp_path: Path) -> None:
    """With --file, that file's objectives are used, and it must contain the scenario."""
    out = invoke(tmp_path / "out").out
    changed = write_scenario_files(
        tmp_path / "docs", scenario_file_text(scenario_text(objectives="[{converge: one-leader, id: x, within: 4s}]"))
    )
    assert "  x\n" in command("mutate", out, "--file", changed).out
    other = write_scenario_files(tmp_path / "other", scenario_file_text().replace("id: leader-killed", "id: other"))
    assert command("mutate", out, "--file", other).code == 4


@pytest.mark.parametrize("named", ["nothing", "."])
def test_directory_without_runs_exits_with_4(named: str) -> None:
    """A directory without runs is a usage error."""
    assert command("mutate", named).code == 4
