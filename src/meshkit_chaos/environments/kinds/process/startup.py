"""Start dependencies, members and clients in order, and wait until each is ready.

Dependencies and clients start in the order of the environment file, each dependency after the previous one is ready. Some
members become ready only through a client that forms their cluster or is their store, so clients start anyway after a third of
the members' timeout. Raises EnvironmentProblem if any of them fails.
"""

import asyncio
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem, ExitedAtStartUp, FailedStart
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.kinds.process.launcher import log_tail
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.scenario.environment.model import ReadinessCheck
from meshkit_chaos.slo import Check, CheckResult, Duration

# Wait until a started member is ready or at least visible, or until a one-off client has finished.
#
# If the member exits early or takes too long, EnvironmentProblem is raised with the end of its log.

NO_TIME: Final = Duration(0)
_CHECK_TIMEOUT: Final = Duration(500 * 10**6)
_POLL_INTERVAL_S: Final = 0.025
RunCheck = Callable[[str, Check, Duration], Awaitable[CheckResult]]


async def wait_until_ready(
    spec: MemberSpec,
    ready: ReadinessCheck,
    *,
    check_member: RunCheck,
    has_exited: Callable[[], Awaitable[bool]],
    last_output: Callable[[], str],
    spent: Duration = NO_TIME,
) -> None:
    """Poll a member's readiness check until it passes. Raises EnvironmentProblem if the member exits or times out.

    ``spent`` is the part of the timeout that has already passed.
    """
    last = CheckResult(False, "it has not been checked yet")
    try:
        async with asyncio.timeout(ready.within.seconds - spent.seconds):
            while not last.ok:
                if not spec.once and await has_exited():
                    raise ExitedAtStartUp(
                        f"member {spec.name} exited before it was ready", hint=last_output(), member=spec.name
                    )
                last = await check_member(spec.name, ready.check, _CHECK_TIMEOUT)
                if not last.ok:
                    await asyncio.sleep(_POLL_INTERVAL_S)
    except TimeoutError:
        message = f"member {spec.name} was not ready within {ready.within}: {last.detail}"
        raise FailedStart(message, hint=last_output(), member=spec.name) from None
    except asyncio.CancelledError as error:
        error.add_note(f"member {spec.name} was not ready: {last.detail}")
        raise


async def wait_for_client_exit(
    spec: MemberSpec, child: subprocess.Popen[bytes], *, within: Duration, redactor: Redactor
) -> None:
    """Wait for a one-off client to exit. Raises EnvironmentProblem unless it exits with code 0 in time."""
    try:
        async with asyncio.timeout(within.seconds):
            while (status := child.poll()) is None:  # noqa: ASYNC110  # a Popen offers no event to wait for
                await asyncio.sleep(_POLL_INTERVAL_S)
    except TimeoutError:
        message = f"client {spec.name} did not exit within {within}"
        raise EnvironmentProblem(
            message, hint=f"remove `once` if the client is meant to keep running; {log_tail(spec, redactor)}"
        ) from None
    if status:
        raise EnvironmentProblem(f"client {spec.name} exited with code {status}", hint=log_tail(spec, redactor))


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
