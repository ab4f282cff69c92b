"""The SQL queries that answer a ``ResultQuery``, and the conversion between rows and frozen values.

The queries are designed for a million results: each walks an index, newest first, and stops when it has enough rows. A rare
subject is looked up first, while a common one is only compared during the walk. Only constants are interpolated into the SQL
text.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Any, Final, get_args

import msgspec
from msgspec import structs
from sqlalchemy.engine import Connection

from meshkit_chaos.history.index import sql
from meshkit_chaos.history.model import (
    PastInvocation,
    PastObjective,
    PastRun,
    PastScenario,
    ResultQuery,
    RunContext,
    RunDetails,
)
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from meshkit_chaos.verdict.model import VerdictName

Row = dict[str, Any]

_JSON_COLUMNS: Final = {
    "subject": dict[str, str],
    "announced": tuple[str, ...],
    "modules": tuple[str, ...],
    "tags": tuple[str, ...],
    "objectives": dict[str, str],
    "binaries": dict[str, str],
    "executables": tuple[BinaryFacts, ...],
    "faults": tuple[str, ...],
    "context": RunContext,
    "details": RunDetails | None,
}
_DECODERS: Final[dict[str, Callable[[Any], Any]]] = {
    **{name: msgspec.json.Decoder(kind).decode for name, kind in _JSON_COLUMNS.items()},
    "announced": lru_cache(maxsize=64)(msgspec.json.Decoder(_JSON_COLUMNS["announced"]).decode),
    "flaky": bool,
    "informational": bool,
}
"""The decoder for each column.

``announced`` is cached, because consecutive invocations list the same hundreds of ids.
"""


def invocation_row(past: PastInvocation, *, bundle: str) -> dict[str, Any]:
    """Convert an invocation into a row of the ``invocations`` table."""
    return {**_encode_fields(past), "bundle": bundle}


def result_row(past: PastScenario, *, position: int) -> dict[str, Any]:
    """Convert a scenario result into a row of the ``results`` table."""
    row = _encode_fields(past)
    del row["runs"], row["subject"], row["was"], row["context"]
    return {**row, "position": position, "invalidated": not past.counts}


def run_row(past: PastRun, *, result: int) -> dict[str, Any]:
    """Convert a run into a row of the ``runs`` table. ``result`` is the id of its result's row."""
    row = _encode_fields(past)
    del row["objectives"], row["moment"], row["spread"], row["details"]
    return {**row, "result": result}


def objective_rows(past: PastRun) -> list[dict[str, Any]]:
    """Convert a run's objectives into rows of the ``objectives`` table."""
    return [{**_encode_fields(one), "run": past.run, "position": position} for position, one in enumerate(past.objectives)]


def _encode_fields(past: PastInvocation | PastScenario | PastRun | PastObjective) -> dict[str, Any]:
    """Convert a history value into a dict of columns, with its nested fields encoded as JSON."""
    row = structs.asdict(past)
    return {name: encode(value).decode() if name in _JSON_COLUMNS else value for name, value in row.items()}


def invocation_from_row(row: Row) -> PastInvocation:
    """Build an invocation from its row in the ``invocations`` table."""
    return PastInvocation(**_decode_fields(row, PastInvocation))


def run_from_row(row: Row, objectives: Iterable[Row]) -> PastRun:
    """Build a past run from its row in the ``runs`` table and the rows of its objectives."""
    outcomes = tuple(PastObjective(**_decode_fields(one, PastObjective)) for one in objectives)
    return PastRun(**_decode_fields(row, PastRun), objectives=outcomes)


def result_from_row(row: Row, runs: Sequence[PastRun]) -> PastScenario:
    """Build a scenario result from its row, which must also contain the subject of its invocation."""
    return PastScenario(**_decode_fields(row, PastScenario), runs=tuple(runs))


def _decode_fields(row: Row, struct_type: type[msgspec.Struct]) -> dict[str, Any]:
    """Return the decoded columns of a row that are fields of ``struct_type``."""
    values = {name: row[name] for name in struct_type.__struct_fields__ if name in row}
    for name in _DECODERS.keys() & values.keys():
        values[name] = _DECODERS[name](values[name])
    return values


