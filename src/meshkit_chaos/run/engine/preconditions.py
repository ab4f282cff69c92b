"""What must hold before a fault is injected: the scenario's prerequisites and its steady state.

The results go to the state machine, and the journal records for each indicator whether it held.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import UNSET

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.engine import messages as do
from meshkit_chaos.run.engine.live_indicators import LiveIndicators
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.scenario.model import CheckPrerequisite, IndicatorPrerequisite, MembersPrerequisite, Prerequisite, Scenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.indicators import RELAPSE_FACTOR, is_unstable
from meshkit_chaos.verdict.journal import events as ev


def startup_indicators(scenario: Scenario) -> tuple[str, ...]:
    """Return the indicators that must be good once the system has started.

    These are the steady state's indicators or, if a scenario without faults has none, those of its objectives.
    """
    from_objectives = dict.fromkeys(
        objective.indicator for objective in scenario.objectives if scenario.quiet and objective.on_indicator
    )
    return scenario.steady_state.indicators or tuple(from_objectives)


@dataclass(frozen=True, slots=True, kw_only=True)
class SteadyStateMonitor:
    """Checks and waits for the steady-state indicators, and reports the results to the state machine.

    ``await_samples`` waits until everything sampled so far is visible. ``hint`` is recorded with a failed baseline.
    """

    indicators: tuple[str, ...]
    hint: str = ""
    clock: Clock
    live_indicators: Callable[[], LiveIndicators]
    await_samples: Callable[[], Awaitable[None]]
    emit: Callable[[ev.AnyEvent], None]
    notify: Callable[[do.Input], None]

    async def wait_until_good(self, within: Duration) -> bool:
        """Wait at most ``within`` for each steady-state indicator to be good, and return whether all of them were."""
        now, live = self.clock.monotonic_ns(), self.live_indicators()
        results = await asyncio.gather(*(live.wait_until_good(name, after=now, within=within) for name in self.indicators))
        return all(met for met, _ in results)

    async def wait_for_outages_to_end(self, limits: Mapping[str, int], *, until: int) -> None:
        """Wait for each indicator that is not good now, for at most its limit in ns, and not beyond ``until``."""
        now, live = self.clock.monotonic_ns(), self.live_indicators()
        waits = {name: Duration(max(0, min(ns, until - now))) for name, ns in limits.items() if live.last(name).state != "good"}
        await asyncio.gather(*(live.wait_until_good(name, after=now, within=within) for name, within in waits.items()))
        await live.wait_for_pending_alerts(within=Duration(max(0, until - self.clock.monotonic_ns())))

    async def wait_until_good_together(self, names: Sequence[str], *, since: int, lasting: int, until: int) -> None:
        """Wait until each indicator has been good for ``lasting`` ns, and has a good sample from after all of them recovered.

        One indicator's recovery can break another, as when a replica resynchronises from an empty primary. ``since`` is when
        the last revert ended. The wait ends at the first bad sample after ``until``.
        """
        live, longest = self.live_indicators(), RELAPSE_FACTOR * lasting

        def are_good() -> bool:
            return all(live.last(name).state == "good" for name in names)

        while True:
            now, were_good = self.clock.monotonic_ns(), are_good()
            limit = Duration(max(0, until + (longest if were_good else 0) - now))
            await asyncio.gather(*(live.wait_until_good(name, after=now, within=limit) for name in names))
            is_stable = not any(is_unstable(live.points[name], since=since, lasting=lasting) for name in names)
            if are_good() and is_stable and (were_good or len(names) <= 1):
                return
            if self.clock.monotonic_ns() >= until + (longest if are_good() else 0):
                return

    async def await_steady_state(self, command: do.AwaitSteadyState) -> None:
        """Wait for the steady state to return, and notify the state machine whether it did in time."""
        self.notify(do.SteadyStateWaitResult(await self.wait_until_good(Duration(command.within))))

    async def await_settled(self, command: do.AwaitSettled) -> None:
        """Wait until every indicator has stayed good for its stabilisation time, then end the settle phase early.

        This fires the state machine's ``settled`` timer.
        """
        await asyncio.sleep((command.after - self.clock.monotonic_ns()) / 1e9)
        await self.live_indicators().wait_until_settled(after=command.after)
        self.notify(do.TimerFired("settled"))

    async def check_baseline(self, command: do.CheckSteadyState) -> None:
        """Record whether each indicator was good throughout the baseline, and notify the state machine.

        If the command has an end time, the check ends early once the steady state is violated.
        """
        cut_short = bool(command.until) and await self._becomes_unsteady(command)
        if not cut_short:
            await self.await_samples()
        held = not cut_short
        for name in self.indicators:
            good, detail = self.live_indicators().check_good_since(name, command.since, min_samples=0 if cut_short else 2)
            if cut_short and good:  # for a baseline that ended early, record only the cause
                continue
            held = held and good
            hint = UNSET if good else self.hint or UNSET
            self.emit(ev.SteadyStateChecked(indicator=name, held=good, detail=detail, hint=hint))
        self.notify(do.SteadyStateResult(held))

    async def _becomes_unsteady(self, command: do.CheckSteadyState) -> bool:
        """Wait until the end of the baseline, and return true as soon as an indicator is not good."""
        left = Duration(max(0, command.until - self.clock.monotonic_ns()))
        return await self.live_indicators().wait_until_unsteady(self.indicators, since=command.since, within=left)


_RETRY_INTERVAL_S: Final = 0.2
_CHECK_TIMEOUT: Final = Duration(10**9)


async def check_prerequisites(
    plan: Plan, environment: Environment, live: LiveIndicators, clock: Clock, *, emit: Callable[[ev.AnyEvent], None]
) -> bool:
    """Check and record every prerequisite, and return whether all are met.

    A failure does not end the checks, so that the user sees the whole list.
    """
    all_met = True
    for prerequisite in plan.scenario.prerequisites:
        name, good, detail = await _check_prerequisite(prerequisite, environment, live, clock)
        if all_met and not good and (hint := kind_of(plan.environment).startup_hint(plan.environment)):
            detail += f"; {hint}"
        emit(ev.PrerequisiteChecked(name=name, held=good, detail=detail))
        all_met = all_met and good
    return all_met


async def _check_prerequisite(
    prerequisite: Prerequisite, environment: Environment, live: LiveIndicators, clock: Clock
) -> tuple[str, bool, str]:
    """Check one prerequisite, and return its name, whether it is met, and an explanation."""
    match prerequisite:
        case MembersPrerequisite():
            return await _check_member_count(prerequisite, environment)
        case IndicatorPrerequisite():
            now = clock.monotonic_ns()
            good, detail = await live.wait_until_good(prerequisite.indicator, after=now, within=prerequisite.within)
            return f"indicator {prerequisite.indicator}", good, detail
        case CheckPrerequisite():
            return await _check_all_members(prerequisite, environment)


async def _check_member_count(prerequisite: MembersPrerequisite, environment: Environment) -> tuple[str, bool, str]:
    """Check that the required number of members is up. Return a name, whether that is so, and an explanation."""
    name = f"members{f' with role {prerequisite.role}' if prerequisite.role else ''} {prerequisite.up}"
    try:
        states = await environment.observe()
    except EnvironmentProblem as error:
        return name, False, f"they could not be observed: {error.message}"
    mesh = environment.capabilities().members  # clients are observed too, but do not count
    serving = {name for name, state in states.items() if name in mesh and state.up and not state.paused}
    if prerequisite.role is not None:
        serving &= await environment.holders(prerequisite.role)
    of_role = f" with role {prerequisite.role}" if prerequisite.role else ""
    up = f"1 member{of_role} is up" if len(serving) == 1 else f"{len(serving)} members{of_role} are up"
    detail = f"{up}; expected {prerequisite.up}"
    return name, prerequisite.up.assess(len(serving)) == "good", detail


async def _check_all_members(prerequisite: CheckPrerequisite, environment: Environment) -> tuple[str, bool, str]:
    """Repeat a check until it succeeds on every member or times out. Return a name, the result and an explanation."""
    members = environment.capabilities().members
    failures = ["it has not been checked yet"]
    try:
        async with asyncio.timeout(prerequisite.within.seconds):
            while failures:
                results = await asyncio.gather(
                    *(environment.check(member, prerequisite.check, _CHECK_TIMEOUT) for member in members)
                )
                failures = [f"{name}: {result.detail}" for name, result in zip(members, results, strict=True) if not result.ok]
                if failures:
                    await asyncio.sleep(_RETRY_INTERVAL_S)
    except TimeoutError:
        return prerequisite.name, False, f"not within {prerequisite.within}: {'; '.join(failures)}"
    return prerequisite.name, True, "the check succeeds on every member"
