"""Wait until a started member is ready or at least visible, or until a one-off client has finished.

If the member exits early or takes too long, EnvironmentProblem is raised with the end of its log.
"""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Awaitable, Callable
from typing import Final

from meshkit_chaos.environments.kinds.process.member_launcher import log_tail
from meshkit_chaos.environments.state_directory import MemberSpec
from meshkit_chaos.errors import EnvironmentProblem, ExitedAtStartUp, FailedStart
from meshkit_chaos.redaction.redactor import Redactor
from meshkit_chaos.scenario.environment_file_model import ReadinessCheck
from meshkit_chaos.slo import Check, CheckResult, Duration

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
