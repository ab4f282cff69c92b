"""Keeps the watchdog from undoing what the owner of a system does, such as stopping it for a repair."""

from collections.abc import Callable, Mapping

from msgspec import UNSET

from meshkit_chaos.environments.protocol import DetectsOwnerChanges, Environment
from meshkit_chaos.faults import Impose, Join, Kill, Leave, LeverCall, Lift, MemberState, NamedLever, Resume, Start, Stop
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, fault_windows, outstanding_faults


async def record_outside_changes(environment: Environment, record_event: Callable[[ev.AnyEvent], object]) -> None:
    """Record each change from outside the run as it occurs, until cancelled."""
    while isinstance(environment, DetectsOwnerChanges):
        record_event(await environment.next_outside_change())


class OwnerChanges:
    """Separates the state that a run left from outside changes: those that it noted, and those after its verification."""

    def __init__(self, record: Record) -> None:
        self._record = record
        self._last_faults = {member: window.intended for window in fault_windows(record) for member in window.members}
        noted = ((noted.where.removeprefix("service "), noted.outside_at) for _, noted in record.of(ev.ProblemNoted))
        self._changed_during_run = {name for name, at in noted if at is not UNSET and at > self._last_faults.get(name, 0)}
        active = {window.node for window in outstanding_faults(record)}
        intents = [intent for _, intent in record.of(ev.FaultIntended)]
        calls = [call for intent in intents if intent.node in active for call in intent.calls]
        undos = (call for window in outstanding_faults(record) for call in window.undo)
        self._paused_by_run = {call.member for call in undos if isinstance(call, Resume)}
        self._stopped_by_run = {call.member for call in calls if isinstance(call, Kill | Stop | Leave)}
        # A revert stops the whole member if nothing restarts its process, and a slow request may act after its revert.
        self._stopped_by_run |= {
            member
            for window in fault_windows(record)
            for member in window.members
            if window.injected is None or (window.outstanding and any(map(_may_restart, window.undo)))
        }
        self._under_custom_action = {
            call.member for call in calls if isinstance(call, Impose) and isinstance(call.condition, NamedLever)
        }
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
        member, starts = call.member, isinstance(call, Start | Join) or _may_restart(call)
        if not (starts or isinstance(call, Resume)) or (self._verified_at is None and member in self._under_custom_action):
            return False
        if not isinstance(environment, DetectsOwnerChanges):  # a running target may still have to exit because of its fault
            return member in self._seen_running - self._last_faults.keys()
        if self._verified_at is None and await self._changed_unnoticed(call, environment):
            self._changed_during_run.add(member)
        if member in self._changed_during_run and (starts or member not in self._paused_by_run):
            state = (await environment.observe())[member]
            return state.paused or not state.up
        if starts and self._verified_at is not None:
            return await environment.was_stopped_since(member, self._verified_at, last_fault=self._last_faults.get(member, 0))
        return member in self._seen_running and (await environment.observe())[member].paused

    async def _changed_unnoticed(self, call: LeverCall, environment: DetectsOwnerChanges) -> bool:
        """Return whether the owner made the change that an action would undo, when the runner was too late to record it."""
        if isinstance(call, Resume):
            return not any(call in window.undo for window in fault_windows(self._record))
        return call.member not in self._stopped_by_run and await environment.was_just_stopped_on_request(call.member)


def _may_restart(call: LeverCall) -> bool:
    return isinstance(call, Lift) and call.condition == "hit-process"
