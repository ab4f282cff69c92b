"""The database implementation of ``OverviewReader``, which summarises many results as table cells.

No result is loaded in full: a page of a hundred scenarios over sixty nights covers six thousand results, and shows only one
time for each.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Any, Final

import msgspec
import sqlalchemy as sa
from msgspec import structs
from sqlalchemy.engine import Connection

from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.index.queries import invocation_from_row
from meshkit_chaos.history.index.reader import SIMULATED_BINARIES, IndexReader
from meshkit_chaos.history.index.tables import contexts, invocations, objectives, results, runs, strikes, subjects
from meshkit_chaos.history.model import DeployedExecutable, OverviewReader, PastInvocation, ResultCell, RunContext
from meshkit_chaos.history.timeline import short_branch
from meshkit_chaos.history.views.cells import DailyTotal, slowness_key
from meshkit_chaos.history.views.injection_windows import FIXED_OFFSET
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from meshkit_chaos.verdict.tested_files import FileList

_SIMULATED: Final = runs.c.binaries.like(SIMULATED_BINARIES)
_BATCH_SIZE: Final = 500
_DAY: Final = 86_400 * 10**9
_EXECUTABLES: Final = msgspec.json.Decoder(tuple[BinaryFacts, ...])
_CONTEXT: Final = msgspec.json.Decoder(RunContext)
_SUBJECT: Final = msgspec.json.Decoder(dict[str, str])


class DatabaseOverview(IndexReader, OverviewReader):
    """A reader of result summaries from the index database, for pages that show many runs."""

    _database: Database

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Return at most ``count`` invocations that started before the time ``before``, newest first."""
        query = sa.select(invocations).order_by(invocations.c.at.desc(), invocations.c.invocation.desc()).limit(count)
        query = query if before is None else query.where(invocations.c.at < before)
        with self._database.reading() as connection:
            return tuple(invocation_from_row(dict(row)) for row in connection.execute(query).mappings())

    def invocation_times(self) -> tuple[int, ...]:
        with self._database.reading() as connection:
            return tuple(connection.execute(sa.select(invocations.c.at).order_by(invocations.c.at.desc())).scalars())

    def executables(self, invocations: Sequence[str]) -> tuple[DeployedExecutable, ...]:
        """Return each executable that these invocations deployed, once per invocation, newest first."""
        with self._database.reading() as connection:
            found = [
                row for names in _batches(invocations) for row in connection.execute(_select_executables(names)).mappings()
            ]
        unique = {(one.invocation, one.name, one.digest): one for row in found for one in _decode_executables(dict(row))}
        return tuple(sorted(unique.values(), key=lambda one: (one.at, one.invocation, one.name), reverse=True))

    def cells(self, invocations: Sequence[str]) -> tuple[ResultCell, ...]:
        """Return a short summary, for a cell of an overview table, of every scenario result of these invocations."""
        with self._database.reading() as connection:
            return tuple(cell for names in _batches(invocations) for cell in _load_cells(connection, names))

    def daily_totals(self, scenarios: Sequence[str], branch: str) -> tuple[DailyTotal, ...]:
        """Add up all runs of these scenarios on a branch, except invalidated runs and a developer's experiments."""
        with self._database.reading() as connection:
            query = _select_daily_totals(scenarios)
            return tuple(
                msgspec.convert(row, DailyTotal, from_attributes=True)
                for row in connection.execute(query)
                if short_branch(row.branch or "") == branch and not _CONTEXT.decode(row.context or "{}").is_experiment
            )


