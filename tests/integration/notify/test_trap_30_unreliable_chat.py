"""Trap 30: a chat service responds with 429, 5xx, a success without showing the message, or not at all.

Naive senders then lose the message or repeat it endlessly. These tests run the real senders and outbox against faulty fakes, in
virtual time.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.outbox.claims import RetryPolicy, Wait
from meshkit_chaos.notify.outbox.table import Outbox, enqueue
from meshkit_chaos.notify.outbox.workers import ChannelWorker, RecordingObserver, WorkerOptions
from tests.support.history.history_builder import open_test_history as history
from tests.support.notify.chat_harness import (
    HTTP_KINDS,
    Kind,
    channel_settings_for,
    make_action,
    open_channel,
    open_test_sender,
    received_messages,
)
from tests.support.notify.scripted_channel import MINUTE, VirtualTime
from tests.support.notify.threaded_server import Fault, closed_address

TRANSIENT_FAULTS: tuple[Fault, ...] = (
    HttpResponse(status=429, headers={"Retry-After": "30"}),
    HttpResponse(status=503, headers={"Retry-After": "5"}),
    "cut-before",
    HttpResponse(status=500),
    HttpResponse(status=429),
    "cut-after",
)
NOTIFICATION = make_action("first-failure")


@contextmanager
def open_outbox(folder: Path, clock: VirtualTime) -> Iterator[Outbox]:
    with history(folder) as found:
        box = Outbox(found.database, now=clock.wall)
        with box.database.writing() as connection:
            enqueue(connection, [NOTIFICATION])
        yield box


def drain(box: Outbox, sender: Sender, clock: VirtualTime, *, attempts: int = 20) -> None:
    """Step a worker until it has nothing left to do, skipping over waits."""
    options = WorkerOptions(retry_policy=RetryPolicy(attempts=attempts, lease=MINUTE), rng=lambda: 1.0, redact=str)
    worker = ChannelWorker("here", sender, box, options=options, observer=RecordingObserver())
    for _ in range(200):
        match worker.step():
            case Wait(until=until):
                clock.now = until
            case None:
                return
    raise AssertionError("it never ends")


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_trap_30_transient_faults_lose_no_message(kind: Kind, tmp_path: Path) -> None:
    """The message is eventually delivered, exactly once if the channel supports lookups or idempotency keys."""
    clock = VirtualTime()
    with open_channel(kind, tmp_path, *TRANSIENT_FAULTS, timeout="20s") as harness, open_outbox(tmp_path / "h", clock) as box:
        drain(box, harness.sender, clock)
        (row,) = box.entries(keys=(NOTIFICATION.key,))
        assert row.delivery.state == "delivered", row
        assert row.delivery.receipt is not None
        assert row.delivery.receipt.shown is (kind != "teams")
        count = {"slack": 1, "webhook": 2}.get(kind, 2)  # the webhook receiver deduplicates by key
        assert len(received_messages(harness.fake)) == count


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_trap_30_unreachable_channel_is_reported(kind: Kind, tmp_path: Path) -> None:
    """If nothing listens at the channel's address, the message ends up dead and is flagged for attention."""
    clock = VirtualTime()
    with open_outbox(tmp_path / "h", clock) as box:
        drain(box, open_test_sender(*channel_settings_for(kind, closed_address()), tmp_path), clock, attempts=3)
        (row,) = box.entries(keys=(NOTIFICATION.key,))
        assert row.delivery.state == "dead"
        assert "cannot connect" in row.delivery.error
        assert row.needs_attention(clock.now)
