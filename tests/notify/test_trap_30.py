"""Trap 30: a chat service responds with 429, 5xx, a success without showing the message, or not at all.

Naive senders then lose the message or repeat it endlessly. These tests run the real senders and outbox against faulty fakes, in
virtual time.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from chat_world import HTTP_KINDS, Kind, action, arrived, opened, settings, world
from history_builder import opened as history
from scripted_channel import MINUTE, World
from served import Fault, closed_address

from meshkit_chaos.measure.loopback_http_server import HttpResponse
from meshkit_chaos.notify.outbox import Outbox, enqueue
from meshkit_chaos.notify.outbox_claims import Wait
from meshkit_chaos.notify.outbox_workers import ChannelWorker, RecordingObserver, WorkerOptions
from meshkit_chaos.notify.retry_policy import RetryPolicy
from meshkit_chaos.notify.sender_protocol import Sender

STUMBLES: tuple[Fault, ...] = (
    HttpResponse(status=429, headers={"Retry-After": "30"}),
    HttpResponse(status=503, headers={"Retry-After": "5"}),
    "cut-before",
    HttpResponse(status=500),
    HttpResponse(status=429),
    "cut-after",
)
TOLD = action("first-failure")


@contextmanager
def outbox(folder: Path, clock: World) -> Iterator[Outbox]:
    with history(folder) as found:
        box = Outbox(found.database, now=clock.wall)
        with box.database.writing() as connection:
            enqueue(connection, [TOLD])
        yield box


def drain(box: Outbox, sender: Sender, clock: World, *, attempts: int = 20) -> None:
    """Step a worker until it has nothing left to do, skipping over waits."""
    going = WorkerOptions(retry_policy=RetryPolicy(attempts=attempts, lease=MINUTE), rng=lambda: 1.0, redact=str)
    courier = ChannelWorker("here", sender, box, options=going, observer=RecordingObserver())
    for _ in range(200):
        match courier.step():
            case Wait(until=until):
                clock.now = until
            case None:
                return
    raise AssertionError("it never ends")


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_trap_30_a_channel_that_stumbles_loses_nothing(kind: Kind, tmp_path: Path) -> None:
    """The message is eventually delivered, exactly once if the channel supports lookups or idempotency keys."""
    clock = World()
    with world(kind, tmp_path, *STUMBLES, timeout="20s") as here, outbox(tmp_path / "h", clock) as box:
        drain(box, here.sender, clock)
        (row,) = box.entries(keys=(TOLD.key,))
        assert row.delivery.state == "delivered", row
        assert row.delivery.receipt is not None
        assert row.delivery.receipt.shown is (kind != "teams")
        count = {"slack": 1, "webhook": 2}.get(kind, 2)  # the webhook receiver deduplicates by key
        assert len(arrived(here.fake)) == count


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_trap_30_a_channel_that_is_not_there_is_visible(kind: Kind, tmp_path: Path) -> None:
    """If nothing listens at the channel's address, the message ends up dead and is flagged for attention."""
    clock = World()
    with outbox(tmp_path / "h", clock) as box:
        drain(box, opened(*settings(kind, closed_address()), tmp_path), clock, attempts=3)
        (row,) = box.entries(keys=(TOLD.key,))
        assert row.delivery.state == "dead"
        assert "cannot connect" in row.delivery.error
        assert row.needs_attention(clock.now)
