"""The ``queue`` model: every acknowledged message must be delivered exactly once, in the order in which it was sent."""

from collections.abc import Hashable, Iterator, Sequence
from itertools import chain, pairwise
from typing import NamedTuple

from msgspec import structs

from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.slo.consistency.operations import (
    Anomaly,
    AnomalyKind,
    KeyResult,
    Operation,
    first_and_last,
    format_value,
    hashable,
    in_order,
)
from meshkit_chaos.slo.consistency.sets import read_of


class _Delivery(NamedTuple):
    """A message that an operation received. ``position`` is its place among the messages of one ``drain``."""

    operation: Operation
    position: int
    value: object

    @property
    def shown(self) -> Operation:
        return read_of(self.operation, self.value)


_Sent = dict[Hashable, list[Operation]]
_Received = dict[Hashable, list[_Delivery]]


def check_queue(operations: Sequence[Operation]) -> KeyResult:
    """Find the lost, unexpected, duplicated and reordered messages of one queue.

    A ``read`` shows messages without removing them. It is no delivery, so it is checked by itself, and shows no loss.
    """
    sent: _Sent = {}
    for one in operations:
        if one.f == "enqueue" and one.outcome != "fail":
            sent.setdefault(hashable(one.value), []).append(one)
    others = [operation for operation in operations if operation.f != "read"]
    delivered = _group_received(others)
    loss = _find_lost(others, sent, delivered)
    anomalies = {one.kind: one for one in loss.anomalies}
    for received in chain([delivered], (_group_received([operation]) for operation in operations if operation.f == "read")):
        for anomaly in (*_find_surplus(sent, received), *_find_reordered(sent, received)):
            anomalies.setdefault(anomaly.kind, anomaly)  # several reads show the same messages, which count once
    for anomaly in _find_other_orders(operations, sent, delivered):
        anomalies.setdefault(anomaly.kind, anomaly)
    ambiguous = any(not _has_known_places(sent[value], found) for value, found in delivered.items() if value in sent)
    doubt = "the order cannot be checked, because operations with the same value overlap" if ambiguous else ""
    return KeyResult(tuple(anomalies.values()), loss.doubt or doubt)


def _has_known_places(sends: Sequence[Operation], deliveries: Sequence[_Delivery]) -> bool:
    """Return whether each delivery of a value certainly belongs to the send with the same number."""
    if len(sends) == 1:
        return True
    operations = (delivery.operation for delivery in deliveries)
    in_turn = all(one is other or one.end < other.start for one, other in chain(pairwise(sends), pairwise(operations)))
    return in_turn and len(sends) == len(deliveries)


def _find_other_orders(operations: Sequence[Operation], sent: _Sent, delivered: _Received) -> Iterator[Anomaly]:
    """Find the reads that show two messages in another order than their delivery, the longest read or the previous read.

    A queue has one order for all readers.
    """
    reads = [operation for operation in operations if (operation.f, operation.outcome) == ("read", "ok") and operation.value]
    longest = _group_received([max(reads, key=lambda one: len(one.value))]) if reads else {}
    previous: _Received = {}
    for read in reads:
        shown = _group_received([read])
        for other in (delivered, longest, previous):
            common = (other[value][0] for value in shown if value in other and len(sent.get(value, ())) == 1)
            if swapped := [(one, later) for one, later in pairwise(common) if _precedes(later, one)]:
                one, later = swapped[0]
                same = one.operation is later.operation
                proof = (structs.replace(one.operation, value=[later.value, one.value]),) if same else (later.shown, one.shown)
                witness = in_order((structs.replace(read, value=[one.value, later.value]), *proof))
                example = _describe_order(read, one.value, later.value)
                yield Anomaly(kind="reordered", affected=(read,) * len(swapped), witness=witness, example=example)
        previous = shown


def _precedes(one: _Delivery, other: _Delivery) -> bool:
    """Return whether a message was certainly received before another."""
    return one.position < other.position if one.operation is other.operation else one.operation.end < other.operation.start


def _group_received(operations: Sequence[Operation]) -> _Received:
    """Group the messages that the operations returned by their value."""
    received: _Received = {}
    for one in operations:
        if one.f != "enqueue" and one.outcome == "ok" and one.value is not None:
            for position, value in enumerate((one.value,) if one.f == "dequeue" else one.value):
                received.setdefault(hashable(value), []).append(_Delivery(one, position, value))
    return received


