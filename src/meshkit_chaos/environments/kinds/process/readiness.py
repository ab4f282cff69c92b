"""Wait until a started member is ready or at least visible, or until a one-off client has finished.

If the member exits early or takes too long, EnvironmentProblem is raised with the end of its log.
"""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Awaitable, Callable
from typing import Final

from meshkit_chaos.environments.kinds.process.spawning import log_tail
from meshkit_chaos.environments.secrets import Redactor
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.scenario.environment import Ready
from meshkit_chaos.slo import Check, CheckResult, Duration

NO_TIME: Final = Duration(0)
_ASK_TIMEOUT: Final = Duration(500 * 10**6)
_EVERY_S: Final = 0.025
_SEEN_LOOKS: Final = 40
Ask = Callable[[str, Check, Duration], Awaitable[CheckResult]]


async def until_ready(
    spec: MemberSpec, ready: Ready, *, ask: Ask, ended: Callable[[], bool], redactor: Redactor, spent: Duration = NO_TIME
) -> None:
    """Poll a member's readiness check until it passes. Raises EnvironmentProblem if the member exits or times out.

    ``spent`` is the part of the timeout that has already passed.
    """
    last = CheckResult(False, "it has not been checked yet")
    try:
        async with asyncio.timeout(ready.within.seconds - spent.seconds):
            while not last.ok:
                if ended():
                    raise EnvironmentProblem(f"member {spec.name} exited before it was ready", hint=log_tail(spec, redactor))
                last = await ask(spec.name, ready.check, _ASK_TIMEOUT)
                if not last.ok:
                    await asyncio.sleep(_EVERY_S)
    except TimeoutError:
        said = f"member {spec.name} was not ready within {ready.within}: {last.detail}"
        raise EnvironmentProblem(said, hint=log_tail(spec, redactor)) from None
    except asyncio.CancelledError as error:
        error.add_note(f"member {spec.name} was not ready: {last.detail}")
        raise


async def until_seen(seen: Callable[[], bool]) -> None:
    """Wait up to a second for a new process to become visible by its marker, which happens just after exec.

    This stands in for readiness when a member has no readiness check.
    """
    for _ in range(_SEEN_LOOKS):
        if seen():
            return
        await asyncio.sleep(_EVERY_S)


async def until_done(spec: MemberSpec, child: subprocess.Popen[bytes], *, within: Duration, redactor: Redactor) -> None:
    """Wait for a one-off client to exit. Raises EnvironmentProblem unless it exits with code 0 in time."""
    try:
        async with asyncio.timeout(within.seconds):
            while (status := child.poll()) is None:  # noqa: ASYNC110  # a Popen offers no event to wait for
                await asyncio.sleep(_EVERY_S)
    except TimeoutError:
        said = f"client {spec.name} did not exit within {within}"
        raise EnvironmentProblem(
            said, hint=f"remove `once` if the client is meant to keep running; {log_tail(spec, redactor)}"
        ) from None
    if status:
        raise EnvironmentProblem(f"client {spec.name} exited with code {status}", hint=log_tail(spec, redactor))
