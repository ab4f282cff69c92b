"""Property tests of notification decisions over random sequences of invocations."""

import random
from collections import Counter
from typing import Any

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from meshkit_chaos.history.model import PastInvocation, PastScenario
from meshkit_chaos.notify.decisions.recurrence import causes_of, clears_cause
from meshkit_chaos.notify.decisions.results import decide_notifications, night_of
from meshkit_chaos.notify.model import NotifyAction
from tests.support.notify.notification_simulator import DAY, START, NotifySimulator, ScenarioSpec, make_routing
from tests.support.thoroughness import examples

PROPERTY_SETTINGS = settings(max_examples=examples(40), phases=(Phase.explicit, Phase.generate), print_blob=False)
"""Hypothesis settings without shrinking, which takes minutes here and makes a failing sequence harder to read."""
VERDICTS = st.sampled_from(("pass", "pass", "pass", "fail", "fail", "inconclusive", "invalid", "not-run"))
MISSED = st.sampled_from((("converge",), ("stay",), ("converge", "stay")))


@st.composite
def scenario_specs(draw: st.DrawFn) -> tuple[ScenarioSpec, ...]:
    """Generate up to six scenarios in two modules, some of them dirty, invalidated or without runs."""
    numbers = draw(st.lists(st.integers(0, 5), unique=True, max_size=6))
    return tuple(_draw_spec(draw, number) for number in numbers)


def _draw_spec(draw: st.DrawFn, number: int) -> ScenarioSpec:
    verdict = draw(VERDICTS)
    odd = draw(st.integers(0, 19))
    changes: dict[str, Any] = {"runs": 0 if odd == 0 and verdict not in ("pass", "fail") else 1}
    if odd == 1:
        changes["environment"] = "dirty"
    if odd == 2:
        changes["invalidated"] = "the lab was down"
    return ScenarioSpec(f"s{number}", verdict, draw(MISSED), module=f"m{number % 2}", indicator=f"i{number}", **changes)


pytestmark = pytest.mark.filterwarnings("ignore:Generating overly large repr")


@st.composite
def invocation_sequences(
    draw: st.DrawFn,
) -> tuple[NotifySimulator, list[tuple[PastInvocation, tuple[PastScenario, ...], tuple[NotifyAction, ...]]]]:
    """Generate up to ten invocations on two branches, with the notifications that were decided for each in order."""
    storm, close, unproven = draw(st.integers(2, 4)), draw(st.integers(1, 3)), draw(st.integers(1, 3))
    rules = f"{{storm_at: {storm}, close_after: {close}, unproven_after: {unproven}, digest_every: 2d}}"
    world, day = NotifySimulator(make_routing(rules)), 0.0
    story = []
    for _ in range(draw(st.integers(1, 10))):
        day += draw(st.sampled_from((0.01, 0.4, 1.0, 1.0)))
        invocation, results = world.came(
            day, *draw(scenario_specs()), branch=draw(st.sampled_from(("main", "main", "feature")))
        )
        story.append((invocation, results, world.decided(invocation, results)))
    return world, story


@PROPERTY_SETTINGS
@given(invocation_sequences())
def test_deciding_again_adds_nothing(lived: Any) -> None:
    """Processing any invocation again at the end of the sequence produces no new notification."""
    world, story = lived
    for invocation, results, _ in story:
        again = decide_notifications(
            invocation, results, history=world.history, deliveries=world.told, routing=world.routing, now=START + 30 * DAY
        )
        assert [(one.key, one.reason) for one in again] == []


