"""The final read of a workload, which shows what the system still holds after the rollback.

One member's answer is not enough: a deposed primary can serve its own data for seconds after the fault has ended.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.consistency.jepsen_format import Event
from meshkit_chaos.consistency.operations import hashable
from meshkit_chaos.run.workload_operations import final_operation
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.workload import Reply, Workload

RecordEvent = Callable[[Event], None]
RETRY_PAUSE_S: Final = 0.05
_DISAGREEMENT_PAUSE_S: Final = 1.0
"""The pause before members that disagree are read again. It is long because every read of a set is stored with its values."""
_PATIENCE_NS: Final = 5 * 10**9
"""How long to wait for acknowledged values that are missing, because they may only be late."""


class IncompleteRead(Exception):
    """The final state is not known. The message is empty unless members disagreed."""


@dataclass(frozen=True, slots=True)
class _Drain:
    """A successful ``drain``, with its invocation and completion."""

    messages: tuple[Hashable, ...]
    events: Sequence[Event]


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

    async def _wait_for_late_values(self, *, read_at: int) -> bool:
        """Wait until late values should be visible. Return false if they already were at the time ``read_at``."""
        visible_at = self._began + self._patience_ns
        while self.clock.monotonic_ns() < visible_at and not self.aborted():  # noqa: ASYNC110  # an abort sets no event
            await asyncio.sleep(RETRY_PAUSE_S)
        return read_at < visible_at

    async def _wait_for_agreement(self, sizes: Mapping[str, int]) -> None:
        """Pause before the members are read again. ``sizes`` has the number of values of each member that answered."""
        if self.aborted() or self.clock.monotonic_ns() > self._deadline:
            problem = f"the members still returned different values after {self.within}: {_format_sizes(sizes)}"
            raise IncompleteRead(problem if sizes else "")
        await asyncio.sleep(_DISAGREEMENT_PAUSE_S if sizes else RETRY_PAUSE_S)

    async def _read_set(self, key: str) -> None:
        """Read a set from all members, until those that answer agree."""
        while True:
            read_at = self.clock.monotonic_ns()
            replies = {member: await self._ask(member, key, self.record) for member in self.members}
            held = {member: frozenset(_values_of(reply)) for member, reply in replies.items() if reply.outcome == "ok"}
            if len(answers := set(held.values())) != 1:
                await self._wait_for_agreement({member: len(values) for member, values in held.items()})
            elif self.expected[key] <= answers.pop() or not await self._wait_for_late_values(read_at=read_at):
                return

    async def _drain_queue(self, key: str) -> None:
        """Drain a queue on all members, and record each message that they agree on once.

        A drain may remove its messages or leave them, as reading a log does. A repeated answer is therefore not a second
        delivery, and an answer that overlaps with an earlier one replaces it in the history.
        """
        unsuccessful: list[Event] = []
        kept: list[_Drain] = []
        try:
            while True:
                read_at = self.clock.monotonic_ns()
                drain = await self._drain_until_agreed(key, unsuccessful)
                if not any(drain.messages in ((), one.messages) for one in kept):
                    kept = [one for one in kept if set(one.messages).isdisjoint(drain.messages)] + [drain]
                delivered = {message for one in kept for message in one.messages}
                if self.expected[key] <= delivered or not await self._wait_for_late_values(read_at=read_at):
                    return
        finally:
            events = [*unsuccessful, *(event for one in kept for event in one.events)]
            for event in sorted(events, key=lambda event: event.process):  # each operation has the next process id
                self.record(event)

    async def _drain_until_agreed(self, key: str, unsuccessful: list[Event]) -> _Drain:
        """Return the first drain with the messages on which the members agree. An empty answer agrees with any other."""
        disputed: dict[str, tuple[Hashable, ...]] = {}
        while True:
            drains = await self._drain_each_member(key, unsuccessful)
            held = {member: one.messages for member, one in drains.items() if one.messages}
            if drains and disputed and set().union(*disputed.values()).isdisjoint(set().union(*held.values())):
                sizes = _format_sizes({member: len(messages) for member, messages in disputed.items()})
                raise IncompleteRead(f"the members returned different messages, which cannot be read again: {sizes}")
            if drains and len(set(held.values())) <= 1:
                return drains[next(iter(held or drains))]
            disputed = held or disputed
            await self._wait_for_agreement({member: len(messages) for member, messages in disputed.items()})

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


def _format_sizes(sizes: Mapping[str, int]) -> str:
    return ", ".join(f"{member} has {size:,}" for member, size in sizes.items())
