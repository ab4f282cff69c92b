"""Tests that messages about a failure count and name all failing clusters, without one message per cluster."""

import re
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import get_args

import pytest
from msgspec import structs

from meshkit_chaos.notify.decisions.jobs import ProjectJobs
from meshkit_chaos.notify.messages.truncation import MessageLimits, fit_message
from meshkit_chaos.notify.model import NotifyAction
from tests.support.notify import chat_harness, tracker_harness
from tests.support.notify.notification_simulator import DAY, SECOND, NotifySimulator, ScenarioSpec, make_routing
from tests.support.notify.notification_simulator import START as FIRST_NIGHT

PASSES, FAILS = ScenarioSpec("leader-killed"), ScenarioSpec("leader-killed", "fail")
ROUTES = "[{id: all, to: [chat, issues], occasions: [first-failure, still-failing, changed, recovered]}]"
CHANNELS = pytest.mark.parametrize("channel", ["chat", "issues"])


def names(numbers: Iterable[int]) -> tuple[str, ...]:
    return tuple(f"site-{number:03}" for number in numbers)


def make_world(*, listed: int = 0) -> NotifySimulator:
    return NotifySimulator(make_routing(routes=ROUTES), jobs=ProjectJobs(clusters=names(range(listed))))


def run_night(world: NotifySimulator, day: int, clusters: Iterable[int], bad: Collection[int], *, together: bool) -> None:
    """Report a night in one command, or in one job per cluster. The clusters start a second apart."""
    stored = (
        world.came(day + one / 86_400, FAILS if one in bad else PASSES, cluster=names([one])[0], commit=f"c0ffee{day}")
        for one in clusters
    )
    for invocation in list(stored) if together else stored:
        world.decided(*invocation)


@CHANNELS
def test_one_command_sends_one_message(channel: str, golden) -> None:
    """If all results are stored, the first message names every failing cluster, and nothing follows it."""
    world = make_world(listed=30)
    run_night(world, 0, range(30), range(7, 14), together=True)
    (only,) = (one.action for one in world.told if one.action.channel == channel)
    (section,) = only.message.sections
    assert [only.message.lead, section.heading, *(point.text for point in section.points)] == golden


@CHANNELS
@pytest.mark.parametrize("order", [range(30), range(29, -1, -1)], ids=["in order", "reversed"])
@pytest.mark.parametrize("bad", [range(5, 25), range(30)], ids=["last passes", "last fails"])
def test_jobs_share_one_update(channel: str, order: range, bad: range) -> None:
    """With one job per cluster, the last job sends one update with all failing clusters, whatever its own verdict."""
    world = make_world(listed=30)
    run_night(world, 0, order, bad, together=False)
    assert [len(one.clusters) for one in world.sent(channel)] == [1, len(bad)]
    run_night(world, 1, order, bad, together=False)
    assert len(world.sent(channel)) == 2


@pytest.mark.parametrize("listed", [0, 11], ids=["clusters are not listed", "a job is lost"])
def test_update_waits_an_hour_at_most(listed: int) -> None:
    """If it is unknown whether more clusters will report, the update is due an hour after the second failure."""
    world = make_world(listed=listed)
    run_night(world, 0, range(10), range(10), together=False)
    assert len(world.sent("issues")) == 1
    world.deliver(FIRST_NIGHT + DAY // 16 + 2 * SECOND)
    assert world.sent("issues")[-1].clusters == names(range(10))


def test_reminder_keeps_the_size_and_drops_recovered_clusters() -> None:
    """A night's first job counts the clusters that failed last night, apart from those that have passed since."""
    world = make_world(listed=10)
    run_night(world, 0, range(10), range(8), together=True)
    run_night(world, 1, [0, 1], [1], together=False)
    assert world.sent("issues")[-1].clusters == names(range(1, 8))


def test_recovery_of_many_clusters_queues_one_reminder() -> None:
    """The clusters of one passing night do not each replace the waiting reminder."""
    world = make_world(listed=10)
    for day in range(3):
        run_night(world, day, range(10), range(10) if day < 2 else (), together=True)
    assert [one.action.ticket.clean for one in world.told if one.action.channel == "chat"] == [0, 0, 1]


@pytest.fixture(scope="module")
def large_failure() -> NotifyAction:
    world = make_world(listed=200)
    stored = [world.came(0, FAILS, cluster=name, commit="c0ffee") for name in names(range(200))]
    return world.decided(*stored[0])[0]


@pytest.mark.parametrize("kind", [*get_args(chat_harness.Kind), "github", "jira"])
def test_every_channel_shows_200_clusters(kind: str, large_failure: NotifyAction, tmp_path: Path) -> None:
    """The request has the count and every name."""
    is_tracker = kind in ("github", "jira")
    with getattr(tracker_harness, kind)(tmp_path) if is_tracker else chat_harness.open_channel(kind, tmp_path) as opened:
        body = opened.sender.render(large_failure, ()).body
    assert "200 clusters" in body
    assert set(re.findall(r"site-\d+", body.replace("\\", ""))) == set(names(range(200)))


@pytest.mark.parametrize("budget", [3, 100])
def test_shortened_list_counts_the_omitted_clusters(large_failure: NotifyAction, budget: int) -> None:
    """The names that are shown and the number of omitted ones add up, whichever limits cut the list."""
    fitted, _ = fit_message(
        structs.replace(large_failure.message, facts=()),
        budget=budget,
        size=lambda message: sum(len(section.points) for section in message.sections),
        limits=MessageLimits(points=10),
    )
    *shown, more = fitted.sections[0].points
    assert more.text == f"… and {200 - sum(point.text.count('site-') for point in shown)} more"
