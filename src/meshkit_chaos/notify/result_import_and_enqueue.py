"""Storage of results in the history, and of their notifications in the outbox, in one transaction.

The caller supplies a pure function that decides the notifications. It runs while the outbox is locked, so it sees all earlier
notifications and the results that the same transaction stored. ``preview_notifications`` does the same and then rolls back.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from msgspec import structs
from sqlalchemy.engine import Connection

from meshkit_chaos.history.bundle_evaluation import DocumentRenderer, EvaluatedBundle, no_documents
from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.history.index_reader import load_invocation
from meshkit_chaos.history.lazy_run_loader import LazyReader
from meshkit_chaos.history.result_import_and_storage import (
    History,
    ImportOutcome,
    ImportStatus,
    index_record,
)
from meshkit_chaos.notify.delivery_types import Delivery, NotifyAction
from meshkit_chaos.notify.outbox import THREAD_MAX_AGE, DatabaseClock, enqueue, load_deliveries, lock_outbox
from meshkit_chaos.notify.result_notification_decisions import summary_thread_keys

Decider = Callable[[HistoryReader, Sequence[Delivery], int], tuple[NotifyAction, ...]]
"""A deterministic function from the history, earlier deliveries and the time (wall-clock ns) to notifications."""
DeciderFactory = Callable[[PastInvocation, tuple[PastScenario, ...]], Decider]
"""A function that creates the ``Decider`` for an invocation and its results."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EnqueueResult:
    """The notifications that were decided, split by whether they were new to the outbox.

    ``new``: the notifications that were written. ``known``: those that were already there. ``about``: the ids of the
    invocations that were processed.
    """

    new: tuple[NotifyAction, ...] = ()
    known: tuple[NotifyAction, ...] = ()
    about: frozenset[str] = frozenset()

    @property
    def changed_keys(self) -> frozenset[str]:
        """The keys of all outbox rows that changed: the new notifications, and those that they replace."""
        return frozenset(key for action in self.new for key in (action.key, *action.replaces))

    def __add__(self, other: EnqueueResult) -> EnqueueResult:
        """Combine two sets of enqueued notifications into one."""
        return EnqueueResult(new=self.new + other.new, known=self.known + other.known, about=self.about | other.about)


def decide_and_enqueue(
    connection: Connection,
    decide: Decider,
    *,
    area: str,
    invocation: PastInvocation | None = None,
    is_new: bool = False,
    now: DatabaseClock | None = None,
) -> EnqueueResult:
    """Decide which notifications to send and write them to the outbox, in a transaction that the caller holds.

    ``area``: the project's namespace in the history (its ``key_area``). ``is_new``: the invocation is new to the history, so
    superseded messages need not be searched for it. ``now``: a clock to use instead of the database's.
    """
    name, night = (invocation.invocation, summary_thread_keys(invocation)) if invocation else ("", ("",))
    locked_at = lock_outbox(connection)
    current = now(connection) if now else locked_at
    earlier = load_deliveries(
        connection, since=current - THREAD_MAX_AGE.ns, invocation="" if is_new else name, night_threads=night
    )
    # Another runner's local history may give the project another area, but a thread must keep its key.
    areas = {(one.action.channel, one.action.thread): one.action.area for one in earlier}
    decided = decide(LazyReader(connection), earlier, current)
    actions = [structs.replace(one, area=areas.get((one.channel, one.thread), area)) for one in decided]
    new = frozenset(enqueue(connection, actions))
    return EnqueueResult(
        new=tuple(one for one in actions if one.key in new),
        known=tuple(one for one in actions if one.key not in new),
        about=frozenset({name} if name else ()),
    )


def enqueue_notifications(history: History, decide: Decider) -> EnqueueResult:
    """Decide notifications from the stored history, and write them to the outbox in one transaction."""
    with history.database.writing() as connection:
        return decide_and_enqueue(connection, decide, area=history.key_area)


def ingest_and_enqueue(
    history: History, results_dir: Path, decide: DeciderFactory, *, documents: DocumentRenderer = no_documents
) -> tuple[ImportOutcome, EnqueueResult]:
    """Add the results in a directory to the history, and enqueue their notifications. This is idempotent.

    Results that are already stored are still processed, because they may have no notifications yet.
    """
    found: list[EnqueueResult] = []

    def enqueue_in_transaction(
        connection: Connection, invocation: PastInvocation, scenarios: tuple[PastScenario, ...], status: ImportStatus
    ) -> None:
        """Enqueue the invocation's notifications in the transaction that stores its results."""
        decider = decide(invocation, scenarios)
        found[:] = [
            decide_and_enqueue(connection, decider, area=history.key_area, invocation=invocation, is_new=status == "new")
        ]

    added = history.add(results_dir, documents=documents, hook=enqueue_in_transaction)
    return added, found[0] if found else history.database.retry(enqueue_for_stored, history, added.invocation, decide)


def enqueue_for_stored(history: History, invocation: str, decide: DeciderFactory) -> EnqueueResult:
    """Decide and enqueue the notifications for an invocation that is already in the history."""
    with history.database.writing() as connection:
        stored = load_invocation(connection, invocation)
        return (
            decide_and_enqueue(connection, decide(*stored), area=history.key_area, invocation=stored[0])
            if stored
            else EnqueueResult()
        )


def preview_notifications(
    history: History,
    states: Sequence[EvaluatedBundle],
    stored_ids: Sequence[str],
    decide: DeciderFactory,
    extra: Sequence[Decider] = (),
) -> tuple[EnqueueResult, dict[tuple[str, str], tuple[Delivery, ...]]]:
    """Return the notifications that would be enqueued, in a transaction that is then rolled back.

    ``states`` holds results that may not be in the history, and ``stored_ids`` names invocations that are. The second value
    returned is the earlier deliveries, by channel and thread.
    """
    decided = EnqueueResult()
    with history.database.writing() as connection:
        for state in states:
            index_record(connection, state.record)
            decider = decide(state.invocation, state.scenarios)
            decided += decide_and_enqueue(connection, decider, area=history.key_area, invocation=state.invocation)
        for name in stored_ids:
            if (stored := load_invocation(connection, name)) is not None:
                decided += decide_and_enqueue(connection, decide(*stored), area=history.key_area, invocation=stored[0])
        for extra_decider in extra:
            decided += decide_and_enqueue(connection, extra_decider, area=history.key_area)
        threads = _group_delivered(load_deliveries(connection))
        connection.rollback()
    return decided, threads


def _group_delivered(all_deliveries: Sequence[Delivery]) -> dict[tuple[str, str], tuple[Delivery, ...]]:
    """Group the successfully delivered notifications by channel and thread."""
    groups: dict[tuple[str, str], tuple[Delivery, ...]] = {}
    for delivery in all_deliveries:
        if delivery.state == "delivered":
            key = (delivery.action.channel, delivery.action.thread)
            groups[key] = (*groups.get(key, ()), delivery)
    return groups
