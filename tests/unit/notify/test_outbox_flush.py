"""Tests of flushing the outbox with real threads, real time and a real database."""

from pathlib import Path

import pytest
import sqlalchemy as sa

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.dashboard.pages.deliveries import build_deliveries_page
from meshkit_chaos.history.index.tables import outbox as outbox_table
from meshkit_chaos.history.store import History
from meshkit_chaos.notify.model import NotifyAction
from meshkit_chaos.notify.operations import DEFAULT_LEASE
from meshkit_chaos.notify.outbox.claims import RetryPolicy, Wait
from meshkit_chaos.notify.outbox.table import Outbox, enqueue
from meshkit_chaos.notify.outbox.workers import ChannelWorker, RecordingObserver, WorkerOptions, worker_name
from tests.support.history.history_builder import open_test_history
from tests.support.notify.scripted_channel import MINUTE, Killed, Scripted, ScriptedSender, Service, VirtualTime, make_action


def enqueue_actions(history: History, *actions: NotifyAction) -> Outbox:
    with history.database.writing() as connection:
        enqueue(connection, actions)
    return Outbox(history.database)


def test_newest_deliveries_include_older_dead_messages(tmp_path: Path) -> None:
    """The list of newest messages also includes older dead ones, unless a person dropped them."""
    with open_test_history(tmp_path / "h") as history:
        outbox = enqueue_actions(
            history,
            make_action("died"),
            make_action("dropped", thread="u"),
            *(make_action(f"n{one}", thread=f"{one}") for one in range(5)),
        )
        outbox.resolve("dropped", "drop", by="ann")
        with history.database.writing() as connection:
            connection.execute(sa.update(outbox_table).values(state="dead").where(outbox_table.c.key == "died"))
            connection.execute(sa.update(outbox_table).values(state="delivered").where(outbox_table.c.key.like("n%")))
        listed = outbox.newest(3)
        assert [one.action.key for one in listed[:3]] == ["n4", "n3", "n2"]
        assert [(one.action.key, one.state) for one in listed[3:]] == [("died", "dead")]
        assert build_deliveries_page(listed).tone == "fail"


@pytest.mark.parametrize("outage", [False, True])
def test_killed_senders_claim_is_taken_over_within_the_default_wait(tmp_path: Path, outage: bool) -> None:
    """The lease and a tracker's lag fit in the default wait. After a database outage, the lease starts again."""
    time, policy = VirtualTime(), RetryPolicy()
    assert policy.lease == DEFAULT_LEASE
    service = Service(time)
    with open_test_history(tmp_path / "h") as history:
        enqueue_actions(history, make_action("a"))
        outages = [HistoryProblem("the database is down")] * outage

        def now(_: object) -> int:
            if outages and service.requests:
                raise outages.pop()
            return time.now

        sender = ScriptedSender(service, Scripted("killed before"), lag=MINUTE)
        outbox = Outbox(history.database, now=now)
        killed, healthy = (
            ChannelWorker("chat", sender, outbox, options=WorkerOptions(), observer=RecordingObserver()) for _ in range(2)
        )
        with pytest.raises(Killed):
            killed.step()
        if outage:
            with pytest.raises(HistoryProblem):
                healthy.step()
            time.pass_by(10 * MINUTE.ns)
        started = time.now
        while (step := healthy.step()) is not None:
            time.now = step.until if isinstance(step, Wait) else time.now
        ((_, arrived),) = service.arrivals
        assert policy.lease.ns + MINUTE.ns <= arrived - started < 2 * MINUTE.ns


def test_full_database_raises_and_sends_nothing(tmp_path: Path) -> None:
    """A full disk, simulated by a file that may not grow, raises a clear error before anything is sent."""
    service = Service(VirtualTime())
    with open_test_history(tmp_path / "h") as history:
        outbox = enqueue_actions(history, make_action("a"))
        with history.database._engine.connect() as connection:
            pages = connection.connection.cursor().execute("PRAGMA page_count").fetchone()[0]
            connection.connection.cursor().execute(f"PRAGMA max_page_count = {pages}")
            connection.connection.cursor().execute("PRAGMA cache_size = 1")
        with history.database._engine.connect() as connection:
            filler = connection.connection.cursor()
            filler.execute("BEGIN")
            rows = [(f"{number:0500d}",) for number in range(10_000)]
            with pytest.raises(Exception, match="full"):
                filler.executemany("INSERT INTO pruned (invocation, at) VALUES (?, 1)", rows)
            filler.execute("COMMIT") if connection.connection.driver_connection.in_transaction else None
        long = make_action("b", thread="x" * 10_000)
        with pytest.raises(HistoryProblem, match="full") as raised:
            enqueue_actions(history, long)
        assert "space" in raised.value.hint
        del outbox
    assert service.requests == []


def test_worker_name_ends_with_its_process_id() -> None:
    """The worker name lets an operator see which process has claimed a row."""
    assert worker_name().rpartition(":")[2].isdigit()