def _select_daily_totals(scenarios: Sequence[str]) -> sa.Select[*tuple[Any, ...]]:
    """Build the query for the fields of ``DailyTotal``, which are further split by branch label and by context."""
    branch = sa.select(subjects.c.value).where(subjects.c.invocation == results.c.invocation, subjects.c.key == "branch")
    # A pipeline's result is never an experiment. Without its context, the results of all clusters fall into one group.
    context = sa.select(contexts.c.context).where(
        contexts.c.invocation == results.c.invocation,
        contexts.c.scenario == results.c.scenario,
        contexts.c.context.not_like('%"ci_run":"http%'),
    )
    counted = (
        sa.select(
            (results.c.at - results.c.at % _DAY).label("day"),
            branch.scalar_subquery().label("branch"),
            context.scalar_subquery().label("context"),
            runs.c.run,
            runs.c.verdict,
        )
        .join_from(results, runs, runs.c.result == results.c.result)
        .where(results.c.scenario.in_(scenarios), runs.c.invalidated == "")
        .cte()
    )
    keys, times = (counted.c.day, counted.c.branch, counted.c.context), (objectives.c.lo, objectives.c.hi, objectives.c.limit)
    rows = sa.union_all(
        sa.select(*keys, objectives.c.name.label("objective"), objectives.c.verdict, *times).join_from(
            counted, objectives, objectives.c.run == counted.c.run
        ),
        sa.select(*keys, sa.literal_column("''"), counted.c.verdict, sa.null(), sa.null(), sa.null()),
    ).subquery()
    group = (rows.c.day, rows.c.branch, rows.c.context, rows.c.objective, rows.c.verdict)
    hi = sa.func.coalesce(rows.c.hi, rows.c.lo)
    return sa.select(
        *group,
        sa.func.count().label("runs"),
        sa.func.count(rows.c.lo).label("timed"),
        (sa.func.count(rows.c.lo) - sa.func.count(rows.c.hi)).label("endless"),
        sa.cast(sa.func.coalesce(sa.func.sum(rows.c.lo), 0), sa.BigInteger).label("lo_sum"),
        sa.cast(sa.func.coalesce(sa.func.sum(hi), 0), sa.BigInteger).label("hi_sum"),
        sa.func.max(hi).label("slowest"),
        sa.func.min(rows.c.limit).label("limit"),
    ).group_by(*group)


def _select_executables(invocation_ids: Sequence[str]) -> sa.Select[Any]:
    """Build the query for the executables of these invocations.

    One run per result is enough, because all runs of an invocation deploy the same binaries.
    """
    others = runs.alias()
    first = sa.select(sa.func.min(others.c.run)).where(others.c.result == results.c.result).correlate(results).scalar_subquery()
    return (
        sa.select(results.c.invocation, results.c.at, invocations.c.subject, runs.c.executables)
        .select_from(results)
        .join(runs, sa.and_(runs.c.result == results.c.result, runs.c.run == first))
        .join(invocations, invocations.c.invocation == results.c.invocation)
        .where(results.c.invocation.in_(invocation_ids), runs.c.executables != "[]")
    )


def _decode_executables(row: dict[str, Any]) -> Iterator[DeployedExecutable]:
    """Yield the deployed executables that a query row lists as JSON."""
    for facts in _EXECUTABLES.decode(row["executables"]):
        yield DeployedExecutable(
            invocation=row["invocation"],
            at=row["at"],
            subject=_SUBJECT.decode(row["subject"]),
            name=facts.name,
            digest=facts.digest,
            size=facts.size,
            kind=facts.binary_class,
        )


def _batches(names: Sequence[str]) -> Iterator[Sequence[str]]:
    """Split names into batches that are small enough for one SQL IN list."""
    for start in range(0, len(names), _BATCH_SIZE):
        yield names[start : start + _BATCH_SIZE]


_CELL_COLUMNS: Final = (
    "result",
    "invocation",
    "scenario",
    "at",
    "verdict",
    "environment",
    "environment_class",
    "flaky",
    "invalidated",
)


