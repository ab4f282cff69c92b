"""The ``register`` model: reads, writes and compare-and-sets must be linearizable."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import structs

from meshkit_chaos.slo.consistency.linearizability import SearchBudget, is_linearizable
from meshkit_chaos.slo.consistency.operations import MAX_WITNESS, NEVER, Anomaly, KeyResult, Operation, hashable, in_order

_WITNESS_BUDGET: Final = 300_000
"""The number of operations and states that the search for a smaller proof may visit."""


def check_register(operations: Sequence[Operation], *, budget: int, witness: bool, minimise: bool = True) -> KeyResult:
    """Check the history of one register, visiting at most ``budget`` states.

    With ``witness``, also find the first operation that makes it impossible, and with ``minimise`` a small proof of that.
    """
    linearizable = is_linearizable(operations, SearchBudget(budget))
    if linearizable is None and (impossible := _find_read_of_unwritten_value(operations)):
        return KeyResult((Anomaly(kind="not-linearizable", affected=(impossible,), witness=(impossible,) if witness else ()),))
    if linearizable is None:
        return KeyResult(doubt=f"the search was stopped after {budget:,} states")
    if linearizable:
        return KeyResult()
    proof = _find_witness(operations, budget, minimise=minimise) if witness else ()
    last = max((one for one in proof or operations if one.outcome == "ok"), key=lambda one: one.end)
    return KeyResult((Anomaly(kind="not-linearizable", affected=(last,), witness=proof),))


def _find_read_of_unwritten_value(operations: Sequence[Operation]) -> Operation | None:
    """Return the first read of a value that no operation can have written. It is an anomaly in any order."""
    writes = (operation for operation in operations if operation.f != "read" and operation.outcome != "fail")
    written = {None, *(hashable(write.value[1] if write.f == "cas" else write.value) for write in writes)}
    return next(
        (
            operation
            for operation in operations
            if (operation.f, operation.outcome) == ("read", "ok") and hashable(operation.value) not in written
        ),
        None,
    )


def _find_witness(operations: Sequence[Operation], budget: int, *, minimise: bool) -> tuple[Operation, ...]:
    """Return a few acknowledged operations that cannot be ordered, even if the outcomes of all others are unknown.

    The last one to end is the first that makes the history impossible. Only the latest are kept if there are too many.
    """
    acknowledged = sorted((operation for operation in operations if operation.outcome == "ok"), key=lambda one: one.end)

    def is_violation(kept: Sequence[Operation], left: SearchBudget) -> bool:
        certain, end = {one.start for one in kept}, max(one.end for one in kept)
        begun = [
            operation
            for operation in operations
            if operation.start < end and (operation.f != "read" or operation.start in certain)
        ]
        left.left -= len(begun)
        weakened = [one if one.start in certain or one.outcome != "ok" else _as_unknown(one) for one in begun]
        return is_linearizable(weakened, left) is False

    searching = SearchBudget(budget + 32 * len(operations))
    counts = range(1, len(acknowledged))
    *earlier, last = acknowledged[: 1 + bisect_left(counts, True, key=lambda n: is_violation(acknowledged[:n], searching))]
    if not minimise:
        return (last,)
    left = SearchBudget(_WITNESS_BUDGET + 32 * len(operations))
    needed = _minimise(earlier, lambda kept: left.left > 0 and is_violation([*kept, last], left))
    return in_order((*needed[1 - MAX_WITNESS :], last))


def _as_unknown(operation: Operation) -> Operation:
    return structs.replace(operation, outcome="unknown", end=NEVER)


def _minimise(operations: list[Operation], suffices: Callable[[list[Operation]], bool]) -> list[Operation]:
    """Remove ever smaller ranges of operations, oldest first, as long as the rest suffices."""
    size = len(operations)
    while size:
        at = 0
        while at < len(operations):
            rest = operations[:at] + operations[at + size :]
            if suffices(rest):
                operations = rest
            else:
                at += size
        size = 0 if size == 1 else (size + 1) // 2
    return operations
