"""Optional tables that extend the index without changing the schema that all released versions share.

Older versions do not know these tables and leave them alone. The tables have no foreign keys, so their rows survive when an
older version rewrites an invocation. A missing table or row means "unknown" and is never an error.
"""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa
from sqlalchemy.engine import Connection

from meshkit_chaos.history import index_tables as t
from meshkit_chaos.history import portable_sql_execution, schema_compatibility_checks

OPTIONAL_TABLES: Final = tuple(t.metadata.tables[name] for name in schema_compatibility_checks.OPTIONAL_TABLE_NAMES)
UNRELEASED_SCHEMAS: Final = ("0005", "0006")
"""The schema versions of unreleased builds. They kept the same facts in extra columns, which need not be filled."""


def is_writable(connection: Connection, table: sa.Table) -> bool:
    """Return whether an optional table exists and this database user may read and write it."""
    return table.name in schema_compatibility_checks.usable_tables(connection, ("SELECT", "INSERT", "DELETE"))


def can_create_missing(connection: Connection) -> bool:
    """Return whether an optional table is missing and this database user may create it."""
    if connection.dialect.name == "sqlite":
        return len(schema_compatibility_checks.sqlite_optional_tables(connection)) < len(
            schema_compatibility_checks.OPTIONAL_TABLE_NAMES
        )
    lacking = "SELECT 1 FROM unnest(CAST(:names AS text[])) AS name WHERE to_regclass(name) IS NULL"
    allowed = "has_schema_privilege(current_schema(), 'CREATE') AND NOT pg_is_in_recovery()"
    query = f"SELECT EXISTS ({lacking}) AND {allowed}"
    return bool(
        portable_sql_execution.execute(connection, query, names=list(schema_compatibility_checks.OPTIONAL_TABLE_NAMES)).scalar()
    )


def create_missing(connection: Connection) -> None:
    """Create the missing optional tables, with the same privileges as the ``results`` table."""
    existing = frozenset(sa.inspect(connection).get_table_names())
    lacking = [table for table in OPTIONAL_TABLES if table.name not in existing]
    t.metadata.create_all(connection, tables=lacking, checkfirst=False)
    if connection.dialect.name != "sqlite":
        for table in lacking:
            connection.exec_driver_sql(_COPY_GRANTS.format(table=table.name))


_COPY_GRANTS: Final = """
    DO $$ DECLARE given record; BEGIN
        FOR given IN
            SELECT privilege_type AS what,
                CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END AS name
            FROM pg_class, aclexplode(relacl) WHERE oid = CAST('results' AS regclass) AND grantee <> relowner
        LOOP
            EXECUTE 'GRANT ' || given.what || ' ON {table} TO ' || given.name;
        END LOOP;
    END $$"""


def convert_unreleased_schema(connection: Connection, version: str) -> None:
    """Convert a history index that a development build wrote, with an unreleased schema version, to the released one.

    The data in its extra columns is copied into the optional tables.
    """
    create_missing(connection)
    was = sa.text("SELECT invocation, scenario, was FROM results WHERE was <> ''")
    _replace_rows(connection, t.former_names, was)
    if version == "0006":
        _replace_rows(connection, t.pruned_failures, sa.text("SELECT invocation, failures FROM pruned WHERE failures <> ''"))
    connection.execute(
        sa.text("UPDATE alembic_version SET version_num = :head"), {"head": schema_compatibility_checks.SCHEMA_VERSION}
    )


def _replace_rows(connection: Connection, table: sa.Table, query: sa.TextClause) -> None:
    """Replace the content of a table with the rows that a query returns."""
    rows = [dict(row) for row in connection.execute(query).mappings()]
    connection.execute(sa.delete(table))
    if rows:
        connection.execute(sa.insert(table), rows)
