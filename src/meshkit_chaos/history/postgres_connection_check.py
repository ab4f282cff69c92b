"""A cheap check that a pooled PostgreSQL connection still works, made before each use.

SQLAlchemy's own check pings the server every time, which doubles the cost of a single query. Here, a recently used connection
is only pinged if data has arrived on it since, because a server that ends a connection sends a message or closes the socket.
"""

from __future__ import annotations

import select
from typing import Any, Final

from sqlalchemy import event
from sqlalchemy.engine import Engine
from sqlalchemy.exc import InvalidatePoolError
from sqlalchemy.pool import ConnectionPoolEntry

from meshkit_chaos.clock import Clock

MAX_IDLE_NS: Final = 10**9
_LAST_USED_KEY: Final = "meshkit_chaos_used"


def replace_dead_connections(engine: Engine, clock: Clock) -> None:
    """Make a SQLAlchemy engine's connection pool reconnect instead of handing out a dead PostgreSQL connection."""

    @event.listens_for(engine, "connect")
    @event.listens_for(engine, "checkin")
    def record_use(_: object, entry: ConnectionPoolEntry) -> None:
        """Record when a pooled connection was last used."""
        entry.info[_LAST_USED_KEY] = clock.monotonic_ns()

    @event.listens_for(engine, "checkout")
    def ping_if_suspect(connection: Any, entry: ConnectionPoolEntry, _: object) -> None:
        """Ping a connection that was idle or has unread input, and invalidate the pool if it is dead."""
        try:
            if clock.monotonic_ns() - entry.info[_LAST_USED_KEY] > MAX_IDLE_NS or _has_input(connection.fileno()):
                engine.dialect.do_ping(connection)
        except engine.dialect.loaded_dbapi.Error as error:
            raise InvalidatePoolError(str(error)) from error


def _has_input(socket: int) -> bool:
    """Return whether a socket has data to read, without blocking."""
    poll = select.poll()
    poll.register(socket, select.POLLIN)
    return bool(poll.poll(0))
