"""The ``lock`` model: one holder at a time, and a higher fencing token for each new holder.

Clients either ``acquire`` and ``release`` the lock, or ``claim`` that they hold it now, as a leader does in its status page.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Final

from meshkit_chaos.slo.consistency.operations import NEVER, Anomaly, KeyResult, Operation, in_order

_MAX_UNSEEN_HANDOVERS: Final = 2
"""A lock can pass to another member and back between two claims, but not again and again."""


@dataclass(slots=True)
class _Hold:
    """The period in which a client certainly held the lock: from the end of ``first`` to the start of ``last``.

    They are an acquire and its release, or the first and the last of a series of claims.
    """

    first: Operation
    last: Operation | None = None

    @property
    def until(self) -> int:
        return NEVER if self.last is None else self.last.start


def check_lock(operations: Sequence[Operation]) -> KeyResult:
    """Find overlapping holders of one lock, and fencing tokens that did not increase."""
    holds = sorted((*_find_acquired(operations), *_find_claimed(operations)), key=lambda hold: hold.first.end)
    mixed = len({hold.first.value is None for hold in holds}) > 1
    doubt = "only some holders of the lock have a fencing token, so the tokens cannot be compared" if mixed else ""
    anomalies = (*_find_overlaps(holds), *_find_stale_tokens([hold.first for hold in holds]))
    return KeyResult(anomalies or tuple(_find_outdated_claims(holds)), doubt or _doubt_alternating_claims(operations))


def _doubt_alternating_claims(operations: Sequence[Operation]) -> str:
    """Return a doubt if members claim the lock at the same time, each time with a new token, which hides two holders."""
    latest: dict[int | str, Operation] = {}
    granted: list[tuple[Operation, bool]] = []  # each claim, and whether it has a new token without a refusal before it
    for one in (operation for operation in operations if operation.f == "claim"):
        before, latest[one.process] = latest.get(one.process), one
        if one.outcome == "ok" and one.value is not None:
            granted.append((one, before is not None and before.outcome == "ok" and before.value != one.value))
    granted.sort(key=lambda pair: pair[0].value)
    unseen = sum(renewed and lower.process != one.process for (lower, _), (one, renewed) in pairwise(granted))
    if unseen <= _MAX_UNSEEN_HANDOVERS:
        return ""
    return (
        f"the lock may have had two holders: {unseen} times, a member's token changed around another member's, although its "
        "claims kept succeeding; if the token changes while a member holds the lock, remove the claim's `value`"
    )


def _find_acquired(operations: Sequence[Operation]) -> list[_Hold]:
    """Pair each successful ``acquire`` with the client's next ``release``. A holder that acquires again renews its hold.

    A client that crashed continues under a new process id, so a release by a process that has not tried to acquire the lock
    ends the oldest open hold of a process that never acts again.
    """
    holds: list[_Hold] = []
    held: dict[int | str, _Hold] = {}
    tried = set()
    last_start = {operation.process: operation.start for operation in operations}
    for one in operations:
        if one.f == "acquire":
            tried.add(one.process)
            if one.outcome == "ok" and one.process not in held:
                holds.append(held.setdefault(one.process, _Hold(one)))
        elif one.f == "release" and one.outcome != "fail":
            crashed = (process for process in held if last_start[process] < one.start)
            holder = one.process if one.process in tried else next(crashed, one.process)
            if holder in held:
                held.pop(holder).last = one
    return holds


def _find_claimed(operations: Sequence[Operation]) -> list[_Hold]:
    """Join a client's successful claims into holds. A token stands for one hold, so equal tokens join across any gap.

    Without a token, a failed claim ends the hold.
    """
    holds: list[_Hold] = []
    latest: dict[int | str, _Hold] = {}
    for one in (operation for operation in operations if operation.f == "claim"):
        hold = latest.get(one.process)
        if one.outcome != "ok":
            if hold is not None and hold.first.value is None:
                del latest[one.process]
        elif hold is not None and hold.first.value == one.value:
            hold.last = one
        else:
            latest[one.process] = _Hold(one, one)
            holds.append(latest[one.process])
    return holds


def _find_overlaps(holds: Sequence[_Hold]) -> Iterator[Anomaly]:
    """Find the holds that can be placed neither before nor after an earlier one. ``holds`` is sorted by their beginning."""
    beginnings = [hold.first.end for hold in holds]
    longest = list(accumulate(holds, _ending_later))
    pairs = []
    for index, hold in enumerate(holds):
        earlier = bisect_left(beginnings, hold.until, hi=index)
        if earlier and longest[earlier - 1].until > hold.first.end:
            pairs.append((longest[earlier - 1], hold))
    if pairs:
        witness = in_order(one for hold in pairs[0] for one in (hold.first, hold.last) if one is not None)
        holder, intruder = (_name_holder(hold.first) for hold in pairs[0])
        example = f"{intruder} got the lock while {holder} held it"
        yield Anomaly(kind="two-holders", affected=tuple(later.first for _, later in pairs), witness=witness, example=example)


def _name_holder(grant: Operation) -> str:
    """Return the member that made a claim, or the client that acquired the lock."""
    return grant.source if grant.f == "claim" else f"process {grant.process}"


def _build_token_anomaly(pairs: Sequence[tuple[Operation, Operation]]) -> Anomaly:
    """Return the anomaly for pairs of grants, of which the second should have had the higher token."""
    earlier, wrong = pairs[0]
    example = f"{_name_holder(wrong)} had the token {wrong.value} after {_name_holder(earlier)} had {earlier.value}"
    affected = tuple(later for _, later in pairs)
    return Anomaly(kind="token-not-increased", affected=affected, witness=in_order(pairs[0]), example=example)


def _ending_later(one: _Hold, other: _Hold) -> _Hold:
    return other if other.until > one.until else one


def _find_stale_tokens(beginnings: Sequence[Operation]) -> Iterator[Anomaly]:
    """Find the tokens that are not higher than that of every earlier holder. ``beginnings`` has each hold's first operation.

    A claim that was answered late may show an older token than a concurrent one, but never the same.
    """
    highest: Operation | None = None
    first_with: dict[float, Operation] = {}
    pairs = []
    for one in (beginning for beginning in beginnings if beginning.value is not None):
        if first_with.setdefault(one.value, one) is not one:
            pairs.append((first_with[one.value], one))
        elif highest is None or one.value > highest.value:
            highest = one
        elif one.f == "acquire" or highest.end < one.start:
            pairs.append((highest, one))
    if pairs:
        yield _build_token_anomaly(pairs)


def _find_outdated_claims(holds: Sequence[_Hold]) -> Iterator[Anomaly]:
    """Find the claims that began after a higher token had been returned. ``holds`` is sorted by their beginning.

    The other checks miss these if the beginnings of the holds overlap.
    """
    grants = [hold.first for hold in holds if hold.first.value is not None]
    ends, highest = (
        [grant.end for grant in grants],
        list(accumulate(grants, lambda *pair: max(pair, key=lambda one: one.value))),
    )
    pairs = []
    for claim in (hold.last for hold in holds if hold.last and hold.last.f == "claim" and hold.last.value is not None):
        if (earlier := bisect_left(ends, claim.start)) and highest[earlier - 1].value > claim.value:
            pairs.append((highest[earlier - 1], claim))
    if pairs:
        yield _build_token_anomaly(pairs)
