"""The injections of a run that are in force together: their proofs, and the lever calls that one makes another put off."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final

from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Fault, Join, LeverCall, Lift, Start, States
from meshkit_chaos.faults.proof import InjectionProof

_LIFT_WITHIN_S: Final = 2.0
"""A lift that needs an answer from a frozen member never ends, and waiting for it would prolong the pause."""
_SHARE_OF_LIMIT: Final = 0.9
"""A call that may be deferred is given up before its caller's time limit."""


class ActiveInjections:
    """Tracks each injection from its intent to the start of its revert, by plan node."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self.proofs: dict[str, InjectionProof] = {}
        self.revision = 0
        """Grows whenever levers finish acting. Read it before an observation, and pass it to ``observe``."""
        self._changing: Counter[str] = Counter()
        self._changed_at: dict[str, int] = {}
        self._deferred: dict[LeverCall, None] = {}

    @contextlib.contextmanager
    def changing(self, members: Collection[str]) -> Iterator[None]:
        """Levers act on these members: an observation that overlaps this block says nothing about them."""
        self._changing.update(members)
        try:
            yield
        finally:
            self._changing -= Counter(members)
            self.revision += 1
            self._changed_at |= dict.fromkeys(members, self.revision)

    def observe(self, seen: States, *, revision: int, now: int) -> None:
        """Add an observation that began at ``revision`` to every proof."""
        changing = {*self._changing, *(member for member, at in self._changed_at.items() if at > revision)}
        for proof in self.proofs.values():
            others = [other for other in self.proofs.values() if other is not proof]
            proof.observe(seen, now=now, others=others, changing=changing)

    def faults_on(self, member: str) -> list[Fault]:
        """The lasting faults that hold a member."""
        return [proof.fault for proof in self.proofs.values() if member in proof.members and not proof.fault.momentary]

    def undo_of(self, fault: Fault, members: Collection[str], undo: tuple[LeverCall, ...]) -> tuple[LeverCall, ...]:
        """The calls for a revert: its own, then those deferred on its members.

        A member that another fault has stopped is started by that fault's revert, not earlier.
        """
        deferred = [call for call in self._deferred if call.member in members]
        self._deferred = {call: None for call in self._deferred if call not in deferred}
        calls = (*undo, *(call for call in deferred if call not in undo))
        if fault.silences:
            return calls
        return tuple(call for call in calls if not (isinstance(call, Start) and self._silenced(call.member)))

    async def pull(self, call: LeverCall, *, within_s: float) -> None:
        """Pull a lever. If another fault on the member makes it fail, defer it to that fault's revert.

        A member may be unable to start on a full disk, and a frozen one cannot be asked to undo anything.
        """
        if not self._hindered(call):
            await self._environment.pull(call)
            return
        blind = isinstance(call, Lift) and self._silenced(call.member)
        if blind:  # a silent member cannot show that the lift worked
            self._deferred[call] = None
        try:
            async with asyncio.timeout(min(within_s * _SHARE_OF_LIMIT, _LIFT_WITHIN_S if blind else within_s)):
                await self._environment.pull(call)
        except (EnvironmentProblem, TimeoutError):
            if not self._hindered(call):  # the other fault was reverted meanwhile, so nothing would repeat the call
                raise
            self._deferred[call] = None

    def _hindered(self, call: LeverCall) -> bool:
        return isinstance(call, Start | Join | Lift) and any(fault.excuses for fault in self.faults_on(call.member))

    def _silenced(self, member: str) -> bool:
        return any(fault.silences for fault in self.faults_on(member))
