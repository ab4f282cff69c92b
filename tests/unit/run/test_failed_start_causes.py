"""Tests of which other faults excuse a member that cannot start again."""

import pytest

from meshkit_chaos.base.errors import ExitedAtStartUp, FailedStart
from meshkit_chaos.faults import CATALOGUE, Aim
from meshkit_chaos.faults.evidence import InjectionProof
from meshkit_chaos.run.engine.restarts import FailedStarts


@pytest.mark.parametrize(
    ("error", "fault", "target", "excused"),
    [
        (ExitedAtStartUp, "kill", "peer", False),
        (FailedStart, "kill", "peer", True),
        (ExitedAtStartUp, "kill", "store", True),
        (ExitedAtStartUp, "certificate-expired", "m", True),
        (FailedStart, "restart", "peer", False),
    ],
)
def test_only_a_fault_that_can_prevent_the_start_is_recorded(error, fault, target, excused):
    """A member may wait for a lost peer, but only a fault on itself or a dependency explains its exit."""
    other = InjectionProof(
        CATALOGUE[fault], Aim(node="other", targets=(target,), members=("m", "peer"), dependencies=("store",)), {}
    )
    starts = FailedStarts(None)
    starts.note_error(error("no", member="m"))
    assert [bool(event.during) for event in starts.take("it", ["m"], [other])] == [excused]


def test_members_that_wait_for_a_crashed_one_or_start_later_are_not_reported():
    """Only the cause is a finding."""
    starts = FailedStarts(None)
    for error in (FailedStart("", member="a"), ExitedAtStartUp("", member="b"), ExitedAtStartUp("", member="c")):
        starts.note_error(error)
    starts.note_success("c")
    assert [event.member for event in starts.take("it", ["a", "b", "c"], [])] == ["b"]
