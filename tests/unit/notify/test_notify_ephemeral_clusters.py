"""Tests that naming a new cluster in every run gives the same notifications as naming no cluster."""

import pytest

from tests.support.notify.notification_simulator import NotifySimulator, ScenarioSpec, make_routing, occasions

RESULT_BY_SYMBOL = {
    ".": ScenarioSpec("leader-killed"),
    "x": ScenarioSpec("leader-killed", "fail"),
    "?": ScenarioSpec("leader-killed", "invalid"),
    "d": ScenarioSpec("leader-killed", environment="dirty"),
}
ROUTES = "[{id: all, to: [chat], occasions: [first-failure, recovered, environment-dirty]}]"


@pytest.mark.parametrize("signs", ["x...", ".xx.x...", ".???...", ".d."])
@pytest.mark.parametrize("days_apart", [1, 1 / 24])
def test_ephemeral_cluster_names_do_not_change_notifications(signs: str, days_apart: float) -> None:
    """Causes start and recover as they do without cluster names, whether the runs are nightly or hourly."""
    named, plain = NotifySimulator(make_routing(routes=ROUTES)), NotifySimulator(make_routing(routes=ROUTES))
    for number, sign in enumerate(signs):
        sent = named.night(number * days_apart, RESULT_BY_SYMBOL[sign], commit=f"c{number}", cluster=f"kind-{number}")
        expected = plain.night(number * days_apart, RESULT_BY_SYMBOL[sign], commit=f"c{number}")
        assert occasions(sent, "chat") == occasions(expected, "chat")
    assert named.told[-1].action.occasion == "recovered"


def test_ephemeral_clusters_do_not_resolve_a_permanent_one() -> None:
    """A failure in a long-lived cluster recovers only when that cluster passes."""
    world = NotifySimulator(make_routing(routes=ROUTES))
    for day, sign in enumerate(".x...."):
        world.night(day, RESULT_BY_SYMBOL[sign], cluster="eu-1" if day < 2 else f"kind-{day}")
    assert [one.action.occasion for one in world.told] == ["first-failure"]
