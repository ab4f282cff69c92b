"""Questions to the index, answered as values: the ``HistoryReader`` of a database."""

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
"""The index holds digests as JSON. So runs of any age are known for what they were."""


class Readable(Protocol):
    """What can be asked: a database, or a transaction in it."""

    def reading(self) -> contextlib.AbstractContextManager[AnyConnection]: ...


class Underway:
    """A transaction that somebody holds, as something to read from: what it has written itself is there, too."""

    def __init__(self, connection: AnyConnection) -> None:
        self._connection = connection

    @contextlib.contextmanager
    def reading(self) -> Iterator[AnyConnection]:
        yield self._connection


class IndexReader(HistoryReader):
    """Reads a database, or a transaction in one. Every answer is one consistent view."""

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
        query = f"SELECT * FROM invocations WHERE {' AND '.join(limits)} ORDER BY at DESC, invocation DESC"  # noqa: S608  # our words
        with self._database.reading() as connection:
            return tuple(map(invocation_of, sql.rows(connection, query, since=since, before=before)))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        query = "SELECT pruned_failures.failures FROM pruned_failures JOIN pruned USING (invocation)"
        with self._database.reading() as connection:
            kept = sql.column(connection, query) if layout.readable(connection, "pruned_failures") else []
            found = [one for told in kept for one in convert(json.loads(told), tuple[PastScenario, ...])]
        return tuple(sorted(found, key=lambda one: (one.at, one.invocation), reverse=True))

    def outlines(self) -> tuple[Outline, ...]:
        """Every result there is, newest first, and no more of it than a rule needs."""
        query = """SELECT invocation, scenario, environment_class, verdict, invalidated FROM results
            ORDER BY at DESC, invocation DESC, position"""
        with self._database.reading() as connection:
            rows = sql.tuples(connection, query)
            return tuple(
                Outline(invocation=name, scenario=scenario, environment_class=where, verdict=verdict, counts=not invalidated)
                for name, scenario, where, verdict, invalidated in rows
            )

    def heads(self, invocation: str) -> tuple[PastScenario, ...]:
        """Its results without their runs, in the order in which they were announced; empty where it is not known."""
        with self._database.reading() as connection:
            return tuple(scenario_of(row, ()) for row in of_invocation(connection, invocation))

    def invocation(self, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
        """One invocation with all its results, in the order in which they were announced; None where it is not known."""
        with self._database.reading() as connection:
            return whole_invocation(connection, name)

    def invocation_of_run(self, run: str) -> str | None:
        """The invocation that a run belongs to; None where it is not known."""
        query = "SELECT results.invocation FROM results JOIN runs USING (result) WHERE run = :run"
        with self._database.reading() as connection:
            return next(iter(sql.column(connection, query, run=run)), None)

    def bundle_of(self, invocation: str) -> str | None:
        """The name of its bundle; None where it is not known."""
        query = "SELECT bundle FROM invocations WHERE invocation = :name"
        with self._database.reading() as connection:
            return next(iter(sql.column(connection, query, name=invocation)), None)

    def bundles(self) -> dict[str, str]:
        """The name of the bundle of every invocation."""
        with self._database.reading() as connection:
            return dict(sql.tuples(connection, "SELECT invocation, bundle FROM invocations"))

    def pruned(self) -> frozenset[str]:
        """Invocations that were thrown away, and are to stay so."""
        with self._database.reading() as connection:
            return frozenset(sql.column(connection, "SELECT invocation FROM pruned"))

    def simulated(self, names: Sequence[str]) -> frozenset[str]:
        """Those of these invocations in which members were simulated."""
        query = """SELECT DISTINCT results.invocation FROM results JOIN runs USING (result)
            WHERE binaries LIKE :simulated AND results.invocation IN :names"""
        with self._database.reading() as connection:
            found = (sql.column(connection, query, simulated=SIMULATED_BINARIES, names=some) for some in batches(list(names)))
            return frozenset(name for some in found for name in some)

    def documents(self, invocation: str | None = None) -> tuple[dict[str, Any], ...]:
        """Rows of derived documents: invocation, name, digest, size."""
        with self._database.reading() as connection:
            if invocation is None:
                return tuple(sql.rows(connection, "SELECT * FROM artifacts ORDER BY invocation, name"))
            return tuple(sql.rows(connection, "SELECT * FROM artifacts WHERE invocation = :of ORDER BY name", of=invocation))

    def deliveries(self) -> tuple[DeliveryRecord, ...]:
        """What became of everything that people are told, in the order of deciding."""
        with self._database.reading() as connection:
            rows = sql.rows(connection, "SELECT * FROM outbox ORDER BY position, key")
            return tuple(map(delivery_of, rows))

    def deliveries_of(self, keys: Collection[str]) -> tuple[DeliveryRecord, ...]:
        """What became of these, in no order."""
        with self._database.reading() as connection:
            found = (sql.rows(connection, "SELECT * FROM outbox WHERE key IN :keys", keys=some) for some in batches(list(keys)))
            return tuple(delivery_of(row) for rows in found for row in rows)

    def mark_ids(self) -> frozenset[str]:
        with self._database.reading() as connection:
            return frozenset(sql.column(connection, "SELECT mark FROM marks"))

    def marks(self, run: str) -> tuple[dict[str, Any], ...]:
        """Every mark that people put on a run, oldest first."""
        with self._database.reading() as connection:
            found = sql.rows(connection, "SELECT * FROM marks WHERE run = :run ORDER BY at, mark", run=run)
        return tuple(row | {"counts": bool(row["counts"])} for row in found)


def whole_invocation(connection: AnyConnection, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
    """As ``IndexReader.invocation``, inside a transaction."""
    found = sql.rows(connection, "SELECT * FROM invocations WHERE invocation = :name", name=name)
    return (invocation_of(found[0]), tuple(whole(connection, of_invocation(connection, name)))) if found else None
