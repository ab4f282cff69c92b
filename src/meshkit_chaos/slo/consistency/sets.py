"""The ``set`` model, and the lost writes of a set or log whose members never agreed on its contents."""

from collections import Counter
from collections.abc import Collection, Hashable, Sequence

from msgspec import structs

from meshkit_chaos.slo.consistency.operations import (
    MAX_WITNESS,
    NEVER,
    Anomaly,
    KeyResult,
    Operation,
    first_and_last,
    format_value,
    hashable,
    in_order,
)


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


def check_set(operations: Sequence[Operation]) -> KeyResult:
    """Find the lost, the unexpected and the duplicated values of one set.

    Only the last read shows a loss, because an earlier one may merely be stale. Reads that overlap with it are just as final,
    so a value is lost if all of them lack it, and in doubt if only some do. An add with an unknown outcome must last once a
    read has returned its value.
    """
    reads = [operation for operation in operations if operation.f == "read" and operation.outcome == "ok"]
    adds = [operation for operation in operations if operation.f == "add"]
    acknowledged = [add for add in adds if add.outcome == "ok"]
    if not reads:
        return KeyResult(doubt="there is no final read" if acknowledged else "")
    first_reads = _find_first_reads([add for add in adds if add.outcome == "unknown"], reads, acknowledged)
    lost: dict[int, Operation] = {}
    lacking: list[Operation] = []
    doubt, returned = "", set[Hashable]()
    for read in (one for one in reads if one.end > reads[-1].start):
        present = set(map(hashable, read.value or ()))
        returned |= present
        missing = [one for one in acknowledged if hashable(one.value) not in present]
        certain = {one.start: one for one in missing if one.end < read.start}
        vanished = {
            add.start: add for add, seen in first_reads.values() if seen.end < read.start and hashable(add.value) not in present
        }
        if certain or vanished:
            lost |= certain | vanished
            lacking.append(read)
        if read is reads[-1] and len(certain) < len(missing):
            doubt = "there is no final read: the last read began before the last write was acknowledged"
    if disputed := [start for start, one in lost.items() if hashable(one.value) in returned]:
        doubt = doubt or "the last reads overlap, and only some of them returned every acknowledged value"
        for start in disputed:
            del lost[start]
    anomalies = (*_find_unexpected(adds, reads), *_find_duplicated(adds, reads))
    if lost:
        affected = in_order(lost.values())
        proof = next((first_reads[hashable(add.value)] for add in affected if add.outcome != "ok"), None)
        shown = (proof[0], read_of(proof[1], proof[0].value)) if proof else ()
        example = f"{proof[1].source} had returned {format_value(proof[0].value)}, whose add had no outcome" if proof else ""
        witness = in_order((*first_and_last(list(affected)), *shown, *lacking[:2]))
        anomalies = (Anomaly(kind="lost", affected=affected, witness=witness, example=example), *anomalies)
    return KeyResult(anomalies, doubt)


def _find_first_reads(
    unsure: Sequence[Operation], reads: Sequence[Operation], acknowledged: Sequence[Operation]
) -> dict[Hashable, tuple[Operation, Operation]]:
    """Map each value that only an ``unsure`` add explains to that add, and to the first read that returned the value."""
    certain = {hashable(add.value) for add in acknowledged}
    waiting = {value: add for add in reversed(unsure) if (value := hashable(add.value)) not in certain}
    found: dict[Hashable, tuple[Operation, Operation]] = {}
    for read in sorted(reads, key=lambda read: read.end):
        for value in waiting.keys() & set(map(hashable, read.value or ())) if waiting else ():
            if waiting[value].start < read.end:
                found[value] = waiting.pop(value), read
    return found


def _find_duplicated(adds: Sequence[Operation], reads: Sequence[Operation]) -> tuple[Anomaly, ...]:
    """Find the values that one read returned more often than clients had tried to add them."""
    attempts = Counter(hashable(add.value) for add in adds if add.outcome != "fail")
    found: dict[Hashable, tuple[Operation, object, int]] = {}
    for read in reads:
        counts = Counter(map(hashable, read.value or ()))
        for value in read.value if len(counts) < counts.total() else ():
            if counts[key := hashable(value)] > max(1, attempts[key]):
                found.setdefault(key, (read_of(read, value), value, counts[key]))
    if not found:
        return ()
    read, value, count = next(iter(found.values()))
    affected = tuple(read for read, _, _ in found.values())
    witness = in_order((*[add for add in adds if hashable(add.value) == hashable(value)][:3], read))
    example = f"{read.source} returned {format_value(value)} {count:,} times"
    return (Anomaly(kind="duplicated", affected=affected, witness=witness, example=example),)


def _find_unexpected(adds: Sequence[Operation], reads: Sequence[Operation]) -> tuple[Anomaly, ...]:
    """Find the values that a read returned although nobody had tried to add them, or every attempt had failed."""
    first_attempt = {hashable(add.value): add.start for add in reversed(adds) if add.outcome != "fail"}
    found: dict[Hashable, Operation] = {}
    for read in reads:
        for value in read.value or ():
            if first_attempt.get(hashable(value), NEVER) > read.end:
                found.setdefault(hashable(value), read_of(read, value))
    if not found:
        return ()
    value, read = next(iter(found.items()))
    shown = next(item for item in read.value if hashable(item) == value)
    attempts = [add for add in adds if hashable(add.value) == value][:3]
    example = f"{read.source} returned {format_value(shown)}"
    return (Anomaly(kind="unexpected", affected=tuple(found.values()), witness=in_order((*attempts, read)), example=example),)


def read_of(read: Operation, value: object) -> Operation:
    """Return an operation for a proof. If it returned more values than can be shown, only the one that matters is kept."""
    return structs.replace(read, value=[value, "…"]) if read.f in ("read", "drain") and len(read.value) > MAX_WITNESS else read
