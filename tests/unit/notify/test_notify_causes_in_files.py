"""Tests that a pass in one scenario file does not resolve the failure of a scenario with the same id in another file."""

import pytest

from tests.support.notify.notification_simulator import NotifySimulator, ScenarioSpec, make_routing, occasions


def run_nightly(world, day, **verdicts):
    """Run the files in the given order for one commit, and return the occasions that are sent to chat."""
    shown = (ScenarioSpec("a", verdict, file=f"{name}.yaml") for name, verdict in verdicts.items())
    sent = [world.night(day + place / 1000, one, commit=f"c{day}") for place, one in enumerate(shown)]
    return [occasion for actions in sent for occasion in occasions(actions, "chat")]


def make_simulator(close_after):
    route = "[{id: all, to: [chat], occasions: [first-failure, recovered]}]"
    return NotifySimulator(make_routing(f"{{close_after: {close_after}}}", routes=route))


@pytest.mark.parametrize("close_after", [1, 2, 3])
@pytest.mark.parametrize("order", [("big", "small"), ("small", "big")])
def test_cause_recovers_when_the_failing_file_passes(order, close_after):
    """The file ``big`` fails on the second and third nights, and only its own passes count towards recovery."""
    world = make_simulator(close_after)
    verdicts = ({name: "fail" if name == "big" and day in (1, 2) else "pass" for name in order} for day in range(7))
    sent = {day: found for day, one in enumerate(verdicts) if (found := run_nightly(world, day, **one))}
    assert sent == {1: ["first-failure"], 2 + close_after: ["recovered"]}


def test_a_file_that_moved_recovers():
    """A scenario recovers under a new file name if the old and the new name never ran for the same commit."""
    world = make_simulator(2)
    sent = [run_nightly(world, 0, old="fail"), run_nightly(world, 1, new="pass"), run_nightly(world, 2, new="pass")]
    assert sent == [["first-failure"], [], ["recovered"]]
