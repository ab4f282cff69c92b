"""The tables of the index, and the triggers that record which invocations changed.

Times and durations are whole nanoseconds. Values that are only read whole, such as tags, binaries and combined objectives, are
JSON text. Values that are searched have a column and an index. A result is one scenario in one invocation, and its runs and
their objectives refer to it. ``migrations`` upgrades older schemas.
"""

from typing import Final

from sqlalchemy import BigInteger, Boolean, Column, ForeignKey, Index, Integer, MetaData, Table, Text, UniqueConstraint
from sqlalchemy.engine import Connection

# The database triggers that record which invocations changed, for new and migrated indexes.
#
# ``index_version`` counts their rows and identifies the triggers by name. Each change adds a permanent row of about 50 bytes.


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


metadata: Final = MetaData()

invocations: Final = Table(
    "invocations",
    metadata,
    Column("invocation", Text, primary_key=True),
    Column("at", BigInteger, nullable=False, index=True),
    Column("subject", Text, nullable=False),
    Column("verdict", Text, nullable=False),
    Column("environment", Text, nullable=False),
    Column("sentence", Text, nullable=False),
    Column("tool", Text, nullable=False),
    Column("file_digest", Text, nullable=False),
    Column("announced", Text, nullable=False),
    Column("bundle", Text, nullable=False),
)

subjects: Final = Table(
    "subjects",
    metadata,
    Column("invocation", Text, ForeignKey("invocations.invocation", ondelete="CASCADE"), primary_key=True),
    Column("key", Text, primary_key=True),
    Column("value", Text, nullable=False),
    Index("ix_subjects_key_value", "key", "value", "invocation"),
)

results: Final = Table(
    "results",
    metadata,
    Column("result", BigInteger().with_variant(Integer, "sqlite"), primary_key=True, autoincrement=True),
    Column("invocation", Text, ForeignKey("invocations.invocation", ondelete="CASCADE"), nullable=False),
    Column("position", Integer, nullable=False),
    Column("scenario", Text, nullable=False),
    Column("title", Text, nullable=False),
    Column("verdict", Text, nullable=False),
    Column("sentence", Text, nullable=False),
    Column("at", BigInteger, nullable=False),
    Column("environment", Text, nullable=False),
    Column("environment_class", Text, nullable=False),
    Column("flaky", Boolean, nullable=False),
    Column("severity", Text, nullable=False),
    Column("owner", Text, nullable=False),
    Column("modules", Text, nullable=False),
    Column("tags", Text, nullable=False),
    Column("objectives", Text, nullable=False),
    Column("invalidated", Boolean, nullable=False),
    UniqueConstraint("invocation", "scenario", name="uq_results_invocation_scenario"),
    Index("ix_results_scenario_at", "scenario", "at", "invocation"),
    Index("ix_results_verdict", "scenario", "verdict", "at", "invocation"),
    Index("ix_results_class", "scenario", "environment_class", "verdict", "at", "invocation"),
    Index("ix_results_at", "at", "invocation"),
)

runs: Final = Table(
    "runs",
    metadata,
    Column("run", Text, primary_key=True),
    Column("result", BigInteger, ForeignKey("results.result", ondelete="CASCADE"), nullable=False, index=True),
    Column("number", Integer, nullable=False),
    Column("verdict", Text, nullable=False),
    Column("outcome", Text, nullable=False),
    Column("environment", Text, nullable=False),
    Column("started", BigInteger, nullable=False),
    Column("ended", BigInteger, nullable=False),
    Column("environment_class", Text, nullable=False),
    Column("plan_digest", Text, nullable=False),
    Column("journal_digest", Text, nullable=False),
    Column("seed", BigInteger, nullable=False),
    Column("tool", Text, nullable=False),
    Column("binaries", Text, nullable=False),
    Column("executables", Text, nullable=False),
    Column("faults", Text, nullable=False, server_default="[]"),
    Column("invalidated", Text, nullable=False),
)

objectives: Final = Table(
    "objectives",
    metadata,
    Column("run", Text, ForeignKey("runs.run", ondelete="CASCADE"), primary_key=True),
    Column("position", Integer, primary_key=True),
    Column("name", Text, nullable=False),
    Column("verdict", Text, nullable=False),
    Column("sentence", Text, nullable=False),
    Column("indicator", Text, nullable=False),
    Column("informational", Boolean, nullable=False),
    Column("lo", BigInteger),
    Column("hi", BigInteger),
    Column("limit", BigInteger),
    Column("resolution", BigInteger),
)

