"""Keeps the watchdog's retries from undoing what the owner of a system does, such as stopping it for a repair."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import UNSET

from meshkit_chaos.environments.protocol import DetectsOwnerChanges, Environment
from meshkit_chaos.faults import Join, LeverCall, Lift, MemberState, Resume, Start
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import Record, fault_windows, outstanding_faults


class OwnerChanges:
    """Separates the state that a run left from outside changes: those that it noted, and those after its verification."""

    def __init__(self, record: Record) -> None:
        self._record = record
        self._last_faults = {member: window.intended for window in fault_windows(record) for member in window.members}
        noted = ((one.where.removeprefix("service "), one.outside_at) for _, one in record.of(ev.ProblemNoted))
        self._changed_during_run = {name for name, at in noted if at is not UNSET and at > self._last_faults.get(name, 0)}
        undos = (call for window in outstanding_faults(record) for call in window.undo)
        self._paused_by_run = {call.member for call in undos if isinstance(call, Resume)}
        self._verified_at: int | None = None
        self._seen_running: set[str] = set()
        last = record.last(ev.FingerprintTaken)
        if last is not None and last[1].when == "after":
            self.note_verification(last[1].members, at=last[0].t)

    def note_verification(self, states: Mapping[str, MemberState], *, at: int) -> None:
        """Remember the members' states after a rollback, at a monotonic time."""
        self._verified_at = self._verified_at or at
        self._seen_running |= {name for name, state in states.items() if state.up and not state.paused}

    async def was_redeployed(self, environment: Environment) -> bool:
        """Return whether the owner has replaced or removed every member. A fault that adds members may have done that too."""
        joins = any(isinstance(call, Join) for window in fault_windows(self._record) for call in window.undo)
        before = self._record.first(ev.FingerprintTaken)
        is_first_rollback = self._record.crashed and self._verified_at is None
        if is_first_rollback or joins or before is None or not isinstance(environment, DetectsOwnerChanges):
            return False
        return await environment.was_redeployed(before[1].members)

    async def would_be_undone_by(self, call: LeverCall, environment: Environment) -> bool:
        """Return whether an action would start or resume a member that its owner has stopped or paused."""
        starts = isinstance(call, Start | Join) or (isinstance(call, Lift) and call.condition == "hit-process")
        if self._verified_at is None or not (starts or isinstance(call, Resume)):
            return False
        if not isinstance(environment, DetectsOwnerChanges):  # a running target may still have to exit because of its fault
            return call.member in self._seen_running - self._last_faults.keys()
        if call.member in self._changed_during_run and (starts or call.member not in self._paused_by_run):
            state = (await environment.observe())[call.member]
            return state.paused or not state.up
        if starts:
            return await environment.was_stopped_since(
                call.member, self._verified_at, last_fault=self._last_faults.get(call.member, 0)
            )
        return call.member in self._seen_running and (await environment.observe())[call.member].paused
