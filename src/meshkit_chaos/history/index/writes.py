"""Locks and writes for the index, each made inside a transaction that the caller holds.

Take the lock first. In PostgreSQL, it serialises the writers of one resource. SQLite has only one writer anyway.
"""

from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

import sqlalchemy as sa
from msgspec import structs
from sqlalchemy.engine import Connection

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.deliveries import DeliveryRecord, delivery_from_row
from meshkit_chaos.history.files.marks import Mark
from meshkit_chaos.history.index import sql
from meshkit_chaos.history.index import tables as t
from meshkit_chaos.history.index.database import NOW_QUERIES
from meshkit_chaos.history.index.queries import batches, invocation_row, objective_rows, result_row, run_row
from meshkit_chaos.history.model import PastInvocation, PastScenario
from meshkit_chaos.slo.json_codec import encode

_RowsByTable = dict[sa.Table, list[dict[str, Any]]]
"""Rows by table. Each table comes after those that it references."""


def lock(connection: Connection, key: str) -> None:
    """Take an exclusive advisory lock on ``key`` until the transaction ends. Does nothing on SQLite."""
    if connection.dialect.name == "postgresql":
        sql.execute(connection, "SELECT pg_advisory_xact_lock(hashtextextended(:what, 0))", what=key)


def _lock_shared(connection: Connection, key: str) -> None:
    """Take a shared advisory lock on ``key`` until the transaction ends. Does nothing on SQLite."""
    if connection.dialect.name == "postgresql":
        sql.execute(connection, "SELECT pg_advisory_xact_lock_shared(hashtextextended(:what, 0))", what=key)


def lock_files_shared(connection: Connection) -> None:
    """Take a shared database lock that stops pruning from deleting stored files until the transaction ends.

    A later prune then sees the files that this transaction indexes.
    """
    _lock_shared(connection, _FILES_LOCK)


def lock_invocation(connection: Connection, invocation: str) -> None:
    """Take the PostgreSQL advisory locks that are needed to write one invocation into the index, in one round trip.

    In order: the shared lock against deleting stored files, the shared lock against marking runs as invalid, and the
    invocation's own lock.
    """
    if connection.dialect.name == "postgresql":
        locks = """SELECT pg_advisory_xact_lock_shared(hashtextextended(:files, 0)),
            pg_advisory_xact_lock_shared(hashtextextended(:marks, 0)), pg_advisory_xact_lock(hashtextextended(:name, 0))"""
        sql.execute(connection, locks, files=_FILES_LOCK, marks=_MARKS_LOCK, name=invocation)


def lock_outbox(connection: Connection) -> int:
    """Lock the outbox of queued notifications until the transaction ends, and return the database's time then, in ns."""
    locked = " FROM pg_advisory_xact_lock(hashtextextended(:what, 0))" if connection.dialect.name == "postgresql" else ""
    return int(sql.execute(connection, NOW_QUERIES[connection.dialect.name] + locked, what="outbox").scalar_one())


def lock_files_exclusive(connection: Connection) -> None:
    """Prevent other transactions from indexing stored files until this transaction ends."""
    lock(connection, _FILES_LOCK)


def lock_marks_shared(connection: Connection) -> None:
    """Take a shared database lock that stops runs from being marked as invalid or valid until the transaction ends.

    Take this before the lock of an invocation. A mark on a run that is being rewritten would update the row that is being
    replaced, and be lost.
    """
    _lock_shared(connection, _MARKS_LOCK)


def lock_marks_exclusive(connection: Connection) -> None:
    """Take the exclusive database lock for marking runs as invalid or valid.

    No invocation is written or pruned until the transaction ends.
    """
    lock(connection, _MARKS_LOCK)


_FILES_LOCK: Final = "files of the store"
_MARKS_LOCK: Final = "marks of runs"


def bundle_of(connection: Connection, invocation: str) -> str | None:
    """Return the file name of the evidence archive from which an invocation was indexed, or None if it is unknown."""
    return sql.execute(connection, "SELECT bundle FROM invocations WHERE invocation = :name", name=invocation).scalar()


def put_invocation(
    connection: Connection,
    invocation: PastInvocation,
    scenarios: Sequence[PastScenario],
    *,
    bundle: str,
    documents: Mapping[str, tuple[str, int]] = MappingProxyType({}),
) -> None:
    """Write an invocation and its results into the history's index database, replacing any earlier state.

    ``bundle``: the file name of its evidence archive. ``documents``: the digest and size of each report file, by name. Raises
    HistoryProblem if a run belongs to another invocation.
    """
    name, runs = invocation.invocation, [run for scenario in scenarios for run in scenario.runs]
    delete_invocation(connection, name)
    _reject_duplicate_runs(connection, [run.run for run in runs])
    rows: _RowsByTable = {
        t.invocations: [invocation_row(invocation, bundle=bundle)],
        t.subjects: [{"invocation": name, "key": key, "value": value} for key, value in invocation.subject.items()],
        t.artifacts: [{"invocation": name, "name": key, "digest": of, "size": size} for key, (of, size) in documents.items()],
        t.results: [result_row(scenario, position=position) for position, scenario in enumerate(scenarios)],
    }
    _insert(connection, rows | _detail_rows(name, scenarios))
    numbered = sql.fetch_rows(connection, "SELECT scenario, result FROM results WHERE invocation = :name", name=name)
    result = {row["scenario"]: row["result"] for row in numbered}
    rows = {
        t.runs: [run_row(run, result=result[scenario.scenario]) for scenario in scenarios for run in scenario.runs],
        t.objectives: [row for run in runs for row in objective_rows(run)],
    }
    _insert(connection, rows)
    apply_marks(connection, [run.run for run in runs])


