"""The SQL queries that answer a ``ResultQuery``, and the assembly of their rows into results.

The queries are designed for a million results: each walks an index, newest first, and stops when it has enough rows. A rare
subject is looked up first, while a common one is only compared during the walk. Only constants are interpolated into the SQL
text.
"""
# ruff: noqa: S608  # see above

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final, get_args

from msgspec import structs

from meshkit_chaos.history import layout, sql
from meshkit_chaos.history.model import Ask, PastRun, PastScenario
from meshkit_chaos.history.rows import Row, run_of, scenario_of
from meshkit_chaos.history.sql import AnyConnection
from meshkit_chaos.judge.verdict import VerdictName

_FEW: Final = 1000
"""Below this number of invocations, looking a subject up is cheaper than filtering during an index walk."""
_AT_ONCE: Final = 500
"""The number of values in one IN list."""
_NEWEST_FIRST: Final = "ORDER BY at DESC, invocation DESC"
_SUBJECT: Final = "(SELECT subject FROM invocations WHERE invocation = results.invocation) AS subject"
_WAS: Final = (
    "coalesce((SELECT was FROM former_names WHERE invocation = results.invocation AND scenario = results.scenario), '') AS was"
)
_CONTEXT: Final = (
    "coalesce((SELECT context FROM contexts WHERE invocation = results.invocation AND scenario = results.scenario), '{}') "
    "AS context"
)
_STRUCK: Final = ", ".join(f"(SELECT {name} FROM strikes WHERE run = runs.run) AS {name}" for name in ("moment", "spread"))
_SCENARIOS: Final = """
    WITH RECURSIVE steps (name) AS (
        SELECT min(scenario) FROM results
        UNION ALL
        SELECT (SELECT min(scenario) FROM results WHERE scenario > name) FROM steps WHERE name IS NOT NULL
    )
    SELECT name FROM steps WHERE name IS NOT NULL"""
"""The query for all scenario ids, which skips along the index from one id to the next."""


def asked(connection: AnyConnection, ask: Ask) -> list[Row]:
    """Return the rows of the results that match a query, newest first."""
    few = _few_invocations(connection, ask.subject)
    if few == []:
        return []
    if ask.newest is None and not ask.scenarios:
        where, values = _conditions(ask, few)
        return _results(connection, f"{where} {_NEWEST_FIRST}, position", **values)
    names = list(dict.fromkeys(ask.scenarios) or sql.column(connection, _SCENARIOS))
    if ask.newest == 1 and len(ask.verdicts) < 2 and not (ask.subject or ask.environment_class):
        found = [row for some in batches(names) for row in _newest_of_each(connection, some, ask)]
    else:
        found = [row for name in names for row in _of_scenario(connection, name, ask, few)]
    return sorted(found, key=_age, reverse=True)


def of_invocation(connection: AnyConnection, invocation: str) -> list[Row]:
    """Return the rows of an invocation's results, in the order in which the scenarios were announced."""
    return _results(connection, "invocation = :invocation ORDER BY position", invocation=invocation)


def whole(connection: AnyConnection, rows: Sequence[Row]) -> list[PastScenario]:
    """Convert result rows into results, loading their runs and objectives."""
    runs: list[Row] = []
    for ids in batches([row["result"] for row in rows]):
        columns = f"*, {_STRUCK}" if layout.readable(connection, "strikes") else "*"
        runs += sql.rows(connection, f"SELECT {columns} FROM runs WHERE result IN :ids ORDER BY result, number, run", ids=ids)
    objectives: dict[str, list[Row]] = defaultdict(list)
    for ids in batches([run["run"] for run in runs]):
        for row in sql.rows(connection, "SELECT * FROM objectives WHERE run IN :ids ORDER BY run, position", ids=ids):
            objectives[row["run"]].append(row)
    past: dict[int, list[PastRun]] = defaultdict(list)
    for run in runs:
        past[run["result"]].append(run_of(run, objectives[run["run"]]))
    return [scenario_of(row, past[row["result"]]) for row in rows]


