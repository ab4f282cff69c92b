"""Tests that naming a new cluster in every run gives the same notifications as naming no cluster."""

from __future__ import annotations

import pytest
from notify_worlds import Shown, World, occasions, routes

SHOWN = {
    ".": Shown("leader-killed"),
    "x": Shown("leader-killed", "fail"),
    "?": Shown("leader-killed", "invalid"),
    "d": Shown("leader-killed", environment="dirty"),
}
ROUTES = "[{id: all, to: [chat], occasions: [first-failure, recovered, environment-dirty]}]"


@pytest.mark.parametrize("signs", ["x...", ".xx.x...", ".???...", ".d."])
@pytest.mark.parametrize("days_apart", [1, 1 / 24])
def test_causes_begin_and_end_as_without_names(signs: str, days_apart: float) -> None:
    """Causes start and recover as they do without cluster names, whether the runs are nightly or hourly."""
    named, plain = World(routes(routes=ROUTES)), World(routes(routes=ROUTES))
    for number, sign in enumerate(signs):
        told = named.night(number * days_apart, SHOWN[sign], commit=f"c{number}", cluster=f"kind-{number}")
        expected = plain.night(number * days_apart, SHOWN[sign], commit=f"c{number}")
        assert occasions(told, "chat") == occasions(expected, "chat")
    assert named.told[-1].action.occasion == "recovered"


def test_they_do_not_end_the_cause_of_a_cluster_that_stays() -> None:
    """A failure in a long-lived cluster recovers only when that cluster passes."""
    world = World(routes(routes=ROUTES))
    for day, sign in enumerate(".x...."):
        world.night(day, SHOWN[sign], cluster="eu-1" if day < 2 else f"kind-{day}")
    assert [one.action.occasion for one in world.told] == ["first-failure"]
