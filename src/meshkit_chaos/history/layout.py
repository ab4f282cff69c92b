"""The schema version of the index, and checks of which optional tables a connection can use."""

from __future__ import annotations

import sqlite3
from typing import TYPE_CHECKING, Final

from meshkit_chaos.history import sql

if TYPE_CHECKING:
    from sqlalchemy.engine import Connection

HEAD: Final = "0004"
"""The newest migration. A database at this version needs no migration, so alembic is not imported.

All released versions share it, so that older and newer ones can write the same index. New data goes into ``optional_tables``.
"""
OPTIONAL: Final = ("former_names", "strikes", "pruned_failures", "contexts", "projects")
_HELD: Final = "meshkit_chaos_additions"


def readable(connection: sql.AnyConnection, table: str) -> bool:
    """Return whether an optional table exists and this database user may read it."""
    return table in (in_sqlite(connection) if isinstance(connection, sqlite3.Connection) else usable(connection, ("SELECT",)))


def usable(connection: Connection, rights: tuple[str, ...]) -> frozenset[str]:
    """Return the optional tables on which this user has the privileges.

    The result is cached per connection once all tables exist.
    """
    held: dict[tuple[str, ...], frozenset[str]] = connection.info.setdefault(_HELD, {})
    if rights not in held:
        found = in_sqlite(connection) if connection.dialect.name == "sqlite" else _in_postgres(connection, rights)
        if len(found) < len(OPTIONAL):
            return found
        held[rights] = held["SELECT",] = found  # write access includes read access
    return held[rights]


def in_sqlite(connection: sql.AnyConnection) -> frozenset[str]:
    """Return the optional tables that exist in a SQLite database."""
    return frozenset(sql.column(connection, "SELECT name FROM sqlite_master WHERE name IN :names", names=OPTIONAL))


def _in_postgres(connection: Connection, rights: tuple[str, ...]) -> frozenset[str]:
    """Return the optional tables on which this PostgreSQL user has all the privileges."""
    allowed = " AND ".join(f"has_table_privilege(to_regclass(name), '{right}')" for right in rights)
    query = f"SELECT name FROM unnest(CAST(:names AS text[])) AS name WHERE {allowed}"  # noqa: S608  # constants only
    return frozenset(sql.column(connection, query, names=list(OPTIONAL)))
