"""Tests that one cause in many clusters is one message, and that passes in other clusters neither hide nor resolve it."""

from __future__ import annotations

from collections.abc import Collection, Iterable

import pytest
from notify_worlds import Shown, World, occasions, routes

PASSES, FAILS = Shown("leader-killed"), Shown("leader-killed", "fail")
ALL = range(14)


@pytest.fixture
def world() -> World:
    return World(routes(routes="[{id: all, to: [chat], occasions: [first-failure, recovered, environment-dirty]}]"))


def night(
    world: World, day: int, bad: Collection[int] = (), *, shown: Shown = FAILS, clusters: Iterable[int] = ALL
) -> list[str]:
    """Run one night in which the ``bad`` clusters fail, and return the occasions that are sent to chat."""
    told = [world.night(day + one / 1000, shown if one in bad else PASSES, cluster=f"eu-{one}") for one in clusters]
    return [occasion for actions in told for occasion in occasions(actions, "chat")]


@pytest.mark.parametrize("bad", [[0], [13], ALL])
def test_it_is_told_once_and_ends_after_three_clean_nights(world: World, bad: Collection[int]) -> None:
    """Recovery takes three passing nights, not three passing clusters."""
    told = [night(world, day, bad if day in (3, 4) else ()) for day in range(8)]
    assert told == [[], [], [], ["first-failure"], [], [], [], ["recovered"]]


def test_a_silent_cluster_keeps_it_open_for_a_week(world: World) -> None:
    """A failing cluster that stops reporting counts as retired after a week."""
    night(world, 0, ALL)
    assert [day for day in range(1, 10) if night(world, day, clusters=ALL[1:]) == ["recovered"]] == [7]


def test_a_failure_that_arrives_after_newer_passes_is_told(world: World) -> None:
    """A late failure is reported with its cluster, because a failing run often outlasts runs that started after it."""
    assert night(world, 0, [0], clusters=reversed(ALL)) == ["first-failure"]
    assert ("cluster", "eu-0") in [(fact.label, fact.value) for fact in world.told[0].action.message.facts]


def test_results_without_evidence_are_counted_in_each_cluster(world: World) -> None:
    """Three invalid nights in a row in one cluster are reported, although other clusters pass in between."""
    assert [night(world, day, [5], shown=Shown("leader-killed", "invalid")) for day in range(3)] == [[], [], ["first-failure"]]


def test_each_dirty_cluster_is_told_until_itself_is_clean(world: World, golden) -> None:
    """Each dirty cluster gets its own message and its own recovery, because each must be restored separately."""
    assert night(world, 0, [1, 2], shown=Shown("leader-killed", environment="dirty")) == ["environment-dirty"] * 2
    assert night(world, 1, clusters=[0, 2, 3]) == ["recovered"]
    assert world.told[-1].action.message.title == golden


def test_the_summary_has_one_line_for_a_cause(golden) -> None:
    """The summary line of a cause names its clusters, and takes into account that one of them failed the night before."""
    world = World(routes(routes="[{id: all, to: [chat], occasions: [summary]}]"))
    night(world, 0, [0])
    night(world, 1, range(6))
    assert [point.text for section in world.told[-1].action.message.sections for point in section.points] == golden


@pytest.mark.parametrize(("reported", "awaited"), [([1], "eu-0"), ([1, 2, 3], "eu-0"), ([0, 1], "")])
def test_the_summary_is_not_green_while_a_cluster_that_failed_has_no_result(reported: list[int], awaited: str) -> None:
    """Passes in other clusters do not show that the scenario passes again."""
    world = World(routes(routes="[{id: all, to: [chat], occasions: [summary]}]"))
    night(world, 0, [0])
    night(world, 1, clusters=reported)
    message = world.told[-1].action.message
    assert (message.tone == "good", bool(message.sections)) == (not awaited, not awaited)
    assert not awaited or message.title.endswith(f"no result from cluster {awaited} so far")
