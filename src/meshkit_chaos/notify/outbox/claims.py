"""Claims that give one worker at a time a row to send, the outcome of each attempt, and when to retry.

``claim`` takes the oldest row of a thread that is due and within the rate limits. The state ``sending`` is committed before
anything is sent, so a worker that finds such a row after its lease has expired knows that the message may have arrived.
A live worker keeps its lease with ``renew``. ``record_outcome`` stores the outcome unless another worker has claimed the row in
the meantime. A successful delivery is always stored.
"""

from collections.abc import Callable
from typing import Any, Final, Literal

from msgspec import Struct, structs
from sqlalchemy.engine import Connection

from meshkit_chaos.history.index import sql
from meshkit_chaos.history.index.database import Database, database_ns
from meshkit_chaos.notify.channels.protocol import AmbiguityPolicy, RateLimit
from meshkit_chaos.notify.model import (
    OPEN_STATES,
    Delivered,
    Delivery,
    Found,
    LookupFailed,
    LookupResult,
    MaybeDelivered,
    NotFound,
    Receipt,
    Rejected,
    RetryLater,
    SendOutcome,
)
from meshkit_chaos.notify.outbox import rate_limits
from meshkit_chaos.notify.outbox.table import HELD, DatabaseClock, Row, decode_delivery
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode

# The outbox's retry policy: exponential backoff with jitter, when to give up, and a worker's lease time.
#
# The source of randomness is a parameter, so that tests can control it. Delays are in nanoseconds.

RandomSource = Callable[[], float]
"""A function that returns a random number from 0 to 1, like ``random.random``."""
SECOND: Final = 10**9
"""One second in nanoseconds."""
_MAX_DOUBLINGS: Final = 40


class RetryPolicy(Struct, frozen=True, kw_only=True):
    """The backoff delays and limits for retrying a notification.

    ``first`` is the delay after the first attempt, and ``most`` is the longest delay. A notification is given up after
    ``attempts`` attempts, or ``age`` after it was due if at least ``enough`` attempts were made. ``lease``: a worker that has
    not renewed its claim for this time counts as dead.
    """

    first: Duration = Duration(2 * SECOND)
    most: Duration = Duration(15 * 60 * SECOND)
    attempts: int = 60
    enough: int = 5
    age: Duration = Duration(3 * 24 * 3600 * SECOND)
    lease: Duration = Duration(30 * SECOND)

    def backoff_ns(self, attempts: int, rng: RandomSource) -> int:
        """Return the delay before the next retry. It doubles with each attempt, and is jittered to 50–100%."""
        delay = min(self.first.ns << min(max(attempts - 1, 0), _MAX_DOUBLINGS), self.most.ns)
        return delay // 2 + int(delay / 2 * rng())

    def is_exhausted(self, *, attempts: int, age: int) -> bool:
        """Return whether to give up on a notification, given its attempts and the nanoseconds since it was due."""
        return attempts >= self.attempts or (attempts >= self.enough and age >= self.age.ns)


POLL_INTERVAL_NS: Final = SECOND
"""The delay between two checks of a row that another worker has claimed."""
RedactFunction = Callable[[str], str]
"""A function that removes secrets from a text."""

_DUE: Final = """
    SELECT * FROM outbox WHERE channel = :channel AND state IN :open
    AND CASE state WHEN 'sending' THEN claimed_until ELSE not_before END <= :now"""
_WAITING: Final = """
    SELECT state = 'sending' OR worker <> '', CASE state WHEN 'sending' THEN claimed_until ELSE not_before END FROM outbox
    WHERE channel = :channel AND state IN :open AND not_before < :held"""
_FIRST_IN_THREAD: Final = """
    AND NOT EXISTS (
        SELECT 1 FROM outbox AS earlier
        WHERE channel = outbox.channel AND thread = outbox.thread AND (position, key) < (outbox.position, outbox.key)
        AND state IN :open AND (state <> 'pending' OR attempts > 0 OR not_before <= :now)
    )"""
"""A condition that no earlier row of the thread is unfinished, except for untried rows that are not due yet."""
_MOST_URGENT: Final = " ORDER BY occasion <> 'environment-dirty', position, key LIMIT 1"
_EXTEND_CLAIMS: Final = """
    UPDATE outbox SET claimed_until = :until, revision = revision + 1 WHERE channel = :channel AND state = 'sending'"""
