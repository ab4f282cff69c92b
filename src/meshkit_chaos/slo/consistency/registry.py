"""The consistency models, and the check of a whole history against one of them."""

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final, Literal, assert_never

from msgspec import Struct, structs

from meshkit_chaos.slo.consistency.linearizability import DEFAULT_BUDGET
from meshkit_chaos.slo.consistency.locks import check_lock
from meshkit_chaos.slo.consistency.operations import Anomaly, AnomalyKind, KeyResult, Operation
from meshkit_chaos.slo.consistency.queues import check_queue
from meshkit_chaos.slo.consistency.registers import check_register
from meshkit_chaos.slo.consistency.sets import check_set
from meshkit_chaos.slo.workload import ModelName

ValueShape = Literal["any", "list", "pair", "token"]
_MANY_WRITES: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Model:
    """The operations of one consistency model.

    ``writes`` maps those that take an argument, and ``reads`` those that return a result, to the shape of that value.
    ``evidence`` are the operations of which one must have succeeded for a pass, which ``noun`` names. ``summary`` says what a
    pass shows. ``workloads`` are the combinations of operations that a workload may send.
    """

    writes: Mapping[str, ValueShape]
    reads: Mapping[str, ValueShape]
    evidence: tuple[str, ...]
    noun: str
    summary: str
    workloads: tuple[tuple[str, ...], ...]


MODELS: Final[Mapping[ModelName, Model]] = {
    "set": Model(
        writes={"add": "any"},
        reads={"read": "list"},
        evidence=("add",),
        noun="write",
        summary="none was lost",
        workloads=(("add", "read"),),
    ),
    "register": Model(
        writes={"write": "any", "cas": "pair"},
        reads={"read": "any"},
        evidence=("write", "cas"),
        noun="write",
        summary="the history is linearizable",
        workloads=(("read", "write"), ("read", "write", "cas")),
    ),
    "queue": Model(
        writes={"enqueue": "any"},
        reads={"dequeue": "any", "drain": "list", "read": "list"},
        evidence=("enqueue",),
        noun="message",
        summary="each was delivered once, in order",
        workloads=(("enqueue", "dequeue"), ("enqueue", "drain"), ("enqueue", "dequeue", "drain"), ("enqueue", "read")),
    ),
    "lock": Model(
        writes={"release": "any"},
        reads={"acquire": "token", "claim": "token"},
        evidence=("acquire", "claim"),
        noun="lock request",
        summary="the lock never had two holders",
        workloads=(("acquire", "release"), ("claim",)),
    ),
}


class HistoryResult(Struct, frozen=True, kw_only=True):
    """The result of checking a history. ``acknowledged`` counts the model's successful writes.

    ``doubt`` says why a history without anomalies does not pass. ``values_read``: whether any ``read`` returned a value.
    ``processes``: the number of process ids. ``emptied``: one key lost all of its many acknowledged writes.
    ``oldest_lost`` and ``newest_lost``: one key lost its first acknowledged write, or one of its last few.
    ``recurring_loss``: the last lost write of a key whose losses are so far apart that more may follow.
    ``last_write_ns``: when the last acknowledged write to a set or a queue was sent.
    """

    model: ModelName
    operations: int
    acknowledged: int
    anomalies: tuple[Anomaly, ...]
    doubt: str
    values_read: bool
    processes: int
    emptied: bool
    oldest_lost: bool
    newest_lost: bool
    recurring_loss: Operation | None
    last_write_ns: int

    @property
    def verdict(self) -> Literal["pass", "fail", "inconclusive"]:
        """``fail`` if an anomaly was found, even if other parts of the history could not be checked."""
        return "fail" if self.anomalies else "inconclusive" if self.doubt else "pass"

    def describe(self, when: Callable[[Sequence[Operation]], str] = lambda _: "") -> str:
        """Return the result as one sentence. ``when`` returns a clause on when some operations happened.

        For registers that is the first anomaly, because the search does not find later ones.
        """
        model = MODELS[self.model]
        total = f"{self.acknowledged:,} acknowledged {model.noun}{'s' * (self.acknowledged != 1)}"
        if self.anomalies:
            return "; ".join(
                ("at least " if anomaly.suspects else "")
                + _describe_anomaly(anomaly, self.model, total)
                + when(anomaly.affected[:1] if anomaly.kind == "not-linearizable" else anomaly.suspects or anomaly.affected)
                + (anomaly.example and f": {'for example, ' * (len(anomaly.affected) > 1)}{anomaly.example}")
                for anomaly in self.anomalies
            )
        alone = self.model == "lock" and self.processes == 1
        summary = "they came from one client, so only fencing tokens, if any, were checked" if alone else model.summary
        return self.doubt or f"{total}; {summary}"


