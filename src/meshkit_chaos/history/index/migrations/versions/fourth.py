"""The database itself notes which invocation changed: no writer can forget it, and who remembers answers reads only that.

An invocation comes and goes with its results in one transaction, so its own row tells of both. What people say of a run changes
results and runs that are there.

Revision ID: 0004
"""

import sqlalchemy as sa
from alembic import op

from meshkit_chaos.history.index.tables import create_change_triggers

revision = "0004"
down_revision = "0003"


def upgrade() -> None:
    op.create_table(
        "changes",
        sa.Column("change", sa.BigInteger().with_variant(sa.Integer(), "sqlite"), autoincrement=True, nullable=False),
        sa.Column("invocation", sa.Text(), nullable=False),
        sa.Column("xact", sa.BigInteger(), nullable=True),
        sa.PrimaryKeyConstraint("change"),
    )
    op.create_index("ix_changes_xact", "changes", ["xact"], unique=False)
    create_change_triggers(op.get_bind())