@PROPERTY_SETTINGS
@given(invocation_sequences(), st.randoms(use_true_random=False))
def test_input_order_does_not_change_the_notifications(lived: Any, chance: random.Random) -> None:
    """Shuffling the results and the earlier deliveries gives the same actions with the same keys."""
    world, story = lived
    invocation, results, _ = story[-1]
    earlier = [one for one in world.told if invocation.invocation not in one.action.invocations]
    mixed, shuffled = chance.sample(earlier, len(earlier)), chance.sample(results, len(results))
    now = START + 30 * DAY
    plain = decide_notifications(invocation, results, history=world.history, deliveries=earlier, routing=world.routing, now=now)
    assert (
        decide_notifications(invocation, shuffled, history=world.history, deliveries=mixed, routing=world.routing, now=now)
        == plain
    )
    assert len({one.key for one in plain}) == len(plain)


@PROPERTY_SETTINGS
@given(invocation_sequences())
def test_every_non_pass_appears_in_the_summary(lived: Any) -> None:
    """Each result that is not a pass appears in the last summary of its night and branch, and that summary is not good."""
    world, story = lived
    last = {one.thread: one for one in world.sent("chat", "summary")}
    for invocation, results, actions in story:
        thread = next(one.thread for one in actions if one.occasion == "summary")
        message = last[thread].message
        text = " ".join(point.text for section in message.sections for point in section.points)
        for one in results:
            if one.verdict != "pass" or not one.counts:
                assert one.scenario in text
                assert message.tone != "good"
        assert not results or thread.startswith(f"night:{night_of(invocation.at)}:")
        assert results or message.tone != "good"


@PROPERTY_SETTINGS
@given(invocation_sequences())
def test_recovery_requires_an_earlier_failure_and_a_pass(lived: Any) -> None:
    """A recovery follows a failure in the same channel and thread, and the same invocation must clear its causes."""
    _, story = lived
    open_threads: set[tuple[str, str]] = set()
    for _, results, actions in story:
        for one in actions:
            place = (one.channel, one.thread)
            if one.occasion == "recovered":
                assert place in open_threads
                open_threads.remove(place)
                ran = {result.scenario: result for result in results if result.counts}
                for cause in one.causes:
                    if cause.kind == "dirty":
                        assert any(result.environment == "clean" for result in results)
                    elif cause.scenario in ran:
                        assert clears_cause(ran[cause.scenario], cause)
                        verdicts = {ran[cause.scenario].verdict, ran[cause.scenario].objectives.get(cause.objective)}
                        assert "pass" in verdicts or one.message.tone != "good"
            elif one.occasion in ("first-failure", "environment-dirty"):
                assert place not in open_threads
                open_threads.add(place)
                assert one.message.tone in ("bad", "unsure")


@PROPERTY_SETTINGS
@given(invocation_sequences())
def test_episode_sends_no_redundant_messages(lived: Any) -> None:
    """Each episode has one start, at most one recovery, at most one change per cause, and no more reminders than configured."""
    world, story = lived
    days = (story[-1][0].at - story[0][0].at) / DAY
    by_episode: dict[tuple[str, int], list[NotifyAction]] = {}
    for one in world.sent("chat"):
        if one.causes:
            by_episode.setdefault((one.thread, one.episode), []).append(one)
    for actions in by_episode.values():
        tally = Counter(one.occasion for one in actions)
        assert tally["first-failure"] + tally["environment-dirty"] == 1
        assert tally["recovered"] <= 1
        every = 1 if actions[0].occasion == "environment-dirty" else 2
        assert tally["still-failing"] <= days / every + 1
        news = [cause for one in actions if one.occasion in ("first-failure", "changed") for cause in one.causes[1:]]
        assert len(news) == len(set(news))


@PROPERTY_SETTINGS
@given(invocation_sequences())
def test_reported_causes_occur_in_the_invocation(lived: Any) -> None:
    """First failures and changes name only causes that occur in the results of the same invocation."""
    _, story = lived
    for _, results, actions in story:
        shown = {cause for one in results if one.counts for cause in causes_of(one)}
        for one in actions:
            if one.occasion in ("first-failure", "changed"):
                named = {cause for cause in one.causes if not cause.storm}
                own = named if one.occasion == "first-failure" else named - {one.causes[0]}
                assert own <= shown
