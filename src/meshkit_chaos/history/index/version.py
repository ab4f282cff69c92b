"""A value that changes whenever the results or the deliveries in a history's index do."""

from collections.abc import Hashable
from typing import Final

from meshkit_chaos.history.index.database import Database

_TRIGGERS_QUERY: Final = """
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
    )"""
"""A fingerprint of the triggers and their tables, which a restored dump or a truncation changes.

It is empty if some changes fire no trigger, as rows from a subscription do.
"""


def index_version(database: Database) -> Hashable:
    """Return the version. Anything that is read after this call is at least as new. Raises HistoryProblem."""
    state = database.state()
    if database.is_sqlite:
        return state
    # PostgreSQL's state changes with every database on the server, so count the changes that the triggers recorded here.
    with database.reading() as connection:
        triggers = connection.exec_driver_sql(_TRIGGERS_QUERY).scalar_one()
        changes = tuple(connection.exec_driver_sql("SELECT count(*), max(change) FROM changes").one())
        outbox = connection.exec_driver_sql("SELECT state, count(*), sum(attempts) FROM outbox GROUP BY 1 ORDER BY 1").all()
    return (database.generation, triggers, changes, *map(tuple, outbox)) if triggers else state