def _insert(connection: Connection, rows_by_table: _RowsByTable) -> None:
    for table, rows in rows_by_table.items():
        if rows:  # an empty list would insert one row of defaults
            connection.execute(sa.insert(table), rows)


def _detail_rows(invocation: str, scenarios: Sequence[PastScenario]) -> _RowsByTable:
    """Return an invocation's rows for the tables that add details to its results and runs."""
    with_offset = [run for scenario in scenarios for run in scenario.runs if run.moment is not None]
    return {
        t.former_names: [
            {"invocation": invocation, "scenario": scenario.scenario, "was": scenario.was}
            for scenario in scenarios
            if scenario.was
        ],
        t.strikes: [
            {"run": run.run, "invocation": invocation, "moment": run.moment, "spread": run.spread} for run in with_offset
        ],
        t.run_details: [
            {"run": run.run, "invocation": invocation, "details": encode(run.details).decode()}
            for scenario in scenarios
            for run in scenario.runs
            if run.details is not None
        ],
        t.contexts: [
            {"invocation": invocation, "scenario": scenario.scenario, "context": encode(scenario.context).decode()}
            for scenario in scenarios
        ],
    }


def _reject_duplicate_runs(connection: Connection, runs: Collection[str]) -> None:
    """Raise HistoryProblem if any of these runs already belongs to another invocation."""
    query = "SELECT run, (SELECT invocation FROM results WHERE result = runs.result) FROM runs WHERE run IN :runs"
    for run, invocation in sql.execute(connection, query, runs=runs).all():
        raise HistoryProblem(
            f"the run {run} already belongs to the invocation {invocation}",
            hint="a run belongs to only one invocation, so one of the two results directories was assembled by hand",
        )


def _delete_rows(connection: Connection, table: sa.Table, invocation: str) -> bool:
    """Delete an invocation's rows from one table, and return whether there were any."""
    return connection.execute(sa.delete(table).where(table.c.invocation == invocation)).rowcount > 0


def delete_invocation(connection: Connection, invocation: str) -> None:
    """Delete an invocation from the index, with all rows that depend on it."""
    for table in (t.former_names, t.strikes, t.contexts, t.run_details, t.invocations):  # foreign keys cascade to the others
        _delete_rows(connection, table, invocation)


def unprune(connection: Connection, invocation: str) -> None:
    """Remove the record that an invocation was pruned, because a user imported it again."""
    if _delete_rows(connection, t.pruned, invocation):
        _delete_rows(connection, t.pruned_failures, invocation)


def put_mark(connection: Connection, mark: Mark) -> bool:
    """Store a record that marks a run as invalid or as valid again, and apply it to the run. Returns whether it is new."""
    lock_marks_exclusive(connection)
    if connection.execute(sa.select(t.marks.c.run).where(t.marks.c.mark == mark.mark)).scalar() is not None:
        return False
    connection.execute(sa.insert(t.marks), [structs.asdict(mark)])
    apply_marks(connection, [mark.run])
    return True


def put_delivery(connection: Connection, delivery: DeliveryRecord) -> bool:
    """Write a notification's delivery state to the outbox table unless a later state is stored there.

    Returns whether anything changed. A written row is not claimed by any worker. The caller must hold ``lock_outbox``.
    """
    query = sa.select(t.outbox).where(t.outbox.c.key == delivery.key).with_for_update()
    row = connection.execute(query).mappings().first()
    values = {**structs.asdict(delivery), "worker": ""}
    if row is None:
        connection.execute(sa.insert(t.outbox), [values])
    elif delivery.rank > delivery_from_row(row).rank:
        connection.execute(sa.update(t.outbox).where(t.outbox.c.key == delivery.key).values(**values))
    else:
        return False
    return True


def apply_marks(connection: Connection, runs: Collection[str]) -> None:
    """Update the index so that each run is invalid or valid according to the newest user's mark on it.

    Each scenario result that contains an invalid run is flagged as invalidated.
    """
    query = "SELECT run, counts, reason FROM marks WHERE run IN :runs ORDER BY at, mark"
    newest = {mark["run"]: mark for batch in batches(list(runs)) for mark in sql.fetch_rows(connection, query, runs=batch)}
    for run, mark in newest.items():
        reason = "" if mark["counts"] else mark["reason"]
        connection.execute(sa.update(t.runs).where(t.runs.c.run == run).values(invalidated=reason))
        result = sa.select(t.runs.c.result).where(t.runs.c.run == run).scalar_subquery()
        others = t.runs.alias()
        has_invalid_run = sa.select(1).where(others.c.result == t.results.c.result, others.c.invalidated != "").exists()
        connection.execute(sa.update(t.results).where(t.results.c.result == result).values(invalidated=has_invalid_run))
