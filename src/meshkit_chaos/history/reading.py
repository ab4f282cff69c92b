"""Questions to the index, answered as values: the ``HistoryReader`` of a database."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final, Protocol

import sqlalchemy as sa
from sqlalchemy.engine import Connection

from meshkit_chaos.history import additions, sql
from meshkit_chaos.history.asking import asked, batches, of_invocation, whole
from meshkit_chaos.history.deliveries import DeliveryRecord, delivery_of
from meshkit_chaos.history.model import Ask, HistoryReader, Outline, PastInvocation, PastScenario
from meshkit_chaos.history.rows import invocation_of, scenario_of
from meshkit_chaos.history.tables import (
    artifacts,
    invocations,
    marks,
    pruned,
    pruned_failures,
    results,
    runs,
)
from meshkit_chaos.journal.binaries import SIMULATED
from meshkit_chaos.slo.codec import convert

_NEWEST_FIRST: Final = (results.c.at.desc(), results.c.invocation.desc(), results.c.position)

SIMULATED_RUN: Final = runs.c.binaries.like(f'%:"{SIMULATED}"%')
"""The index holds digests as JSON. So runs of any age are known for what they were."""


class Readable(Protocol):
    """What can be asked: a database, or a transaction in it."""

    def reading(self) -> contextlib.AbstractContextManager[Connection]: ...


class Underway:
    """A transaction that somebody holds, as something to read from: what it has written itself is there, too."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    @contextlib.contextmanager
    def reading(self) -> Iterator[Connection]:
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
        query = sa.select(invocations).order_by(invocations.c.at.desc(), invocations.c.invocation.desc())
        query = query if since is None else query.where(invocations.c.at >= since)
        query = query if before is None else query.where(invocations.c.at < before)
        with self._database.reading() as connection:
            return tuple(invocation_of(row) for row in _rows(connection, query))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        query = sa.select(pruned_failures.c.failures).join(pruned, pruned.c.invocation == pruned_failures.c.invocation)
        with self._database.reading() as connection:
            kept = list(connection.execute(query).scalars()) if additions.readable(connection, pruned_failures) else []
            found = [one for told in kept for one in convert(json.loads(told), tuple[PastScenario, ...])]
        return tuple(sorted(found, key=lambda one: (one.at, one.invocation), reverse=True))

    def outlines(self) -> tuple[Outline, ...]:
        """Every result there is, newest first, and no more of it than a rule needs."""
        columns = (
            results.c.invocation,
            results.c.scenario,
            results.c.environment_class,
            results.c.verdict,
            results.c.invalidated,
        )
        with self._database.reading() as connection:
            rows = connection.execute(sa.select(*columns).order_by(*_NEWEST_FIRST))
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
        query = sa.select(results.c.invocation).join(runs, runs.c.result == results.c.result).where(runs.c.run == run)
        with self._database.reading() as connection:
            return connection.execute(query).scalar()

    def bundles(self) -> dict[str, str]:
        """The name of the bundle of every invocation."""
        with self._database.reading() as connection:
            return {row.invocation: row.bundle for row in sql.execute(connection, "SELECT invocation, bundle FROM invocations")}

    def pruned(self) -> frozenset[str]:
        """Invocations that were thrown away, and are to stay so."""
        with self._database.reading() as connection:
            return frozenset(sql.execute(connection, "SELECT invocation FROM pruned").scalars())

    def simulated(self, names: Sequence[str]) -> frozenset[str]:
        """Those of these invocations in which members were simulated."""
        query = sa.select(results.c.invocation).distinct().join(runs, runs.c.result == results.c.result).where(SIMULATED_RUN)
        with self._database.reading() as connection:
            found = (connection.execute(query.where(results.c.invocation.in_(some))).scalars() for some in batches(list(names)))
            return frozenset(name for some in found for name in some)

    def documents(self, invocation: str | None = None) -> tuple[dict[str, Any], ...]:
        """Rows of derived documents: invocation, name, digest, size."""
        query = sa.select(artifacts).order_by(artifacts.c.invocation, artifacts.c.name)
        query = query if invocation is None else query.where(artifacts.c.invocation == invocation)
        with self._database.reading() as connection:
            return tuple(_rows(connection, query))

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

    def marks(self, run: str) -> tuple[dict[str, Any], ...]:
        """Every mark that people put on a run, oldest first."""
        with self._database.reading() as connection:
            return tuple(_rows(connection, sa.select(marks).where(marks.c.run == run).order_by(marks.c.at, marks.c.mark)))


class RememberingReader(IndexReader):
    """For one decision inside a transaction. Its questions overlap, so the runs of each result are read only once."""

    def __init__(self, connection: Connection) -> None:
        super().__init__(Underway(connection))
        self._connection = connection
        self._read: dict[int, PastScenario] = {}

    def results(self, ask: Ask) -> tuple[PastScenario, ...]:
        rows = asked(self._connection, ask)
        new = [row for row in rows if row["result"] not in self._read]
        self._read.update(zip((row["result"] for row in new), whole(self._connection, new), strict=True))
        return tuple(self._read[row["result"]] for row in rows)


def whole_invocation(connection: Connection, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
    """As ``IndexReader.invocation``, inside a transaction."""
    found = sql.rows(connection, "SELECT * FROM invocations WHERE invocation = :name", name=name)
    return (invocation_of(found[0]), tuple(whole(connection, of_invocation(connection, name)))) if found else None


def _rows(connection: Connection, query: sa.Select[Any]) -> list[dict[str, Any]]:
    return [dict(row) for row in connection.execute(query).mappings()]
