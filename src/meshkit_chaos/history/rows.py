"""Conversion between the rows of the index tables and the history's frozen values."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from typing import Any, Final

import msgspec
from msgspec import structs

from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario, RunContext
from meshkit_chaos.journal.binaries import BinaryFacts
from meshkit_chaos.slo.codec import encode

Row = dict[str, Any]

_JSON: Final = {
    "subject": dict[str, str],
    "announced": tuple[str, ...],
    "modules": tuple[str, ...],
    "tags": tuple[str, ...],
    "objectives": dict[str, str],
    "binaries": dict[str, str],
    "executables": tuple[BinaryFacts, ...],
    "faults": tuple[str, ...],
    "context": RunContext,
}
_DECODERS: Final[dict[str, Callable[[Any], Any]]] = {
    **{name: msgspec.json.Decoder(kind).decode for name, kind in _JSON.items()},
    "announced": lru_cache(maxsize=64)(msgspec.json.Decoder(_JSON["announced"]).decode),
    "flaky": bool,
    "informational": bool,
}
"""The decoder for each column.

``announced`` is cached, because consecutive invocations list the same hundreds of ids.
"""


def invocation_row(past: PastInvocation, *, bundle: str) -> dict[str, Any]:
    """Convert an invocation into a row of the ``invocations`` table."""
    return {**_row(past), "bundle": bundle}


def result_row(past: PastScenario, *, position: int) -> dict[str, Any]:
    """Convert a scenario result into a row of the ``results`` table."""
    row = _row(past)
    del row["runs"], row["subject"], row["was"], row["context"]
    return {**row, "position": position, "invalidated": not past.counts}


def run_row(past: PastRun, *, result: int) -> dict[str, Any]:
    """Convert a run into a row of the ``runs`` table. ``result`` is the id of its result's row."""
    row = _row(past)
    del row["objectives"], row["moment"], row["spread"]
    return {**row, "result": result}


def objective_rows(past: PastRun) -> list[dict[str, Any]]:
    """Convert a run's objectives into rows of the ``objectives`` table."""
    return [{**_row(one), "run": past.run, "position": position} for position, one in enumerate(past.objectives)]


def _row(past: PastInvocation | PastScenario | PastRun | PastObjective) -> dict[str, Any]:
    """Convert a history value into a dict of columns, with its nested fields encoded as JSON."""
    row = structs.asdict(past)
    return {name: encode(value).decode() if name in _JSON else value for name, value in row.items()}


def invocation_of(row: Row) -> PastInvocation:
    return PastInvocation(**_values(row, PastInvocation))


def run_of(row: Row, objectives: Iterable[Row]) -> PastRun:
    told = tuple(PastObjective(**_values(one, PastObjective)) for one in objectives)
    return PastRun(**_values(row, PastRun), objectives=told)


def scenario_of(row: Row, runs: Sequence[PastRun]) -> PastScenario:
    """Build a scenario result from its row, which must also contain the subject of its invocation."""
    return PastScenario(**_values(row, PastScenario), runs=tuple(runs))


def _values(row: Row, wanted: type[msgspec.Struct]) -> dict[str, Any]:
    """Return the decoded columns of a row that are fields of ``struct_type``."""
    values = {name: row[name] for name in wanted.__struct_fields__ if name in row}
    for name in _DECODERS.keys() & values.keys():
        values[name] = _DECODERS[name](values[name])
    return values