def _load_cells(connection: Connection, invocation_ids: Sequence[str]) -> Iterator[ResultCell]:
    """Query the index for a short summary of each scenario result of these invocations, for an overview table's cells."""
    selected = results.c.invocation.in_(invocation_ids)
    run_query = sa.select(runs.c.result, _SIMULATED, runs.c.faults != "[]").join(results, results.c.result == runs.c.result)
    ran = connection.execute(run_query.where(selected)).all()
    counted = Counter(result for result, *_ in ran)
    simulated = {result for result, was, _ in ran if was}
    watched = _observation_only_results(connection, counted.keys() - {result for result, _, has_fault in ran if has_fault})
    windows = _widest_windows(connection, invocation_ids, counted)
    recorded = _load_contexts(connection, invocation_ids)
    slowest: dict[int, Any] = {}
    timed = (
        sa.select(
            runs.c.result, objectives.c.name, objectives.c.lo, objectives.c.hi, objectives.c.limit, objectives.c.resolution
        )
        .join(runs, runs.c.run == objectives.c.run)
        .join(results, results.c.result == runs.c.result)
        .where(
            selected,
            objectives.c.lo.is_not(None),
            objectives.c.informational.is_(False),
            runs.c.invalidated == "",
            runs.c.verdict == results.c.verdict,
            objectives.c.verdict == results.c.verdict,
        )
    )
    for row in connection.execute(timed):
        if row.result not in slowest or _row_slowness(row) > _row_slowness(slowest[row.result]):
            slowest[row.result] = row
    for result, *shown, flaky, invalidated in connection.execute(
        sa.select(*(results.c[name] for name in _CELL_COLUMNS)).where(selected)
    ):
        invocation, scenario, at, verdict, environment, environment_class = shown
        time, context = slowest.get(result), recorded.get((invocation, scenario)) or RunContext()
        yield ResultCell(
            invocation=invocation,
            scenario=scenario,
            at=at,
            verdict=verdict,
            environment=environment,
            environment_class=environment_class,
            flaky=flaky,
            counts=not invalidated,
            simulated=result in simulated,
            watched=result in watched,
            is_experiment=context.is_experiment,
            system=context.system,
            tree=context.tree,
            runs=counted[result],
            window=windows.get(result, 0),
            is_loss=time is not None and (time.resolution, time.lo) == (0, time.hi),
            slowest=time.name if time else "",
            lo=time.lo if time else None,
            hi=time.hi if time else None,
            limit=time.limit if time else None,
        )


def _observation_only_results(connection: Connection, without_fault: AbstractSet[int]) -> frozenset[int]:
    """Return the ids of the results whose runs only observed the system: no fault took effect, and no time was measured.

    ``without_fault`` holds the ids of the results in which no fault took effect. This matches ``PastScenario.watched``.
    """
    every, timed = sorted(without_fault), set[int]()
    for start in range(0, len(every), _BATCH_SIZE):
        query = sa.select(runs.c.result).distinct().join(objectives, objectives.c.run == runs.c.run)
        query = query.where(objectives.c.lo.is_not(None), runs.c.result.in_(every[start : start + _BATCH_SIZE]))
        timed.update(connection.execute(query).scalars())
    return frozenset(without_fault - timed)


def _load_contexts(connection: Connection, invocation_ids: Sequence[str]) -> dict[tuple[str, str], RunContext]:
    """Return the context of each result, by invocation and scenario."""
    found: dict[tuple[str, str], RunContext] = {}
    systems: dict[tuple[str, ...], FileList] = {}
    for row in connection.execute(sa.select(contexts).where(contexts.c.invocation.in_(invocation_ids))):
        context = _CONTEXT.decode(row.context)
        # A server caches many cells, and those of one invocation have the same system.
        context = structs.replace(context, system=systems.setdefault(tuple(context.system.values()), context.system))
        found[row.invocation, row.scenario] = context
    return found


def _widest_windows(connection: Connection, invocation_ids: Sequence[str], run_counts: Mapping[int, int]) -> dict[int, int]:
    """Return, by result id, the longest period in ns within which a result's runs randomised their injection time.

    Results for which it is unknown are left out. ``run_counts`` is the number of runs of each result. See ``injection_window``.
    """
    width = sa.func.coalesce(strikes.c.spread, FIXED_OFFSET)
    widest = sa.select(runs.c.result, sa.func.max(width), sa.func.count()).join(strikes, strikes.c.run == runs.c.run)
    found = connection.execute(widest.where(strikes.c.invocation.in_(invocation_ids)).group_by(runs.c.result))
    return {result: window if count == run_counts[result] else max(0, window) for result, window, count in found}


def _row_slowness(row: Any) -> tuple[bool, float, float]:
    """Return the key that sorts objective rows by how much of their time limit they used."""
    return slowness_key(row.lo, row.hi, row.limit)
