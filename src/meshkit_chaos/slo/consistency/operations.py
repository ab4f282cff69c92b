"""The operations that clients sent to a system, and the result of checking their history."""

import json
import sys
from collections.abc import Hashable, Iterable
from typing import Any, Final, Literal

from msgspec import Struct

Outcome = Literal["ok", "fail", "unknown"]
"""``fail``: the operation certainly did not happen. ``unknown``: it may take effect at any later time, or never."""
AnomalyKind = Literal["lost", "unexpected", "duplicated", "reordered", "not-linearizable", "two-holders", "token-not-increased"]
NEVER: Final = sys.maxsize
MAX_WITNESS: Final = 8
"""The largest number of operations that are shown as the proof of one anomaly."""
_MAX_VALUE_LENGTH: Final = 40


class Operation(Struct, gc=False):
    """One request of a client (``process``), and its outcome.

    ``value`` is the argument, or the result if the operation returns one. ``start`` and ``end`` are the positions of its
    invocation and completion among all events, which alone determine the order. ``end`` is ``NEVER`` if the outcome is unknown.
    ``start_ns`` and ``end_ns`` are the times of the two events, if the history has them. ``member`` is where it was sent.
    """

    process: int | str
    f: str
    value: Any
    start: int
    end: int = NEVER
    outcome: Outcome = "unknown"
    key: Hashable = None
    start_ns: int | None = None
    end_ns: int | None = None
    member: str | None = None

    @property
    def source(self) -> str:
        """Who gave the outcome, for messages: the member if the history names it, and otherwise the client."""
        return self.member or f"process {self.process}"


class Anomaly(Struct, frozen=True, kw_only=True):
    """All violations of one kind. ``witness`` has a few operations that prove one, and ``affected`` one for each violation.

    If only the number of violations is certain, ``suspects`` has the larger set of operations from which they come.
    ``example`` says in a clause what is wrong with the witness.
    """

    kind: AnomalyKind
    affected: tuple[Operation, ...]
    witness: tuple[Operation, ...]
    suspects: tuple[Operation, ...] = ()
    example: str = ""

    def blame(self, operation: Operation) -> str:
        """Return what is wrong with an operation of the witness, or an empty string if it only completes the proof."""
        if all(operation.start != other.start for other in self.suspects or self.affected):
            return ""
        if self.kind == "lost":
            return "possibly lost" if self.suspects else "lost"
        return {"duplicated": "duplicate", "reordered": "out of order"}.get(self.kind, "wrong") if self.example else ""


class KeyResult(Struct, frozen=True):
    """What a checker found for one key. ``doubt`` says why the absence of further anomalies is not proved."""

    anomalies: tuple[Anomaly, ...] = ()
    doubt: str = ""


def hashable(value: Any) -> Hashable:
    """Return a value that can be hashed, and that is equal for two JSON values only if they are the same.

    In Python, ``True == 1``, so booleans are wrapped too.
    """
    kind = type(value)
    if kind is list:
        return ("list", *map(hashable, value))
    if kind is dict:
        return ("object", frozenset((name, hashable(item)) for name, item in value.items()))
    return ("boolean", value) if kind is bool else value


def in_order(operations: Iterable[Operation]) -> tuple[Operation, ...]:
    """Return the operations in the order of their invocation, without duplicates."""
    return tuple(operation for _, operation in sorted({one.start: one for one in operations}.items()))


def first_and_last(operations: list[Operation]) -> list[Operation]:
    """Return the first three and the last three operations, which show when a long series began and ended."""
    return [*operations[:3], *operations[3:][-3:]]


def format_value(value: Any) -> str:
    """Format a value as short JSON text. A long list is shown as the number of its items."""
    if isinstance(value, list) and len(value) > MAX_WITNESS:
        return f"{len(value):,} values"
    text = json.dumps(value, ensure_ascii=False, default=list)
    return text if len(text) <= _MAX_VALUE_LENGTH else f"{text[: _MAX_VALUE_LENGTH - 1]}…"