def check_history(
    operations: Sequence[Operation],
    model: ModelName,
    *,
    budget: int = DEFAULT_BUDGET,
    witness: bool = True,
    initial: Any = None,
) -> HistoryResult:
    """Check operations, in the order of their invocation, against a model. Each key is checked separately.

    ``budget`` limits the search for each register, and ``initial`` is its first value. Without ``witness``, no proof is
    searched for a register's anomaly.
    """
    by_key: dict[Hashable, list[Operation]] = {}
    for operation in operations:
        by_key.setdefault(operation.key, []).append(operation)
    results: list[KeyResult] = []
    minimise = True  # only the first proof is shown
    for of_key in by_key.values():
        results.append(_check_key(of_key, model, budget=budget, witness=witness, minimise=minimise, initial=initial))
        minimise = minimise and not results[-1].anomalies
    rules = MODELS[model]
    acknowledged = sum(one.outcome == "ok" and one.f in rules.evidence for one in operations)
    doubt = next((result.doubt for result in results if result.doubt), "")
    if not acknowledged:
        doubt = f"no {rules.noun} was acknowledged"
    elif model == "register" and not _was_read_after_writing(operations):
        doubt = "there is no final read: nothing was read after a write was acknowledged"
    anomalies = tuple(_merge_by_kind(anomaly for result in results for anomaly in result.anomalies))
    return HistoryResult(
        model=model,
        operations=len(operations),
        acknowledged=acknowledged,
        anomalies=anomalies,
        doubt=doubt,
        processes=len({one.process for one in operations}),
        emptied=any(map(_is_emptied, by_key.values(), results, strict=True)),
        oldest_lost=any(map(_lost_oldest, by_key.values(), results, strict=True)),
        newest_lost=any(map(_lost_newest, by_key.values(), results, strict=True)),
        recurring_loss=max(
            filter(None, map(_find_recurring_loss, by_key.values(), results, strict=True)), key=_start, default=None
        ),
        last_write_ns=next((one.start_ns or 0 for one in reversed(operations) if _is_acknowledged_insertion(one)), 0),
        values_read=any(one.f == "read" and one.value is not None for one in operations),
    )


def _is_emptied(operations: Sequence[Operation], result: KeyResult) -> bool:
    """Return whether one key lost all of its acknowledged writes, and they were too many to be a coincidence."""
    lost = next((len(anomaly.affected) for anomaly in result.anomalies if anomaly.kind == "lost"), 0)
    return lost >= _MANY_WRITES and lost >= sum(map(_is_acknowledged_insertion, operations))


def _lost_oldest(operations: Sequence[Operation], result: KeyResult) -> bool:
    """Return whether the first acknowledged write to a key was lost."""
    first = next((anomaly.affected[0] for anomaly in result.anomalies if anomaly.kind == "lost"), None)
    return first is not None and first.start <= next(filter(_is_acknowledged_insertion, operations), first).start