def _find_lost(operations: Sequence[Operation], sent: _Sent, received: _Received) -> KeyResult:
    """Find the acknowledged messages that were never delivered, although the queue was later found empty.

    Each ``dequeue`` with an unknown outcome may have taken one message, so that many are not counted. Which ones is unknown.
    """
    missing = [
        one for value, sends in sent.items() for one in [s for s in sends if s.outcome == "ok"][len(received.get(value, ())) :]
    ]
    if not missing:
        return KeyResult()
    empty = [
        operation
        for operation in operations
        if operation.outcome == "ok" and (operation.f == "drain" or (operation.f, operation.value) == ("dequeue", None))
    ]
    gone = list(in_order(one for one in missing if empty and one.end < empty[-1].start))
    takers = [
        operation
        for operation in operations
        if operation.outcome == "unknown" and operation.f != "enqueue" and gone and operation.start < empty[-1].end
    ]
    lost = [] if any(taker.f == "drain" for taker in takers) else gone[len(takers) :]
    doubt = ""
    if len(gone) < len(missing):
        doubt = "there is no final read: the queue was not drained after the last write"
    elif len(lost) < len(gone):
        taken = format_count(len(gone) - len(lost), "more missing message" if lost else "missing message")
        doubt = f"{format_count(len(takers), 'read')} with an unknown outcome may have taken {taken}"
    if not lost:
        return KeyResult(doubt=doubt)
    witness = in_order((*first_and_last(gone), *takers[:1], empty[-1]))
    return KeyResult(
        (Anomaly(kind="lost", affected=tuple(lost), witness=witness, suspects=tuple(gone if takers else ())),), doubt
    )


def _describe_order(operation: Operation, early: object, late: object) -> str:
    return f"{operation.source} returned {format_value(early)} before {format_value(late)}"


def _find_surplus(sent: _Sent, received: _Received) -> Iterator[Anomaly]:
    """Find the messages that were delivered before anybody sent them, or more often than they were sent."""
    proofs: dict[AnomalyKind, list[list[Operation]]] = {"unexpected": [], "duplicated": []}
    examples: dict[AnomalyKind, str] = {}
    for value, deliveries in received.items():
        sends = sent.get(value, [])
        for number, delivery in enumerate(sorted(deliveries, key=lambda one: one.operation.end)):
            if number >= len(sends) or sends[number].start > delivery.operation.end:
                proof = [*sends[:3], *(one.shown for one in deliveries[:3]), delivery.shown]
                kind: AnomalyKind = "duplicated" if number else "unexpected"
                proofs[kind].append(proof)
                again = " again" if number else ""
                examples.setdefault(kind, f"{delivery.operation.source} returned {format_value(delivery.value)}{again}")
                break
    for kind, found in proofs.items():
        if found:
            affected = tuple(proof[-1] for proof in found)
            yield Anomaly(kind=kind, affected=affected, witness=in_order(found[0]), example=examples[kind])


def _find_reordered(sent: _Sent, received: _Received) -> Iterator[Anomaly]:
    """Find the messages that were delivered before one that had been acknowledged before they were sent.

    The first delivery of a message counts. A value that was sent several times counts only if its places are known.
    """
    placed = (
        message
        for value, found in received.items()
        if value in sent and _has_known_places(sent[value], found)
        for message in zip(sent[value], found, strict=False)
    )
    messages = sorted(placed, key=lambda message: message[0].start)
    once = (value for value in received if len(sent.get(value, ())) == 1)
    earliest_end = {value: min(one.operation.end for one in received[value]) for value in once}
    by_acknowledgement = iter(sorted(messages, key=lambda message: message[0].end))
    upcoming = next(by_acknowledgement, None)
    latest: tuple[Operation, _Delivery] | None = None
    latest_in: dict[int, tuple[Operation, _Delivery]] = {}  # by the start of the drain
    affected: list[Operation] = []
    witness: tuple[Operation, ...] = ()
    example = ""
    for send, delivery in messages:
        while upcoming is not None and upcoming[0].end < send.start:
            start = upcoming[1].operation.start
            if latest is None or start > latest[1].operation.start:
                latest = upcoming
            if start not in latest_in or upcoming[1].position > latest_in[start][1].position:
                latest_in[start] = upcoming
            upcoming = next(by_acknowledgement, None)
        same = latest_in.get(delivery.operation.start)
        if latest is not None and latest[1].operation.start > earliest_end.get(hashable(send.value), delivery.operation.end):
            affected.append(send)
            witness = witness or in_order((latest[0], send, delivery.shown, latest[1].shown))
            example = example or _describe_order(delivery.operation, delivery.value, latest[1].value)
        elif same is not None and same[1].position > delivery.position:
            affected.append(send)
            witness = witness or (same[0], send, structs.replace(delivery.operation, value=[delivery.value, same[1].value]))
            example = example or _describe_order(delivery.operation, delivery.value, same[1].value)
    if affected:
        yield Anomaly(kind="reordered", affected=tuple(affected), witness=witness, example=example)
