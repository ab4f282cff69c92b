"""The database implementation of ``HistoryReader``, which queries the index and returns frozen values."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final, Protocol

from meshkit_chaos.history import layout, sql
from meshkit_chaos.history.asking import asked, batches, of_invocation, whole
from meshkit_chaos.history.deliveries import DeliveryRecord, delivery_of
from meshkit_chaos.history.model import Ask, HistoryReader, Outline, PastInvocation, PastScenario
from meshkit_chaos.history.rows import invocation_of, scenario_of
from meshkit_chaos.history.sql import AnyConnection
from meshkit_chaos.journal.binaries import SIMULATED
from meshkit_chaos.slo.codec import convert

SIMULATED_BINARIES: Final = f'%:"{SIMULATED}"%'
"""The LIKE pattern that recognises simulated runs of any age from their JSON binary digests."""


class Readable(Protocol):
    """A source of connections for reading: a database, or an open transaction."""

    def reading(self) -> contextlib.AbstractContextManager[AnyConnection]:
        """Return a context manager that provides a connection for reading."""
        ...


class Underway:
    """A connection source that reuses the caller's transaction, and so sees its uncommitted writes."""

    def __init__(self, connection: AnyConnection) -> None:
        self._connection = connection

    @contextlib.contextmanager
    def reading(self) -> Iterator[AnyConnection]:
        """Provide the connection of the caller's transaction."""
        yield self._connection


class IndexReader(HistoryReader):
    """A history reader for an index database, or for a transaction in one. Each call sees a consistent snapshot."""

    def __init__(self, database: Readable) -> None:
        self._database = database

    def results(self, ask: Ask) -> tuple[PastScenario, ...]:
        with self._database.reading() as connection:
            return tuple(whole(connection, asked(connection, ask)))

    def known(self) -> tuple[PastScenario, ...]:
        with self._database.reading() as connection:
            newest = asked(connection, Ask(newest=1, invalidated=True))
            return tuple(scenario_of(row, ()) for row in sorted(newest, key=lambda row: row["scenario"]))

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        limits = ["TRUE", *(text for text, at in (("at >= :since", since), ("at < :before", before)) if at is not None)]
        query = f"SELECT * FROM invocations WHERE {' AND '.join(limits)} ORDER BY at DESC, invocation DESC"  # noqa: S608  # constants
        with self._database.reading() as connection:
            return tuple(map(invocation_of, sql.rows(connection, query, since=since, before=before)))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        query = "SELECT pruned_failures.failures FROM pruned_failures JOIN pruned USING (invocation)"
        with self._database.reading() as connection:
            kept = sql.column(connection, query) if layout.readable(connection, "pruned_failures") else []
            found = [one for told in kept for one in convert(json.loads(told), tuple[PastScenario, ...])]
        return tuple(sorted(found, key=lambda one: (one.at, one.invocation), reverse=True))

    def outlines(self) -> tuple[Outline, ...]:
        """Return every result, newest first, with only the fields that the retention rules need."""
        query = """SELECT invocation, scenario, environment_class, verdict, invalidated FROM results
            ORDER BY at DESC, invocation DESC, position"""
        with self._database.reading() as connection:
            rows = sql.tuples(connection, query)
            return tuple(
                Outline(invocation=name, scenario=scenario, environment_class=where, verdict=verdict, counts=not invalidated)
                for name, scenario, where, verdict, invalidated in rows
            )

    def heads(self, invocation: str) -> tuple[PastScenario, ...]:
        """Return an invocation's results without their runs, in announced order. Empty for an unknown invocation."""
        with self._database.reading() as connection:
            return tuple(scenario_of(row, ()) for row in of_invocation(connection, invocation))

    def invocation(self, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
        """Return one invocation with all its results in announced order, or None if it is unknown."""
        with self._database.reading() as connection:
            return whole_invocation(connection, name)

    def invocation_of_run(self, run: str) -> str | None:
        """Return the id of the invocation that a run belongs to, or None if the run is unknown."""
        query = "SELECT results.invocation FROM results JOIN runs USING (result) WHERE run = :run"
        with self._database.reading() as connection:
            return next(iter(sql.column(connection, query, run=run)), None)

    def bundle_of(self, invocation: str) -> str | None:
        """Return the file name of an invocation's bundle, or None if the invocation is unknown."""
        query = "SELECT bundle FROM invocations WHERE invocation = :name"
        with self._database.reading() as connection:
            return next(iter(sql.column(connection, query, name=invocation)), None)

    def bundles(self) -> dict[str, str]:
        """Return the file name of each invocation's bundle, by invocation id."""
        with self._database.reading() as connection:
            return dict(sql.tuples(connection, "SELECT invocation, bundle FROM invocations"))

    def pruned(self) -> frozenset[str]:
        """Return the ids of the invocations that were pruned, and that a pull must not bring back."""
        with self._database.reading() as connection:
            return frozenset(sql.column(connection, "SELECT invocation FROM pruned"))

    def simulated(self, names: Sequence[str]) -> frozenset[str]:
        """Return those of the named invocations that had simulated members."""
        query = """SELECT DISTINCT results.invocation FROM results JOIN runs USING (result)
            WHERE binaries LIKE :simulated AND results.invocation IN :names"""
        with self._database.reading() as connection:
            found = (sql.column(connection, query, simulated=SIMULATED_BINARIES, names=some) for some in batches(list(names)))
            return frozenset(name for some in found for name in some)

    def documents(self, invocation: str | None = None) -> tuple[dict[str, Any], ...]:
        """Return the invocation, name, digest and size of each derived document, for one invocation or for all."""
        with self._database.reading() as connection:
            if invocation is None:
                return tuple(sql.rows(connection, "SELECT * FROM artifacts ORDER BY invocation, name"))
            return tuple(sql.rows(connection, "SELECT * FROM artifacts WHERE invocation = :of ORDER BY name", of=invocation))

    def deliveries(self) -> tuple[DeliveryRecord, ...]:
        """Return the delivery record of every notification, in the order in which they were queued."""
        with self._database.reading() as connection:
            rows = sql.rows(connection, "SELECT * FROM outbox ORDER BY position, key")
            return tuple(map(delivery_of, rows))

    def deliveries_of(self, keys: Collection[str]) -> tuple[DeliveryRecord, ...]:
        """Return the delivery records with these keys, in no particular order."""
        with self._database.reading() as connection:
            found = (sql.rows(connection, "SELECT * FROM outbox WHERE key IN :keys", keys=some) for some in batches(list(keys)))
            return tuple(delivery_of(row) for rows in found for row in rows)

    def mark_ids(self) -> frozenset[str]:
        """Return the ids of all invalidation marks in the index."""
        with self._database.reading() as connection:
            return frozenset(sql.column(connection, "SELECT mark FROM marks"))

    def marks(self, run: str) -> tuple[dict[str, Any], ...]:
        """Return the invalidation marks of a run, oldest first."""
        with self._database.reading() as connection:
            found = sql.rows(connection, "SELECT * FROM marks WHERE run = :run ORDER BY at, mark", run=run)
        return tuple(row | {"counts": bool(row["counts"])} for row in found)


def whole_invocation(connection: AnyConnection, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
    """Load one invocation with all its results inside a transaction, or return None if it is unknown."""
    found = sql.rows(connection, "SELECT * FROM invocations WHERE invocation = :name", name=name)
    return (invocation_of(found[0]), tuple(whole(connection, of_invocation(connection, name)))) if found else None
