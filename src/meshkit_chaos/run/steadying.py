"""Checks the steady state at the end of a baseline, and waits for it while the system is not steady.

The results go to the state machine, and the journal records for each indicator whether it held.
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
    """Return the indicators that must be good once the system has started.

    These are the steady state's indicators or, if a scenario without faults has none, those of its objectives.
    """
    demanded = dict.fromkeys(objective.indicator for objective in scenario.objectives) if scenario.quiet else ()
    return scenario.steady_state.indicators or tuple(demanded)


@dataclass(frozen=True, slots=True, kw_only=True)
class Steadying:
    """Checks and waits for the steady-state indicators, and reports the results to the state machine.

    ``await_samples`` waits until everything sampled so far is visible.
    """

    indicators: tuple[str, ...]
    clock: Clock
    sight: Callable[[], Sight]
    arrived: Callable[[], Awaitable[None]]
    fact: Callable[[ev.AnyEvent], None]
    tell: Callable[[do.Input], None]

    async def good(self, within: Duration) -> bool:
        """Wait at most ``within`` for each steady-state indicator to be good, and return whether all of them were."""
        now, sight = self.clock.monotonic_ns(), self.sight()
        seen = await asyncio.gather(*(sight.until_good(name, after=now, within=within) for name in self.indicators))
        return all(met for met, _ in seen)

    async def outages_ended(self, limits: Mapping[str, int], *, until: int) -> None:
        """Wait for each indicator that is not good now, for at most its limit in ns, and not beyond ``until``."""
        now, sight = self.clock.monotonic_ns(), self.sight()
        waits = {
            name: Duration(max(0, min(ns, until - now))) for name, ns in limits.items() if sight.last(name).state != "good"
        }
        await asyncio.gather(*(sight.until_good(name, after=now, within=within) for name, within in waits.items()))

    async def again(self, command: do.AwaitSteadyState) -> None:
        """Wait for the steady state to return, and notify the state machine whether it did in time."""
        self.tell(do.SteadyAgain(await self.good(Duration(command.within))))

    async def settled(self, command: do.AwaitSettled) -> None:
        """Wait until every indicator has settled, then fire the state machine's ``settled`` timer early."""
        await asyncio.sleep((command.after - self.clock.monotonic_ns()) / 1e9)
        await self.sight().settled(after=command.after)
        self.tell(do.TimerFired("settled"))

    async def check(self, command: do.CheckSteadyState) -> None:
        """Record whether each indicator was good throughout the baseline, and notify the state machine.

        If the command has an end time, the check ends early once the steady state is violated.
        """
        cut_short = bool(command.until) and await self._flickered(command)
        if not cut_short:
            await self.arrived()
        held = not cut_short
        for name in self.indicators:
            good, detail = self.sight().good_since(name, command.since, least=0 if cut_short else 2)
            if cut_short and good:  # for a baseline that ended early, record only the cause
                continue
            held = held and good
            self.fact(ev.SteadyStateChecked(indicator=name, held=good, detail=detail))
        self.tell(do.SteadyStateSettled(held))

    async def _flickered(self, command: do.CheckSteadyState) -> bool:
        """Wait until the end of the baseline, and return true as soon as an indicator is not good."""
        left = Duration(max(0, command.until - self.clock.monotonic_ns()))
        return await self.sight().unsteady(self.indicators, since=command.since, within=left)
