"""Sliding-window rate limits for notifications, which all workers share through the database table ``rates``.

A limit holds for every window, not just on average. Recent requests are counted in slots of a twentieth of the window. A slot
counts until its end leaves the window, so at most a twentieth of the rate goes unused. All functions run in the caller's
transaction, and use the database's clock.

A token bucket could let through almost twice the limit in one minute, which GitHub penalises.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec import Struct, structs
from sqlalchemy.engine import Connection

from meshkit_chaos.history.index import sql
from meshkit_chaos.notify.channels.protocol import RateLimit
from meshkit_chaos.slo.json_codec import decode, encode

_SLOTS_PER_WINDOW: Final = 20
_BUCKETS: Final = "SELECT * FROM rates WHERE bucket IN :names ORDER BY bucket"


class Slot(Struct, frozen=True, array_like=True):
    """A count of recent requests for rate limiting, all of which were made before ``end`` (wall-clock ns)."""

    end: int
    count: int


def admit(used: Sequence[Slot], rate: RateLimit, now: int) -> tuple[Slot, ...] | int:
    """Count one request against a sliding-window rate limit, if the limit allows it at ``now``.

    ``used`` holds the counts of recent requests per time slot. Returns the updated slots or, if the limit is reached, the time
    from which a request is allowed.
    """
    # A slot far in the future is from a runner whose clock was ahead, and would block the channel until then.
    live = [slot for slot in used if now - rate.per.ns < slot.end <= now + 2 * rate.per.ns]
    excess = sum(slot.count for slot in live) - rate.count
    if excess < 0:
        if live and live[-1].end > now:
            return (*live[:-1], structs.replace(live[-1], count=live[-1].count + 1))
        return (*live, Slot(now + max(rate.per.ns // _SLOTS_PER_WINDOW, 1), 1))
    for slot in live:
        excess -= slot.count
        if excess < 0:
            return slot.end + rate.per.ns
    raise AssertionError(f"a rate of {rate.count} lets nothing through")


def acquire(connection: Connection, rates: Iterable[RateLimit], *, channel_bucket: str, now: int) -> int:
    """Count one request against all rate limits and return 0, or count nothing and return the time to try again.

    ``channel_bucket`` is checked for a pause even if there are no limits.
    """
    limits = {_row_name(rate): rate for rate in rates}
    rows = _lock_buckets(connection, {channel_bucket, *limits, *(rate.bucket for rate in limits.values())})
    closed = max(row["closed_until"] for row in rows.values())
    if closed > now:
        return int(closed)
    found = {name: admit(decode(rows[name]["tokens"], tuple[Slot, ...]), rate, now) for name, rate in limits.items()}
    waits = [until for until in found.values() if isinstance(until, int)]
    if waits:
        return max(waits)
    for name, slots in found.items():
        values = {"tokens": encode(slots).decode(), "at": now}
        sql.execute(connection, "UPDATE rates SET tokens = :tokens, at = :at WHERE bucket = :name", name=name, **values)
    return 0


def pause_buckets(connection: Connection, rates: Iterable[RateLimit], *, channel_bucket: str, until: int) -> None:
    """Block all requests to these rate limit buckets until a given time, as the channel requested."""
    names = {channel_bucket, *(rate.bucket for rate in rates)}
    for name, row in sorted(_lock_buckets(connection, names).items()):
        if row["closed_until"] < until:
            sql.execute(connection, "UPDATE rates SET closed_until = :until WHERE bucket = :name", name=name, until=until)


def _row_name(rate: RateLimit) -> str:
    """Return the key of a rate limit's row in the ``rates`` table."""
    return f"{rate.bucket} {rate.count}/{rate.per}"


def _lock_buckets(connection: Connection, names: Iterable[str]) -> dict[str, dict[str, Any]]:
    """Fetch the rows of these rate limit buckets, creating missing ones, and lock them until the transaction ends."""
    wanted = sorted(names)
    query = _BUCKETS + sql.locking_clause(connection)
    found = {row["bucket"]: row for row in sql.fetch_rows(connection, query, names=wanted)}
    if len(found) == len(wanted):
        return found
    for name in wanted:
        if name not in found:
            sql.execute(connection, "INSERT INTO rates VALUES (:name, '[]', 0, 0) ON CONFLICT DO NOTHING", name=name)
    return {row["bucket"]: row for row in sql.fetch_rows(connection, query, names=wanted)}
