"""The readers of the index: the database implementation of ``HistoryReader``, and one that loads runs lazily."""

import contextlib
import json
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Any, Final, Protocol

from msgspec import structs
from sqlalchemy.engine import Connection

from meshkit_chaos.history.files.deliveries import DeliveryRecord, delivery_from_row
from meshkit_chaos.history.index import sql
from meshkit_chaos.history.index.queries import (
    Row,
    batches,
    invocation_from_row,
    load_full_results,
    result_from_row,
    select_invocation_rows,
    select_result_rows,
)
from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastRun, PastScenario, ResultQuery
from meshkit_chaos.slo.json_codec import convert
from meshkit_chaos.verdict.journal.executables import SIMULATED

SIMULATED_BINARIES: Final = f'%:"{SIMULATED}"%'
"""The LIKE pattern that recognises simulated runs of any age from their JSON binary digests."""


class ConnectionSource(Protocol):
    """A source of connections for reading: a database, or an open transaction."""

    def reading(self) -> contextlib.AbstractContextManager[Connection]:
        """Return a context manager that provides a connection for reading."""
        ...


class OpenTransaction:
    """A connection source that reuses the caller's transaction, and so sees its uncommitted writes."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    @contextlib.contextmanager
    def reading(self) -> Iterator[Connection]:
        """Provide the connection of the caller's transaction."""
        yield self._connection


