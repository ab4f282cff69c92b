"""A slow gateway, such as the Docker Engine, delays injections and reverts but causes no wrong verdict. Time is virtual."""

import asyncio
from dataclasses import replace

import pytest

from meshkit_chaos.faults import LeverCall, Resume
from tests.support.ground_truth.truth_cases import MEMBERS, Case, Trouble
from tests.support.ground_truth.truth_examples_setup import STAY, case, fault, outage, within
from tests.support.ground_truth.truth_system import TrueSystem
from tests.support.ground_truth.truth_virtual import plan_of, run_case


class SystemBehindGateway(TrueSystem):
    """While the gateway is slow, a pause is acknowledged late and a resume takes effect late."""

    gateway = "the Docker Engine"

    async def ping_gateway(self) -> None:
        await asyncio.sleep(sum(trouble.size for trouble, _ in self.troubles("slow-engine", MEMBERS[0], self.now())))

    async def pull(self, call: LeverCall) -> None:
        if isinstance(call, Resume):
            await self.ping_gateway()
        await super().pull(call)
        await self.ping_gateway()


EARLY_OUTAGE = case([fault("pause", hold=4)], STAY | {"tolerate": 0.6}, outage(0, 0, 1.1))
BAD_UNTIL_REVERT = case([fault("pause", hold=2)], within("converge", 2.7), need="all")
EXAMPLES = {
    "an outage before a late acknowledgement": (EARLY_OUTAGE, 0, 1.8, ("fail", "inconclusive")),
    "an outage while pings time out": (EARLY_OUTAGE, 0, 3, ("fail", "inconclusive")),
    "no outage": (replace(EARLY_OUTAGE, outages=()), 0, 1.5, ("pass", "pass")),
    "a late revert": (BAD_UNTIL_REVERT, 1.5, 1.5, ("inconclusive", "inconclusive")),
    "a late revert and a long outage": (replace(BAD_UNTIL_REVERT, outages=(outage(0, 0, 12),)), 1.5, 0.5, ("fail", "fail")),
}


@pytest.mark.parametrize(("example", "delay", "size", "verdicts"), EXAMPLES.values(), ids=EXAMPLES)
def test_a_slow_gateway_never_reverses_a_verdict(example: Case, delay: float, size: float, verdicts: tuple[str, str]) -> None:
    """``verdicts`` are those with a quick gateway and with a slow gateway."""
    slow = replace(example, troubles=(Trouble(kind="slow-engine", delay=delay, length=1, members=MEMBERS, size=size),))
    assert tuple(run_case(one, plan_of(one), SystemBehindGateway).verdict["verdict"] for one in (example, slow)) == verdicts
