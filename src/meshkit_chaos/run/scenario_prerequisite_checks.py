"""Checks the prerequisites of a scenario before the run injects any fault."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.live_indicators import LiveIndicators
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.scenario.model import CheckPrerequisite, IndicatorPrerequisite, MembersPrerequisite, Prerequisite
from meshkit_chaos.slo import Duration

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
