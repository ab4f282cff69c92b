"""Tests of flushing the outbox with real threads, real time and a real database."""

import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.store import History
from meshkit_chaos.notify.model import Delivery, NotifyAction, SendOutcome
from meshkit_chaos.notify.outbox.claims import RetryPolicy
from meshkit_chaos.notify.outbox.table import Outbox, enqueue
from meshkit_chaos.notify.outbox.workers import RecordingObserver, WorkerOptions, flush
from meshkit_chaos.slo import Duration
from tests.support.history.history_builder import open_test_history
from tests.support.notify.scripted_channel import Scripted, ScriptedSender, Service, VirtualTime, make_action

FAST_RETRIES = WorkerOptions(
    retry_policy=RetryPolicy(first=Duration.parse("20ms"), most=Duration.parse("40ms")), rng=lambda: 1.0
)
TEN_SECONDS = Duration.parse("10s")


def enqueue_actions(history: History, *actions: NotifyAction) -> Outbox:
    with history.database.writing() as connection:
        enqueue(connection, actions)
    return Outbox(history.database)


class BlockingSender(ScriptedSender):
    """A sender that blocks until its ``let`` event is set."""

    let = threading.Event()

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        assert self.let.wait(30)
        return super().send(action, thread)


def test_slow_channel_does_not_block_others(tmp_path: Path) -> None:
    """While one channel hangs in a request, another channel delivers all its messages."""
    service = Service(VirtualTime())
    slow, fast = BlockingSender(service), ScriptedSender(service)
    slow.let = threading.Event()
    with open_test_history(tmp_path / "h") as history:
        outbox = enqueue_actions(
            history, make_action("s", channel="slow"), *(make_action(f"f{number}", thread=str(number)) for number in range(3))
        )
        heard = RecordingObserver()

        class LettingGo(RecordingObserver):
            def on_attempt(self, told: Delivery) -> None:
                heard.on_attempt(told)
                if len(heard.attempts) == 3:
                    slow.let.set()

        flush(
            outbox,
            {"slow": slow, "chat": fast},
            wait=TEN_SECONDS,
            clock=SystemClock(),
            observer=LettingGo(),
            options=FAST_RETRIES,
        )
        assert [one.action.channel for one in heard.attempts] == ["chat"] * 3 + ["slow"]
        assert {one.delivery.state for one in outbox.entries()} == {"delivered"}


def test_slow_sender_keeps_its_claim(tmp_path: Path) -> None:
    """A message whose attempt takes several leases is sent once, and a second process waits for it."""
    service, policy = Service(VirtualTime()), RetryPolicy(lease=Duration.parse("1500ms"))
    slow, other = BlockingSender(service, ambiguity_policy="repeat"), ScriptedSender(service, ambiguity_policy="repeat")
    slow.let = threading.Event()
    with open_test_history(tmp_path / "h") as history, ThreadPoolExecutor() as pool:
        outbox = enqueue_actions(history, make_action("a"))
        run = partial(flush, clock=SystemClock(), observer=RecordingObserver(), options=WorkerOptions(retry_policy=policy))
        first = pool.submit(run, outbox, {"chat": slow}, wait=TEN_SECONDS)
        while not outbox.entries(states=["sending"]):
            slow.let.wait(0.01)
        run(Outbox(history.database), {"chat": other}, wait=Duration.parse("4s"))
        slow.let.set()
        first.result()
        assert (service.count("a"), other.threads) == (1, [])


def test_flush_waits_only_for_retries_within_its_deadline(tmp_path: Path) -> None:
    """A flush retries within the given time, and leaves messages that are due later as pending."""
    service = Service(VirtualTime())
    with open_test_history(tmp_path / "h") as history:
        outbox = enqueue_actions(history, make_action("a"), make_action("b", channel="late"))
        senders = {
            "chat": ScriptedSender(service, Scripted("again", "again")),
            "late": ScriptedSender(service, Scripted("again after")),
        }
        observer = RecordingObserver()
        flush(outbox, senders, wait=TEN_SECONDS, clock=SystemClock(), observer=observer, options=FAST_RETRIES)
        states = {one.delivery.action.key: (one.delivery.state, one.delivery.attempts) for one in outbox.entries()}
        assert states == {"a": ("delivered", 3), "b": ("pending", 1)}


def test_flush_sends_nothing_once_stopped(tmp_path: Path) -> None:
    """Once the stop event is set, a flush sends nothing and the remaining messages stay pending."""
    stop = threading.Event()
    stop.set()
    with open_test_history(tmp_path / "h") as history:
        outbox = enqueue_actions(history, make_action("a"))
        sender = ScriptedSender(Service(VirtualTime()))
        flush(outbox, {"chat": sender}, wait=TEN_SECONDS, clock=SystemClock(), observer=RecordingObserver(), stop=stop)
        assert [one.delivery.state for one in outbox.entries()] == ["pending"]


def test_locked_database_raises_and_sends_nothing(tmp_path: Path) -> None:
    """A lock timeout raises a clear error, and no message is sent before its attempt is recorded on disk."""
    service = Service(VirtualTime())
    with open_test_history(tmp_path / "h") as history, open_test_history(tmp_path / "h") as other:
        outbox = enqueue_actions(history, make_action("a"))
        with history.database._engine.connect() as connection:
            connection.connection.cursor().execute("PRAGMA busy_timeout = 1")
        with other.database.writing(), pytest.raises(HistoryProblem, match="locked") as raised:
            flush(
                outbox,
                {"chat": ScriptedSender(service)},
                wait=TEN_SECONDS,
                clock=SystemClock(),
                observer=RecordingObserver(),
                options=FAST_RETRIES,
            )
        assert "another process" in raised.value.hint
        assert service.requests == []
        flush(
            outbox,
            {"chat": ScriptedSender(service)},
            wait=TEN_SECONDS,
            clock=SystemClock(),
            observer=RecordingObserver(),
            options=FAST_RETRIES,
        )
        assert service.count("a") == 1
