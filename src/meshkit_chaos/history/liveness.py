"""Whether a pooled connection to PostgreSQL still works, checked before each use.

SQLAlchemy's own check asks the server every time, which doubles the cost of a single query. A connection that answered a moment
ago is only asked if something has arrived on it since: a server that ends a connection says so, or closes the socket.
"""

from __future__ import annotations

import select
from typing import Any, Final

from sqlalchemy import event
from sqlalchemy.engine import Engine
from sqlalchemy.exc import InvalidatePoolError
from sqlalchemy.pool import ConnectionPoolEntry

from meshkit_chaos.clock import Clock

TRUSTED_NS: Final = 10**9
_USED: Final = "meshkit_chaos_used"


def replace_dead_connections(engine: Engine, clock: Clock) -> None:
    """From now on the engine's pool connects anew where it would hand out a connection that is dead."""

    @event.listens_for(engine, "connect")
    @event.listens_for(engine, "checkin")
    def used(_: object, entry: ConnectionPoolEntry) -> None:
        entry.info[_USED] = clock.monotonic_ns()

    @event.listens_for(engine, "checkout")
    def check(connection: Any, entry: ConnectionPoolEntry, _: object) -> None:
        try:
            if clock.monotonic_ns() - entry.info[_USED] > TRUSTED_NS or _has_input(connection.fileno()):
                engine.dialect.do_ping(connection)
        except engine.dialect.loaded_dbapi.Error as error:
            raise InvalidatePoolError(str(error)) from error


def _has_input(socket: int) -> bool:
    poll = select.poll()
    poll.register(socket, select.POLLIN)
    return bool(poll.poll(0))
