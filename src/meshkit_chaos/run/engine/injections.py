"""Tracks overlapping injections: the evidence of their effects, and lever calls that another fault defers."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.protocol import Environment, StartsWithoutWaiting, pull_without_waiting
from meshkit_chaos.faults import Fault, Join, LeverCall, Lift, Shape, Start, States
from meshkit_chaos.faults.evidence import InjectionProof

_LIFT_TIMEOUT_S: Final = 2.0
"""The timeout for lifting a fault from a paused member, which may never answer. Waiting would prolong the pause."""
_SHARE_OF_LIMIT: Final = 0.9
"""The share of the caller's time limit after which a lever call that another fault may block is deferred."""


class ActiveInjections:
    """Tracks the fault injections that are currently active in a run, and the evidence that each took effect.

    An injection is active from its recorded intent to the start of its revert, and is identified by its node in the run's plan.
    """

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self.proofs: dict[str, InjectionProof] = {}
        self.revision = 0
        """Grows whenever an action finishes or takes effect. Read it before an observation, and pass it to ``observe``."""
        self.only_reverts_remain = False
        self.not_awaited: set[str] = set()
        """The members that were started without a wait for their readiness, which the final verification must check."""
        self._changing: Counter[str] = Counter()
        self._changed_at: dict[str, int] = {}
        self._deferred: dict[LeverCall, None] = {}

    @contextlib.contextmanager
    def changing(self, members: Collection[str]) -> Iterator[None]:
        """Mark members as being injected or reverted during the block, so that overlapping observations ignore them."""
        self._changing.update(members)
        try:
            yield
        finally:
            self._changing -= Counter(members)
            self._note_change(members)

    def _note_change(self, members: Collection[str]) -> None:
        self.revision += 1
        self._changed_at |= dict.fromkeys(members, self.revision)

    def observe(self, states: States, *, revision: int, now: int) -> None:
        """Add observed member states to the evidence of whether each active injection took effect.

        ``revision`` is the value of this object's change counter when the observation began. Members that a fault action
        changed since then are ignored.
        """
        changing = {*self._changing, *(member for member, changed_at in self._changed_at.items() if changed_at > revision)}
        for proof in self.proofs.values():
            others = [other for other in self.proofs.values() if other is not proof]
            pending = [member for member, evidence in proof.members.items() if not evidence.confirmed]
            proof.observe(states, now=now, others=others, changing=changing)
            # An effect can appear after its action has returned, so a slower observation may still show the earlier state.
            if confirmed := [member for member in pending if proof.members[member].confirmed]:
                self._note_change(confirmed)

    def has_changed(self, member: str, revision: int) -> bool:
        """Return whether an action on the member is in progress, or has finished since ``revision``."""
        return member in self._changing or self._changed_at.get(member, 0) > revision

    def faults_on(self, member: str) -> list[Fault]:
        """Return the active faults on a member, except momentary ones, which have no lasting effect."""
        return [proof.fault for proof in self.proofs.values() if member in proof.members and not proof.fault.momentary]

    def take_revert_calls(self, fault: Fault, members: Collection[str], undo: tuple[LeverCall, ...]) -> tuple[LeverCall, ...]:
        """Return the actions (lever calls) that revert a fault: ``undo``, then those that were deferred on its members.

        The deferred calls are removed from the queue. A member that another fault has stopped is started by that fault's
        revert, not earlier.
        """
        deferred = [call for call in self._deferred if call.member in members]
        self._deferred = {call: None for call in self._deferred if call not in deferred}
        calls = (*undo, *(call for call in deferred if call not in undo))
        if fault.silences:
            return calls
        return tuple(call for call in calls if not (isinstance(call, Start) and self.is_stopped(call.member)))

    async def pull(self, call: LeverCall, *, within_s: float) -> None:
        """Run an action (lever call) on a member. If another active fault makes it fail, defer it to that fault's revert.

        For example, a member may be unable to start on a full disk, and a paused member cannot undo anything.
        """
        if not self._may_be_blocked(call):
            if isinstance(call, Start) and self._may_stay_unready(call.member):
                self.not_awaited.add(call.member)
                await pull_without_waiting(self._environment, call)
            else:
                await self._environment.pull(call)
            return
        blind = isinstance(call, Lift) and self.is_stopped(call.member)
        if blind:  # a stopped member cannot show that the lift worked
            self._deferred[call] = None
        try:
            async with asyncio.timeout(min(within_s * _SHARE_OF_LIMIT, _LIFT_TIMEOUT_S if blind else within_s)):
                await self._environment.pull(call)
        except EnvironmentProblem, TimeoutError:
            if not self._may_be_blocked(call):  # the other fault was reverted meanwhile, so nothing would repeat the call
                raise
            self._deferred[call] = None

    def _may_stay_unready(self, member: str) -> bool:
        """Return whether a wait for this member could last until another fault is reverted, and so prolong that fault.

        Before a further injection, the wait protects the system, so it is skipped only for a member that is itself cut off.
        """
        if not isinstance(self._environment, StartsWithoutWaiting):
            return False
        for proof in (proof for proof in self.proofs.values() if not proof.fault.momentary):
            cuts = [call for call in proof.fault.inject(proof.aim) if isinstance(call, Shape) and call.policy.cut]
            unreachable = {
                name for call in cuts if call.member == member and call.policy.only == "all" for name in call.towards
            }
            is_cut_off = member in proof.members and unreachable and unreachable >= set(proof.aim.members) - set(proof.members)
            if is_cut_off or (self.only_reverts_remain and (cuts or proof.fault.silences or proof.fault.drains)):
                return True
        return False

    def _may_be_blocked(self, call: LeverCall) -> bool:
        """Return whether this call starts or rejoins a member, or lifts a fault, and another active fault may block it."""
        return isinstance(call, Start | Join | Lift) and any(fault.excuses for fault in self.faults_on(call.member))

    def is_stopped(self, member: str) -> bool:
        return any(fault.silences for fault in self.faults_on(member))
