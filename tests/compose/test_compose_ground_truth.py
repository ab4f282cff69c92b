"""The verdicts of runs on containers match the ground truth, also when the Docker Engine is slow."""

from pathlib import Path

import pytest

from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.truth_compose import SlowEngine, check_case
from tests.support.ground_truth.truth_cases import Case
from tests.support.ground_truth.truth_examples_setup import case, fault, outage, within
from tests.support.ground_truth.truth_laws import Tally

STAY = {"stay": "ok", "id": "stay", "during": "hold", "allowed": 0, "tolerate": 0.6}
DEFAULTS = {"settle": 0.5, "flaps": "counted", "disturbance": "required"}


def slow(anchor: str, direction: str, size: float, *, delay: float = 0, length: float = 2) -> tuple[SlowEngine]:
    return (SlowEngine(anchor=anchor, directions=(direction,), size=size, delay=delay, length=length),)


SLOW_LOOKUPS = case(  # each lookup takes longer than the probe's timeout, but leaves no gap between samples
    [fault("kill", hold=5)],
    STAY | {"allowed": 0.4, "tolerate": 0},
    troubles=slow("fault.injected", "response", 0.6, length=5),
    interval=0.8,
    timeout=0.5,
    keep_alive=False,
)
MISSED_LIMIT = case(
    [fault("pause", hold=4)],
    within("converge", 1, **DEFAULTS),
    outage(0, 0, 4),
    troubles=slow("fault.intended", "request", 0.3, length=1),
)
LATE_ACKNOWLEDGEMENT = case(
    [fault("pause", hold=3)], STAY, outage(0, 0, 1.3), troubles=slow("fault.intended", "response", 1.5, length=1.8)
)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("example", "verdicts"),
    [
        pytest.param(SLOW_LOOKUPS, {"pass"}, id="slow lookups"),
        pytest.param(MISSED_LIMIT, {"fail"}, id="missed limit"),
        # Each example deploys its own project, so CI leaves out the one that allows two verdicts.
        pytest.param(LATE_ACKNOWLEDGEMENT, {"fail", "inconclusive"}, id="late acknowledgement", marks=pytest.mark.nightly),
    ],
)
def test_examples_get_the_right_verdict(tmp_path: Path, engine: PrivateEngine, example: Case, verdicts: set[str]) -> None:
    """A slow Engine causes no wrong verdict, and does not prevent a clear pass or fail."""
    result = check_case(example, tmp_path, engine, tally := Tally())
    output = (tmp_path / "output").read_text()
    assert not tally.wrong, output
    assert result.verdict["verdict"] in verdicts, output
    assert tally.counts["confirmed"] or "inconclusive" in verdicts, output
