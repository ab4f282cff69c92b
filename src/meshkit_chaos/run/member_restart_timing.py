"""Detects when the new processes of restarted members start.

A lever returns only once the member is ready, which is later.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.protocol import BoundsStarts, Environment, LaunchesProcesses, SeesStarts
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Join, LeverCall, MemberState, Start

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
