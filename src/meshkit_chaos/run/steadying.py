"""Whether the mesh is in its steady state: looked back on at the end of a baseline, and waited for where it is not yet.

Takes what the engine sees; tells the machine, and writes for each indicator whether it held.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from meshkit_chaos.clock import Clock
from meshkit_chaos.journal import events as ev
from meshkit_chaos.run import commands as do
from meshkit_chaos.run.live_indicators import Sight
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration


def awaited(scenario: Scenario) -> tuple[str, ...]:
    """What must be good once the mesh has come up. Where only a quiet scenario's objectives name any, it is those."""
    demanded = dict.fromkeys(objective.indicator for objective in scenario.objectives) if scenario.quiet else ()
    return scenario.steady_state.indicators or tuple(demanded)


@dataclass(frozen=True, slots=True, kw_only=True)
class Steadying:
    """``arrived``: waits until what was sampled so far can be seen."""

    indicators: tuple[str, ...]
    clock: Clock
    sight: Callable[[], Sight]
    arrived: Callable[[], Awaitable[None]]
    fact: Callable[[ev.AnyEvent], None]
    tell: Callable[[do.Input], None]

    async def good(self, within: Duration) -> bool:
        """Whether each indicator was seen to be good in time."""
        now, sight = self.clock.monotonic_ns(), self.sight()
        seen = await asyncio.gather(*(sight.until_good(name, after=now, within=within) for name in self.indicators))
        return all(met for met, _ in seen)

    async def outages_ended(self, limits: Mapping[str, int], *, until: int) -> None:
        """Wait for each indicator that is not good now, for its limit in ns at most, and not beyond ``until``."""
        now, sight = self.clock.monotonic_ns(), self.sight()
        waits = {
            name: Duration(max(0, min(ns, until - now))) for name, ns in limits.items() if sight.last(name).state != "good"
        }
        await asyncio.gather(*(sight.until_good(name, after=now, within=within) for name, within in waits.items()))

    async def again(self, command: do.AwaitSteadyState) -> None:
        self.tell(do.SteadyAgain(await self.good(Duration(command.within))))

    async def settled(self, command: do.AwaitSettled) -> None:
        await asyncio.sleep((command.after - self.clock.monotonic_ns()) / 1e9)
        await self.sight().settled(after=command.after)
        self.tell(do.TimerFired("settled"))

    async def check(self, command: do.CheckSteadyState) -> None:
        """A stretch that is known not to be steady is not watched to its end."""
        cut_short = bool(command.until) and await self._flickered(command)
        if not cut_short:
            await self.arrived()
        held = not cut_short
        for name in self.indicators:
            good, detail = self.sight().good_since(name, command.since, least=0 if cut_short else 2)
            if cut_short and good:  # of a stretch that was not watched to its end, only what ended it is told
                continue
            held = held and good
            self.fact(ev.SteadyStateChecked(indicator=name, held=good, detail=detail))
        self.tell(do.SteadyStateSettled(held))

    async def _flickered(self, command: do.CheckSteadyState) -> bool:
        left = Duration(max(0, command.until - self.clock.monotonic_ns()))
        return await self.sight().unsteady(self.indicators, since=command.since, within=left)
