"""Tests that a system is not blamed for machine load from others, but stays responsible for its own load."""

from pathlib import Path
from random import Random

import pytest

from tests.support.fake_machine import Load
from tests.support.run.staged_machine_load import BY_OTHERS, stage_load
from tests.support.run.virtual_runs import (
    FinishedRun,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

BY_HOST = Load(stolen=0.5, others=0.1)


SCENARIO = scenario_file_text(scenario_text())


def run_under_load(folder: Path, load: Load, *, text: str = SCENARIO, **options) -> FinishedRun:
    """Run a scenario that kills the leader 1 s after the baseline starts, on a fake machine."""
    return run_virtual(folder, text, staged=stage_load(load, **options))


@pytest.mark.parametrize("seed", range(12))
def test_a_healthy_system_never_fails_under_load(tmp_path: Path, seed: int) -> None:
    """No leader is visible while the members are starved, and for up to 2 s afterwards."""
    rng = Random(seed)
    start = rng.uniform(1.5, 8)
    end = start + rng.uniform(2, 6)
    load = rng.choice([BY_OTHERS, BY_HOST, Load(others=0.3, swapping=1, free=0.1)])
    ran = run_under_load(tmp_path / "run", load, spell=(start, end), bad=(start, end + rng.uniform(0, 2)))
    assert ran.verdict.verdict != "fail", ran.verdict.findings
