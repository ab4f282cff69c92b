"""Inserts and deletes across several tables.

For PostgreSQL they are combined into one statement, because a round trip costs more than a row.
"""
# ruff: noqa: S608  # only the names of our own tables and columns are put into statements

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec
from sqlalchemy import Table
from sqlalchemy.engine import Connection

from meshkit_chaos.history import portable_sql_execution

RowsByTable = dict[Table, list[dict[str, Any]]]
"""Rows by table. Each table comes after those that it references, and its rows all have the same columns."""


def insert(connection: Connection, rows_by_table: RowsByTable) -> None:
    """Insert rows into several tables. PostgreSQL receives them as JSON, which avoids the limit on parameters."""
    if connection.dialect.name == "sqlite":
        for table, rows in rows_by_table.items():
            portable_sql_execution.insert(connection, table, rows)
        return
    statements, values = [], {}
    for table, rows in rows_by_table.items():
        if rows:
            columns = ", ".join(f'"{name}"' for name in rows[0])
            given = f"json_populate_recordset(CAST(NULL AS {table.name}), :{table.name})"
            statements.append(f"INSERT INTO {table.name} ({columns}) SELECT {columns} FROM {given}")
            values[table.name] = msgspec.json.encode(rows).decode()
    _execute_combined(connection, statements, **values)


def delete(connection: Connection, tables: Sequence[Table], *, invocation: str) -> None:
    """Delete an invocation's rows from several tables."""
    _execute_combined(connection, [f"DELETE FROM {table.name} WHERE invocation = :name" for table in tables], name=invocation)


def _execute_combined(connection: Connection, statements: Sequence[str], /, **values: str) -> None:
    """Execute statements, as a single statement on PostgreSQL.

    No statement may read what another one writes. Foreign keys are checked after all of them.
    """
    if connection.dialect.name == "postgresql" and len(statements) > 1:
        parts = ", ".join(f"part{number} AS ({one})" for number, one in enumerate(statements[1:]))
        statements = [f"WITH {parts} {statements[0]}"]
    for statement in statements:
        portable_sql_execution.execute(connection, statement, **values)
