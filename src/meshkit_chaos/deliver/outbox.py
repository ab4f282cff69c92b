"""The outbox: what people are to be told, written in the transaction that learned of it, and what became of it.

``enqueue`` and ``deliveries`` work inside a transaction that the caller holds, so a result and the messages about it are both
there, or neither. ``deciding`` comes first: whoever decides sees what everybody before decided, so a hundred pipelines with one
cause make one action. A key is written once, for ever. Refuses, as HistoryProblem, a row that this version cannot read.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable, Mapping
from operator import itemgetter
from typing import Any, Final, Literal, get_args

import msgspec
import sqlalchemy as sa
from msgspec import Struct
from sqlalchemy.engine import Connection

from meshkit_chaos.deliver.action import DROPPED, OPEN, Action, Delivery, Receipt, State
from meshkit_chaos.errors import HistoryProblem, UsageError
from meshkit_chaos.history import batched, sql, writing
from meshkit_chaos.history import tables as t
from meshkit_chaos.history.asking import batches
from meshkit_chaos.history.database import Database, database_ns
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.codec import decode, encode

Now = Callable[[Connection], int]
Row = Mapping[Any, Any]
HELD: Final = 2**62
"""``not_before`` of a row that only a person moves on."""
How = Literal["sent", "again", "drop"]
REMEMBERED: Final = Duration(400 * 24 * 3600 * 10**9)
"""Threads without a message in this time are ignored when something is decided."""
_STANDING: Final = tuple(state for state in get_args(State) if state != "superseded")
_ORDER: Final = itemgetter("position", "key")
_SUPERSEDE: Final = """
    UPDATE outbox SET state = 'superseded', settled_at = :at, error = :said, revision = revision + 1
    WHERE key IN :keys AND state = 'pending'"""
_DELIVERED_LATER: Final = """
    SELECT * FROM outbox WHERE channel = :channel AND thread = :thread AND position > :position AND state = 'delivered'
    ORDER BY position DESC"""
_NEW_STATE: Final = ("recovered", "gate-blocked", "gate-opened")


class OutboxRow(Struct, frozen=True, kw_only=True):
    """A row as people look at it. ``held``: nothing happens to it until somebody resolves it."""

    delivery: Delivery
    not_before: int
    worker: str
    claimed_until: int

    @property
    def held(self) -> bool:
        return self.delivery.state == "ambiguous" and self.not_before >= HELD

    def undelivered(self, now: int) -> bool:
        """Whether somebody should know: it was due and did not arrive, or nobody knows whether it did."""
        match self.delivery.became:
            case "delivered" | "superseded" | "dropped":
                return False
            case "pending":
                return self.delivery.attempts > 0 or self.not_before <= now
            case _:
                return True


def deciding(connection: Connection) -> int:
    """Let nobody else decide until the transaction ends. Gives the database's time when it is our turn."""
    return writing.hold_outbox(connection)


def deliveries(
    connection: Connection, *, since: int | None = None, about: str = "", night: str | None = None
) -> tuple[Delivery, ...]:
    """What was decided in every thread that was not silent since (wall-clock ns), in the order of deciding.

    Each pipeline adds rows, so most are left out: what is superseded, unless it tells ``about`` this invocation; and, where a
    ``night`` is named by its thread, the summaries of all others.
    """
    query = "SELECT * FROM outbox WHERE state IN :standing"
    query += "" if night is None else " AND (occasion <> 'summary' OR thread = :night)"
    rows = sql.rows(connection, query, standing=_STANDING, night=night)
    if about:
        query = "SELECT * FROM outbox WHERE state = 'superseded' AND action LIKE :about"
        rows += sql.rows(connection, query, about=f'%"{about}"%')
    since = database_ns(connection) - REMEMBERED.ns if since is None else since
    alive = {row["thread"] for row in rows if row["at"] >= since}
    return tuple(delivery_in(row) for row in sorted(rows, key=_ORDER) if row["thread"] in alive)


def enqueue(connection: Connection, actions: Iterable[Action]) -> tuple[str, ...]:
    """Write actions; the keys of those that were not there. What they replace is superseded, unless somebody sends it
    already.
    """
    new: dict[str, Action] = {}
    for action in actions:
        new.setdefault(action.key, action)
    for keys in batches(list(new)):
        for key in sql.execute(connection, "SELECT key FROM outbox WHERE key IN :keys", keys=keys).scalars():
            del new[key]
    if not new:
        return ()
    # what is superseded has a later row behind it, so the index of states finds the last one
    last = sql.execute(connection, "SELECT max(position) FROM outbox WHERE state IN :standing", standing=_STANDING).scalar()
    batched.insert(connection, {t.outbox: [_row(one, place) for place, one in enumerate(new.values(), (last or 0) + 1)]})
    for action in new.values():
        if action.replaces:
            sql.execute(connection, _SUPERSEDE, keys=action.replaces, at=action.at, said=f"replaced by {action.key}")
    return tuple(new)


def _row(action: Action, position: int) -> dict[str, Any]:
    return {
        "key": action.key,
        "channel": action.channel,
        "thread": action.thread,
        "occasion": action.occasion,
        "position": position,
        "state": "pending",
        "action": encode(action).decode(),
        "at": action.at,
        "not_before": action.not_before,
        "attempts": 0,
        "tried_at": None,
        "settled_at": None,
        "error": "",
        "receipt": "",
        "worker": "",
        "claimed_until": 0,
        "revision": 0,
    }


