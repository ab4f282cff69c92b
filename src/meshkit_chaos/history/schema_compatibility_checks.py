"""The schema version of the index, and checks of which optional tables a connection can use."""

from __future__ import annotations

import sqlite3
from typing import TYPE_CHECKING, Final

from meshkit_chaos.history import portable_sql_execution

if TYPE_CHECKING:
    from sqlalchemy.engine import Connection

SCHEMA_VERSION: Final = "0004"
"""The newest migration. A database at this version needs no migration, so alembic is not imported.

All released versions share it, so that older and newer ones can write the same index. New data goes into
``optional_table_creation``.
"""
OPTIONAL_TABLE_NAMES: Final = ("former_names", "strikes", "pruned_failures", "contexts", "projects", "run_details")
_CACHE_KEY: Final = "meshkit_chaos_additions"


def is_readable(connection: portable_sql_execution.AnyConnection, table: str) -> bool:
    """Return whether an optional table exists and this database user may read it."""
    return table in (
        sqlite_optional_tables(connection)
        if isinstance(connection, sqlite3.Connection)
        else usable_tables(connection, ("SELECT",))
    )


def usable_tables(connection: Connection, privileges: tuple[str, ...]) -> frozenset[str]:
    """Return the optional tables on which this user has the privileges.

    The result is cached per connection once all tables exist.
    """
    cached: dict[tuple[str, ...], frozenset[str]] = connection.info.setdefault(_CACHE_KEY, {})
    if privileges not in cached:
        found = (
            sqlite_optional_tables(connection)
            if connection.dialect.name == "sqlite"
            else _postgres_optional_tables(connection, privileges)
        )
        if len(found) < len(OPTIONAL_TABLE_NAMES):
            return found
        cached[privileges] = cached["SELECT",] = found  # write access includes read access
    return cached[privileges]


def sqlite_optional_tables(connection: portable_sql_execution.AnyConnection) -> frozenset[str]:
    """Return the optional tables that exist in a SQLite database."""
    return frozenset(
        portable_sql_execution.fetch_column(
            connection, "SELECT name FROM sqlite_master WHERE name IN :names", names=OPTIONAL_TABLE_NAMES
        )
    )


def _postgres_optional_tables(connection: Connection, privileges: tuple[str, ...]) -> frozenset[str]:
    """Return the optional tables on which this PostgreSQL user has all the privileges."""
    allowed = " AND ".join(f"has_table_privilege(to_regclass(name), '{right}')" for right in privileges)
    query = f"SELECT name FROM unnest(CAST(:names AS text[])) AS name WHERE {allowed}"  # noqa: S608  # constants only
    return frozenset(portable_sql_execution.fetch_column(connection, query, names=list(OPTIONAL_TABLE_NAMES)))
