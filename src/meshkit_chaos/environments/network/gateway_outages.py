"""Detect outages and delays of the server through which members are reached, so that they are not blamed on the members."""

import asyncio
import math
from collections.abc import Callable
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.network.timeouts import MemberTimeout
from meshkit_chaos.environments.protocol import BehindGateway, Environment
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.events import GatewaySlow, ProblemNoted
from meshkit_chaos.verdict.journal.record import GATEWAY, PING_INTERVAL_NS

_SLOW_S: Final = 0.15
"""A ping is slow if it takes this much longer than the quickest. The limit is relative, because a server can be far away."""
_PING_TIMEOUT: Final = Duration(2 * 10**9)
"""This timeout plus the ping interval must be less than ``NOTED_WITHIN_NS``."""


async def watch_gateway(environment: Environment, report: Callable[[ProblemNoted | GatewaySlow], object]) -> None:
    """Ping the server through which members are reached, such as the Docker Engine, and ``report`` slow responses.

    An outage is reported once. The first answer after it is reported as slow, which marks the end of the outage.
    """
    if not isinstance(environment, BehindGateway):
        return
    quickest, is_down = math.inf, False
    while True:
        timeout, problem = MemberTimeout(_PING_TIMEOUT), ""
        try:
            async with timeout:
                await environment.ping_gateway()
        except TimeoutError:
            if timeout.stopwatch.expired:  # otherwise the runner was stalled
                problem = f"{environment.gateway} did not respond within {_PING_TIMEOUT.seconds:g} s"
        except EnvironmentProblem as error:
            problem = error.message
        else:
            quickest = min(quickest, timeout.stopwatch.counted)
            if is_down or timeout.stopwatch.counted > quickest + _SLOW_S:
                report(GatewaySlow(gateway=environment.gateway, took=round(timeout.stopwatch.elapsed * 1e9)))
            is_down = False
        if problem and not is_down:
            report(ProblemNoted(where=GATEWAY, message=problem))
            is_down = True
        await asyncio.sleep(PING_INTERVAL_NS / 1e9)
