"""Builders of results from several clusters, for tests of notifications."""

from collections.abc import Collection, Iterable

import pytest

from tests.support.notify.notification_simulator import NotifySimulator, ScenarioSpec, make_routing, occasions

PASSES, FAILS = ScenarioSpec("leader-killed"), ScenarioSpec("leader-killed", "fail")
ALL_CLUSTERS = range(14)


@pytest.fixture
def world() -> NotifySimulator:
    return NotifySimulator(
        make_routing(routes="[{id: all, to: [chat], occasions: [first-failure, recovered, environment-dirty]}]")
    )


def run_nightly(
    world: NotifySimulator,
    day: int,
    bad: Collection[int] = (),
    *,
    shown: ScenarioSpec = FAILS,
    clusters: Iterable[int] = ALL_CLUSTERS,
) -> list[str]:
    """Run one night in which the ``bad`` clusters fail, and return the occasions that are sent to chat."""
    sent = [world.night(day + one / 1000, shown if one in bad else PASSES, cluster=f"eu-{one}") for one in clusters]
    return [occasion for actions in sent for occasion in occasions(actions, "chat")]
