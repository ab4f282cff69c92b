"""Detects when restarted members come up, and why they fail to."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import EnvironmentProblem, ExitedAtStartUp, FailedStart
from meshkit_chaos.environments.protocol import (
    BoundsStarts,
    Environment,
    LaunchesProcesses,
    ReadsOutput,
    SeesStarts,
    SupervisesMembers,
)
from meshkit_chaos.faults import Join, LeverCall, MemberState, Start
from meshkit_chaos.faults.evidence import InjectionProof
from meshkit_chaos.verdict.journal import events as ev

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


# Detects when the new processes of restarted members start.
#
# A lever returns only once the member is ready, which is later.

_POLL_INTERVAL_S: Final = 0.05
_SLOW_START_S: Final = 1


class StartTimeBounds:
    """The interval in which restarted members' processes started, from the first of them to the last.

    It lasts from ``not_before`` to ``since``, in monotonic ns. A bound is None if it was not observed.
    """

    def __init__(self) -> None:
        self.not_before: int | None = None
        self.since: int | None = None

    def since_after(self, began: int) -> int | None:
        """Return ``since``, unless the processes were already running at the time ``began``."""
        return self.since if (self.since or 0) >= began else None


@contextlib.asynccontextmanager
async def detect_start(
    environment: Environment,
    clock: Clock,
    calls: tuple[LeverCall, ...],
    *,
    replacing: Mapping[str, MemberState] | None = None,
    on_slow_start: Callable[[int], None] | None = None,
) -> AsyncIterator[StartTimeBounds]:
    """Measure when the processes of restarted members start, while the ``with`` block runs the actions in ``calls``.

    Yield an object that receives the time bounds. ``replacing`` holds the earlier member states. Only a process with a
    different identity counts as started. If starts are found by polling, ``on_slow_start`` receives the start time when the
    block is still waiting a second later.
    """
    bounds = StartTimeBounds()
    members = {call.member for call in calls if isinstance(call, Start | Join)}
    if not members:
        yield bounds
        return
    if isinstance(environment, SeesStarts):
        try:
            yield bounds
        finally:  # an action that fails may still have started the members
            start_times = [since for member in members if (since := environment.running_since(member)) is not None]
            bounds.since = max(start_times) if len(start_times) == len(members) else None
            if isinstance(environment, BoundsStarts) and bounds.since is not None:
                bounds.not_before = min(environment.started_after(member) or 0 for member in members) or None
        return
    began, completed = clock.monotonic_ns(), False

    async def watch() -> None:
        await _poll_until_started(environment, clock, bounds, _identities(members, replacing))
        if on_slow_start is not None and bounds.since is not None:
            await asyncio.sleep(_SLOW_START_S)
            on_slow_start(bounds.since)

    poller = asyncio.create_task(watch())
    try:
        yield bounds
        completed = True
    finally:
        poller.cancel()
        if bounds.since is None and isinstance(environment, LaunchesProcesses):  # a process may exit between two polls
            launches = [environment.launched_at(member) for member in members]
            if (min if completed else max)(launches) >= began:  # a failed start skips the remaining members
                bounds.not_before, bounds.since = None, max(launches)
        await asyncio.gather(poller, return_exceptions=True)


def _identities(members: set[str], states: Mapping[str, MemberState] | None) -> dict[str, str]:
    """Return each member's process identity in ``states``, or an empty string if it is unknown."""
    return {name: states[name].identity if states and name in states else "" for name in members}


async def _poll_until_started(environment: Environment, clock: Clock, bounds: StartTimeBounds, before: dict[str, str]) -> None:
    """Poll until every member has a running process with another identity than in ``before``.

    ``bounds`` receives the times of the last poll before any start and of the first poll after all.
    """
    while bounds.since is None:
        await asyncio.sleep(_POLL_INTERVAL_S)
        with contextlib.suppress(EnvironmentProblem):
            polled_at, states = clock.monotonic_ns(), await environment.observe()
            started = [name in states and states[name].up and states[name].identity != old for name, old in before.items()]
            if all(started):
                bounds.since = clock.monotonic_ns()
            elif not any(started):
                bounds.not_before = polled_at
