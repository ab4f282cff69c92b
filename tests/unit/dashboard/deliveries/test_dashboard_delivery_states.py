"""Tests for how delivery states are shown: which need attention, and which count as success."""

from typing import Any

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.pages.deliveries import STATE_MEANINGS, build_deliveries_page
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import DROPPED, Delivery, DeliveryState, NotifyAction, Receipt
from tests.support.gate.gate_builders import HOUR, NOW, make_history, make_result


def make_delivery(state: DeliveryState, *, channel: str = "chat", **changes: Any) -> Delivery:
    action = NotifyAction(
        key=f"v1:{state}",
        channel=channel,
        thread="t",
        occasion="summary",
        message=Message(title=f"about {state}", lead="", tone="bad"),
        reason="r",
        at=NOW,
    )
    return Delivery(action=action, state=state, **changes)


def test_deliveries_needing_attention_come_first(golden) -> None:
    """Dead and ambiguous deliveries come first, and only they show the key that is needed to resolve them."""
    page = build_deliveries_page(
        [
            make_delivery("delivered"),
            make_delivery("pending", attempts=3),
            make_delivery("dead"),
            make_delivery("superseded"),
            make_delivery("ambiguous"),
        ]
    )
    assert [one.state for one in page.lines[:3]] == ["dead", "ambiguous", "pending"]
    assert [one.key for one in page.lines] == ["v1:dead", "v1:ambiguous", "", "", ""]
    assert page.sentence == golden
    assert page.tone == "fail"


def test_channels_are_counted_by_state() -> None:
    """Each channel has a count per state, and a channel that needs attention comes first."""
    page = build_deliveries_page(
        [
            make_delivery("delivered"),
            make_delivery("delivered"),
            make_delivery("dead", channel="tracker"),
            make_delivery("delivered", channel="tracker"),
        ]
    )
    assert [(one.channel, [(state, count) for state, _, count in one.counts]) for one in page.channels] == [
        ("tracker", [("dead", 1), ("delivered", 1)]),
        ("chat", [("delivered", 2)]),
    ]


def test_only_states_that_occur_are_explained() -> None:
    """The legend explains only the states that appear on the page."""
    assert [state for state, _, _ in build_deliveries_page([make_delivery("ambiguous")]).states] == ["ambiguous"]
    assert set(STATE_MEANINGS) >= {"dead", "ambiguous", "pending", "sending", "delivered", "superseded"}


@pytest.mark.parametrize("state", ["pending", "sending", "superseded"])
def test_undelivered_message_is_not_green(state: DeliveryState) -> None:
    """Only a message that the channel accepted is shown as a success."""
    page = build_deliveries_page([make_delivery(state)])
    assert page.lines[0].tone == "not-run"
    assert page.channels[0].tone == "not-run"
    assert page.tone == "not-run"


def make_dropped_delivery(by: str = "ann", **changes: Any) -> Delivery:
    receipt = Receipt(did=DROPPED, note=f"{by} gave it up" if by else "")
    return make_delivery("dead", settled_at=NOW - HOUR, error="no such channel", receipt=receipt, **changes)


def test_dropped_delivery_needs_no_attention(golden) -> None:
    """A dropped delivery shows who dropped it and when. It offers no command and is neither green nor red."""
    page = build_deliveries_page([make_delivery("delivered"), make_dropped_delivery()])
    assert page.sentence == golden
    assert page.tone == "pass"
    line = next(one for one in page.lines if one.state == "dropped")
    assert (line.tone, line.key, line.when) == ("not-run", "", "2026-11-25 08:00 UTC")
    assert line.did == golden
    assert [(state, count) for state, _, count in page.channels[0].counts] == [("delivered", 1), ("dropped", 1)]
    assert page.channels[0].tone == "pass"
    assert {state for state, _, _ in page.states} == {"delivered", "dropped"}


def test_page_with_only_dropped_deliveries_is_not_green(golden) -> None:
    """Nothing is green if nothing was delivered. The person who dropped a delivery may be unknown."""
    page = build_deliveries_page([make_dropped_delivery(by="")])
    assert page.tone == "not-run"
    assert page.channels[0].tone == "not-run"
    assert page.lines[0].did == golden


def test_dead_delivery_needs_attention_beside_dropped_one(golden) -> None:
    """Dropping one delivery does not resolve another."""
    page = build_deliveries_page([make_dropped_delivery(), make_delivery("dead")])
    assert page.sentence == golden
    assert page.tone == "fail"
    assert [one.state for one in page.lines] == ["dead", "dropped"]


def test_resolved_deliveries_are_not_highlighted() -> None:
    """The errors of superseded and dropped deliveries are marked as resolved, but the error of a dead one is not."""
    page = build_deliveries_page(
        [make_dropped_delivery(), make_delivery("superseded", error="said by another"), make_delivery("dead", error="refused")]
    )
    assert {one.state: one.settled for one in page.lines} == {"dropped": True, "superseded": True, "dead": False}


def test_metrics_distinguish_dropped_from_dead() -> None:
    """The bundled alert queries dead deliveries, so a delivery that was dropped on purpose must not count as dead."""
    clock = ManualClock(wall_ns=NOW)
    held = (make_dropped_delivery(), make_delivery("dead"), make_delivery("delivered"))
    feeds = StatusFeeds(
        DataSources(
            reader=make_history(make_result("pass")),
            settings=DashboardSettings(project="m"),
            clock=clock,
            deliveries=lambda count: held[:count],
        )
    )
    metrics = feeds.metrics()
    assert 'meshkit_chaos_deliveries_recent{state="dead"} 1' in metrics
    assert 'meshkit_chaos_deliveries_recent{state="dropped"} 1' in metrics
    assert 'meshkit_chaos_deliveries_recent{state="delivered"} 1' in metrics


def test_empty_outbox_is_not_green() -> None:
    """An empty outbox is not shown as a success."""
    assert build_deliveries_page(()).tone == "not-run"
