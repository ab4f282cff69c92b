"""The transaction that decides on notifications and writes them to the outbox.

The caller supplies pure functions that decide the notifications. They run while the outbox is locked, so each sees all earlier
notifications. ``preview_notifications`` does the same and then rolls back.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from msgspec import structs
from sqlalchemy.engine import Connection

from meshkit_chaos.history.importing.evaluation import EvaluatedBundle
from meshkit_chaos.history.index.reader import LazyReader, load_invocation
from meshkit_chaos.history.model import HistoryReader, InvocationResults, PastInvocation
from meshkit_chaos.history.store import History, index_record
from meshkit_chaos.notify.decisions.results import summary_thread_keys
from meshkit_chaos.notify.model import Delivery, NotifyAction
from meshkit_chaos.notify.outbox.table import THREAD_MAX_AGE, DatabaseClock, enqueue, load_deliveries, lock_outbox

Decider = Callable[[HistoryReader, Sequence[Delivery], int], tuple[NotifyAction, ...]]
"""A deterministic function from the history, earlier deliveries and the time (wall-clock ns) to notifications."""
DeciderFactory = Callable[[Sequence[InvocationResults]], Sequence[Decider]]
"""A function that creates the deciders for the results of one command. They must run in order, in one transaction."""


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
    *deciders: Decider,
    area: str,
    invocations: Sequence[PastInvocation] = (),
    now: DatabaseClock | None = None,
) -> EnqueueResult:
    """Decide which notifications to send and write them to the outbox, in a transaction that the caller holds.

    ``area``: the project's namespace in the history (its ``key_area``). ``invocations``: those that the deciders report.
    ``now``: a clock to use instead of the database's.
    """
    nights = tuple({key for one in invocations for key in summary_thread_keys(one)}) or ("",)
    locked_at = lock_outbox(connection)
    current = now(connection) if now else locked_at
    result = EnqueueResult(about=frozenset(one.invocation for one in invocations))
    earlier: tuple[Delivery, ...] | None = None
    for decide in deciders:
        if earlier is None:
            since = current - THREAD_MAX_AGE.ns
            earlier = load_deliveries(connection, since=since, invocations=invocations, night_threads=nights)
        if not (decided := decide(LazyReader(connection), earlier, current)):
            continue
        # Another runner's local history may give the project another area, but a thread must keep its key.
        areas = {(one.action.channel, one.action.thread): one.action.area for one in earlier}
        actions = [structs.replace(one, area=areas.get((one.channel, one.thread), area)) for one in decided]
        new = frozenset(enqueue(connection, actions))
        result += EnqueueResult(
            new=tuple(one for one in actions if one.key in new), known=tuple(one for one in actions if one.key not in new)
        )
        earlier = None
    return result


def enqueue_notifications(history: History, decide: Decider) -> EnqueueResult:
    """Decide notifications from the stored history, and write them to the outbox in one transaction."""
    with history.database.writing() as connection:
        return decide_and_enqueue(connection, decide, area=history.key_area)


def enqueue_for_stored(
    history: History, invocations: Sequence[str], decide: DeciderFactory, *, now: DatabaseClock | None = None
) -> EnqueueResult:
    """Decide and enqueue the notifications for invocations that are in the history, in one transaction."""
    with history.database.writing() as connection:
        return _decide_for_stored(connection, invocations, decide, area=history.key_area, now=now)


def _decide_for_stored(
    connection: Connection, names: Sequence[str], decide: DeciderFactory, *, area: str, now: DatabaseClock | None = None
) -> EnqueueResult:
    found = (load_invocation(connection, name) for name in dict.fromkeys(names))
    stored = sorted(filter(None, found), key=lambda one: (one[0].at, one[0].invocation))
    return decide_and_enqueue(connection, *decide(stored), area=area, invocations=[one for one, _ in stored], now=now)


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
    with history.database.writing() as connection:
        for state in states:
            index_record(connection, state.record)
        names = [*(state.invocation.invocation for state in states), *stored_ids]
        decided = _decide_for_stored(connection, names, decide, area=history.key_area)
        decided += decide_and_enqueue(connection, *extra, area=history.key_area)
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
