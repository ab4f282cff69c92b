"""The verdicts of runs on pods match the ground truth, also when a kubelet or the API server stalls."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.environments.cluster.cluster_access import Namespace
from tests.support.environments.cluster.truth_kubernetes import (
    BACK,
    DOWN,
    Stall,
    check_case,
)
from tests.support.ground_truth.truth_cases import Case
from tests.support.ground_truth.truth_examples_setup import case, fault, outage, within
from tests.support.ground_truth.truth_laws import Tally

pytestmark = pytest.mark.usefixtures("whole_cluster")

STAY = {"stay": "ok", "id": "stay", "during": "hold", "allowed": 0, "tolerate": 0.6}
DEFAULTS = {"settle": 0.5, "flaps": "counted", "disturbance": "required"}
NO_FAIL, NO_PASS = {"pass", "inconclusive"}, {"fail", "inconclusive"}


def stall(kind: str, anchor: str, length: float, delay: float = 0) -> dict:
    return {"troubles": (Stall(kind=kind, anchor=anchor, length=length, delay=delay),)}


MISSED_LIMIT = case(
    [fault("pause", hold=6)],
    within("converge", 2, **DEFAULTS),
    outage(0, 0, 6),
    **stall("api-server", "fault.intended", 0.3),
    interval=0.5,
    timeout=0.5,
)
LATE_START = case(  # the kubelet's delay is not part of the member's recovery time
    [fault("kill", hold=3)], within("recover", 4, **DEFAULTS), **stall("kubelet", "revert.intended", 8), need="all"
)
LATE_STOP = case(
    [fault("stop", hold=5)], within("converge", 3, **DEFAULTS), outage(0, 0, 1), **stall("kubelet", "fault.intended", 5)
)
LATE_START_REPORT = case(  # the member restarts slowly, and is ready by the time that the API shows its start
    [fault("restart")],
    within("recover", 1.5, **DEFAULTS),
    **stall("api-server", BACK, 8),
    need="all",
    boot_time=3,
)
HIDDEN_OUTAGE = case([fault("pause", hold=6)], STAY, outage(0, 1.5, 2), **stall("api-server", "fault.injected", 4, 0.5))
SILENT_TUNNELS = case([fault("kill", hold=6)], STAY, **stall("kubelets", "fault.injected", 3, 1))
LATE_EXIT_REPORT = case(  # the outage is over before the pod's status shows the kill
    [fault("kill", hold=3)], STAY, outage(0, 0.5, 2), **stall("kubelet", "fault.injected", 5), interval=0.5, timeout=0.5
)
LATE_STOP_REPORT = replace(LATE_EXIT_REPORT, steps=(fault("stop", hold=3),), **stall("kubelet", DOWN, 5))
EXAMPLES = {
    "missed limit": (MISSED_LIMIT, "direct", {"fail"}),
    "late report of an exit": (LATE_EXIT_REPORT, "direct", NO_PASS),
    "late report of a stop": (LATE_STOP_REPORT, "direct", NO_PASS),
    "late start": (LATE_START, "direct", {"pass"}),
    "late stop": (LATE_STOP, "proxy", NO_FAIL),
    "late report of a start": (LATE_START_REPORT, "direct", NO_PASS),
    "hidden outage": (HIDDEN_OUTAGE, "proxy", NO_PASS),
    "silent tunnels": (SILENT_TUNNELS, "port-forward", NO_FAIL),
}


@pytest.mark.sample("missed limit", "late report of an exit")
@pytest.mark.parametrize(("example", "reach", "verdicts"), EXAMPLES.values(), ids=EXAMPLES)
def test_examples_get_the_right_verdict(
    tmp_path: Path, namespace: Namespace, example: Case, reach: str, verdicts: set[str]
) -> None:
    """A stall causes no wrong verdict, and does not prevent a clear pass or fail."""
    result = check_case(example, tmp_path, namespace, tally := Tally(), reach=reach)
    output = (tmp_path / "output").read_text()
    assert not tally.wrong, output
    assert result.truth, output
    assert result.verdict["verdict"] in verdicts, output
