"""Optional tables that extend the index without changing the schema that all released versions share.

Older versions do not know these tables and leave them alone. The tables have no foreign keys, so their rows survive when an
older version rewrites an invocation. A missing table or row means "unknown" and is never an error.
"""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa
from sqlalchemy.engine import Connection

from meshkit_chaos.history import layout, sql
from meshkit_chaos.history import tables as t

ADDED: Final = tuple(t.metadata.tables[name] for name in layout.OPTIONAL)
UNRELEASED: Final = ("0005", "0006")
"""The schema versions of unreleased builds. They kept the same facts in extra columns, which need not be filled."""


def writable(connection: Connection, table: sa.Table) -> bool:
    """Return whether an optional table exists and this database user may read and write it."""
    return table.name in layout.usable(connection, ("SELECT", "INSERT", "DELETE"))


def missing(connection: Connection) -> bool:
    """Return whether an optional table is missing and this database user may create it."""
    if connection.dialect.name == "sqlite":
        return len(layout.in_sqlite(connection)) < len(layout.OPTIONAL)
    lacking = "SELECT 1 FROM unnest(CAST(:names AS text[])) AS name WHERE to_regclass(name) IS NULL"
    allowed = "has_schema_privilege(current_schema(), 'CREATE') AND NOT pg_is_in_recovery()"
    query = f"SELECT EXISTS ({lacking}) AND {allowed}"
    return bool(sql.execute(connection, query, names=list(layout.OPTIONAL)).scalar())


def make(connection: Connection) -> None:
    """Create the missing optional tables, with the same privileges as the ``results`` table."""
    there = frozenset(sa.inspect(connection).get_table_names())
    lacking = [table for table in ADDED if table.name not in there]
    t.metadata.create_all(connection, tables=lacking, checkfirst=False)
    if connection.dialect.name != "sqlite":
        for table in lacking:
            connection.exec_driver_sql(_AS_RESULTS.format(table=table.name))


_AS_RESULTS: Final = """
    DO $$ DECLARE given record; BEGIN
        FOR given IN
            SELECT privilege_type AS what,
                CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END AS name
            FROM pg_class, aclexplode(relacl) WHERE oid = CAST('results' AS regclass) AND grantee <> relowner
        LOOP
            EXECUTE 'GRANT ' || given.what || ' ON {table} TO ' || given.name;
        END LOOP;
    END $$"""


def bring_back(connection: Connection, found: str) -> None:
    """Copy an unreleased schema's data into the optional tables, and set the released schema version."""
    make(connection)
    was = sa.text("SELECT invocation, scenario, was FROM results WHERE was <> ''")
    _take_over(connection, t.former_names, was)
    if found == "0006":
        _take_over(connection, t.pruned_failures, sa.text("SELECT invocation, failures FROM pruned WHERE failures <> ''"))
    connection.execute(sa.text("UPDATE alembic_version SET version_num = :head"), {"head": layout.HEAD})


def _take_over(connection: Connection, table: sa.Table, query: sa.TextClause) -> None:
    """Replace the content of a table with the rows that a query returns."""
    rows = [dict(row) for row in connection.execute(query).mappings()]
    connection.execute(sa.delete(table))
    if rows:
        connection.execute(sa.insert(table), rows)
