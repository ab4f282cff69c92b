"""The ``lock`` model: one holder at a time, and a higher fencing token for each new holder."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from meshkit_chaos.consistency.operations import NEVER, Anomaly, KeyResult, Operation, in_order


@dataclass(slots=True)
class _Hold:
    """The period in which a client certainly held the lock: from the end of ``acquire`` to the start of ``release``."""

    acquire: Operation
    release: Operation | None = None

    @property
    def until(self) -> int:
        return NEVER if self.release is None else self.release.start


def check_lock(operations: Sequence[Operation]) -> KeyResult:
    """Find overlapping holders of one lock, and fencing tokens that did not increase."""
    holds = sorted(_find_holds(operations), key=lambda hold: hold.acquire.end)
    return KeyResult((*_find_overlaps(holds), *_find_stale_tokens([hold.acquire for hold in holds])))


def _find_holds(operations: Sequence[Operation]) -> list[_Hold]:
    """Pair each successful ``acquire`` with the client's next ``release``. A holder that acquires again renews its hold.

    A client that crashed continues under a new process id, so a release by a process that has not tried to acquire the lock
    ends the oldest open hold.
    """
    holds: list[_Hold] = []
    held: dict[int | str, _Hold] = {}
    tried = set()
    for one in operations:
        if one.f == "acquire":
            tried.add(one.process)
            if one.outcome == "ok" and one.process not in held:
                holds.append(held.setdefault(one.process, _Hold(one)))
        elif one.outcome != "fail":
            holder = one.process if one.process in tried else next(iter(held), one.process)
            if holder in held:
                held.pop(holder).release = one
    return holds


def _find_overlaps(holds: Sequence[_Hold]) -> Iterator[Anomaly]:
    """Find the holds that began during another one. ``holds`` is sorted by their beginning."""
    longest: _Hold | None = None
    pairs = []
    for hold in holds:
        if longest is not None and hold.acquire.end < longest.until:
            pairs.append((longest, hold))
        if longest is None or hold.until > longest.until:
            longest = hold
    if pairs:
        witness = in_order(one for hold in pairs[0] for one in (hold.acquire, hold.release) if one is not None)
        yield Anomaly(kind="two-holders", affected=tuple(later.acquire for _, later in pairs), witness=witness)


def _find_stale_tokens(acquisitions: Sequence[Operation]) -> Iterator[Anomaly]:
    """Find the tokens that are not higher than that of every earlier holder. ``acquisitions`` is in the order of the holds."""
    highest: Operation | None = None
    pairs = []
    for one in (one for one in acquisitions if one.value is not None):
        if highest is not None and one.value <= highest.value:
            pairs.append((highest, one))
        else:
            highest = one
    if pairs:
        yield Anomaly(kind="token-not-increased", affected=tuple(later for _, later in pairs), witness=in_order(pairs[0]))
