"""Tests that one cause in many clusters is one message, and that passes in other clusters neither hide nor resolve it."""

from collections.abc import Collection

import pytest
from msgspec import structs

from meshkit_chaos.history.model import RunContext
from meshkit_chaos.notify.decisions.jobs import describe_missing
from meshkit_chaos.notify.messages.nightly import NightResults
from tests.support.notify.cluster_results import ALL_CLUSTERS, run_nightly, world
from tests.support.notify.notification_simulator import NotifySimulator, ScenarioSpec

__all__ = ["world"]  # fixtures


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


@pytest.mark.parametrize(("rerun", "missing"), [("", True), ("a", True), ("b", True), ("ab", False)])
def test_the_summary_names_the_cluster_of_a_lost_shard(world: NotifySimulator, rerun, missing) -> None:
    """Only a rerun of the whole file makes up for the shard."""

    def results(cluster, shard, ids):
        _, found = world.came(0, *map(ScenarioSpec, ids), cluster=cluster)
        return [structs.replace(one, context=RunContext(shard=shard)) for one in found]

    arrived = (*results("eu", "1/2", "a"), *results("us", "1/2", "a"), *results("us", "2/2", "b"))
    night = NightResults(day="2026-10-01", invocations=(), results=(*arrived, *(results("eu", "", rerun) if rerun else ())))
    assert describe_missing(night.jobs, night.results, night.missing_jobs) == ("shard 2/2 in eu" if missing else "")
