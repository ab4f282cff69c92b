"""Statements as plain SQL, the same text for SQLite and PostgreSQL.

A pipeline runs each statement once or twice and exits, so SQLAlchemy's cache of compiled expressions never helps it, and
compiling takes longer than the database needs to answer. What every pipeline runs is therefore written out. Values are always
bound: ``:name`` for one, ``IN :names`` for a collection. SQLite gives booleans back as numbers.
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
"""Queries also run on the driver's own connection to a file, without SQLAlchemy (``plain_reading``)."""

_PARAMETER: Final = re.compile(r"(IN )?:(\w+)")
_MARKS: Final = {"sqlite": "?", "postgresql": "%s"}


def execute(connection: Connection, statement: str, /, **values: Any) -> CursorResult[*tuple[Any, ...]]:
    """Run one statement. Values that it does not name are ignored."""
    return connection.exec_driver_sql(*_bound(connection.dialect.name, statement, values))


def rows(connection: AnyConnection, statement: str, /, **values: Any) -> list[dict[str, Any]]:
    """What a query finds, by the names of its columns."""
    names, found = _fetched(connection, statement, values)
    return [dict(zip(names, row, strict=True)) for row in found]


def column(connection: AnyConnection, statement: str, /, **values: Any) -> list[Any]:
    """The first column of what a query finds."""
    return [row[0] for row in tuples(connection, statement, **values)]


def tuples(connection: AnyConnection, statement: str, /, **values: Any) -> Sequence[Any]:
    """What a query finds, without the names of its columns."""
    return _fetched(connection, statement, values)[1]


def _fetched(connection: AnyConnection, statement: str, values: Mapping[str, Any]) -> tuple[list[str], Sequence[Any]]:
    if isinstance(connection, sqlite3.Connection):
        cursor = connection.execute(*_bound("sqlite", statement, values))
        return [one[0] for one in cursor.description], cursor.fetchall()
    found = execute(connection, statement, **values)
    return list(found.keys()), found.all()


def _bound(dialect: str, statement: str, values: Mapping[str, Any]) -> tuple[str, tuple[object, ...]]:
    mark = _MARKS[dialect]
    bound: list[object] = []

    def bind(found: re.Match[str]) -> str:
        if not found[1]:
            bound.append(values[found[2]])
            return mark
        several = list(values[found[2]])
        if dialect == "postgresql" and len(several) != 1:  # with an array, an index gives no order
            bound.append(several)
            return f"= ANY({mark})"
        bound.extend(several)
        return f"IN ({', '.join([mark] * len(several))})"

    return _PARAMETER.sub(bind, statement), tuple(bound)


def locking(connection: Connection, clause: str = "FOR UPDATE") -> str:
    """The end of a query that locks its rows. In SQLite a writer has the whole file already."""
    return f" {clause}" if connection.dialect.name == "postgresql" else ""


def insert(connection: Connection, table: Table, new: Sequence[Mapping[str, Any]]) -> None:
    """Add rows that all have the same columns."""
    if not new:
        return
    columns = ", ".join(f'"{name}"' for name in new[0])
    marks = ", ".join([_MARKS[connection.dialect.name]] * len(new[0]))
    statement = f"INSERT INTO {table.name} ({columns}) VALUES ({marks})"  # noqa: S608  # our own names
    connection.exec_driver_sql(statement, [tuple(row[name] for name in new[0]) for row in new])
