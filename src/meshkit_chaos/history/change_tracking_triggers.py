"""The database triggers that record which invocations changed, for new and migrated indexes.

``index_version`` counts their rows and identifies the triggers by name. Each change adds a permanent row of about
50 bytes.
"""

from __future__ import annotations

from typing import Final

from sqlalchemy.engine import Connection


def create_change_triggers(connection: Connection) -> None:
    """Create the triggers that record changed invocations. The tables must already exist."""
    for statement in _SQLITE_TRIGGERS if connection.dialect.name == "sqlite" else _POSTGRES_TRIGGERS:
        connection.exec_driver_sql(statement)


_SQLITE_TRIGGERS: Final = (
    """CREATE TRIGGER note_invocation_added AFTER INSERT ON invocations
    BEGIN INSERT INTO changes (invocation) VALUES (NEW.invocation); END""",
    """CREATE TRIGGER note_invocation_changed AFTER UPDATE ON invocations
    BEGIN INSERT INTO changes (invocation) VALUES (NEW.invocation); END""",
    """CREATE TRIGGER note_invocation_gone AFTER DELETE ON invocations
    BEGIN INSERT INTO changes (invocation) VALUES (OLD.invocation); END""",
    """CREATE TRIGGER note_result_changed AFTER UPDATE ON results
    BEGIN INSERT INTO changes (invocation) VALUES (NEW.invocation); END""",
    """CREATE TRIGGER note_run_changed AFTER UPDATE ON runs
    BEGIN INSERT INTO changes (invocation) SELECT invocation FROM results WHERE result = NEW.result; END""",
)

_POSTGRES_TRIGGERS: Final = (
    """CREATE FUNCTION note_change(named text) RETURNS void LANGUAGE sql AS $$
    INSERT INTO changes (invocation, xact) VALUES (named, CAST(CAST(pg_current_xact_id() AS text) AS bigint)) $$""",
    """CREATE FUNCTION note_own_change() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        IF TG_OP = 'DELETE' THEN PERFORM note_change(OLD.invocation); ELSE PERFORM note_change(NEW.invocation); END IF;
        RETURN NULL;
    END $$""",
    """CREATE FUNCTION note_change_of_run() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN PERFORM note_change(invocation) FROM results WHERE result = NEW.result; RETURN NULL; END $$""",
    """CREATE TRIGGER note_invocation AFTER INSERT OR UPDATE OR DELETE ON invocations
    FOR EACH ROW EXECUTE FUNCTION note_own_change()""",
    "CREATE TRIGGER note_result AFTER UPDATE ON results FOR EACH ROW EXECUTE FUNCTION note_own_change()",
    "CREATE TRIGGER note_run AFTER UPDATE ON runs FOR EACH ROW EXECUTE FUNCTION note_change_of_run()",
)
"""``xact`` shows which snapshots see a change, because sequence numbers are not in commit order."""