artifacts: Final = Table(
    "artifacts",
    metadata,
    Column("invocation", Text, ForeignKey("invocations.invocation", ondelete="CASCADE"), primary_key=True),
    Column("name", Text, primary_key=True),
    Column("digest", Text, nullable=False, index=True),
    Column("size", BigInteger, nullable=False),
)

marks: Final = Table(
    "marks",
    metadata,
    Column("mark", Text, primary_key=True),
    Column("run", Text, nullable=False, index=True),
    Column("at", BigInteger, nullable=False),
    Column("reason", Text, nullable=False),
    Column("by", Text, nullable=False),
    Column("counts", Boolean, nullable=False),
)

pruned: Final = Table(
    "pruned",
    metadata,
    Column("invocation", Text, primary_key=True),
    Column("at", BigInteger, nullable=False),
)

former_names: Final = Table(
    "former_names",
    metadata,
    Column("invocation", Text, primary_key=True),
    Column("scenario", Text, primary_key=True),
    Column("was", Text, nullable=False),
)
"""The former scenario id for each result of a renamed scenario."""

contexts: Final = Table(
    "contexts",
    metadata,
    Column("invocation", Text, primary_key=True),
    Column("scenario", Text, primary_key=True),
    Column("context", Text, nullable=False),
)
"""How each scenario was started, as JSON."""

projects: Final = Table(
    "projects",
    metadata,
    Column("position", Integer, primary_key=True, autoincrement=False),
    Column("project", Text, nullable=False),
)
"""The projects that share this history, as JSON, in the order in which they were registered."""

strikes: Final = Table(
    "strikes",
    metadata,
    Column("run", Text, primary_key=True),
    Column("invocation", Text, nullable=False, index=True),
    Column("moment", BigInteger),
    Column("spread", BigInteger),
)
"""The injection offset and window of each run that did not inject right after its baseline."""

run_details: Final = Table(
    "run_details",
    metadata,
    Column("run", Text, primary_key=True),
    Column("invocation", Text, nullable=False, index=True),
    Column("details", Text, nullable=False),
)
"""The ``RunDetails`` of each run, as JSON."""

pruned_failures: Final = Table(
    "pruned_failures",
    metadata,
    Column("invocation", Text, primary_key=True),
    Column("failures", Text, nullable=False),
)
"""The failed results of the invocations that an earlier release pruned, as JSON."""

leases: Final = Table(
    "leases",
    metadata,
    Column("name", Text, primary_key=True),
    Column("holder", Text, nullable=False),
    Column("token", BigInteger, nullable=False),
    Column("until", BigInteger, nullable=False),
)

outbox: Final = Table(
    "outbox",
    metadata,
    Column("key", Text, primary_key=True),
    Column("channel", Text, nullable=False),
    Column("thread", Text, nullable=False),
    Column("occasion", Text, nullable=False),
    Column("position", BigInteger, nullable=False),
    Column("state", Text, nullable=False),
    Column("action", Text, nullable=False),
    Column("at", BigInteger, nullable=False),
    Column("not_before", BigInteger, nullable=False),
    Column("attempts", Integer, nullable=False),
    Column("tried_at", BigInteger),
    Column("settled_at", BigInteger),
    Column("error", Text, nullable=False),
    Column("receipt", Text, nullable=False),
    Column("worker", Text, nullable=False),
    Column("claimed_until", BigInteger, nullable=False),
    Column("revision", Integer, nullable=False),
    Index("ix_outbox_due", "state", "not_before", "position"),
    Index("ix_outbox_thread", "channel", "thread", "position"),
)
"""Notification actions and their delivery state.

``position`` is the order in which they were queued. ``worker`` has claimed a row until ``claimed_until``, which afterwards is
the time by which the last attempt had certainly ended. ``revision`` counts the changes of a row.
"""

rates: Final = Table(
    "rates",
    metadata,
    Column("bucket", Text, primary_key=True),
    Column("tokens", Text, nullable=False),
    Column("at", BigInteger, nullable=False),
    Column("closed_until", BigInteger, nullable=False),
)
"""The rate limit state (``tokens``) that all workers share.

``closed_until``: the end of a pause that a channel requested.
"""

changes: Final = Table(
    "changes",
    metadata,
    Column("change", BigInteger().with_variant(Integer, "sqlite"), primary_key=True, autoincrement=True),
    Column("invocation", Text, nullable=False),
    Column("xact", BigInteger, index=True),
)
"""The invocations that were added, changed or removed, written by triggers. ``xact``: PostgreSQL's transaction id."""
