"""Detects members that cannot start again after a fault, and keeps their own error messages."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from meshkit_chaos.environments.protocol import Environment, ReadsOutput, SupervisesMembers
from meshkit_chaos.errors import ExitedAtStartUp, FailedStart
from meshkit_chaos.faults.effect_evidence import InjectionProof
from meshkit_chaos.run_journal import events as ev

_START_UP_NS: Final = 5 * 10**9
"""An exit this soon after a start is a failed start. Many servers open their port before they read their data."""
_CHANGED_START_UP_NS: Final = 60 * 10**9
_CHANGES_DATA_OR_CODE: Final = ("corrupt-file", "power-loss", "upgrade")
"""After these faults, a run lasts for the start-up time, and a later exit within a minute is a failed start too."""


class FailedStarts:
    """The failed starts of one run that no retry has made good."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._errors: dict[str, FailedStart] = {}
        self._recent: dict[str, tuple[str, str, int]] = {}
        """The node and the fault that last started each member, and the end of its start-up time."""
        self.watched_until = 0
        """The monotonic time before which the run must not end."""
        self.down: set[str] = set()
        """The members whose failed start was reported, and that have not started since."""

    def note_error(self, error: FailedStart) -> None:
        """Keep a member's first error, because the output of retries repeats or hides the cause."""
        self._errors.setdefault(error.member, error)

    def note_success(self, member: str) -> None:
        self._errors.pop(member, None)
        self.down.discard(member)

    def take(self, node: str, members: Collection[str], active: Collection[InjectionProof]) -> list[ev.StartFailed]:
        """Return the failed starts that made an injection or its revert fail.

        If some members exited, the others are left out, because they may only be waiting for those.
        """
        errors = [self._errors.pop(member) for member in members if member in self._errors]
        exits = [error for error in errors if isinstance(error, ExitedAtStartUp)]
        return [self._report(node, error, active) for error in exits or errors]

    def watch(self, node: str, members: Iterable[str], *, fault: str, now: int) -> None:
        """Attribute early exits of these members to the injection that has just restarted them."""
        is_changed = fault in _CHANGES_DATA_OR_CODE
        self._recent |= dict.fromkeys(members, (node, fault, now + (_CHANGED_START_UP_NS if is_changed else _START_UP_NS)))
        if is_changed:
            self.watched_until = now + _START_UP_NS

    def stop_watching(self) -> None:
        """Stop attributing exits to earlier starts, because a new fault may cause them."""
        self._recent.clear()

    async def explain_exit(
        self, member: str, active: Collection[InjectionProof], *, now: int, is_up: bool
    ) -> ev.StartFailed | None:
        """Return a failed start if a member exited soon after its start. It ``is_up`` if its platform has restarted it."""
        node, fault, until = self._recent.get(member, ("", "", 0))
        if not node or now > until:
            return None
        if not is_up and isinstance(self._environment, ReadsOutput):
            output = await self._environment.last_output(member)
        elif fault == "upgrade" and isinstance(self._environment, SupervisesMembers):  # a new container has no earlier exits
            if not (output := await self._environment.read_crash_output(member)):
                return None
        else:
            return None
        self._recent.pop(member, None)
        return self._report(node, ExitedAtStartUp(ev.EXITED_AFTER_START, hint=output, member=member), active)

    def _report(self, node: str, error: FailedStart, active: Collection[InjectionProof]) -> ev.StartFailed:
        self.down.add(error.member)
        return ev.StartFailed(
            node=node,
            member=error.member,
            reason=error.with_hint,
            exited=isinstance(error, ExitedAtStartUp),
            during=tuple(other.name for other in active if other.aim.node != node and _may_cause(other, error)),
        )


def _may_cause(other: InjectionProof, error: FailedStart) -> bool:
    """Return whether another active fault can keep a healthy member from starting. A lost peer explains no exit."""
    if other.fault.momentary or "start" in other.fault.pulls:
        return False
    if not isinstance(error, ExitedAtStartUp) or "shape" in other.fault.pulls:
        return True
    return any(target == error.member or target in other.aim.dependencies for target in other.members)
