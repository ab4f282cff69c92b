"""Create the tables that earlier releases added without a migration, as far as they are missing.

Revision ID: 0007. Development builds used 0005 and 0006. Earlier releases try to convert an index with one of those numbers,
instead of reporting that it is too new.
"""

import sqlalchemy as sa
from alembic import op

revision = "0007"
down_revision = "0004"

_COPY_GRANTS = """
    DO $$ DECLARE given record; BEGIN
        FOR given IN
            SELECT privilege_type AS what,
                CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END AS name
            FROM pg_class, aclexplode(relacl) WHERE oid = CAST('results' AS regclass) AND grantee <> relowner
        LOOP
            EXECUTE 'GRANT ' || given.what || ' ON {table} TO ' || given.name;
        END LOOP;
    END $$"""
"""Gives a new table the privileges of ``results``, so that the history's other users can go on working."""


def _key(name: str) -> sa.Column[str]:
    return sa.Column(name, sa.Text, primary_key=True)


def _text(name: str, *, index: bool = False) -> sa.Column[str]:
    return sa.Column(name, sa.Text, nullable=False, index=index)


def upgrade() -> None:
    """Create each table that the index lacks. Which ones it has depends on the newest release that opened it."""
    tables: dict[str, tuple[sa.schema.SchemaItem, ...]] = {
        "former_names": (_key("invocation"), _key("scenario"), _text("was")),
        "contexts": (_key("invocation"), _key("scenario"), _text("context")),
        "projects": (sa.Column("position", sa.Integer, primary_key=True, autoincrement=False), _text("project")),
        "strikes": (
            _key("run"),
            _text("invocation", index=True),
            sa.Column("moment", sa.BigInteger),
            sa.Column("spread", sa.BigInteger),
        ),
        "run_details": (_key("run"), _text("invocation", index=True), _text("details")),
        "pruned_failures": (_key("invocation"), _text("failures")),
    }
    connection = op.get_bind()
    existing = sa.inspect(connection).get_table_names()
    for name, columns in tables.items():
        if name not in existing:
            op.create_table(name, *columns)
            if connection.dialect.name == "postgresql":
                connection.exec_driver_sql(_COPY_GRANTS.format(table=name))
