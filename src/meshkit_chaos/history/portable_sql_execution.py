"""Execution of plain SQL statements, with the same text for SQLite and PostgreSQL.

A pipeline runs each statement once or twice and exits, so SQLAlchemy's compilation cache never helps, and compiling takes
longer than the query itself. The statements that every pipeline runs are therefore written out. Values are always bound:
``:name`` for one, ``IN :names`` for a collection. SQLite returns booleans as numbers.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeAlias

if TYPE_CHECKING:
    from sqlalchemy import Table
    from sqlalchemy.engine import Connection, CursorResult

AnyConnection: TypeAlias = "Connection | sqlite3.Connection"
"""A SQLAlchemy connection, or a plain SQLite connection as used by ``sqlite_reader``."""

_PARAMETER: Final = re.compile(r"(IN )?:(\w+)")
_PLACEHOLDERS: Final = {"sqlite": "?", "postgresql": "%s"}


def execute(connection: Connection, statement: str, /, **values: Any) -> CursorResult[*tuple[Any, ...]]:
    """Execute one statement with named parameters. Unused values are ignored."""
    return connection.exec_driver_sql(*_bind_parameters(connection.dialect.name, statement, values))


def fetch_rows(connection: AnyConnection, statement: str, /, **values: Any) -> list[dict[str, Any]]:
    """Run a query and return its rows as dicts by column name."""
    names, found = _fetch(connection, statement, values)
    return [dict(zip(names, row, strict=True)) for row in found]


def fetch_column(connection: AnyConnection, statement: str, /, **values: Any) -> list[Any]:
    """Run a query and return the values of its first column."""
    return [row[0] for row in fetch_tuples(connection, statement, **values)]


def fetch_tuples(connection: AnyConnection, statement: str, /, **values: Any) -> Sequence[Any]:
    """Run a query and return its rows as tuples."""
    return _fetch(connection, statement, values)[1]


def _fetch(connection: AnyConnection, statement: str, values: Mapping[str, Any]) -> tuple[list[str], Sequence[Any]]:
    """Run a query and return its column names and its rows."""
    if isinstance(connection, sqlite3.Connection):
        cursor = connection.execute(*_bind_parameters("sqlite", statement, values))
        return [one[0] for one in cursor.description], cursor.fetchall()
    found = execute(connection, statement, **values)
    return list(found.keys()), found.all()


def _bind_parameters(dialect: str, statement: str, values: Mapping[str, Any]) -> tuple[str, tuple[object, ...]]:
    """Convert named parameters into the driver's placeholders, and return the statement with its positional values."""
    placeholder = _PLACEHOLDERS[dialect]
    bound: list[object] = []

    def bind(match: re.Match[str]) -> str:
        """Return the SQL for one named parameter, and collect its values."""
        if not match[1]:
            bound.append(values[match[2]])
            return placeholder
        items = list(values[match[2]])
        if dialect == "postgresql" and len(items) != 1:  # an array would lose the index order
            bound.append(items)
            return f"= ANY({placeholder})"
        bound.extend(items)
        return f"IN ({', '.join([placeholder] * len(items))})"

    return _PARAMETER.sub(bind, statement), tuple(bound)


def locking_clause(connection: Connection, clause: str = "FOR UPDATE") -> str:
    """Return the suffix that makes a query lock its rows. Empty for SQLite, where a writer locks the whole file."""
    return f" {clause}" if connection.dialect.name == "postgresql" else ""


def insert(connection: Connection, table: Table, rows: Sequence[Mapping[str, Any]]) -> None:
    """Insert rows that all have the same columns."""
    if not rows:
        return
    columns = ", ".join(f'"{name}"' for name in rows[0])
    placeholders = ", ".join([_PLACEHOLDERS[connection.dialect.name]] * len(rows[0]))
    statement = f"INSERT INTO {table.name} ({columns}) VALUES ({placeholders})"  # noqa: S608  # constant names
    connection.exec_driver_sql(statement, [tuple(row[name] for name in rows[0]) for row in rows])
