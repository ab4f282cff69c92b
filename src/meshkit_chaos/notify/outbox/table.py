"""The transactional outbox: the database table of notifications to send, with the delivery state of each.

``enqueue`` and ``load_deliveries`` run in the caller's transaction. Call ``lock_outbox`` first: each decision then sees all
earlier ones, so a hundred pipelines with the same failure produce one notification. A key is written only once. A row that this
version cannot read raises HistoryProblem.
"""

import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from operator import itemgetter
from typing import Any, Final, Literal, get_args

import msgspec
import sqlalchemy as sa
from msgspec import Struct
from sqlalchemy.engine import Connection

from meshkit_chaos.base.errors import HistoryProblem, UsageError
from meshkit_chaos.history.index import sql, writes
from meshkit_chaos.history.index import tables as t
from meshkit_chaos.history.index.database import Database, database_ns
from meshkit_chaos.history.index.queries import batches
from meshkit_chaos.history.model import PastInvocation
from meshkit_chaos.notify.model import DROPPED, OPEN_STATES, Delivery, DeliveryState, NotifyAction, Receipt
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import decode, encode

DatabaseClock = Callable[[Connection], int]
"""A function that returns the current time in wall-clock ns, given a database connection."""
Row = Mapping[Any, Any]
HELD: Final = 2**62
"""The ``not_before`` value of a row that is held until a user resolves it."""
Resolution = Literal["sent", "again", "drop"]
"""How a user resolves a notification: mark it as sent, send it again, or drop it."""
THREAD_MAX_AGE: Final = Duration(400 * 24 * 3600 * 10**9)
"""Threads without a message in this time are ignored when notifications are decided."""
_MAX_CLOCK_SKEW_NS: Final = 24 * 3600 * 10**9
_NOT_SUPERSEDED: Final = tuple(state for state in get_args(DeliveryState) if state != "superseded")
_ROW_ORDER: Final = itemgetter("position", "key")
_SUPERSEDE: Final = """
    UPDATE outbox SET state = 'superseded', settled_at = :at, error = :said, revision = revision + 1
    WHERE key IN :keys AND state = 'pending'"""
_DELIVERED_LATER: Final = """
    SELECT * FROM outbox WHERE channel = :channel AND thread = :thread AND position > :position AND state = 'delivered'
    ORDER BY position DESC"""
_STATE_CHANGES: Final = ("recovered", "gate-blocked", "gate-opened")


class OutboxRow(Struct, frozen=True, kw_only=True):
    """A notification in the outbox, with its schedule and the worker that has claimed it."""

    delivery: Delivery
    not_before: int
    worker: str
    claimed_until: int

    @property
    def held(self) -> bool:
        """Whether the notification is on hold: it may or may not have arrived, and a user must decide what to do."""
        return self.delivery.state == "ambiguous" and self.not_before >= HELD

    def needs_attention(self, now: int) -> bool:
        """Return whether the notification was due and has not arrived, or its outcome is unknown."""
        match self.delivery.display_state:
            case "delivered" | "superseded" | "dropped":
                return False
            case "pending":
                return self.delivery.attempts > 0 or self.not_before <= now
            case _:
                return True


def lock_outbox(connection: Connection) -> int:
    """Lock the outbox until the transaction ends. Return the database's time at which the lock was acquired."""
    # A lock per thread would not work: only processing a result shows which threads it affects.
    return writes.lock_outbox(connection)


def load_deliveries(
    connection: Connection,
    *,
    since: int | None = None,
    invocations: Sequence[PastInvocation] = (),
    night_threads: tuple[str, ...] = (),
) -> tuple[Delivery, ...]:
    """Load the outbox's notifications of all threads (topics) that were active after ``since``, oldest first.

    ``since`` is wall-clock ns. Every pipeline adds rows, so most are omitted: superseded ones, unless they report one of
    ``invocations``, and, if ``night_threads`` has the keys of nightly summaries, the summaries of all other nightly runs.
    """
    query = "SELECT * FROM outbox WHERE state IN :states"
    query += " AND (occasion <> 'summary' OR thread IN :night)" if night_threads else ""
    rows = sql.fetch_rows(connection, query, states=_NOT_SUPERSEDED, night=night_threads)
    superseded: dict[str, Row] = {}
    for batch in batches(list(invocations)):
        names = {f"name{number}": f'%"{one.invocation}"%' for number, one in enumerate(batch)}
        about = f"{query} AND at >= :started AND ({' OR '.join(f'action LIKE :{name}' for name in names)})"
        started = min(one.at for one in batch) - _MAX_CLOCK_SKEW_NS
        found = sql.fetch_rows(connection, about, states=["superseded"], night=night_threads, started=started, **names)
        superseded |= {row["key"]: row for row in found}
    rows += map(dict, superseded.values())
    since = database_ns(connection) - THREAD_MAX_AGE.ns if since is None else since
    active_threads = {row["thread"] for row in rows if row["at"] >= since}
    return tuple(decode_delivery(row) for row in sorted(rows, key=_ROW_ORDER) if row["thread"] in active_threads)