_BY_KEY: Final = "SELECT * FROM outbox WHERE key = :key"
_DELIVERED: Final = """
    SELECT * FROM outbox WHERE channel = :channel AND thread = :thread AND state = 'delivered' ORDER BY position, key"""


class SenderTraits(Struct, frozen=True, kw_only=True):
    """The properties of a channel's sender that the outbox needs to schedule its notifications.

    ``rates``: its rate limits. ``when_unsure``: what to do if a message may or may not have arrived. ``lag``: the longest time
    until the channel shows a sent message.
    """

    channel: str
    rates: tuple[RateLimit, ...] = ()
    when_unsure: AmbiguityPolicy = "repeat"
    lag: Duration = Duration(0)

    @property
    def bucket(self) -> str:
        """The name of the channel's own rate limit bucket."""
        return f"channel {self.channel}"


class Claim(Struct, frozen=True, kw_only=True):
    """An outbox row (one notification) that a worker has leased, at the time ``at``, with what the worker must do.

    ``do``: whether to send it, or to look up whether an earlier attempt arrived. ``proves``: the channel has had enough time to
    show that attempt, so a lookup that finds nothing proves that it did not arrive. ``thread``: the earlier deliveries on the
    same topic. ``quiet_since``: when the earlier attempt had ended at the latest.
    """

    do: Literal["send", "look"]
    worker: str
    delivery: Delivery
    thread: tuple[Delivery, ...]
    at: int
    proves: bool = False
    quiet_since: int = 0


class Wait(Struct, frozen=True, kw_only=True):
    """An instruction to an outbox worker to wait, because no notification is due before ``until``. ``at`` is now."""

    until: int
    at: int


