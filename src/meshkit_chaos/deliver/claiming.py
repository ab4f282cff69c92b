"""Claims that give one worker at a time an outbox row to send, and the recording of each attempt's outcome.

``claim`` takes the oldest row of a thread that is due and within the rate limits. The state ``sending`` is committed before
anything is sent, so a worker that finds such a row after its lease has expired knows that the message may have arrived.
``record_outcome`` stores the outcome unless another worker has claimed the row in the meantime. A successful delivery is always
stored.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, Literal

from msgspec import Struct, structs
from sqlalchemy.engine import Connection

from meshkit_chaos.deliver import rates
from meshkit_chaos.deliver.action import (
    OPEN,
    Again,
    CannotLook,
    Delivered,
    Delivery,
    Found,
    Look,
    NotThere,
    Outcome,
    Receipt,
    Refused,
    Unsure,
)
from meshkit_chaos.deliver.backoff import SECOND, Chance, Patience
from meshkit_chaos.deliver.outbox import HELD, Now, Row, delivery_in
from meshkit_chaos.deliver.sending import Rate, WhenUnsure
from meshkit_chaos.history import sql
from meshkit_chaos.history.database import Database, database_ns
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.codec import encode

POLL: Final = SECOND
"""The delay between two checks of a row that another worker has claimed."""
Hide = Callable[[str], str]
"""A function that removes secrets from a text."""

_DUE: Final = """
    SELECT * FROM outbox WHERE channel = :channel AND state IN :open
    AND CASE state WHEN 'sending' THEN claimed_until ELSE not_before END <= :now"""
_WAITING: Final = """
    SELECT state, CASE state WHEN 'sending' THEN claimed_until ELSE not_before END FROM outbox
    WHERE channel = :channel AND state IN :open AND not_before < :held"""
_FIRST_IN_THREAD: Final = """
    AND NOT EXISTS (
        SELECT 1 FROM outbox AS earlier
        WHERE channel = outbox.channel AND thread = outbox.thread AND (position, key) < (outbox.position, outbox.key)
        AND state IN :open AND (state <> 'pending' OR attempts > 0 OR not_before <= :now)
    )"""
"""A condition that no earlier row of the thread is unfinished, except for untried rows that are not due yet."""
_LOUDEST: Final = " ORDER BY occasion <> 'environment-dirty', position, key LIMIT 1"
_BY_KEY: Final = "SELECT * FROM outbox WHERE key = :key"
_DELIVERED: Final = """
    SELECT * FROM outbox WHERE channel = :channel AND thread = :thread AND state = 'delivered' ORDER BY position, key"""


class SenderTraits(Struct, frozen=True, kw_only=True):
    """The properties of a channel's sender that the outbox needs: rate limits, lookup policy and lookup lag."""

    channel: str
    rates: tuple[Rate, ...] = ()
    when_unsure: WhenUnsure = "repeat"
    lag: Duration = Duration(0)

    @property
    def bucket(self) -> str:
        """The name of the channel's own rate limit bucket."""
        return f"channel {self.channel}"


class Claim(Struct, frozen=True, kw_only=True):
    """An outbox row that a worker has claimed, at the time ``at``.

    ``do``: whether to send it, or to look up whether an earlier attempt arrived. ``proves``: the channel's lag has passed, so a
    lookup that finds nothing proves that the attempt did not arrive. ``thread``: the earlier deliveries of its thread.
    ``quiet_since``: when the earlier attempt had ended at the latest.
    """

    do: Literal["send", "look"]
    worker: str
    delivery: Delivery
    thread: tuple[Delivery, ...]
    at: int
    proves: bool = False
    quiet_since: int = 0


class Wait(Struct, frozen=True, kw_only=True):
    """An instruction to a worker that no row is due before ``until``. ``at`` is the current time."""

    until: int
    at: int