def enqueue(connection: Connection, actions: Iterable[NotifyAction]) -> tuple[str, ...]:
    """Write notifications to the outbox, and return the keys of those that were not there yet.

    The notifications that they replace are superseded, unless a worker is already sending them.
    """
    new: dict[str, NotifyAction] = {}
    for action in actions:
        new.setdefault(action.key, action)
    for keys in batches(list(new)):
        for key in sql.execute(connection, "SELECT key FROM outbox WHERE key IN :keys", keys=keys).scalars():
            del new[key]
    if not new:
        return ()
    # A superseded row is never the last one, so the index on states can find the highest position.
    last = sql.execute(
        connection, "SELECT max(position) FROM outbox WHERE state IN :standing", standing=_NOT_SUPERSEDED
    ).scalar()
    rows = [_new_row(action, position) for position, action in enumerate(new.values(), (last or 0) + 1)]
    connection.execute(t.outbox.insert(), rows)
    for action in new.values():
        if action.replaces:
            sql.execute(connection, _SUPERSEDE, keys=action.replaces, at=action.at, said=f"replaced by {action.key}")
    return tuple(new)


def _new_row(action: NotifyAction, position: int) -> dict[str, Any]:
    """Return the column values of a new, pending outbox row for a notification."""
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


def decode_delivery(row: Row) -> Delivery:
    """Convert an outbox row to a ``Delivery``. Raises HistoryProblem for a row that a newer version wrote."""
    try:
        return Delivery(
            action=decode(row["action"], NotifyAction),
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
    """The notification outbox of one database. ``now`` is the authoritative clock, by default the database's."""

    def __init__(self, database: Database, *, now: DatabaseClock = database_ns) -> None:
        self.database: Final = database
        self.now: Final = now
        self.turn: Final = threading.Lock()  # workers take turns, so one connection is enough

    def newest(self, count: int) -> tuple[Delivery, ...]:
        """Return the ``count`` newest notifications, newest first, followed by up to ``count`` older unfinished ones.

        The older ones are included so that they are not overlooked.
        """
        query = sa.select(t.outbox).order_by(t.outbox.c.position.desc(), t.outbox.c.key.desc()).limit(count)
        dropped = t.outbox.c.receipt.contains(f'"did":"{DROPPED}"', autoescape=True)
        unsettled = t.outbox.c.state.in_(OPEN_STATES) | ((t.outbox.c.state == "dead") & ~dropped)
        with self.database.reading() as connection:
            newest = connection.execute(query).mappings().all()
            seen = {row["key"] for row in newest}
            older = [row for row in connection.execute(query.where(unsettled)).mappings() if row["key"] not in seen]
            return tuple(decode_delivery(row) for row in (*newest, *older))

    def entries(self, *, states: Collection[DeliveryState] = (), keys: Collection[str] = ()) -> tuple[OutboxRow, ...]:
        """Return the outbox rows, oldest first, optionally filtered by state and key."""
        query = "SELECT * FROM outbox WHERE state IN :states"
        query += " AND key IN :keys" if keys else ""
        with self.database.reading(snapshot=False) as connection:
            rows = sql.fetch_rows(connection, query, states=states or get_args(DeliveryState), keys=keys)
        return tuple(map(_decode_row, sorted(rows, key=_ROW_ORDER)))

    def current_time(self) -> int:
        """Return the current time of the outbox's clock, in wall-clock ns."""
        with self.database.reading(snapshot=False) as connection:
            return self.now(connection)

    def resolve(self, key: str, resolution: Resolution, *, by: str, reference: str = "") -> str:
        """Manually mark a notification as sent, drop it, or send it again now. Raises UsageError if that is not possible.

        ``by`` names the user, and ``reference`` is the message's id in the channel. An outdated message is superseded instead
        of being sent again, and the key of the later message is returned. Otherwise the result is "".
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
            values = _updates_for_resolution(resolution, now=now, by=by, reference=reference)
            later = _find_superseding_key(connection, row) if resolution == "again" else ""
            if later:
                values = {"state": "superseded", "settled_at": now, "error": f"replaced by {later}"}
            update = sa.update(t.outbox).where(t.outbox.c.key == key)
            connection.execute(update.values(**values, worker="", revision=t.outbox.c.revision + 1))
        return later


def _find_superseding_key(connection: Connection, row: Row) -> str:
    """Return the key of a later, delivered notification on the same topic that makes this outbox row obsolete, or "".

    Sending the old message again would, for example, reopen a resolved ticket.
    """
    old = decode_delivery(row).action
    rows = sql.fetch_rows(connection, _DELIVERED_LATER, channel=row["channel"], thread=row["thread"], position=row["position"])
    later = (decode_delivery(one).action for one in rows)
    return next((one.key for one in later if one.edits or one.episode > old.episode or one.occasion in _STATE_CHANGES), "")


def _updates_for_resolution(resolution: Resolution, *, now: int, by: str, reference: str) -> dict[str, Any]:
    """Return the outbox column values that record a user's manual resolution of a notification."""
    match resolution:
        case "sent":
            receipt = Receipt(did="sent", reference=reference, note=f"marked as delivered by {by}")
            return {"state": "delivered", "settled_at": now, "receipt": encode(receipt).decode()}
        case "drop":
            receipt = Receipt(did=DROPPED, note=f"dropped by {by}")
            return {"state": "dead", "settled_at": now, "receipt": encode(receipt).decode()}
        case "again":
            return {"state": "pending", "settled_at": None, "not_before": now, "attempts": 0, "receipt": "", "error": ""}


def _decode_row(row: Row) -> OutboxRow:
    """Convert a raw database row to an ``OutboxRow``."""
    return OutboxRow(
        delivery=decode_delivery(row), not_before=row["not_before"], worker=row["worker"], claimed_until=row["claimed_until"]
    )