class IndexReader(HistoryReader):
    """A history reader for an index database, or for a transaction in one. Each call sees a consistent snapshot."""

    def __init__(self, database: ConnectionSource) -> None:
        self._database = database

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the scenario results that match a query, newest first, with their runs and objectives."""
        with self._database.reading() as connection:
            return tuple(load_full_results(connection, select_result_rows(connection, query)))

    def known(self) -> tuple[PastScenario, ...]:
        """Return the newest result of every scenario, without its runs, sorted by scenario id."""
        with self._database.reading() as connection:
            newest = select_result_rows(connection, ResultQuery(newest=1, invalidated=True))
            return tuple(result_from_row(row, ()) for row in sorted(newest, key=lambda row: row["scenario"]))

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        limits = ["TRUE", *(text for text, at in (("at >= :since", since), ("at < :before", before)) if at is not None)]
        query = f"SELECT * FROM invocations WHERE {' AND '.join(limits)} ORDER BY at DESC, invocation DESC"  # noqa: S608  # constants
        with self._database.reading() as connection:
            return tuple(map(invocation_from_row, sql.fetch_rows(connection, query, since=since, before=before)))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        """Return the failed results whose evidence was pruned from the history, newest first."""
        query = "SELECT pruned_failures.failures FROM pruned_failures JOIN pruned USING (invocation)"
        with self._database.reading() as connection:
            kept = sql.fetch_column(connection, query)
            found = [one for encoded in kept for one in convert(json.loads(encoded), tuple[PastScenario, ...])]
        return tuple(sorted(found, key=lambda one: (one.at, one.invocation), reverse=True))

    def invocations_with_binary(self, digest: str) -> list[str]:
        """Return the ids of the invocations that deployed a binary."""
        query = "SELECT DISTINCT results.invocation FROM results JOIN runs USING (result) WHERE binaries LIKE :digest"
        with self._database.reading() as connection:
            return sql.fetch_column(connection, query, digest=f'%"{digest}"%')

    def results_without_runs(self, invocation: str) -> tuple[PastScenario, ...]:
        """Return an invocation's scenario results in planned order, without their runs. Empty for an unknown invocation."""
        with self._database.reading() as connection:
            return tuple(result_from_row(row, ()) for row in select_invocation_rows(connection, invocation))

    def invocation(self, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
        """Return one invocation with all its scenario results in planned order, or None if it is unknown."""
        with self._database.reading() as connection:
            return load_invocation(connection, name)

    def invocation_of_run(self, run: str) -> str | None:
        """Return the id of the invocation that a run belongs to, or None if the run is unknown."""
        query = "SELECT results.invocation FROM results JOIN runs USING (result) WHERE run = :run"
        with self._database.reading() as connection:
            return next(iter(sql.fetch_column(connection, query, run=run)), None)

    def bundle_of(self, invocation: str) -> str | None:
        """Return the file name of an invocation's evidence archive, or None if the invocation is unknown."""
        query = "SELECT bundle FROM invocations WHERE invocation = :name"
        with self._database.reading() as connection:
            return next(iter(sql.fetch_column(connection, query, name=invocation)), None)

    def bundles(self) -> dict[str, str]:
        """Return the file name of each invocation's evidence archive, by invocation id."""
        with self._database.reading() as connection:
            return dict(sql.execute(connection, "SELECT invocation, bundle FROM invocations").all())

    def pruned_invocations(self) -> frozenset[str]:
        """Return the invocations that an earlier release deleted with their results. A pull must not bring them back."""
        with self._database.reading() as connection:
            return frozenset(sql.fetch_column(connection, "SELECT invocation FROM pruned"))

    def simulated(self, names: Sequence[str]) -> frozenset[str]:
        """Return those of the named invocations that had simulated members."""
        query = """SELECT DISTINCT results.invocation FROM results JOIN runs USING (result)
            WHERE binaries LIKE :simulated AND results.invocation IN :names"""
        with self._database.reading() as connection:
            found = (
                sql.fetch_column(connection, query, simulated=SIMULATED_BINARIES, names=batch) for batch in batches(list(names))
            )
            return frozenset(name for batch in found for name in batch)

    def documents(self, invocation: str | None = None) -> tuple[dict[str, Any], ...]:
        """Return the invocation, name, digest and size of each stored report file, for one invocation or for all."""
        with self._database.reading() as connection:
            if invocation is None:
                return tuple(sql.fetch_rows(connection, "SELECT * FROM artifacts ORDER BY invocation, name"))
            return tuple(
                sql.fetch_rows(connection, "SELECT * FROM artifacts WHERE invocation = :of ORDER BY name", of=invocation)
            )

    def deliveries(self) -> tuple[DeliveryRecord, ...]:
        """Return the delivery record of every notification, in the order in which they were queued."""
        with self._database.reading() as connection:
            rows = sql.fetch_rows(connection, "SELECT * FROM outbox ORDER BY position, key")
            return tuple(map(delivery_from_row, rows))

    def deliveries_of(self, keys: Collection[str]) -> tuple[DeliveryRecord, ...]:
        """Return the delivery state of the notifications with these keys, in no particular order."""
        with self._database.reading() as connection:
            found = (
                sql.fetch_rows(connection, "SELECT * FROM outbox WHERE key IN :keys", keys=batch)
                for batch in batches(list(keys))
            )
            return tuple(delivery_from_row(row) for rows in found for row in rows)

    def mark_ids(self) -> frozenset[str]:
        """Return the ids of all records in the index that mark a run as invalid or as valid again."""
        with self._database.reading() as connection:
            return frozenset(sql.fetch_column(connection, "SELECT mark FROM marks"))

    def marks(self, run: str) -> tuple[dict[str, Any], ...]:
        """Return the records in which users marked a run as invalid or as valid again, oldest first."""
        with self._database.reading() as connection:
            found = sql.fetch_rows(connection, "SELECT * FROM marks WHERE run = :run ORDER BY at, mark", run=run)
        return tuple(row | {"counts": bool(row["counts"])} for row in found)


def load_invocation(connection: Connection, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
    """Load one invocation with all its results inside a transaction, or return None if it is unknown."""
    found = sql.fetch_rows(connection, "SELECT * FROM invocations WHERE invocation = :name", name=name)
    return (
        (invocation_from_row(found[0]), tuple(load_full_results(connection, select_invocation_rows(connection, name))))
        if found
        else None
    )


# A history reader that loads runs lazily, for deciding on notifications while the outbox is locked.
#
# That decision reads the verdicts of many earlier results, but needs their runs only to write a message. So runs are loaded on
# first access, and only once. The results are valid until the transaction ends.


class LazyReader(IndexReader):
    """A history reader inside the caller's transaction, which loads the runs of results on first access."""

    def __init__(self, connection: Connection) -> None:
        super().__init__(OpenTransaction(connection))
        self._connection = connection
        self._results: dict[int, PastScenario] = {}
        self._runs: dict[int, tuple[PastRun, ...]] = {}
        self._unread: dict[int, Row] = {}

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the scenario results that match a query, newest first. Their runs are loaded on first access."""
        return tuple(map(self._lazy_result, select_result_rows(self._connection, query)))

    def _lazy_result(self, row: Row) -> PastScenario:
        """Return the cached result for a row, with runs that load on first access."""
        result = row["result"]
        if result not in self._results:
            self._unread[result] = row
            self._results[result] = structs.replace(result_from_row(row, ()), runs=_LazyRuns(partial(self._load_runs, result)))
        return self._results[result]

    def _load_runs(self, result_id: int) -> tuple[PastRun, ...]:
        """Return the runs of a result, loading those of all pending results in one batch."""
        if result_id in self._unread:
            read = load_full_results(self._connection, list(self._unread.values()))
            self._runs.update(zip(self._unread, (one.runs for one in read), strict=True))
            self._unread.clear()
        return self._runs[result_id]


class _LazyRuns(Sequence[PastRun]):
    """A sequence of runs that calls ``read`` for its content when it is accessed."""

    def __init__(self, read: Callable[[], tuple[PastRun, ...]]) -> None:
        self._read = read

    def __getitem__(self, index: Any) -> Any:
        return self._read()[index]

    def __len__(self) -> int:
        return len(self._read())

    def __eq__(self, other: object) -> bool:
        return self._read() == other

    def __hash__(self) -> int:
        return hash(self._read())
