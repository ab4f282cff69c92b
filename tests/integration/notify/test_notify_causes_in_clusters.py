"""Tests that one cause in many clusters is one message, and that passes in other clusters neither hide nor resolve it."""

from collections.abc import Collection, Iterable

import pytest
from msgspec import structs

from meshkit_chaos.history.model import RunContext
from meshkit_chaos.notify.decisions.jobs import describe_missing
from meshkit_chaos.notify.messages.nightly import NightResults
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


@pytest.mark.parametrize("bad", [[0], [13], ALL_CLUSTERS])
def test_cause_is_reported_once_and_recovers_after_three_nights(world: NotifySimulator, bad: Collection[int]) -> None:
    """Recovery takes three passing nights, not three passing clusters."""
    sent = [run_nightly(world, day, bad if day in (3, 4) else ()) for day in range(8)]
    assert sent == [[], [], [], ["first-failure"], [], [], [], ["recovered"]]


def test_silent_cluster_keeps_a_cause_open_for_a_week(world: NotifySimulator) -> None:
    """A failing cluster that stops reporting counts as retired after a week."""
    run_nightly(world, 0, ALL_CLUSTERS)
    assert [day for day in range(1, 10) if run_nightly(world, day, clusters=ALL_CLUSTERS[1:]) == ["recovered"]] == [7]


def test_failure_arriving_after_newer_passes_is_reported(world: NotifySimulator) -> None:
    """A late failure is reported with its cluster, because a failing run often outlasts runs that started after it."""
    assert run_nightly(world, 0, [0], clusters=reversed(ALL_CLUSTERS)) == ["first-failure"]
    assert ("cluster", "eu-0") in [(fact.label, fact.value) for fact in world.told[0].action.message.facts]


def test_results_without_evidence_are_counted_in_each_cluster(world: NotifySimulator) -> None:
    """Three invalid nights in a row in one cluster are reported, although other clusters pass in between."""
    assert [run_nightly(world, day, [5], shown=ScenarioSpec("leader-killed", "invalid")) for day in range(3)] == [
        [],
        [],
        ["first-failure"],
    ]


def test_each_dirty_cluster_is_reported_and_recovers_separately(world: NotifySimulator, golden) -> None:
    """Each dirty cluster gets its own message and its own recovery, because each must be restored separately."""
    assert run_nightly(world, 0, [1, 2], shown=ScenarioSpec("leader-killed", environment="dirty")) == ["environment-dirty"] * 2
    assert run_nightly(world, 1, clusters=[0, 2, 3]) == ["recovered"]
    assert world.told[-1].action.message.title == golden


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


@pytest.mark.parametrize(("rerun", "missing"), [("", True), ("a", True), ("b", True), ("ab", False)])
def test_the_summary_names_the_cluster_of_a_lost_shard(world: NotifySimulator, rerun, missing) -> None:
    """Only a rerun of the whole file makes up for the shard."""

    def results(cluster, shard, ids):
        _, found = world.came(0, *map(ScenarioSpec, ids), cluster=cluster)
        return [structs.replace(one, context=RunContext(shard=shard)) for one in found]

    arrived = (*results("eu", "1/2", "a"), *results("us", "1/2", "a"), *results("us", "2/2", "b"))
    night = NightResults(day="2026-10-01", invocations=(), results=(*arrived, *(results("eu", "", rerun) if rerun else ())))
    assert describe_missing(night.jobs, night.results, night.missing_jobs) == ("shard 2/2 in eu" if missing else "")
