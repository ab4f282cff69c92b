"""Changes to several tables at once. For PostgreSQL they become one statement: a trip to the server costs more than a row."""
# ruff: noqa: S608  # only the names of our own tables and columns are put into statements

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec
from sqlalchemy import Table
from sqlalchemy.engine import Connection

from meshkit_chaos.history import sql

Rows = dict[Table, list[dict[str, Any]]]
"""A table comes after those that it refers to, and its rows all have the same columns."""


def insert(connection: Connection, new: Rows) -> None:
    """Add the rows. They travel to PostgreSQL as JSON, so no limit on the number of parameters is met."""
    if connection.dialect.name == "sqlite":
        for table, rows in new.items():
            sql.insert(connection, table, rows)
        return
    statements, values = [], {}
    for table, rows in new.items():
        if rows:
            columns = ", ".join(f'"{name}"' for name in rows[0])
            given = f"json_populate_recordset(CAST(NULL AS {table.name}), :{table.name})"
            statements.append(f"INSERT INTO {table.name} ({columns}) SELECT {columns} FROM {given}")
            values[table.name] = msgspec.json.encode(rows).decode()
    _execute(connection, statements, **values)


def delete(connection: Connection, tables: Sequence[Table], *, invocation: str) -> None:
    """Remove the rows of an invocation."""
    _execute(connection, [f"DELETE FROM {table.name} WHERE invocation = :name" for table in tables], name=invocation)


def _execute(connection: Connection, statements: Sequence[str], /, **values: str) -> None:
    """None of them may read what another one writes. Foreign keys are checked when all are through."""
    if connection.dialect.name == "postgresql" and len(statements) > 1:
        parts = ", ".join(f"part{number} AS ({one})" for number, one in enumerate(statements[1:]))
        statements = [f"WITH {parts} {statements[0]}"]
    for statement in statements:
        sql.execute(connection, statement, **values)
