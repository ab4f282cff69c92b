"""What history came to know after its first release, in tables of their own: the schema that all versions share stays as it is.

Takes a connection; gives which of these tables can be written, and makes the missing ones. Older versions do not know them
and leave them alone. So nothing hangs on a foreign key: what an older version writes anew keeps what is known of it here. Where
a table or a row is missing, that is "not known" and never an error.
"""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa
from sqlalchemy.engine import Connection

from meshkit_chaos.history import layout, sql
from meshkit_chaos.history import tables as t

ADDED: Final = tuple(t.metadata.tables[name] for name in layout.OPTIONAL)
UNRELEASED: Final = ("0005", "0006")
"""Schemas of builds that were never released: they had the same facts in columns more, which nobody needs to fill."""


def writable(connection: Connection, table: sa.Table) -> bool:
    """Whether the table is there and this user may read and write it."""
    return table.name in layout.usable(connection, ("SELECT", "INSERT", "DELETE"))


def missing(connection: Connection) -> bool:
    """Whether there is a table to make, and this user may make it."""
    if connection.dialect.name == "sqlite":
        return len(layout.in_sqlite(connection)) < len(layout.OPTIONAL)
    lacking = "SELECT 1 FROM unnest(CAST(:names AS text[])) AS name WHERE to_regclass(name) IS NULL"
    allowed = "has_schema_privilege(current_schema(), 'CREATE') AND NOT pg_is_in_recovery()"
    query = f"SELECT EXISTS ({lacking}) AND {allowed}"
    return bool(sql.execute(connection, query, names=list(layout.OPTIONAL)).scalar())


def make(connection: Connection) -> None:
    """Make those that are missing. Who may do something with results may do it with them."""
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
    """Take over what a build of an unreleased schema knew, and name the schema as every released version does."""
    make(connection)
    was = sa.text("SELECT invocation, scenario, was FROM results WHERE was <> ''")
    _take_over(connection, t.former_names, was)
    if found == "0006":
        _take_over(connection, t.pruned_failures, sa.text("SELECT invocation, failures FROM pruned WHERE failures <> ''"))
    connection.execute(sa.text("UPDATE alembic_version SET version_num = :head"), {"head": layout.HEAD})


def _take_over(connection: Connection, table: sa.Table, query: sa.TextClause) -> None:
    rows = [dict(row) for row in connection.execute(query).mappings()]
    connection.execute(sa.delete(table))
    if rows:
        connection.execute(sa.insert(table), rows)