# ruff: noqa: S608  # see above


_RARE_SUBJECT_LIMIT: Final = 1000
"""Below this number of invocations, looking a subject up is cheaper than filtering during an index walk."""
_BATCH_SIZE: Final = 500
"""The number of values in one IN list."""
_NEWEST_FIRST: Final = "ORDER BY at DESC, invocation DESC"
_SUBJECT_COLUMN: Final = "(SELECT subject FROM invocations WHERE invocation = results.invocation) AS subject"
_FORMER_ID_COLUMN: Final = (
    "coalesce((SELECT was FROM former_names WHERE invocation = results.invocation AND scenario = results.scenario), '') AS was"
)
_CONTEXT_COLUMN: Final = (
    "coalesce((SELECT context FROM contexts WHERE invocation = results.invocation AND scenario = results.scenario), '{}') "
    "AS context"
)
_INJECTION_COLUMNS: Final = ", ".join(
    f"(SELECT {name} FROM strikes WHERE run = runs.run) AS {name}" for name in ("moment", "spread")
)
_DETAILS_COLUMN: Final = "coalesce((SELECT details FROM run_details WHERE run = runs.run), 'null') AS details"
_ALL_SCENARIOS: Final = """
    WITH RECURSIVE steps (name) AS (
        SELECT min(scenario) FROM results
        UNION ALL
        SELECT (SELECT min(scenario) FROM results WHERE scenario > name) FROM steps WHERE name IS NOT NULL
    )
    SELECT name FROM steps WHERE name IS NOT NULL"""
"""The query for all scenario ids, which skips along the index from one id to the next."""


def select_result_rows(connection: Connection, query: ResultQuery) -> list[Row]:
    """Return the rows of the results that match a query, newest first."""
    invocations = _invocations_with_rare_label(connection, query.subject)
    if invocations == []:
        return []
    if query.newest is None and not query.scenarios:
        where, values = _build_conditions(query, invocations)
        return _select_results(connection, f"{where} {_NEWEST_FIRST}, position", **values)
    names = list(dict.fromkeys(query.scenarios) or sql.fetch_column(connection, _ALL_SCENARIOS))
    if query.newest == 1 and len(query.verdicts) < 2 and not (query.subject or query.environment_class):
        found = [row for batch in batches(names) for row in _select_newest_per_scenario(connection, batch, query)]
    else:
        found = [row for name in names for row in _select_scenario_rows(connection, name, query, invocations)]
    return sorted(found, key=_recency_key, reverse=True)


def select_invocation_rows(connection: Connection, invocation: str) -> list[Row]:
    """Return the rows of an invocation's results, in the order in which the scenarios were announced."""
    return _select_results(connection, "invocation = :invocation ORDER BY position", invocation=invocation)


def load_full_results(connection: Connection, rows: Sequence[Row]) -> list[PastScenario]:
    """Convert result rows into results, loading their runs and objectives."""
    runs: list[Row] = []
    columns = f"*, {_INJECTION_COLUMNS}, {_DETAILS_COLUMN}"
    for ids in batches([row["result"] for row in rows]):
        runs += sql.fetch_rows(
            connection, f"SELECT {columns} FROM runs WHERE result IN :ids ORDER BY result, number, run", ids=ids
        )
    objectives: dict[str, list[Row]] = defaultdict(list)
    for ids in batches([run["run"] for run in runs]):
        for row in sql.fetch_rows(connection, "SELECT * FROM objectives WHERE run IN :ids ORDER BY run, position", ids=ids):
            objectives[row["run"]].append(row)
    past: dict[int, list[PastRun]] = defaultdict(list)
    for run in runs:
        past[run["result"]].append(run_from_row(run, objectives[run["run"]]))
    return [result_from_row(row, past[row["result"]]) for row in rows]


def batches(values: list[Any], size: int = _BATCH_SIZE) -> Iterator[list[Any]]:
    """Split values into lists of at most ``size``. The default fits one SQL IN list."""
    for start in range(0, len(values), size):
        yield values[start : start + size]