def _lost_newest(operations: Sequence[Operation], result: KeyResult) -> bool:
    """Return whether one of the last ten acknowledged writes to a key was lost, or of the last tenth if it has few."""
    last = next((anomaly.affected[-1] for anomaly in result.anomalies if anomaly.kind == "lost"), None)
    writes = list(filter(_is_acknowledged_insertion, operations)) if last is not None else []
    newest = writes[-min(_MANY_WRITES, 1 + len(writes) // _MANY_WRITES) :]
    return last is not None and (not newest or last.start >= newest[0].start)


def _find_recurring_loss(operations: Sequence[Operation], result: KeyResult) -> Operation | None:
    """Return a key's last lost write, unless the writes after it are ten times as many as those between any two losses.

    A system that keeps losing writes, singly or in bursts, also ends with a series of writes that it kept.
    """
    lost = next((anomaly.affected for anomaly in result.anomalies if anomaly.kind == "lost"), ())
    if len(lost) <= 1:
        return None
    starts = [operation.start for operation in operations if _is_acknowledged_insertion(operation)]
    positions = [bisect_left(starts, one.start) for one in lost]
    kept_between = max(later - earlier - 1 for earlier, later in pairwise(positions))
    return lost[-1] if len(starts) - 1 - positions[-1] < _MANY_WRITES * kept_between else None


def _start(operation: Operation) -> int:
    return operation.start


def _is_acknowledged_insertion(operation: Operation) -> bool:
    return operation.outcome == "ok" and operation.f in ("add", "enqueue")


def _check_key(
    operations: Sequence[Operation], model: ModelName, *, budget: int, witness: bool, minimise: bool, initial: Any
) -> KeyResult:
    match model:
        case "set":
            return check_set(operations)
        case "register":
            return check_register(operations, budget=budget, witness=witness, minimise=minimise, initial=initial)
        case "queue":
            return check_queue(operations)
        case "lock":
            return check_lock(operations)
        case _:
            assert_never(model)


def _was_read_after_writing(operations: Sequence[Operation]) -> bool:
    """Return whether a read or a compare-and-set observed a register after a write to it had begun."""
    written: dict[Hashable, Operation] = {}
    succeeded = [operation for operation in operations if operation.outcome == "ok"]
    for one in succeeded:
        if one.f != "read":
            written.setdefault(one.key, one)
    observers = (one for one in succeeded if one.f != "write" and one.key in written)
    return any(observer is not written[observer.key] and observer.end > written[observer.key].start for observer in observers)


def _merge_by_kind(anomalies: Iterable[Anomaly]) -> Iterator[Anomaly]:
    """Combine the anomalies of all keys into one of each kind, which keeps the first proof."""
    by_kind: dict[AnomalyKind, list[Anomaly]] = {}
    for anomaly in anomalies:
        by_kind.setdefault(anomaly.kind, []).append(anomaly)
    for alike in by_kind.values():
        affected = sorted((one for anomaly in alike for one in anomaly.affected), key=lambda one: one.start)
        suspects = tuple(one for anomaly in alike for one in anomaly.suspects or anomaly.affected)
        uncertain = len(suspects) > len(affected)
        yield structs.replace(alike[0], affected=tuple(affected), suspects=suspects if uncertain else ())


def _describe_anomaly(anomaly: Anomaly, model: ModelName, total: str) -> str:
    """Say how often an anomaly occurred. ``total`` names the acknowledged operations, with their number."""
    kind, count = anomaly.kind, len(anomaly.affected)
    were, s = ("was", "") if count == 1 else ("were", "s")
    match kind:
        case "lost" if any(write.outcome == "unknown" for write in anomaly.affected):
            return f"{count:,} value{s} that had been acknowledged or read {were} lost ({total})"
        case "lost":
            return f"{count:,} of {total} {were} lost"
        case "unexpected":
            return f"{count:,} value{s} {were} read that no client had written, or whose write was refused"
        case "duplicated" if model == "set":
            return f"{count:,} value{s} {were} in the set more than once"
        case "duplicated":
            return f"{count:,} message{s} {were} delivered more than once"
        case "reordered":
            return f"{count:,} message{s} {were} delivered before an earlier one"
        case "not-linearizable":
            return f"{count:,} register{s} {were} not linearizable"
        case "two-holders":
            return f"the lock had two holders at once, {count:,} time{s}"
        case "token-not-increased":
            return f"{count:,} new holder{s} of the lock had a fencing token that did not increase"
        case _:
            assert_never(kind)
