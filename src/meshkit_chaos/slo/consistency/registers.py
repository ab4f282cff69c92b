"""The ``register`` model: reads, writes and compare-and-sets must be linearizable."""

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Sequence
from itertools import islice
from typing import Any, Final

from msgspec import structs

from meshkit_chaos.slo.consistency.linearizability import SearchBudget, SearchResult, is_linearizable, search_order
from meshkit_chaos.slo.consistency.operations import (
    MAX_WITNESS,
    NEVER,
    Anomaly,
    KeyResult,
    Operation,
    format_value,
    hashable,
    in_order,
)

_WITNESS_BUDGET: Final = 20_000
"""The number of operations and states that the search for a smaller proof may visit, besides a few for each operation."""
_NEARBY: Final = 64


def check_register(
    operations: Sequence[Operation], *, budget: int, witness: bool, minimise: bool = True, initial: Any = None
) -> KeyResult:
    """Check the history of one register that starts as ``initial``, visiting at most ``budget`` states.

    With ``witness``, also find the first operation that makes it impossible, and with ``minimise`` a small proof of that.
    """
    found = search_order(operations, SearchBudget(budget), initial)
    if found.is_linearizable:
        return KeyResult()
    history, searching = _History(operations, initial), SearchBudget(budget + 32 * len(operations))
    proof: tuple[Operation, ...] = ()
    if found.is_linearizable is None:
        reads = (operation for operation in operations if (operation.f, operation.outcome) == ("read", "ok"))
        if not (proof := tuple(islice(filter(history.observes_unwritten, reads), 1))):  # an anomaly in any order
            return KeyResult(doubt=f"the search was stopped after {budget:,} states")
    elif witness:
        proof = _find_witness(operations, history, found, searching, minimise=minimise)
    last = max((one for one in proof or operations if one.outcome == "ok"), key=lambda one: one.end)
    is_certain = proof and searching.left >= 0  # a search that was cut short may blame a later operation
    example = _explain(last, proof, history) if is_certain else ""
    return KeyResult((Anomaly(kind="not-linearizable", affected=(last,), witness=proof if witness else (), example=example),))


def _explain(wrong: Operation, proof: Sequence[Operation], history: _History) -> str:
    """Say what the first impossible operation observed, and which operation of the proof contradicts that."""
    seen = _observed_value(wrong)
    claim = f"{wrong.source} {'accepted a compare-and-set from' if wrong.f == 'cas' else 'returned'} {format_value(seen)}"
    if history.observes_unwritten(wrong):
        return f"{claim}, which no client had written successfully"
    earlier = (other for other in proof if other.end < wrong.start and hashable(_value_after(other)) != hashable(seen))
    if newer := max(earlier, key=lambda operation: operation.end, default=None):
        return f"{claim} after {format_value(_value_after(newer))} was {'read' if newer.f == 'read' else 'acknowledged'}"
    return f"{claim}, which fits no order of the concurrent operations"


def _observed_value(operation: Operation) -> Any:
    return operation.value[0] if operation.f == "cas" else operation.value


def _value_after(operation: Operation) -> Any:
    return operation.value[1] if operation.f == "cas" else operation.value


class _History:
    """A history in which the outcomes of all but some operations can be treated as unknown."""

    def __init__(self, operations: Sequence[Operation], initial: Any) -> None:
        self._initial = initial
        self._writers: dict[Hashable, list[Operation]] = {}
        for write in operations:
            if write.f != "read" and write.outcome != "fail":
                self._writers.setdefault(hashable(_value_after(write)), []).append(write)

    def observes_unwritten(self, operation: Operation) -> bool:
        """Return whether a read or a compare-and-set saw a value that nothing can have written by then."""
        value = hashable(_observed_value(operation))
        writers = (write for write in self._writers.get(value, ()) if write is not operation)
        return value != hashable(self._initial) and not any(write.start < operation.end for write in writers)

    def find_writers(self, kept: Sequence[Operation]) -> list[Operation]:
        """Return the other operations that can have written what these observe, also through compare-and-sets."""
        certain, end = {operation.start for operation in kept}, max(operation.end for operation in kept)
        found, seen, wanted = list[Operation](), set[Hashable](), _observed_values(kept)
        while wanted:
            seen |= wanted
            writers = (write for value in wanted for write in self._writers.get(value, ()))
            added = [write for write in writers if write.start < end and write.start not in certain]
            found += added
            wanted = _observed_values(added) - seen
        return sorted(found, key=lambda write: write.start)

    def is_violation(self, kept: Sequence[Operation], budget: SearchBudget) -> bool:
        """Return whether these acknowledged operations cannot be ordered, even if the outcomes of all others are unknown."""
        weakened = [*kept, *map(_as_unknown, self.find_writers(kept))]
        budget.left -= len(weakened)
        return is_linearizable(weakened, budget, self._initial) is False


def _observed_values(operations: Iterable[Operation]) -> set[Hashable]:
    observers = (operation for operation in operations if operation.f != "write")
    return {hashable(_observed_value(observer)) for observer in observers}


def _find_witness(
    operations: Sequence[Operation], history: _History, found: SearchResult, searching: SearchBudget, *, minimise: bool
) -> tuple[Operation, ...]:
    """Return a few acknowledged operations that cannot be ordered, even if the outcomes of all others are unknown.

    The last one to end is the first that makes the history impossible. Only the latest are kept if there are too many.
    """
    acknowledged = sorted((operation for operation in operations if operation.outcome == "ok"), key=lambda one: one.end)
    count = _find_first_impossible(
        found, len(acknowledged), lambda count: history.is_violation(acknowledged[:count], searching)
    )
    last = acknowledged[count - 1]
    if not minimise:
        return (last,)
    # The proof is usually among the latest operations and the writes that they observe.
    size, left = 1, SearchBudget(_WITNESS_BUDGET + 8 * len(operations))
    while True:
        recent = acknowledged[max(0, count - size) : count]
        writers = (write for write in history.find_writers(recent) if write.outcome == "ok" and write.end < last.end)
        kept = sorted((*writers, *recent), key=lambda operation: operation.end)
        if size >= count or history.is_violation(kept, left):
            break
        size = 4 * size if left.left > 0 else count
    left = SearchBudget(_WITNESS_BUDGET + len(operations))
    needed = _minimise(kept[:-1], lambda rest: history.is_violation([*rest, last], left), left)
    return in_order((*needed[1 - MAX_WITNESS :], last))


def _find_first_impossible(found: SearchResult, total: int, is_impossible: Callable[[int], bool]) -> int:
    """Return the length of the shortest impossible prefix. Each test repeats the search, so try where it got stuck first."""
    low, high = found.ordered + 1, total
    for guess in (low, found.awaited, found.awaited - 1, low + _NEARBY):
        if low <= guess < high:
            low, high = (low, guess) if is_impossible(guess) else (guess + 1, high)
    return low + bisect_left(range(low, high), True, key=is_impossible)


def _as_unknown(operation: Operation) -> Operation:
    return structs.replace(operation, outcome="unknown", end=NEVER)


def _minimise(
    operations: list[Operation], suffices: Callable[[list[Operation]], bool], budget: SearchBudget
) -> list[Operation]:
    """Remove ever smaller ranges of operations, oldest first, as long as the rest suffices."""
    size = len(operations)
    while size:
        at = 0
        while at < len(operations) and budget.left > 0:
            rest = operations[:at] + operations[at + size :]
            if suffices(rest):
                operations = rest
            else:
                at += size
        size = 0 if size == 1 else (size + 1) // 2
    return operations
