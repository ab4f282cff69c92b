"""Tests that a pass in one scenario file does not resolve the failure of a scenario with the same id in another file."""

from __future__ import annotations

import pytest
from notify_worlds import Shown, World, occasions, routes


def night(world, day, **verdicts):
    """Run the files in the given order for one commit, and return the occasions that are sent to chat."""
    shown = (Shown("a", verdict, file=f"{name}.yaml") for name, verdict in verdicts.items())
    sent = [world.night(day + place / 1000, one, commit=f"c{day}") for place, one in enumerate(shown)]
    return [occasion for actions in sent for occasion in occasions(actions, "chat")]


def world_with(close_after):
    route = "[{id: all, to: [chat], occasions: [first-failure, recovered]}]"
    return World(routes(f"{{close_after: {close_after}}}", routes=route))


@pytest.mark.parametrize("close_after", [1, 2, 3])
@pytest.mark.parametrize("order", [("big", "small"), ("small", "big")])
def test_it_recovers_when_the_failing_file_passes(order, close_after):
    """The file ``big`` fails on the second and third nights, and only its own passes count towards recovery."""
    world = world_with(close_after)
    verdicts = ({name: "fail" if name == "big" and day in (1, 2) else "pass" for name in order} for day in range(7))
    sent = {day: found for day, one in enumerate(verdicts) if (found := night(world, day, **one))}
    assert sent == {1: ["first-failure"], 2 + close_after: ["recovered"]}


def test_a_file_that_moved_recovers():
    """A scenario recovers under a new file name if the old and the new name never ran for the same commit."""
    world = world_with(2)
    sent = [night(world, 0, old="fail"), night(world, 1, new="pass"), night(world, 2, new="pass")]
    assert sent == [["first-failure"], [], ["recovered"]]
