"""The final read of a workload, which shows what the system still holds after the rollback.

One member's answer is not enough: a deposed primary can serve its own data for seconds after the fault has ended.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Hashable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Final

from msgspec import structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.run.workloads.operations import final_operation
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.consistency.jepsen_format import Event
from meshkit_chaos.slo.consistency.operations import hashable
from meshkit_chaos.slo.workload import Reply, Workload

RecordEvent = Callable[[Event], None]
RETRY_PAUSE_S: Final = 0.05
_LONG_PAUSE_S: Final = 1.0
"""The pause before members that disagree or refuse are read again. Every read of a set is stored with all its values."""
_ATTEMPTS: Final = 3
"""How often a member must refuse, or repeat its answer, before that is taken for its lasting state."""
_PATIENCE_NS: Final = 5 * 10**9
"""How long to wait for the next of a key's missing values, because they may only be late."""
_EMPTY_PAUSE_S: Final = 0.2
"""The pause before an empty queue is drained again. It may hand out its messages in batches."""


class IncompleteRead(Exception):
    """The final state is not known. The message is empty unless members disagreed, or their values kept changing.

    ``diverged`` are the members that kept answering without some acknowledged values, and had stopped catching up.
    """

    def __init__(self, message: str = "", *, diverged: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.diverged = tuple(diverged)


@dataclass(frozen=True, slots=True)
class _Answer:
    """A member's successful ``read`` or ``drain``. ``process`` identifies its events."""

    member: str
    values: tuple[Hashable, ...]
    process: int | str


@dataclass(slots=True)
class _Drains:
    """The successful drains of one queue, which show whether a drain removes its messages or leaves them, as in a log."""

    leaves: bool
    """Whether the workload declares a log, by having a ``read``."""
    answers: list[_Answer] = field(default_factory=list)
    seen: set[Hashable] = field(default_factory=set)
    removes: bool = False
    """Whether a member has returned messages, and none of them the next time."""
    repeats: int = 0
    """The number of rounds in a row in which every answer was the same."""
    _latest: dict[str, tuple[Hashable, ...]] = field(default_factory=dict)

    def add_round(self, answers: Sequence[_Answer]) -> bool:
        """Add the answer of each member that gave one, and return whether they contain a new message."""
        known, distinct = len(self.seen), {reply.values for reply in answers}
        unchanged = distinct == {reply.values for reply in self.answers[-1:]}
        self.repeats = 0 if len(distinct) != 1 else self.repeats + 1 if unchanged else 1
        for answer in answers:
            before = set(self._latest.get(answer.member, ()))
            self.removes = self.removes or (not self.leaves and bool(before) and before.isdisjoint(answer.values))
            self._latest[answer.member] = answer.values
            self.seen.update(answer.values)
        self.answers += answers
        return len(self.seen) > known

    @property
    def is_empty(self) -> bool:
        return not self.leaves and self.repeats > 0 and not self.answers[-1].values

    @property
    def is_log(self) -> bool:
        return self.repeats >= (1 if self.leaves else _ATTEMPTS) and not self.removes and not self.is_empty

    def _removing_answers(self, acknowledged: Set[Hashable]) -> list[_Answer]:
        """Return the drains that removed messages, if the repeated answer holds only messages that are stuck in a queue.

        Such a queue returns each other message once, starting with its first answer. The longer log of a deposed primary
        differs: it is read again at once, and has the same messages.
        """
        stuck = set(self.answers[-1].values)
        if self.leaves or not all(stuck.issubset(answer.values) for answer in self.answers):
            return []
        others = acknowledged - stuck
        returned = Counter(value for answer in self.answers for value in set(answer.values) if value in others)
        if others.isdisjoint(self.answers[0].values) or max(returned.values()) > 1:
            return []
        return [answer for answer in self.answers if not others.isdisjoint(answer.values)]

    def deliveries(self, acknowledged: Set[Hashable]) -> list[_Answer]:
        """Return the drains that belong in the history. Raises IncompleteRead if two members removed the same message.

        That may be a second delivery, but also a client that keeps a position in the queue for each member.
        """
        if self.is_log:
            return [*self._removing_answers(acknowledged), self.answers[-1]]
        members_of = Counter(
            message for _, message in {(answer.member, value) for answer in self.answers for value in answer.values}
        )
        if shared := {message for message, count in members_of.items() if count > 1}:
            names = format_list(dict.fromkeys(answer.member for answer in self.answers if not shared.isdisjoint(answer.values)))
            raise IncompleteRead(
                f"the final drains of {names} returned the same {format_count(len(shared), 'message')}; if a deposed primary "
                "may still have answered, add a `rollback.verify` that waits until there is one primary"
            )
        # Only the last, empty answer shows a loss: an unknown drain before it may have taken a batch.
        return [*(answer for answer in self.answers[:-1] if answer.values), self.answers[-1]]


@dataclass(slots=True, kw_only=True)
class FinalRead:
    """Reads the keys of a workload whose clients have stopped. Each key gets the time ``within``.

    ``send`` takes a member and a key, sends the workload's final operation, and passes its events to the given function.
    ``expected`` has each key's acknowledged values that no ``dequeue`` has returned, and ``send`` keeps it up to date.
    """

    workload: Workload
    members: Sequence[str]
    expected: Mapping[str, Set[Hashable]]
    send: Callable[[str, str, RecordEvent], Awaitable[Reply]]
    record: RecordEvent
    clock: Clock
    within: Duration
    aborted: Callable[[], bool]
    _missing: int | None = field(default=None, init=False)
    """The smallest number of the current key's values that a read has lacked."""
    _patient_until: int = field(default=0, init=False)
    _lacking: dict[str, int] = field(default_factory=dict, init=False)
    """For each member, the smallest number of the current key's values that it has lacked while the members disagreed."""
    _caught_up_at: int = field(default=0, init=False)
    """When one of those numbers last fell."""
    _disagreed_at: int = field(default=0, init=False)
    _deadline: int = field(default=0, init=False)
    _position: int = field(default=0, init=False)
    """The index of the member to ask next, for operations that need only one answer."""
    _refusals: Counter[str] = field(default_factory=Counter, init=False)
    """For each member, the number of unsuccessful reads in a row."""

    async def run(self) -> tuple[str, ...]:
        """Read every key, and return the members that kept refusing. Raises IncompleteRead."""
        of_queue = self._dequeue_all if final_operation(self.workload) == "dequeue" else self._drain_queue
        read = {"set": self._read_set, "register": self._read_register}.get(self.workload.model, of_queue)
        for key in self.expected:
            self._deadline, self._missing, self._lacking = self.clock.monotonic_ns() + self.within.ns, None, {}
            await read(key)
        return tuple(member for member in self.members if self._refusals[member])

    @property
    def _patience_ns(self) -> int:
        return min(_PATIENCE_NS, self.within.ns // 2)

    async def _ask(self, member: str, key: str, record: RecordEvent) -> Reply:
        if self.aborted():
            raise IncompleteRead
        return await self.send(member, key, record)

    async def _ask_current_member(self, key: str) -> Reply:
        if self.clock.monotonic_ns() > self._deadline:
            raise IncompleteRead
        return await self._ask(self.members[self._position % len(self.members)], key, self.record)

    async def _move_to_next_member(self) -> None:
        self._position += 1
        await asyncio.sleep(RETRY_PAUSE_S)

    async def _read_register(self, key: str) -> None:
        while (await self._ask_current_member(key)).outcome != "ok":
            await self._move_to_next_member()

    async def _dequeue_all(self, key: str) -> None:
        """Dequeue until the queue is empty. While messages are missing, ask each of the other members for them once."""
        delivered_at = self.clock.monotonic_ns()
        while True:
            reply = await self._ask_current_member(key)
            if reply.outcome == "ok" and reply.value is not None:
                delivered_at = self.clock.monotonic_ns()
            elif reply.outcome != "ok":
                await self._move_to_next_member()
            elif not self.expected[key]:
                return
            elif self.clock.monotonic_ns() - delivered_at < self._patience_ns:
                await asyncio.sleep(RETRY_PAUSE_S)
            elif not await self._find_member_with_messages(key):
                return

    async def _find_member_with_messages(self, key: str) -> bool:
        """Try a ``dequeue`` on each of the other members, and stay with the first that returns a message."""
        for _ in self.members[1:]:
            self._position += 1
            reply = await self._ask(self.members[self._position % len(self.members)], key, self.record)
            if reply.outcome == "ok" and reply.value is not None:
                return True
        self._position += 1
        return False

    def _is_final(self, key: str, values: Collection[Hashable], *, read_at: int) -> bool:
        """Return whether the values that were read at ``read_at`` are final: none is missing, or none has arrived for a while.

        Raises IncompleteRead if values are still arriving when the time is up.
        """
        missing = len(self.expected[key] - set(values))
        if missing and (self._missing is None or missing < self._missing):
            if self._missing is not None and read_at > self._deadline:
                raise IncompleteRead(f"missing values were still appearing in the final read after {self.within}")
            self._missing, self._patient_until = missing, self.clock.monotonic_ns() + self._patience_ns
        return not missing or read_at >= self._patient_until

    async def _wait_for_late_values(self) -> None:
        while self.clock.monotonic_ns() < self._patient_until and not self.aborted():  # noqa: ASYNC110  # aborts set no event
            await asyncio.sleep(RETRY_PAUSE_S)

    async def _ask_all_members(self, key: str, record: RecordEvent) -> list[_Answer]:
        """Return the answers of all members, except those that keep refusing, as replicas do."""
        answers, pending = list[_Answer](), self.members
        while True:
            for member in pending:
                events: list[Event] = []
                reply = await self._ask(member, key, events.append)
                for event in events:
                    record(event)
                self._refusals[member] = 0 if reply.outcome == "ok" else self._refusals[member] + 1
                if reply.outcome == "ok":
                    values = reply.value if isinstance(reply.value, list) else ()
                    answers.append(_Answer(member, tuple(map(hashable, values)), events[0].process))
            if not (pending := [member for member in pending if 0 < self._refusals[member] < _ATTEMPTS]):
                return answers
            await asyncio.sleep(_LONG_PAUSE_S)

    def _require_time_left(self, key: str, answers: Sequence[_Answer], *, read_at: int) -> None:
        """Raise IncompleteRead if there is no time to read again. ``answers`` are those that were not final."""
        lacking = {answer.member: len(self.expected[key] - set(answer.values)) for answer in answers}
        if not self._lacking:
            self._disagreed_at = self.clock.monotonic_ns()
        if fewer := {member: count for member, count in lacking.items() if count < self._lacking.get(member, count + 1)}:
            self._lacking, self._caught_up_at = self._lacking | fewer, self.clock.monotonic_ns()
        if not self.aborted() and self.clock.monotonic_ns() <= self._deadline:
            return
        # Members may catch up in batches, so the longer they made progress, the longer a pause may be.
        longest_pause = max(self._patience_ns, 2 * (self._caught_up_at - self._disagreed_at))
        # A `drain` without a `read` may have removed the values that an answer lacks.
        is_settled = "read" in self.workload.operations and read_at >= self._caught_up_at + longest_pause
        sizes = ", ".join(
            f"{answer.member} has {format_count(len(answer.values), 'value')}"
            + f" ({lacking[answer.member]:,} missing)" * bool(lacking[answer.member])
            for answer in answers
        )
        order = ", or another order," * (self.workload.model != "set")
        raise IncompleteRead(
            sizes and f"the members still returned different values{order} after {self.within}: {sizes}",
            diverged=[member for member, count in lacking.items() if count and is_settled and not self.aborted()],
        )

    async def _read_set(self, key: str) -> None:
        """Read a set from all members, until those that answer agree."""
        while True:
            read_at, answers = self.clock.monotonic_ns(), await self._ask_all_members(key, self.record)
            if len({frozenset(answer.values) for answer in answers}) != 1:
                self._require_time_left(key, answers, read_at=read_at)
                await asyncio.sleep(_LONG_PAUSE_S if answers else RETRY_PAUSE_S)
            elif self._is_final(key, answers[0].values, read_at=read_at):
                return
            else:
                await self._wait_for_late_values()

    async def _drain_queue(self, key: str) -> None:
        """Drain a queue on all members, until it is empty or they keep returning the same log.

        Reading a log again is no second delivery, so only the last answer is recorded as a ``drain``, and each member's
        different ones as a ``read``. Nor can an unanswered read take a message.
        """
        drains, events, kept = _Drains(leaves="read" in self.workload.operations), list[Event](), list[_Answer]()
        try:
            kept = await self._drain_until_final(key, drains, events.append)
        finally:
            delivered = {answer.values for answer in kept}
            others = (answer for answer in drains.answers if answer.values and answer.values not in delivered)
            reads = {(answer.member, answer.values): answer.process for answer in others}.values()
            names = dict.fromkeys(reads, "read") | {answer.process: "drain" for answer in kept}
            is_log = drains.is_log and len(kept) < 2
            answered = {answer.process for answer in drains.answers}
            for event in events:
                if event.process in names:
                    self.record(structs.replace(event, f=names[event.process]))
                elif event.process not in answered:
                    self.record(structs.replace(event, type="fail") if is_log and event.type == "info" else event)

    async def _drain_until_final(self, key: str, drains: _Drains, record: RecordEvent) -> list[_Answer]:
        while True:
            read_at, is_first = self.clock.monotonic_ns(), not drains.answers
            answers = await self._ask_all_members(key, record)
            has_new = drains.add_round(answers)
            if drains.is_empty or drains.is_log:
                kept = drains.deliveries(self.expected[key])
                if self._is_final(key, [message for answer in kept for message in answer.values], read_at=read_at):
                    return kept
                await (asyncio.sleep(_EMPTY_PAUSE_S) if drains.is_empty else self._wait_for_late_values())
            elif not ((is_first and answers) or 1 < drains.repeats < _ATTEMPTS):
                self._require_time_left(key, () if drains.removes else answers, read_at=read_at)
                await asyncio.sleep(0 if has_new else _LONG_PAUSE_S if answers else RETRY_PAUSE_S)