def batches(values: list[Any], size: int = _AT_ONCE) -> Iterator[list[Any]]:
    """Split values into lists of at most ``size``. The default fits one SQL IN list."""
    for start in range(0, len(values), size):
        yield values[start : start + size]


def _newest_of_each(connection: AnyConnection, names: Sequence[str], ask: Ask) -> list[Row]:
    """Return the newest matching row of each scenario.

    One statement does all the index seeks, because a thousand statements would take a second.
    """
    where, values = _conditions(ask, None)
    named = {f"name{number}": name for number, name in enumerate(names)}
    wanted = ", ".join(f"(:{key})" for key in named)
    newest = f"SELECT result FROM results WHERE scenario = wanted.column1 AND {where} {_NEWEST_FIRST} LIMIT 1"
    ids = sql.column(connection, f"SELECT ({newest}) FROM (VALUES {wanted}) AS wanted", **values, **named)
    return _results(connection, "result IN :ids", ids=[one for one in ids if one is not None])


def _of_scenario(connection: AnyConnection, name: str, ask: Ask, few: list[str] | None) -> list[Row]:
    """Return the matching result rows of one scenario, newest first.

    Each verdict gets its own index walk, so that a verdict that never occurred costs no search.
    """
    narrow: tuple[VerdictName, ...] = ask.verdicts or (get_args(VerdictName) if ask.environment_class else ())
    limit = "" if ask.newest is None else "LIMIT :newest"
    found: list[Row] = []
    for walk in [structs.replace(ask, verdicts=(one,)) for one in dict.fromkeys(narrow)] or [ask]:
        where, values = _conditions(walk, few)
        found += _results(connection, f"scenario = :name AND {where} {_NEWEST_FIRST} {limit}", name=name, **values)
    return sorted(found, key=_age, reverse=True)[: ask.newest]


def _age(row: Row) -> tuple[int, str, int]:
    """Return the sort key that orders result rows from oldest to newest."""
    return row["at"], row["invocation"], -row["position"]


def _results(connection: AnyConnection, where: str, /, **values: Any) -> list[Row]:
    """Select result rows, with the invocation's subject and, if available, the former scenario id and run context."""
    optional = (
        column for table, column in (("former_names", _WAS), ("contexts", _CONTEXT)) if layout.readable(connection, table)
    )
    besides = ", ".join((_SUBJECT, *optional))
    return sql.rows(connection, f"SELECT *, {besides} FROM results WHERE {where}", **values)


def _conditions(ask: Ask, few: list[str] | None) -> tuple[str, dict[str, Any]]:
    """Return the SQL conditions for a query, apart from the scenario filter, and their parameter values."""
    values = {**structs.asdict(ask), "few": few}
    wanted = {
        "at >= :since": ask.since is not None,
        "at < :before": ask.before is not None,
        "invocation IN :few": few is not None,
        "environment_class = :environment_class": bool(ask.environment_class),
        "verdict IN :verdicts": bool(ask.verdicts),
        "NOT invalidated": not ask.invalidated,
    }
    conditions = [text for text, holds in wanted.items() if holds]
    for n, (key, value) in enumerate(ask.subject.items()):
        # With the comparison outside the subquery, PostgreSQL would expect few matches and read all results.
        conditions.append(f"(SELECT value = :value{n} FROM subjects WHERE invocation = results.invocation AND key = :key{n})")
        values |= {f"key{n}": key, f"value{n}": value}
    return " AND ".join(conditions) or "TRUE", values


def _few_invocations(connection: AnyConnection, subject: dict[str, str]) -> list[str] | None:
    """Return the invocations that have a rare label of the subject, or None if no label is rare."""
    query = "SELECT invocation FROM subjects WHERE key = :key AND value = :value LIMIT :few"
    for key, value in subject.items():
        found = sql.column(connection, query, key=key, value=value, few=_FEW)
        if len(found) < _FEW:
            return found
    return None