def delivery_in(row: Row) -> Delivery:
    """Raises HistoryProblem for a row that a newer version wrote."""
    try:
        return Delivery(
            action=decode(row["action"], Action),
            state=row["state"],
            attempts=row["attempts"],
            tried_at=row["tried_at"],
            settled_at=row["settled_at"],
            error=row["error"],
            receipt=decode(row["receipt"], Receipt) if row["receipt"] else None,
        )
    except msgspec.MsgspecError as error:
        raise HistoryProblem(
            f"the delivery {row['key']} cannot be read: {error}",
            hint="a newer version of meshkit-chaos wrote it: upgrade, or drop it with `notify resolve KEY --drop`",
        ) from error


class Outbox:
    """The outbox of one database. ``now``: the clock that counts, which is the database's own."""

    def __init__(self, database: Database, *, now: Now = database_ns) -> None:
        self.database: Final = database
        self.now: Final = now
        self.turn: Final = threading.Lock()  # couriers take turns, so that a pipeline needs one connection

    def newest(self, count: int) -> tuple[Delivery, ...]:
        """What was decided last, newest first, and behind it what is not settled, however old: else nobody would see it.
        At most ``count`` of each.
        """
        query = sa.select(t.outbox).order_by(t.outbox.c.position.desc(), t.outbox.c.key.desc()).limit(count)
        given_up = t.outbox.c.receipt.contains(f'"did":"{DROPPED}"', autoescape=True)
        unsettled = t.outbox.c.state.in_(OPEN) | ((t.outbox.c.state == "dead") & ~given_up)
        with self.database.reading() as connection:
            newest = connection.execute(query).mappings().all()
            seen = {row["key"] for row in newest}
            older = [row for row in connection.execute(query.where(unsettled)).mappings() if row["key"] not in seen]
            return tuple(delivery_in(row) for row in (*newest, *older))

    def entries(self, *, states: Collection[State] = (), keys: Collection[str] = ()) -> tuple[OutboxRow, ...]:
        """Rows, in the order of deciding; of these states and keys, where any are given."""
        query = "SELECT * FROM outbox WHERE state IN :states"
        query += " AND key IN :keys" if keys else ""
        with self.database.reading(snapshot=False) as connection:
            rows = sql.rows(connection, query, states=states or get_args(State), keys=keys)
        return tuple(map(_entry, sorted(rows, key=_ORDER)))

    def instant(self) -> int:
        """Now, by the clock that counts."""
        with self.database.reading(snapshot=False) as connection:
            return self.now(connection)

    def resolve(self, key: str, how: How, *, by: str, reference: str = "") -> str:
        """Settle a held or dead row by hand, or send one sooner. Raises UsageError if there is nothing to settle.

        An outdated message is not sent again: it is superseded, and the key of the later message is returned.
        """
        with self.database.writing() as connection:
            now = self.now(connection)
            query = sa.select(t.outbox).where(t.outbox.c.key == key).with_for_update()
            row = connection.execute(query).mappings().first()
            if row is None:
                raise UsageError(f"there is no delivery {key!r}", hint="`meshkit-chaos notify status` lists the keys")
            if row["state"] in ("delivered", "superseded"):
                raise UsageError(f"the message {key} is already {row['state']}", hint="there is nothing to resolve")
            if row["state"] == "sending" and row["claimed_until"] > now:
                raise UsageError(
                    f"another process ({row['worker']}) is sending the message {key} right now",
                    hint="try again when that process has finished",
                )
            values = _resolved(how, now=now, by=by, reference=reference)
            later = _outdated_by(connection, row) if how == "again" else ""
            if later:
                values = {"state": "superseded", "settled_at": now, "error": f"replaced by {later}"}
            update = sa.update(t.outbox).where(t.outbox.c.key == key)
            connection.execute(update.values(**values, worker="", revision=t.outbox.c.revision + 1))
        return later


def _outdated_by(connection: Connection, row: Row) -> str:
    """The key of a later message that arrived and reports another state. Sending the old one would reopen a fixed ticket."""
    old = delivery_in(row).action
    rows = sql.rows(connection, _DELIVERED_LATER, channel=row["channel"], thread=row["thread"], position=row["position"])
    later = (delivery_in(one).action for one in rows)
    return next((one.key for one in later if one.edits or one.episode > old.episode or one.occasion in _NEW_STATE), "")


def _resolved(how: How, *, now: int, by: str, reference: str) -> dict[str, Any]:
    match how:
        case "sent":
            receipt = Receipt(did="sent", reference=reference, note=f"marked as delivered by {by}")
            return {"state": "delivered", "settled_at": now, "receipt": encode(receipt).decode()}
        case "drop":
            receipt = Receipt(did=DROPPED, note=f"dropped by {by}")
            return {"state": "dead", "settled_at": now, "receipt": encode(receipt).decode()}
        case "again":
            return {"state": "pending", "settled_at": None, "not_before": now, "attempts": 0, "receipt": "", "error": ""}


def _entry(row: Row) -> OutboxRow:
    return OutboxRow(
        delivery=delivery_in(row), not_before=row["not_before"], worker=row["worker"], claimed_until=row["claimed_until"]
    )
