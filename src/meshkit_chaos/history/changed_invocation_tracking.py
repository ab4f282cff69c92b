"""Tracking of which invocations were added, changed or removed since an earlier state of the database.

Anything that was read about other invocations is still valid. If the earlier state is no longer meaningful to the database,
everything counts as changed. Triggers record the changes (see ``change_tracking_triggers``). SQLite has one writer, so its
change
numbers are in commit order. In PostgreSQL, a smaller number may be committed later, so a cursor holds a whole snapshot, and
whatever that snapshot did not see is new.
"""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa
from msgspec import Struct
from sqlalchemy.engine import Connection

from meshkit_chaos.history.database import Database
from meshkit_chaos.history.index_tables import changes


class ChangeCursor(Struct, frozen=True, kw_only=True):
    """A position in the history database's change log, from which later changes can be queried.

    ``seen``: what a transaction could see, as a change number or a PostgreSQL snapshot. ``watch``: the generation of the
    connection, within which the database is certainly the same. ``form``: a fingerprint of the tables and their triggers; empty
    if some changes are not recorded.
    """

    watch: int
    form: str
    seen: str


class ChangeSet(Struct, frozen=True, kw_only=True):
    """The invocations that changed since an earlier cursor, and the new cursor.

    ``invocations`` is None if the changes are unknown, so that any invocation may have changed.
    """

    moment: ChangeCursor
    invocations: frozenset[str] | None


def changed_since(database: Database, since: ChangeCursor | None) -> ChangeSet:
    """Return the invocations that changed since a cursor, together with the current cursor.

    Anything that is read after this call is at least as new as the returned cursor.
    """
    generation = database.generation
    with database.reading() as connection:
        fingerprint, position = _schema_fingerprint(connection), _current_position(connection)
        comparable = since is not None and fingerprint and (since.watch, since.form) == (generation, fingerprint)
        names = _changed_between(connection, since.seen, position) if since is not None and comparable else None
    return ChangeSet(moment=ChangeCursor(watch=generation, form=fingerprint, seen=position), invocations=names)


def _schema_fingerprint(connection: Connection) -> str:
    """Return a fingerprint of the tables and change triggers, or an empty string if some changes are not recorded."""
    return str(connection.exec_driver_sql(_FINGERPRINT_QUERIES[connection.dialect.name]).scalar_one())


def _current_position(connection: Connection) -> str:
    """Return the current position in the change log: the last change number in SQLite, or a snapshot in PostgreSQL."""
    return str(connection.exec_driver_sql(_POSITION_QUERIES[connection.dialect.name]).scalar_one())


_FINGERPRINT_QUERIES: Final = {
    "sqlite": """
        SELECT CASE WHEN (
            SELECT count(*) FROM sqlite_master WHERE type = 'trigger' AND name IN (
                'note_invocation_added', 'note_invocation_changed', 'note_invocation_gone',
                'note_result_changed', 'note_run_changed'
            )
        ) = 5 THEN (SELECT schema_version FROM pragma_schema_version) ELSE '' END""",
    "postgresql": """
        SELECT CASE WHEN count(*) = 3
            AND NOT EXISTS (SELECT 1 FROM pg_subscription_rel WHERE srrelid = CAST('invocations' AS regclass))
            THEN string_agg(concat_ws(':', trigger.oid, held.relfilenode, noted.relfilenode), ' ' ORDER BY trigger.oid)
            ELSE '' END
        FROM pg_trigger AS trigger
        JOIN pg_class AS held ON held.oid = trigger.tgrelid
        JOIN pg_class AS noted ON noted.oid = CAST('changes' AS regclass)
        WHERE trigger.tgenabled IN ('O', 'A') AND (trigger.tgrelid, trigger.tgname) IN (
            (CAST('invocations' AS regclass), 'note_invocation'),
            (CAST('results' AS regclass), 'note_result'),
            (CAST('runs' AS regclass), 'note_run')
        )""",
}
"""The queries that detect changes that fire no trigger: a restore, a truncated table, or rows from a subscription.

A restore increments SQLite's schema version. In PostgreSQL, restoring a dump recreates the triggers, and a truncated table gets
a new file.
"""

_POSITION_QUERIES: Final = {
    "sqlite": "SELECT coalesce(max(change), 0) FROM changes",
    "postgresql": """
        SELECT CASE WHEN pg_is_in_recovery() THEN concat(pg_snapshot_xmin(own), ':', pg_snapshot_xmin(own), ':')
            ELSE CAST(own AS text) END FROM pg_current_snapshot() AS own""",
}
"""The queries for the current position in the change log.

A replica's snapshot does not list the transactions in progress, so it counts as having seen none from its ``xmin`` on.
"""


def _changed_between(connection: Connection, before: str, now: str) -> frozenset[str] | None:
    """Return the invocations that changed between two positions, or None if the change log was truncated."""
    if connection.dialect.name == "sqlite":
        if int(now) < int(before):
            return None  # rows were deleted from the change log
        query = sa.select(changes.c.invocation).where(changes.c.change > int(before))
        return frozenset(connection.execute(query).scalars())
    rows = connection.execute(sa.select(changes.c.invocation, changes.c.xact).where(changes.c.xact >= _snapshot_xmin(before)))
    return frozenset(invocation for invocation, xact in rows if not is_visible_in_snapshot(xact, before))


def _snapshot_xmin(snapshot: str) -> int:
    """Return the oldest transaction id that a PostgreSQL snapshot may not have seen."""
    return int(snapshot.partition(":")[0])


def is_visible_in_snapshot(xact: int, snapshot: str) -> bool:
    """Return whether a PostgreSQL snapshot saw a transaction that is now committed.

    A snapshot is ``first:end:in_progress``. It saw all transactions before ``first``, none from ``end`` on, and between them
    those that are not listed.
    """
    first, end, in_progress = snapshot.split(":")
    return xact < int(first) or (xact < int(end) and str(xact) not in in_progress.split(","))
