"""Tests that the timer of a ``recover`` objective starts with a pod's first container."""

import pytest

from meshkit_chaos.base.clock import ManualClock, format_iso
from meshkit_chaos.environments.kinds.kubernetes.pods.members import MemberPod
from meshkit_chaos.environments.kinds.kubernetes.pods.timing import PodStartTimes

S = 10**9
WALL = 1_767_225_600 * S
WAITING = {"waiting": {"reason": "PodInitializing"}}


def container_state(state: str, second: int) -> dict[str, dict[str, str]]:
    return {state: {"startedAt": format_iso(WALL + second * S)[:19] + "Z"}}


def pod(uid: str, init: object, main: object) -> MemberPod:
    status = {
        "initContainerStatuses": [{"name": "init", "state": init}],
        "containerStatuses": [{"name": "main", "state": main}],
    }
    return MemberPod({"metadata": {"uid": uid}, "status": status}, "main")


@pytest.mark.parametrize(
    ("seen", "earliest"),
    [
        (pod("new", WAITING, WAITING), None),
        (pod("new", container_state("running", 18), WAITING), 18),
        (pod("new", container_state("terminated", 17), container_state("running", 19)), 17),
        (pod("old", container_state("terminated", 1), WAITING), None),
        (pod("old", container_state("terminated", 1), container_state("running", 19)), 19),
        (pod("new", container_state("running", -500), WAITING), 10),
        (pod("new", container_state("running", 500), WAITING), 17),
    ],
    ids=["pending", "init runs", "init done", "same pod waits", "same pod runs", "node behind", "node ahead"],
)
def test_a_pod_starts_with_its_first_container(seen: MemberPod, earliest: int | None) -> None:
    """The member is stopped at second 10 and seen again at second 20, so it started between ``startedAt`` and second 20."""
    clock = ManualClock(wall_ns=WALL)
    starts = PodStartTimes(clock)
    clock.advance_to(10 * S)
    starts.record_stopping("m", pod("old", container_state("terminated", 1), container_state("running", 2)))
    clock.advance_to(20 * S)
    assert starts.check_started("m", seen) == (earliest is not None)
    assert (starts.earliest.get("m"), starts.latest.get("m")) == ((earliest * S, 20 * S) if earliest else (None, None))


def test_a_new_pod_starts_with_an_init_container_that_has_crashed() -> None:
    """The container was never seen running, and now waits for its back-off."""
    starts, seen = PodStartTimes(ManualClock(wall_ns=WALL)), pod("new", WAITING, WAITING)
    starts.record_stopping("m", pod("old", WAITING, WAITING))
    seen.raw["status"]["initContainerStatuses"][0]["lastState"] = container_state("terminated", 0)
    assert starts.check_started("m", seen)


@pytest.mark.parametrize(("old", "earliest"), [(container_state("running", 2), None), (WAITING, 19 * S)])
def test_a_replacement_does_not_restart_the_timer_of_a_running_member(old, earliest) -> None:
    """Otherwise a slow recovery in the old pod would be measured as zero."""
    clock = ManualClock(wall_ns=WALL)
    starts = PodStartTimes(clock)
    starts.record_replacing("m", pod("old", {}, old))
    clock.advance_to(20 * S)
    assert starts.check_started("m", pod("new", {}, container_state("running", 19)))
    assert starts.earliest.get("m") == earliest