class Claims:
    """The outbox rows of one channel, as a queue from which workers claim rows and to which they report outcomes."""

    def __init__(
        self,
        database: Database,
        ways: SenderTraits,
        *,
        patience: Patience,
        chance: Chance,
        now: Now = database_ns,
        hide: Hide = str,
    ) -> None:
        self._database = database
        self._ways = ways
        self._patience = patience
        self._chance = chance
        self._now = now
        self._hide = hide

    def claim(self, worker: str) -> Claim | Wait | None:
        """Claim the next due outbox row for a worker, or return when to try again.

        Returns None if no rows remain except those that are held for a user. Raises HistoryProblem.
        """
        with self._database.writing() as connection:
            now = self._now(connection)
            query = _DUE + _FIRST_IN_THREAD + _LOUDEST + sql.locking(connection, "FOR UPDATE SKIP LOCKED")
            while due := sql.rows(connection, query, channel=self._ways.channel, open=OPEN, now=now):
                (row,) = due
                if self._held(connection, row):
                    continue
                until = rates.take(connection, self._ways.rates, always=self._ways.bucket, now=now)
                return Wait(until=until, at=now) if until else self._taken(connection, row, worker=worker, now=now)
            return self._next(connection, now)

    def _held(self, connection: Connection, row: Row) -> bool:
        """Hold a row for a user if its worker died and the channel's policy is ``hold``. Return whether it was held."""
        if row["state"] != "sending" or self._ways.when_unsure != "hold":
            return False
        self._write(connection, row["key"], state="ambiguous", not_before=HELD, error=_DIED.format(row["worker"]))
        return True

    def _taken(self, connection: Connection, row: Row, *, worker: str, now: int) -> Claim:
        """Lease an outbox row to a worker, either to send it or to look up whether an earlier attempt arrived."""
        looks = row["state"] == "ambiguous" or (row["state"] == "sending" and self._ways.when_unsure == "look")
        quiet_since = row["claimed_until"]
        ends = now + self._patience.lease.ns
        if looks:
            error = row["error"] or _DIED.format(row["worker"])
            self._write(connection, row["key"], state="ambiguous", worker=worker, not_before=ends, error=error)
        else:
            tried = {"attempts": row["attempts"] + 1, "tried_at": now}
            self._write(connection, row["key"], state="sending", worker=worker, claimed_until=ends, **tried)
        taken = _row(connection, row["key"])
        return Claim(
            do="look" if looks else "send",
            worker=worker,
            delivery=delivery_in(taken),
            thread=_thread(connection, row),
            at=now,
            proves=looks and now >= quiet_since + self._ways.lag.ns,
            quiet_since=quiet_since,
        )

    def _next(self, connection: Connection, now: int) -> Wait | None:
        """Return when the next outbox row of this channel could be due, or None if no row is waiting."""
        waiting = sql.execute(
            connection, _WAITING + _FIRST_IN_THREAD, channel=self._ways.channel, open=OPEN, now=now, held=HELD
        )
        soon = now + POLL  # another worker has the row, or is about to take it
        instants = [soon if at <= now else min(at, soon) if state == "sending" else at for state, at in waiting]
        return Wait(until=min(instants), at=now) if instants else None

    def settle(self, claim: Claim, outcome: Outcome | Look) -> Delivery:
        """Store the outcome of a claimed row's attempt, and return the updated delivery. Raises HistoryProblem."""
        with self._database.writing() as connection:
            now = self._now(connection)
            row = _row(connection, claim.delivery.action.key, locked=True)
            ours = row["worker"] == claim.worker and row["state"] in ("sending", "ambiguous")
            if isinstance(outcome, Again) and outcome.everybody:
                self._close(connection, outcome, now=now, attempts=row["attempts"])
            if ours or (isinstance(outcome, Delivered | Found) and row["state"] != "delivered"):
                self._write(connection, row["key"], worker="", **self._came_of(claim, outcome, now))
            return delivery_in(_row(connection, row["key"]))

    def _close(self, connection: Connection, outcome: Again, *, now: int, attempts: int) -> None:
        """Block all sending to the channel for the backoff delay, or for longer if the server requested that."""
        until = now + max(self._patience.pause(attempts, self._chance), outcome.after.ns if outcome.after else 0)
        rates.close(connection, self._ways.rates, always=self._ways.bucket, until=until)

    def _came_of(self, claim: Claim, outcome: Outcome | Look, now: int) -> dict[str, Any]:
        """Return the outbox column values that record the outcome of a send or a lookup."""
        match outcome:
            case Delivered(receipt=receipt) | Found(receipt=receipt):
                return {"state": "delivered", "settled_at": now, "receipt": encode(self._hidden(receipt)).decode()}
            case Refused(why=why, hint=hint):
                said = f"{why}{'; ' if hint else ''}{hint}"
                return {"state": "dead", "settled_at": now, "error": self._hide(said)}
            case Again(why=why, after=after):
                return self._later(claim, why, now=now, after=after.ns if after else 0)
            case Unsure(why=why):
                return self._unsure(claim, why, now)
            case NotThere() if claim.proves:
                return self._later(claim, f"{_first(claim.delivery.error)}; it was not found in the channel", now=now)
            case NotThere():
                return {"not_before": self._look_again(claim, now)}
            case CannotLook(why=why, retry=retry):
                again = now + self._patience.pause(claim.delivery.attempts + 2, self._chance) if retry else HELD
                return {
                    "not_before": again,
                    "error": self._hide(f"{_first(claim.delivery.error)}; it cannot be looked up: {why}"),
                }

    def _later(self, claim: Claim, why: str, *, now: int, after: int = 0) -> dict[str, Any]:
        """Return the outbox column values that schedule a retry, or mark the row dead if retries are exhausted."""
        due = max(claim.delivery.action.at, claim.delivery.action.not_before)
        if self._patience.is_over(attempts=claim.delivery.attempts, age=now - due):
            said = f"gave up after {claim.delivery.attempts} attempts: {why}"
            return {"state": "dead", "settled_at": now, "error": self._hide(said)}
        pause = max(self._patience.pause(claim.delivery.attempts, self._chance), after)
        return {"state": "pending", "not_before": now + pause, "error": self._hide(why)}

    def _unsure(self, claim: Claim, why: str, now: int) -> dict[str, Any]:
        """Return the outbox column values for an attempt that may have arrived: resend it, look it up, or hold it."""
        if self._ways.when_unsure == "repeat":
            return self._later(claim, f"it may have arrived: {why}", now=now)
        held = self._ways.when_unsure == "hold"
        first = HELD if held else now + min(self._patience.pause(1, self._chance), max(self._ways.lag.ns, 1))
        return {
            "state": "ambiguous",
            "not_before": first,
            "claimed_until": now,
            "error": self._hide(f"it may have arrived: {why}"),
        }

    def _look_again(self, claim: Claim, now: int) -> int:
        """Return when to look a message up again: at growing intervals, and finally when the channel's lag has passed."""
        proof = claim.quiet_since + self._ways.lag.ns
        waited = max(now - claim.quiet_since, self._patience.first.ns)
        return max(min(now + waited, proof), now + 1)

    def _hidden(self, receipt: Receipt) -> Receipt:
        """Return the receipt without any secrets that the server may have repeated."""
        details = {name: self._hide(value) for name, value in receipt.details.items()}
        texts = {name: self._hide(getattr(receipt, name)) for name in ("reference", "url", "note")}
        return structs.replace(receipt, **texts, details=details)

    @staticmethod
    def _write(connection: Connection, key: str, **values: Any) -> None:
        """Set columns of the outbox row with this key, and increment its revision."""
        changes = ", ".join(f"{name} = :{name}" for name in values)
        update = f"UPDATE outbox SET {changes}, revision = revision + 1 WHERE key = :key"  # noqa: S608  # column names are ours
        sql.execute(connection, update, key=key, **values)


_DIED: Final = "it may have arrived: its sender ({}) crashed or timed out"


def _first(error: str) -> str:
    """Return a delivery's error text without the part that later lookups appended."""
    return error.partition("; it ")[0]


def _row(connection: Connection, key: str, *, locked: bool = False) -> Row:
    """Fetch the outbox row with this key, optionally locking it until the transaction ends."""
    lock = sql.locking(connection) if locked else ""
    return sql.rows(connection, _BY_KEY + lock, key=key)[0]


def _thread(connection: Connection, row: Row) -> tuple[Delivery, ...]:
    """Fetch the delivered notifications of an outbox row's channel and thread, oldest first."""
    return tuple(map(delivery_in, sql.rows(connection, _DELIVERED, channel=row["channel"], thread=row["thread"])))
