"""Shorthands for SQL that is written as text: ``:name`` binds one value, and ``IN :names`` a collection.

SQLite returns booleans as numbers from such a statement.
"""

import re
from functools import lru_cache
from typing import Any

import sqlalchemy as sa


def execute(connection: sa.Connection, statement: str, /, **values: Any) -> sa.CursorResult[*tuple[Any, ...]]:
    """Execute one statement. Unused values are ignored."""
    clause, collections = _prepare(statement)
    # SQLAlchemy takes an empty list for one of integers, which PostgreSQL cannot compare with text. NULL matches nothing too.
    return connection.execute(clause, values | {name: list(values[name]) or [None] for name in collections})


@lru_cache(maxsize=256)
def _prepare(statement: str) -> tuple[sa.TextClause, frozenset[str]]:
    collections = frozenset(re.findall(r"IN :(\w+)", statement))
    return sa.text(statement).bindparams(*(sa.bindparam(name, expanding=True) for name in collections)), collections


def fetch_rows(connection: sa.Connection, statement: str, /, **values: Any) -> list[dict[str, Any]]:
    found = execute(connection, statement, **values)
    names = list(found.keys())
    return [dict(zip(names, row, strict=True)) for row in found.all()]  # much faster than `mappings()`


def fetch_column(connection: sa.Connection, statement: str, /, **values: Any) -> list[Any]:
    return list(execute(connection, statement, **values).scalars().all())


def locking_clause(connection: sa.Connection, clause: str = "FOR UPDATE") -> str:
    """Return the suffix that makes a query lock its rows. Empty for SQLite, where a writer locks the whole file."""
    return f" {clause}" if connection.dialect.name == "postgresql" else ""
