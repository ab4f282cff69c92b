"""Tests of concurrent outbox workers with separate connections: each row is sent once, in order, within the rate limit."""

import threading
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.history.index.database import database_ns
from meshkit_chaos.history.opening import open_history_at
from meshkit_chaos.notify.channels.protocol import AmbiguityPolicy, RateLimit, RequestPreview
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    LookupFailed,
    LookupResult,
    NotifyAction,
    Receipt,
    SendOutcome,
)
from meshkit_chaos.notify.outbox.table import Outbox, enqueue
from meshkit_chaos.notify.outbox.workers import RecordingObserver, WorkerOptions, flush
from meshkit_chaos.slo import Duration
from tests.support.history.postgres_server import create_database
from tests.support.notify.scripted_channel import SECOND, make_action

ROWS, THREADS, COURIERS = 60, 12, 6
RATE = RateLimit(bucket="chat", count=20, per=Duration(SECOND))


@dataclass
class RecordingSender:
    """A thread-safe sender, shared by all workers, that accepts every message and records its key."""

    lock: threading.Lock = field(default_factory=threading.Lock)
    arrivals: list[str] = field(default_factory=list)
    rates: tuple[RateLimit, ...] = (RATE,)
    ambiguity_policy: AmbiguityPolicy = "hold"
    lag: Duration = field(default_factory=lambda: Duration(0))

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        del thread
        return RequestPreview(method="", target="", body=action.key, size=0, budget=1)

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        del thread
        with self.lock:
            self.arrivals.append(action.key)
        return Delivered(receipt=Receipt(did="sent"))

    def look_up(self, action: NotifyAction, thread: Sequence[Delivery]) -> LookupResult:
        del action, thread
        return LookupFailed(why="never asked")

    def close(self) -> None:
        """Do nothing, because the sender holds no resources."""


def check_concurrent_delivery(location: str, folder: Path) -> None:
    """Drain one channel with six workers, and assert that each row is sent once, in thread order, at most 20 per second."""
    artifacts = str(folder / "artifacts")
    keys = [f"{number:03d}" for number in range(ROWS)]
    with open_history_at(location, SystemClock(), artifacts=artifacts, create=True) as history:
        with history.database.writing() as connection:
            now = database_ns(connection)
            enqueue(connection, (make_action(key, thread=str(int(key) % THREADS), at=now) for key in keys))
        service = RecordingSender()

        def bring() -> None:
            with open_history_at(location, SystemClock(), artifacts=artifacts) as own:
                flush(
                    Outbox(own.database), {"chat": service}, wait=Duration(60 * SECOND), clock=SystemClock(),
                    observer=RecordingObserver(),
                    options=WorkerOptions(),
                )  # fmt: skip

        workers = [threading.Thread(target=bring) for _ in range(COURIERS)]
        for one in workers:
            one.start()
        for one in workers:
            one.join(90)
        entries = Outbox(history.database).entries()
    assert Counter(service.arrivals) == Counter(keys)
    for thread in range(THREADS):
        mine = [key for key in service.arrivals if int(key) % THREADS == thread]
        assert mine == sorted(mine)
    assert all((one.delivery.state, one.delivery.attempts) == ("delivered", 1) for one in entries)
    tried = [one.delivery.tried_at or 0 for one in entries]
    assert all(sum(at - RATE.per.ns < one <= at for one in tried) <= RATE.count for at in tried)


def test_each_row_is_sent_by_one_worker_in_sqlite(tmp_path: Path) -> None:
    """Six workers that share one SQLite file send each row exactly once."""
    check_concurrent_delivery(f"sqlite:///{tmp_path}/h/index.sqlite", tmp_path)


def test_each_row_is_sent_by_one_worker_in_postgresql(tmp_path: Path) -> None:
    """Six workers on a real PostgreSQL server send each row exactly once, skipping rows that others have locked."""
    with create_database() as location:
        check_concurrent_delivery(location, tmp_path)