def _select_newest_per_scenario(connection: Connection, names: Sequence[str], query: ResultQuery) -> list[Row]:
    """Return the newest matching row of each scenario.

    One statement does all the index seeks, because a thousand statements would take a second.
    """
    where, values = _build_conditions(query, None)
    named = {f"name{number}": name for number, name in enumerate(names)}
    wanted = ", ".join(f"(:{key})" for key in named)
    newest = f"SELECT result FROM results WHERE scenario = wanted.column1 AND {where} {_NEWEST_FIRST} LIMIT 1"
    ids = sql.fetch_column(connection, f"SELECT ({newest}) FROM (VALUES {wanted}) AS wanted", **values, **named)
    return _select_results(connection, "result IN :ids", ids=[result for result in ids if result is not None])


def _select_scenario_rows(connection: Connection, name: str, query: ResultQuery, invocations: list[str] | None) -> list[Row]:
    """Return the matching result rows of one scenario, newest first.

    Each verdict gets its own index walk, so that a verdict that never occurred costs no search.
    """
    verdicts: tuple[VerdictName, ...] = query.verdicts or (get_args(VerdictName) if query.environment_class else ())
    limit = "" if query.newest is None else "LIMIT :newest"
    found: list[Row] = []
    for walk in [structs.replace(query, verdicts=(verdict,)) for verdict in dict.fromkeys(verdicts)] or [query]:
        where, values = _build_conditions(walk, invocations)
        found += _select_results(connection, f"scenario = :name AND {where} {_NEWEST_FIRST} {limit}", name=name, **values)
    return sorted(found, key=_recency_key, reverse=True)[: query.newest]


def _recency_key(row: Row) -> tuple[int, str, int]:
    """Return the sort key that orders result rows from oldest to newest."""
    return row["at"], row["invocation"], -row["position"]


def _select_results(connection: Connection, where: str, /, **values: Any) -> list[Row]:
    """Select the rows of the ``results`` table that match the SQL condition ``where``.

    Each row also has the invocation's build labels, the former scenario id and the run options.
    """
    extra = f"{_SUBJECT_COLUMN}, {_FORMER_ID_COLUMN}, {_CONTEXT_COLUMN}"
    return sql.fetch_rows(connection, f"SELECT *, {extra} FROM results WHERE {where}", **values)


def _build_conditions(query: ResultQuery, invocations: list[str] | None) -> tuple[str, dict[str, Any]]:
    """Return the SQL conditions for a query, apart from the scenario filter, and their parameter values."""
    values = {**structs.asdict(query), "few": invocations}
    wanted = {
        "at >= :since": query.since is not None,
        "at < :before": query.before is not None,
        "invocation IN :few": invocations is not None,
        "environment_class = :environment_class": bool(query.environment_class),
        "verdict IN :verdicts": bool(query.verdicts),
        "NOT invalidated": not query.invalidated,
    }
    conditions = [text for text, holds in wanted.items() if holds]
    for n, (key, value) in enumerate(query.subject.items()):
        # With the comparison outside the subquery, PostgreSQL would expect few matches and read all results.
        conditions.append(f"(SELECT value = :value{n} FROM subjects WHERE invocation = results.invocation AND key = :key{n})")
        values |= {f"key{n}": key, f"value{n}": value}
    return " AND ".join(conditions) or "TRUE", values


def _invocations_with_rare_label(connection: Connection, labels: dict[str, str]) -> list[str] | None:
    """Return the ids of the invocations that have one of these build labels, if few invocations have that label.

    Returns None if all labels are common. A short list of ids is faster to query than a filter on the label.
    """
    query = "SELECT invocation FROM subjects WHERE key = :key AND value = :value LIMIT :few"
    for key, value in labels.items():
        found = sql.fetch_column(connection, query, key=key, value=value, few=_RARE_SUBJECT_LIMIT)
        if len(found) < _RARE_SUBJECT_LIMIT:
            return found
    return None