class ClaimQueue:
    """The outbox rows of one channel, as a queue from which workers claim rows and to which they report outcomes."""

    def __init__(
        self,
        database: Database,
        traits: SenderTraits,
        *,
        policy: RetryPolicy,
        rng: RandomSource,
        now: DatabaseClock = database_ns,
        redact: RedactFunction = str,
    ) -> None:
        self._database = database
        self._traits = traits
        self._policy = policy
        self._rng = rng
        self._now = now
        self._redact = redact
        self._was_cut_off = False

    def claim(self, worker: str) -> Claim | Wait | None:
        """Claim the next due outbox row for a worker, or return when to try again.

        Returns None if no rows remain except those that are held for a user. Raises HistoryProblem.
        """
        was_cut_off, self._was_cut_off = self._was_cut_off, True
        with self._database.writing() as connection:
            now = self._now(connection)
            if was_cut_off:  # no worker can renew its lease during a database outage
                until = now + self._policy.lease.ns
                sql.execute(connection, _EXTEND_CLAIMS, channel=self._traits.channel, until=until)
            claim = self._claim_next(connection, worker, now)
        self._was_cut_off = False
        return claim

    def _claim_next(self, connection: Connection, worker: str, now: int) -> Claim | Wait | None:
        query = _DUE + _FIRST_IN_THREAD + _MOST_URGENT
        query += sql.locking_clause(connection, "FOR UPDATE SKIP LOCKED")
        while due := sql.fetch_rows(connection, query, channel=self._traits.channel, open=OPEN_STATES, now=now):
            (row,) = due
            if self._held(connection, row):
                continue
            until = rate_limits.acquire(connection, self._traits.rates, channel_bucket=self._traits.bucket, now=now)
            return Wait(until=until, at=now) if until else self._take_row(connection, row, worker=worker, now=now)
        return self._next_wait(connection, now)

    def renew(self, claim: Claim) -> None:
        """Start a claim's lease again, unless another worker has taken the row. Raises HistoryProblem."""
        with self._database.writing() as connection:
            row = _fetch_row(connection, claim.delivery.action.key, locked=True)
            if _is_claimed(row, claim):
                lease_end = "claimed_until" if claim.do == "send" else "not_before"
                self._update_row(connection, row["key"], **{lease_end: self._now(connection) + self._policy.lease.ns})

    def _held(self, connection: Connection, row: Row) -> bool:
        """Put an outbox row on hold for a user to decide, if its worker died while sending it. Return whether it did so.

        This applies only to channels whose policy for uncertain deliveries is ``hold``.
        """
        if row["state"] != "sending" or self._traits.when_unsure != "hold":
            return False
        self._update_row(connection, row["key"], state="ambiguous", not_before=HELD, error=_WORKER_DIED.format(row["worker"]))
        return True

    def _take_row(self, connection: Connection, row: Row, *, worker: str, now: int) -> Claim:
        """Lease an outbox row to a worker, either to send it or to look up whether an earlier attempt arrived."""
        needs_lookup = row["state"] == "ambiguous" or (row["state"] == "sending" and self._traits.when_unsure == "look")
        quiet_since = row["claimed_until"]
        lease_end = now + self._policy.lease.ns
        if needs_lookup:
            error = row["error"] or _WORKER_DIED.format(row["worker"])
            self._update_row(connection, row["key"], state="ambiguous", worker=worker, not_before=lease_end, error=error)
        else:
            attempt = {"attempts": row["attempts"] + 1, "tried_at": now}
            self._update_row(connection, row["key"], state="sending", worker=worker, claimed_until=lease_end, **attempt)
        updated = _fetch_row(connection, row["key"])
        return Claim(
            do="look" if needs_lookup else "send",
            worker=worker,
            delivery=decode_delivery(updated),
            thread=_fetch_thread(connection, row),
            at=now,
            proves=needs_lookup and now >= quiet_since + self._traits.lag.ns,
            quiet_since=quiet_since,
        )

    def _next_wait(self, connection: Connection, now: int) -> Wait | None:
        """Return when the next outbox row of this channel could be due, or None if no row is waiting."""
        waiting = sql.execute(
            connection, _WAITING + _FIRST_IN_THREAD, channel=self._traits.channel, open=OPEN_STATES, now=now, held=HELD
        )
        soon = now + POLL_INTERVAL_NS  # another worker has the row, or is about to take it
        times = [soon if at <= now else min(at, soon) if is_claimed else at for is_claimed, at in waiting]
        return Wait(until=min(times), at=now) if times else None

    def record_outcome(self, claim: Claim, outcome: SendOutcome | LookupResult) -> Delivery:
        """Store the outcome of a claimed row's attempt, and return the updated delivery. Raises HistoryProblem."""
        with self._database.writing() as connection:
            now = self._now(connection)
            row = _fetch_row(connection, claim.delivery.action.key, locked=True)
            if isinstance(outcome, RetryLater) and outcome.everybody:
                self._pause_channel(connection, outcome, now=now, attempts=row["attempts"])
            if _is_claimed(row, claim) or (isinstance(outcome, Delivered | Found) and row["state"] != "delivered"):
                self._update_row(connection, row["key"], worker="", **self._updates_for_outcome(claim, outcome, now))
            return decode_delivery(_fetch_row(connection, row["key"]))

    def _pause_channel(self, connection: Connection, outcome: RetryLater, *, now: int, attempts: int) -> None:
        """Block all sending to the channel for the backoff delay, or for longer if the server requested that."""
        until = now + max(self._policy.backoff_ns(attempts, self._rng), outcome.after.ns if outcome.after else 0)
        rate_limits.pause_buckets(connection, self._traits.rates, channel_bucket=self._traits.bucket, until=until)

    def _updates_for_outcome(self, claim: Claim, outcome: SendOutcome | LookupResult, now: int) -> dict[str, Any]:
        """Return the outbox column values that record the outcome of a send or a lookup."""
        match outcome:
            case Delivered(receipt=receipt) | Found(receipt=receipt):
                return {"state": "delivered", "settled_at": now, "receipt": encode(self._redact_receipt(receipt)).decode()}
            case Rejected(why=why, hint=hint):
                error = f"{why}{'; ' if hint else ''}{hint}"
                return {"state": "dead", "settled_at": now, "error": self._redact(error)}
            case RetryLater(why=why, after=after):
                return self._updates_for_retry(claim, why, now=now, min_delay=after.ns if after else 0)
            case MaybeDelivered(why=why):
                return self._updates_for_unknown(claim, why, now)
            case NotFound() if claim.proves:
                return self._updates_for_retry(
                    claim, f"{_original_error(claim.delivery.error)}; it was not found in the channel", now=now
                )
            case NotFound():
                return {"not_before": self._next_lookup_time(claim, now)}
            case LookupFailed(why=why, retry=retry):
                retry_at = now + self._policy.backoff_ns(claim.delivery.attempts + 2, self._rng) if retry else HELD
                return {
                    "not_before": retry_at,
                    "error": self._redact(f"{_original_error(claim.delivery.error)}; it cannot be looked up: {why}"),
                }

    def _updates_for_retry(self, claim: Claim, why: str, *, now: int, min_delay: int = 0) -> dict[str, Any]:
        """Return the outbox column values that schedule a retry, or mark the row dead if retries are exhausted."""
        due = max(claim.delivery.action.at, claim.delivery.action.not_before)
        if self._policy.is_exhausted(attempts=claim.delivery.attempts, age=now - due):
            error = f"gave up after {claim.delivery.attempts} attempts: {why}"
            return {"state": "dead", "settled_at": now, "error": self._redact(error)}
        pause = max(self._policy.backoff_ns(claim.delivery.attempts, self._rng), min_delay)
        return {"state": "pending", "not_before": now + pause, "error": self._redact(why)}

    def _updates_for_unknown(self, claim: Claim, why: str, now: int) -> dict[str, Any]:
        """Return the outbox column values for an attempt that may have arrived: resend it, look it up, or hold it."""
        if self._traits.when_unsure == "repeat":
            return self._updates_for_retry(claim, f"it may have arrived: {why}", now=now)
        held = self._traits.when_unsure == "hold"
        check_at = HELD if held else now + min(self._policy.backoff_ns(1, self._rng), max(self._traits.lag.ns, 1))
        return {
            "state": "ambiguous",
            "not_before": check_at,
            "claimed_until": now,
            "error": self._redact(f"it may have arrived: {why}"),
        }

    def _next_lookup_time(self, claim: Claim, now: int) -> int:
        """Return when to search the channel again for a message that may have arrived, in wall-clock ns.

        The intervals grow, and the last search happens when the channel must show the message if it has it.
        """
        conclusive_at = claim.quiet_since + self._traits.lag.ns
        waited = max(now - claim.quiet_since, self._policy.first.ns)
        return max(min(now + waited, conclusive_at), now + 1)

    def _redact_receipt(self, receipt: Receipt) -> Receipt:
        """Return the receipt without any secrets that the server may have repeated."""
        details = {name: self._redact(value) for name, value in receipt.details.items()}
        texts = {name: self._redact(getattr(receipt, name)) for name in ("did", "reference", "url", "note")}
        return structs.replace(receipt, **texts, details=details)

    @staticmethod
    def _update_row(connection: Connection, key: str, **values: Any) -> None:
        """Set columns of the outbox row with this key, and increment its revision."""
        changes = ", ".join(f"{name} = :{name}" for name in values)
        update = f"UPDATE outbox SET {changes}, revision = revision + 1 WHERE key = :key"  # noqa: S608  # column names are ours
        sql.execute(connection, update, key=key, **values)


_WORKER_DIED: Final = "it may have arrived: its sender ({}) crashed or timed out"


def _is_claimed(row: Row, claim: Claim) -> bool:
    """Return whether an outbox row still belongs to this claim's worker."""
    return row["worker"] == claim.worker and row["state"] in ("sending", "ambiguous")


def _original_error(error: str) -> str:
    """Return the error of a notification's send attempt, without the text that later lookups in the channel appended."""
    return error.partition("; it ")[0]


def _fetch_row(connection: Connection, key: str, *, locked: bool = False) -> Row:
    """Fetch the outbox row with this key, optionally locking it until the transaction ends."""
    lock = sql.locking_clause(connection) if locked else ""
    return sql.fetch_rows(connection, _BY_KEY + lock, key=key)[0]


def _fetch_thread(connection: Connection, row: Row) -> tuple[Delivery, ...]:
    """Fetch the delivered notifications of an outbox row's channel and thread, oldest first."""
    return tuple(
        map(
            decode_delivery,
            sql.fetch_rows(connection, _DELIVERED, channel=row["channel"], thread=row["thread"]),
        )
    )
