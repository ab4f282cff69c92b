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

from meshkit_chaos.deliver.action import Action, Delivery
from meshkit_chaos.deliver.deciding import night_thread
from meshkit_chaos.deliver.outbox import REMEMBERED, Now, deciding, deliveries, enqueue
from meshkit_chaos.history.index import Added, Derived, Documents, History, How, no_documents, put_state
from meshkit_chaos.history.lazy_reader import LazyReader
from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.history.reading import whole_invocation

Decide = Callable[[HistoryReader, Sequence[Delivery], int], tuple[Action, ...]]
"""A deterministic function from the history, earlier deliveries and the time (wall-clock ns) to notifications."""
DecideResults = Callable[[PastInvocation, tuple[PastScenario, ...]], Decide]
"""A function that creates the ``Decider`` for an invocation and its results."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Decided:
    """The notifications that were decided, split by whether they were new to the outbox.

    ``new``: the notifications that were written. ``known``: those that were already there. ``invocations``: the ids of the
    invocations that were processed.
    """

    new: tuple[Action, ...] = ()
    known: tuple[Action, ...] = ()
    about: frozenset[str] = frozenset()

    @property
    def touched(self) -> frozenset[str]:
        """The keys of all outbox rows that changed: the new notifications, and those that they replace."""
        return frozenset(key for action in self.new for key in (action.key, *action.replaces))

    def __add__(self, other: Decided) -> Decided:
        return Decided(new=self.new + other.new, known=self.known + other.known, about=self.about | other.about)


def decide_within(
    connection: Connection,
    decide: Decide,
    *,
    area: str,
    about: PastInvocation | None = None,
    first: bool = False,
    now: Now | None = None,
) -> Decided:
    """Decide notifications and write them to the outbox, in a transaction that the caller holds.

    ``area``: the history's ``key_area``. ``is_new``: the invocation is new to the history, so superseded messages need not be
    searched for it. ``now``: a clock to use instead of the database's.
    """
    name, night = (about.invocation, night_thread(about)) if about else ("", "")
    locked_at = deciding(connection)
    instant = now(connection) if now else locked_at
    before = deliveries(connection, since=instant - REMEMBERED.ns, about="" if first else name, night=night)
    actions = [structs.replace(one, area=area) for one in decide(LazyReader(connection), before, instant)]
    new = frozenset(enqueue(connection, actions))
    return Decided(
        new=tuple(one for one in actions if one.key in new),
        known=tuple(one for one in actions if one.key not in new),
        about=frozenset({name} if name else ()),
    )


def tell(history: History, decide: Decide) -> Decided:
    """Decide notifications from the stored history, and write them to the outbox in one transaction."""
    with history.database.writing() as connection:
        return decide_within(connection, decide, area=history.key_area)


def tell_results(
    history: History, out: Path, decide: DecideResults, *, documents: Documents = no_documents
) -> tuple[Added, Decided]:
    """Add the results in a directory to the history, and enqueue their notifications. This is idempotent.

    Results that are already stored are still processed, because they may have no notifications yet.
    """
    found: list[Decided] = []

    def within(connection: Connection, invocation: PastInvocation, scenarios: tuple[PastScenario, ...], how: How) -> None:
        """Enqueue the invocation's notifications in the transaction that stores its results."""
        decider = decide(invocation, scenarios)
        found[:] = [decide_within(connection, decider, area=history.key_area, about=invocation, first=how == "new")]

    added = history.add(out, documents=documents, within=within)
    return added, found[0] if found else history.database.retry(tell_known, history, added.invocation, decide)


def tell_known(history: History, invocation: str, decide: DecideResults) -> Decided:
    """Decide and enqueue the notifications for an invocation that is already in the history."""
    with history.database.writing() as connection:
        known = whole_invocation(connection, invocation)
        return decide_within(connection, decide(*known), area=history.key_area, about=known[0]) if known else Decided()


def rehearsed(
    history: History, states: Sequence[Derived], known: Sequence[str], decide: DecideResults, more: Sequence[Decide] = ()
) -> tuple[Decided, dict[tuple[str, str], tuple[Delivery, ...]]]:
    """Return the notifications that would be enqueued, in a transaction that is then rolled back.

    ``states`` holds results that may not be in the history, and ``stored_ids`` names invocations that are. The second value
    returned is the earlier deliveries, by channel and thread.
    """
    decided = Decided()
    with history.database.writing() as connection:
        for state in states:
            put_state(connection, state)
            decider = decide(state.invocation, state.scenarios)
            decided += decide_within(connection, decider, area=history.key_area, about=state.invocation)
        for name in known:
            if (whole := whole_invocation(connection, name)) is not None:
                decided += decide_within(connection, decide(*whole), area=history.key_area, about=whole[0])
        for one in more:
            decided += decide_within(connection, one, area=history.key_area)
        threads = _threads(deliveries(connection))
        connection.rollback()
    return decided, threads


def _threads(every: Sequence[Delivery]) -> dict[tuple[str, str], tuple[Delivery, ...]]:
    """Group the successfully delivered notifications by channel and thread."""
    found: dict[tuple[str, str], tuple[Delivery, ...]] = {}
    for one in every:
        if one.state == "delivered":
            place = (one.action.channel, one.action.thread)
            found[place] = (*found.get(place, ()), one)
    return found
