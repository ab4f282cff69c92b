"""The final read of a workload, which shows what the system still holds after the rollback.

One member's answer is not enough: a deposed primary can serve its own data for seconds after the fault has ended.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Collection, Hashable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Final

from msgspec import structs

from meshkit_chaos.clock import Clock
from meshkit_chaos.consistency.jepsen_format import Event
from meshkit_chaos.consistency.operations import hashable
from meshkit_chaos.run.workload_operations import final_operation
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.workload import Reply, Workload
from meshkit_chaos.text_formatting import format_count

RecordEvent = Callable[[Event], None]
RETRY_PAUSE_S: Final = 0.05
_DISAGREEMENT_PAUSE_S: Final = 1.0
"""The pause before members that disagree are read again. It is long because every read of a set is stored with its values."""
_ROUNDS_REMEMBERED: Final = 3
_PATIENCE_NS: Final = 5 * 10**9
"""How long to wait for acknowledged values that are missing, because they may only be late."""


class IncompleteRead(Exception):
    """The final state is not known. The message is empty unless members disagreed."""


@dataclass(frozen=True, slots=True)
class _Drain:
    """A successful ``drain``, with its invocation and completion."""

    messages: tuple[Hashable, ...]
    events: Sequence[Event]

    def repeats(self, earlier: _Drain) -> bool:
        """Return whether this drain returned all messages of an earlier one again."""
        return bool(earlier.messages) and set(earlier.messages) <= set(self.messages)


class _RecentAnswers:
    """Each member's newest answer. It expires after a few rounds, because a demoted primary stops answering for good."""

    def __init__(self) -> None:
        self._rounds: deque[Mapping[str, Collection[Hashable]]] = deque(maxlen=_ROUNDS_REMEMBERED)

    def add_round(self, answers: Mapping[str, Collection[Hashable]]) -> None:
        self._rounds.append(answers)

    @property
    def by_member(self) -> dict[str, Collection[Hashable]]:
        return {member: values for answers in self._rounds for member, values in answers.items()}

    @property
    def agreed(self) -> Collection[Hashable] | None:
        """The values of the last round, or None if it has no answer or the members differ."""
        distinct = set(self.by_member.values())
        return distinct.pop() if len(distinct) == 1 and self._rounds[-1] else None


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
    _began: int = field(default=0, init=False)
    _deadline: int = field(default=0, init=False)
    _position: int = field(default=0, init=False)
    """The index of the member to ask next, for operations that need only one answer."""

    async def run(self) -> None:
        """Read every key. Raises IncompleteRead."""
        readers = {"read": self._read_register, "dequeue": self._dequeue_all, "drain": self._drain_queue}
        read = self._read_set if self.workload.model == "set" else readers[final_operation(self.workload)]
        self._began = self.clock.monotonic_ns()
        for key in self.expected:
            self._deadline = self.clock.monotonic_ns() + self.within.ns
            await read(key)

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

    async def _is_final(self, key: str, values: Collection[Hashable], *, read_at: int) -> bool:
        """Return whether the values that were read at ``read_at`` are final. If some may be late, first wait for those."""
        visible_at = self._began + self._patience_ns
        if read_at >= visible_at or self.expected[key] <= set(values):
            return True
        while self.clock.monotonic_ns() < visible_at and not self.aborted():  # noqa: ASYNC110  # an abort sets no event
            await asyncio.sleep(RETRY_PAUSE_S)
        return False

    async def _wait_for_agreement(self, answers: _RecentAnswers) -> None:
        """Pause before the members are read again. Raises IncompleteRead if there is no time left."""
        differ = len(set(answers.by_member.values())) > 1
        if self.aborted() or self.clock.monotonic_ns() > self._deadline:
            sizes = ", ".join(f"{member} has {len(values):,}" for member, values in answers.by_member.items())
            raise IncompleteRead(f"the members still returned different values after {self.within}: {sizes}" if differ else "")
        await asyncio.sleep(_DISAGREEMENT_PAUSE_S if differ else RETRY_PAUSE_S)

    async def _read_set(self, key: str) -> None:
        """Read a set from all members, until those that answer agree."""
        answers = _RecentAnswers()
        while True:
            read_at = self.clock.monotonic_ns()
            replies = {member: await self._ask(member, key, self.record) for member in self.members}
            answers.add_round({member: frozenset(_values_of(one)) for member, one in replies.items() if one.outcome == "ok"})
            if (values := answers.agreed) is None:
                await self._wait_for_agreement(answers)
            elif await self._is_final(key, values, read_at=read_at):
                return

    async def _drain_queue(self, key: str) -> None:
        """Drain a queue on all members, at least twice.

        A drain may remove its messages, or leave them as reading a log does. If an answer is repeated, it leaves them: the
        members must then agree as for a set, only one answer is recorded, and a drain without an answer has taken nothing.
        """
        answers, is_log = _RecentAnswers(), False
        unsuccessful: list[Event] = []
        earlier: list[_Drain] = []
        kept: list[_Drain] = []
        try:
            while True:
                read_at, is_first = self.clock.monotonic_ns(), not earlier
                drains = await self._drain_each_member(key, unsuccessful)
                answers.add_round({member: one.messages for member, one in drains.items()})
                is_log = is_log or any(new.repeats(old) for new in drains.values() for old in earlier)
                earlier = [*drains.values()] if is_log else [*earlier, *drains.values()]
                if not drains or (is_log and answers.agreed is None):
                    await self._wait_for_agreement(answers)
                elif is_log or not (is_first or any(one.messages for one in drains.values())):
                    kept = earlier[:1] if is_log else _distinct_deliveries(earlier)
                    if await self._is_final(key, [message for one in kept for message in one.messages], read_at=read_at):
                        return
                elif not is_first and self.clock.monotonic_ns() > self._deadline:
                    raise IncompleteRead(f"the drains still returned new messages after {self.within}")
        finally:
            events = [*unsuccessful, *(event for one in kept for event in one.events)]
            for event in sorted(events, key=lambda event: event.process):  # each operation has the next process id
                self.record(structs.replace(event, type="fail") if is_log and event.type == "info" else event)

    async def _drain_each_member(self, key: str, unsuccessful: list[Event]) -> dict[str, _Drain]:
        """Return each member's successful drain, and add the events of the other drains to ``unsuccessful``."""
        drains: dict[str, _Drain] = {}
        for member in self.members:
            events: list[Event] = []
            reply = await self._ask(member, key, events.append)
            if reply.outcome == "ok":
                drains[member] = _Drain(_values_of(reply), events)
            else:
                unsuccessful += events
        return drains


def _values_of(reply: Reply) -> tuple[Hashable, ...]:
    return tuple(map(hashable, reply.value)) if isinstance(reply.value, list) else ()


def _distinct_deliveries(drains: Sequence[_Drain]) -> list[_Drain]:
    """Return the drains that removed messages, or else the first. Raises IncompleteRead if two returned the same message.

    That may be a second delivery, but also a client that keeps a position in the queue for each member.
    """
    counts = Counter(message for one in drains for message in set(one.messages))
    if repeated := sum(count > 1 for count in counts.values()):
        raise IncompleteRead(f"more than one final drain removed the same {format_count(repeated, 'message')}")
    return [one for one in drains if one.messages] or [drains[0]]
