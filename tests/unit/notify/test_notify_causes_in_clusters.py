"""Tests that one cause in many clusters is one message, and that passes in other clusters neither hide nor resolve it."""

import pytest

from tests.support.notify.cluster_results import FAILS, PASSES, run_nightly
from tests.support.notify.notification_simulator import NotifySimulator, make_routing, occasions


def test_the_summary_has_one_line_for_a_cause(golden) -> None:
    """The summary line of a cause names its clusters, and takes into account that one of them failed the night before."""
    world = NotifySimulator(make_routing(routes="[{id: all, to: [chat], occasions: [summary]}]"))
    run_nightly(world, 0, [0])
    run_nightly(world, 1, range(6))
    assert [point.text for section in world.told[-1].action.message.sections for point in section.points] == golden


@pytest.mark.parametrize(("reported", "awaited"), [([1], "eu-0"), ([1, 2, 3], "eu-0"), ([0, 1], "")])
def test_summary_is_not_green_until_the_failed_cluster_reports(reported: list[int], awaited: str) -> None:
    """Passes in other clusters do not show that the scenario passes again."""
    world = NotifySimulator(make_routing(routes="[{id: all, to: [chat], occasions: [summary]}]"))
    run_nightly(world, 0, [0])
    run_nightly(world, 1, clusters=reported)
    message = world.told[-1].action.message
    assert (message.tone == "good", bool(message.sections)) == (not awaited, not awaited)
    assert not awaited or message.title.endswith(f"no result from cluster {awaited} so far")


@pytest.mark.parametrize("labels", [{}, {"branch": "change-1"}, {"branch": "", "tag": "v1"}])
def test_passes_from_before_a_failure_without_a_cluster_do_not_resolve_it(labels) -> None:
    """The cluster's own results never had the failure, so they do not show when it occurred."""
    routes = "[{id: all, to: [chat], occasions: [first-failure, recovered]}]"
    world = NotifySimulator(make_routing(routes=routes, more="nightly: {trigger: nightly}\n"))

    def night(day):
        return occasions(world.night(day, PASSES, cluster="eu", trigger="nightly"), "chat")

    assert [night(day) for day in range(3)] == [[]] * 3
    assert occasions(world.night(2.5, FAILS, **labels), "chat") == ["first-failure"]
    assert [night(day) for day in range(3, 6)] == [[], [], ["recovered"]]
