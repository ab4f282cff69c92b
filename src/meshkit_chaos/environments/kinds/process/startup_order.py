"""Start an environment in order: dependencies, then members, then clients once the members are ready.

Dependencies and clients start in the order of the environment file, each dependency after the previous one is ready. Some
members become ready only through a client that forms their cluster or is their store, so clients start anyway after a third of
the members' timeout. Raises EnvironmentProblem if any of them fails.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.environments.kinds.process.member_readiness_wait import NO_TIME
from meshkit_chaos.environments.state_directory import MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.slo import Duration

_HEAD_START_DIVISOR: Final = 3
"""Members get one part in this many of their timeout before clients start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartSteps:
    """The callbacks with which an environment starts a member, client or dependency, and waits for it.

    ``until_ready`` receives the part of the timeout that is already spent. ``until_done`` waits for a one-off client to exit.
    """

    start: Callable[[MemberSpec], Awaitable[None]]
    until_ready: Callable[[MemberSpec, Duration], Awaitable[None]]
    until_done: Callable[[MemberSpec], Awaitable[None]]
    has_exited: Callable[[str], Awaitable[bool]]


async def start_in_order(specs: Sequence[MemberSpec], steps: StartSteps, *, within: Duration) -> None:
    """Start dependencies, members and clients in that order, and wait until all are ready.

    ``within`` is the time that members have to become ready.
    """
    for dependency in (spec for spec in specs if spec.dependency):
        await steps.start(dependency)
        await steps.until_ready(dependency, NO_TIME)
    members, clients = [spec for spec in specs if spec.is_mesh_member], [spec for spec in specs if spec.client]
    await asyncio.gather(*map(steps.start, members))
    spent = await _wait_before_clients(members, steps, Duration(within.ns // _HEAD_START_DIVISOR)) if clients else NO_TIME
    for client in clients:
        await steps.start(client)
        if client.once:
            await steps.until_done(client)
    for member in members:
        if clients and await steps.has_exited(member.name):  # it may have exited for lack of a client
            await steps.start(member)
    waits = [*((member, spent) for member in members), *((client, NO_TIME) for client in clients)]
    await asyncio.gather(*(steps.until_ready(spec, elapsed) for spec, elapsed in waits))


async def _wait_before_clients(members: Sequence[MemberSpec], steps: StartSteps, head_start: Duration) -> Duration:
    """Give the members a head start: wait until all are ready, one has failed, or ``head_start`` has passed.

    Client programs are started afterwards. Returns the time that certainly counts against the members' readiness timeout:
    ``head_start`` if it passed, and otherwise zero.
    """
    waiting = [asyncio.ensure_future(steps.until_ready(member, NO_TIME)) for member in members]
    try:
        _, pending = await asyncio.wait(waiting, timeout=head_start.seconds, return_when=asyncio.FIRST_EXCEPTION)
    finally:
        for task in waiting:
            task.cancel()
        results = await asyncio.gather(*waiting, return_exceptions=True)
    for result in results:
        if isinstance(result, Exception) and not isinstance(result, EnvironmentProblem):
            raise result
    return head_start if pending and not any(isinstance(result, EnvironmentProblem) for result in results) else NO_TIME
