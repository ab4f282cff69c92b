"""User-defined actions: one command applies the action, another undoes it, and a check shows if it is in effect.

A command's own result is not trusted; only the check counts. The check must fail beforehand, or it would prove nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.actions.one_off_handler_interface import ActionContext
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import NamedLever
from meshkit_chaos.faults.measurement_names import Figure
from meshkit_chaos.scenario.environment_file_model import NamedLeverDescription
from meshkit_chaos.slo import CheckResult, CommandCheck, Duration

_CHECK_TIMEOUT: Final = Duration(2 * 10**9)
_FROZEN_CHECK_TIMEOUT: Final = Duration(250 * 10**6)
"""Waiting longer for a frozen member would prolong its pause."""
_POLL_INTERVAL_S: Final = 0.05


class NamedLeverHandler:
    """The handler that applies and undoes a custom fault (a named lever) by running the user's own commands."""

    async def validate(self, context: ActionContext, condition: NamedLever) -> None:
        """Raise EnvironmentProblem if the check of a user-defined action already passes before the action runs.

        The check could then not show that the action took effect.
        """
        lever = _get_lever(context, condition)
        if (await _run_lever_check(context, lever)).ok:
            raise EnvironmentProblem(
                f"the check of the action {condition.name} already succeeds for {context.spec.name} before the action runs, so "
                "the check cannot show that the action took effect",
                hint="use a check that succeeds only while the action is in effect, or choose another target",
            )

    async def do(self, context: ActionContext, condition: NamedLever) -> None:
        """Run the command of a user-defined action, unless its check shows that the action is already in effect."""
        lever = _get_lever(context, condition)
        if not (await _run_lever_check(context, lever)).ok:
            await _run_and_verify(context, condition, lever.do, undoes=False)

    async def undo(self, context: ActionContext, condition: NamedLever) -> None:
        """Run the undo command of a user-defined action, if it has one, even if no effect is visible yet."""
        if argv := _get_lever(context, condition).undo:
            await _run_and_verify(context, condition, argv, undoes=True)

    async def measure(self, context: ActionContext, condition: NamedLever, *, undone: bool) -> Mapping[Figure, float] | None:
        """Check whether a user-defined action is in effect: return an empty mapping if so, and None if not.

        If the check of an action that was not ``undone`` times out, the effect is reported as unobservable.
        """
        lever = _get_lever(context, condition)
        if undone and not lever.undo:
            return None  # a lever without an undo is meant to be permanent
        uses_network = not isinstance(lever.check, CommandCheck)
        within = min(lever.within, _FROZEN_CHECK_TIMEOUT if context.frozen and uses_network else _CHECK_TIMEOUT)
        deadline = SystemClock().monotonic_ns() + within.ns
        if (await context.access.check(context.spec.name, lever.check, within)).ok:
            return {}
        return {Figure.UNOBSERVABLE: 1.0} if not undone and SystemClock().monotonic_ns() >= deadline else None


def _get_lever(context: ActionContext, condition: NamedLever) -> NamedLeverDescription:
    """Return the definition of a user-defined action (named lever) from the environment file.

    Raises EnvironmentProblem if the environment has no action by that name.
    """
    lever = context.description.named_levers.get(condition.name)
    if lever is None:
        available = ", ".join(context.description.named_levers) or "none"
        message = f"environment {context.description.name} has no custom action {condition.name!r}"
        raise EnvironmentProblem(message, hint=f"available: {available}; define custom actions under `named_levers`")
    return lever


async def _run_lever_check(context: ActionContext, lever: NamedLeverDescription) -> CheckResult:
    """Run the check that shows whether a user-defined action (named lever) is in effect on the member."""
    return await context.access.check(context.spec.name, lever.check, min(lever.within, _CHECK_TIMEOUT))


async def _run_and_verify(context: ActionContext, condition: NamedLever, argv: tuple[str, ...], *, undoes: bool) -> None:
    """Run the do or undo command of a user-defined action, and wait until the action's check confirms the change.

    Both must finish within the action's timeout, or EnvironmentProblem is raised.
    """
    lever, clock = _get_lever(context, condition), SystemClock()
    what = f"the {'undo of the ' if undoes else ''}action {condition.name} of {context.spec.name}"
    deadline = clock.monotonic_ns() + lever.within.ns
    result = await context.access.run_member_command(context.spec.name, argv, what=what, within=lever.within, undoes=undoes)
    while (checked := await _run_lever_check(context, lever)).ok == undoes:
        if result.status != 0 or clock.monotonic_ns() >= deadline:
            still = "still succeeds" if undoes else "fails"
            message = f"{what} exited with code {result.status}, and its check {still} ({checked.detail}); {result.tail}"
            raise EnvironmentProblem(message)
        await asyncio.sleep(_POLL_INTERVAL_S)
