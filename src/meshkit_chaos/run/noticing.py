"""Detects when the new processes of restarted members start.

A lever returns only once the member is ready, which is later.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.protocol import BoundsStarts, Environment, SeesStarts
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Join, LeverCall, MemberState, Start

_LOOK_EVERY_S: Final = 0.05


class Running:
    """The interval in which the last member's process started: from ``not_before`` to ``since``, in monotonic ns.

    A bound is None if it was not observed.
    """

    def __init__(self) -> None:
        self.not_before: int | None = None
        self.since: int | None = None


@contextlib.asynccontextmanager
async def noticing(
    environment: Environment, clock: Clock, calls: tuple[LeverCall, ...], *, instead_of: Mapping[str, MemberState] | None = None
) -> AsyncIterator[Running]:
    """Measure when the members that ``calls`` start begin to run, while the body executes those calls.

    ``replacing`` holds the earlier member states. Only a process with a different identity counts as started.
    """
    running = Running()
    members = {call.member for call in calls if isinstance(call, Start | Join)}
    if not members:
        yield running
        return
    if isinstance(environment, SeesStarts):
        yield running
        seen = [since for member in members if (since := environment.running_since(member)) is not None]
        running.since = max(seen) if len(seen) == len(members) else None
        if isinstance(environment, BoundsStarts) and running.since is not None:
            running.not_before = max(environment.started_after(member) or 0 for member in members) or None
        return
    looking = asyncio.create_task(_look(environment, clock, running, _identities(members, instead_of)))
    try:
        yield running
    finally:
        looking.cancel()
        await asyncio.gather(looking, return_exceptions=True)


def _identities(members: set[str], states: Mapping[str, MemberState] | None) -> dict[str, str]:
    """Return each member's process identity in ``states``, or an empty string if it is unknown."""
    return {name: states[name].identity if states and name in states else "" for name in members}


async def _look(environment: Environment, clock: Clock, running: Running, before: dict[str, str]) -> None:
    """Poll until every member in ``before`` is up with a new process identity, and update ``bounds``."""
    while running.since is None:
        await asyncio.sleep(_LOOK_EVERY_S)
        with contextlib.suppress(EnvironmentProblem):
            asked, seen = clock.monotonic_ns(), await environment.observe()
            if all(name in seen and seen[name].up and seen[name].identity != identity for name, identity in before.items()):
                running.since = clock.monotonic_ns()
            else:
                running.not_before = asked
