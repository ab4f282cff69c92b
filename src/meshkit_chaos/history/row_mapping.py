"""Conversion between the rows of the index tables and the history's frozen values."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from typing import Any, Final

import msgspec
from msgspec import structs

from meshkit_chaos.history.data_model import PastInvocation, PastObjective, PastRun, PastScenario, RunContext, RunDetails
from meshkit_chaos.json_codec import encode
from meshkit_chaos.run_journal.executable_info import BinaryFacts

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
