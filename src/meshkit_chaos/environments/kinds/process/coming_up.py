"""The order in which a mesh comes up: what it needs, then its members, and once they are ready, its clients.

Dependencies and clients come in the order of the document, each dependency once the one before is ready.
Takes how one of them is started and waited for. Some members get ready only through a client, which forms their cluster or is
their store: after a third of the members' time, clients start in any case. Raises EnvironmentProblem for one that fails.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.environments.kinds.process.readiness import NO_TIME
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

_SHARE_ALONE: Final = 3
"""Members have one part in so many of their time before clients start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartSteps:
    """What an environment does with one of its members or clients.

    ``until_ready`` is told how much of the time is spent already. ``until_done`` waits for the end of a client that is to end.
    """

    start: Callable[[MemberSpec], Awaitable[None]]
    until_ready: Callable[[MemberSpec, Duration], Awaitable[None]]
    until_done: Callable[[MemberSpec], Awaitable[None]]
    ended: Callable[[str], bool]


async def come_up(specs: Sequence[MemberSpec], steps: StartSteps, *, within: Duration) -> None:
    """``within``: the time that members have to get ready."""
    for dependency in (spec for spec in specs if spec.dependency):
        await steps.start(dependency)
        await steps.until_ready(dependency, NO_TIME)
    members, clients = [spec for spec in specs if spec.of_mesh], [spec for spec in specs if spec.client]
    await asyncio.gather(*map(steps.start, members))
    spent = await _alone(members, steps, Duration(within.ns // _SHARE_ALONE)) if clients else NO_TIME
    for client in clients:
        await steps.start(client)
        if client.once:
            await steps.until_done(client)
    for member in members:
        if clients and steps.ended(member.name):  # for want of a client, it may be
            await steps.start(member)
    everyone = [*((member, spent) for member in members), *((client, NO_TIME) for client in clients)]
    await asyncio.gather(*(steps.until_ready(spec, of_its_time) for spec, of_its_time in everyone))


async def _alone(members: Sequence[MemberSpec], steps: StartSteps, patience: Duration) -> Duration:
    """Wait until all are ready, one has failed, or their time alone is over; how much of their time that took for sure."""
    waiting = [asyncio.ensure_future(steps.until_ready(member, NO_TIME)) for member in members]
    try:
        _, late = await asyncio.wait(waiting, timeout=patience.seconds, return_when=asyncio.FIRST_EXCEPTION)
    finally:
        for task in waiting:
            task.cancel()
        results = await asyncio.gather(*waiting, return_exceptions=True)
    for result in results:
        if isinstance(result, Exception) and not isinstance(result, EnvironmentProblem):
            raise result
    return patience if late and not any(isinstance(result, EnvironmentProblem) for result in results) else NO_TIME
