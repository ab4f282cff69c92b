"""The verdicts of real runs match the ground truth, also when the runner is stalled with SIGSTOP."""

from pathlib import Path

import pytest

from tests.support.ground_truth.truth_cases import case_of
from tests.support.ground_truth.truth_laws import Tally
from tests.support.ground_truth.truth_real import Director, run_case

IN_CI, IN_ALL = 4, 100


@pytest.mark.sample("0", "1")
@pytest.mark.parametrize("seed", [pytest.param(seed, marks=[pytest.mark.nightly] * (seed >= IN_CI)) for seed in range(IN_ALL)])
def test_a_real_run_has_no_wrong_verdict(tmp_path: Path, seed: int) -> None:
    """The truth comes from the members' own heartbeats and the scripted outages."""
    tally = Tally()
    if (result := run_case(Director(case_of(seed, real=True), tmp_path))) is not None:
        tally.add(result)
    assert not tally.wrong, (tmp_path / "output").read_text()
