"""Finds the lost writes of a set or a log whose members never agreed on their final values."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from meshkit_chaos.consistency.operations import Anomaly, Operation, first_and_last, hashable, in_order


def find_missing_writes(operations: Sequence[Operation], diverged: Collection[str]) -> tuple[Anomaly, ...]:
    """Return the acknowledged values that any of the ``diverged`` members lacks, as one anomaly.

    The final read ends with the key that the members disagree about. A log's empty answers are not in the history.
    """
    reads = [operation for operation in operations if operation.f == "read" and operation.outcome == "ok"]
    if not (reads and diverged):
        return ()
    key = reads[-1].key
    answers = {read.member: read for read in reads if read.key == key and read.member in diverged}
    held = [set(map(hashable, answers[member].value or ())) if member in answers else set() for member in diverged]
    written = (
        operation
        for operation in operations
        if operation.f in ("add", "enqueue") and operation.outcome == "ok" and operation.key == key
    )
    missing = [one for one in written if not all(hashable(one.value) in values for values in held)]
    witness = in_order((*first_and_last(missing), *list(answers.values())[:2]))
    return (Anomaly(kind="lost", affected=tuple(missing), witness=witness),) if missing else ()
