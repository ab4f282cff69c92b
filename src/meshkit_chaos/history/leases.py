"""Leases on shared environments, stored in the database: one holder at a time, for a limited time by its clock.

Each lease has a higher fencing token than all before it, even after a release, so that a resource can distinguish a holder that
was presumed dead from its successor. Nothing here waits for a holder. A caller that is rejected can look up who holds the
lease, and for how long.
"""

from collections.abc import Callable
from typing import Concatenate, Final

import sqlalchemy as sa
from msgspec import Struct

from meshkit_chaos.history.index import tables as t
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.index.database import Database, database_ns
from meshkit_chaos.slo import Duration

DIRTY_PREFIX: Final = "dirty: "
"""The holder prefix for an environment that was left dirty. Only a recovery can acquire such a lease."""
RUN_PREFIX: Final = "run "
"""The holder prefix for a run. If such a lease expires, the run crashed without releasing it."""
_UNTIL_RECOVERED_NS: Final = 10 * 365 * 86400 * 10**9


class Lease(Struct, frozen=True, kw_only=True):
    """A held lease on an environment. ``token`` is the fencing token, and ``left`` the remaining ns when it was read."""

    name: str
    holder: str
    token: int
    left: int


def _with_retry[**Params, Value](
    method: Callable[Concatenate[Leases, Params], Value],
) -> Callable[Concatenate[Leases, Params], Value]:
    """Decorate a lease method to retry while the database is unavailable, because an unreleased lease blocks everyone."""

    def wrapper(leases: Leases, /, *args: Params.args, **kwargs: Params.kwargs) -> Value:
        """Call the wrapped method, retrying while the database is unavailable."""
        return leases.retry(method, leases, *args, **kwargs)

    return wrapper


class Leases:
    """The environment leases in one history database."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self.retry = database.retry

    @_with_retry
    def take(self, name: str, *, holder: str, lasting: Duration, recovers: bool = False) -> Lease | None:
        """Acquire the lease (a time-limited lock) on a shared environment, or return None if it is held.

        With ``recovers``, the lease can also be acquired if the environment is marked as dirty (not restored after a run).
        """
        with self._database.writing() as connection:
            writes.lock(connection, f"lease {name}")
            now = database_ns(connection)
            row = connection.execute(sa.select(t.leases).where(t.leases.c.name == name)).first()
            if row is not None and row.holder and row.until > now and not (recovers and row.holder.startswith(DIRTY_PREFIX)):
                return None
            token = (row.token if row else 0) + 1
            values = {"holder": holder, "token": token, "until": now + lasting.ns}
            if row is None:
                connection.execute(sa.insert(t.leases).values(name=name, **values))
            else:
                connection.execute(sa.update(t.leases).where(t.leases.c.name == name).values(**values))
            return Lease(name=name, holder=holder, token=token, left=lasting.ns)

    def renew(self, name: str, *, token: int, lasting: Duration) -> Lease | None:
        """Extend a lease to ``lasting`` from now. Returns None if it has expired or has another holder."""
        with self._database.writing() as connection:
            writes.lock(connection, f"lease {name}")
            now = database_ns(connection)
            row = connection.execute(_select_holder(name, token, now)).first()
            if row is None:
                return None
            connection.execute(sa.update(t.leases).where(t.leases.c.name == name).values(until=now + lasting.ns))
            return Lease(name=name, holder=row.holder, token=token, left=lasting.ns)

    @_with_retry
    def release(self, name: str, *, token: int) -> bool:
        """Release a lease, and return whether it was still held. Its token is never reused."""
        with self._database.writing() as connection:
            writes.lock(connection, f"lease {name}")
            if connection.execute(_select_holder(name, token, database_ns(connection))).first() is None:
                return False
            connection.execute(sa.update(t.leases).where(t.leases.c.name == name).values(holder="", until=0))
            return True

    @_with_retry
    def mark(self, name: str, *, token: int, why: str) -> bool:
        """Mark a leased environment as dirty (not restored after a run) instead of releasing its lease.

        Returns whether the lease was still held with this fencing ``token``.
        """
        with self._database.writing() as connection:
            writes.lock(connection, f"lease {name}")
            now = database_ns(connection)
            if connection.execute(_select_holder(name, token, now)).first() is None:
                return False
            dirty = {"holder": f"{DIRTY_PREFIX}{why}", "until": now + _UNTIL_RECOVERED_NS}
            connection.execute(sa.update(t.leases).where(t.leases.c.name == name).values(**dirty))
            return True

    @_with_retry
    def crashed_holder(self, name: str) -> str:
        """Return the run whose lease expired without being released, or an empty string."""
        with self._database.reading() as connection:
            row = connection.execute(sa.select(t.leases).where(t.leases.c.name == name)).first()
            lost = row is not None and row.holder.startswith(RUN_PREFIX) and row.until <= database_ns(connection)
            return str(row.holder) if row is not None and lost else ""

    def dirty_reason(self, name: str) -> str:
        """Return why a lease's environment is known to be dirty, or an empty string."""
        if lost := self.crashed_holder(name):
            return f"{lost} crashed and never released it"
        held = self.find(name)
        return held.holder.removeprefix(DIRTY_PREFIX) if held is not None and held.holder.startswith(DIRTY_PREFIX) else ""

    @_with_retry
    def list_held(self) -> tuple[Lease, ...]:
        """Return every lease that is currently held."""
        with self._database.reading() as connection:
            now = database_ns(connection)
            query = sa.select(t.leases).where(t.leases.c.holder != "", t.leases.c.until > now).order_by(t.leases.c.name)
            return tuple(
                Lease(name=row.name, holder=row.holder, token=row.token, left=row.until - now)
                for row in connection.execute(query)
            )

    def find(self, name: str) -> Lease | None:
        """Return the lease with this name if it is currently held, or else None."""
        return next((lease for lease in self.list_held() if lease.name == name), None)


def _select_holder(name: str, token: int, now: int) -> sa.Select[tuple[str]]:
    """Build the query for the holder of a lease that is still held with this token."""
    return sa.select(t.leases.c.holder).where(
        t.leases.c.name == name, t.leases.c.token == token, t.leases.c.holder != "", t.leases.c.until > now
    )
