"""User-defined actions: one command applies the action, another undoes it, and a check shows if it is in effect.

A command's own result is not trusted; only the check counts. The check must fail beforehand, or it would prove nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.acts.act import MemberLayer
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import NamedLever
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.scenario.environment import NamedLeverDescription
from meshkit_chaos.slo import CheckResult, CommandCheck, Duration

_ASK_WITHIN: Final = Duration(2 * 10**9)
_ASK_FROZEN_WITHIN: Final = Duration(250 * 10**6)
"""Waiting longer for a frozen member would prolong its pause."""
_ASK_EVERY_S: Final = 0.05


class OperatorLevers:
    """The action handler that runs the user-defined commands of a ``NamedLever``."""

    async def refuse(self, place: MemberLayer, condition: NamedLever) -> None:
        """Raise EnvironmentProblem if the lever's check already passes, because it could then not show any effect."""
        lever = _lever(place, condition)
        if (await _asked(place, lever)).ok:
            raise EnvironmentProblem(
                f"the check of the action {condition.name} already succeeds for {place.spec.name} before the action runs, so "
                "the check cannot show that the action took effect",
                hint="use a check that succeeds only while the action is in effect, or choose another target",
            )

    async def do(self, place: MemberLayer, condition: NamedLever) -> None:
        """Run the lever's command, unless its check shows that it is already in effect."""
        lever = _lever(place, condition)
        if not (await _asked(place, lever)).ok:
            await _pulled(place, condition, lever.do, undoes=False)

    async def undo(self, place: MemberLayer, condition: NamedLever) -> None:
        """Run the lever's undo command, if it has one, even if no effect is visible yet."""
        if argv := _lever(place, condition).undo:
            await _pulled(place, condition, argv, undoes=True)

    async def look(self, place: MemberLayer, condition: NamedLever, *, undone: bool) -> Mapping[Figure, float] | None:
        """Return an empty mapping if the lever's check passes, and None if it fails.

        If the check of an active lever times out, the effect is reported as unobservable.
        """
        lever = _lever(place, condition)
        if undone and not lever.undo:
            return None  # a lever without an undo is meant to be permanent
        asks_over_network = not isinstance(lever.check, CommandCheck)
        within = min(lever.within, _ASK_FROZEN_WITHIN if place.frozen and asks_over_network else _ASK_WITHIN)
        until = SystemClock().monotonic_ns() + within.ns
        if (await place.hands.check(place.spec.name, lever.check, within)).ok:
            return {}
        return {Figure.UNOBSERVABLE: 1.0} if not undone and SystemClock().monotonic_ns() >= until else None


def _lever(place: MemberLayer, condition: NamedLever) -> NamedLeverDescription:
    """Return the definition of a named lever. Raises EnvironmentProblem if the environment has none by that name."""
    lever = place.description.named_levers.get(condition.name)
    if lever is None:
        there = ", ".join(place.description.named_levers) or "none"
        said = f"environment {place.description.name} has no custom action {condition.name!r}"
        raise EnvironmentProblem(said, hint=f"available: {there}; define custom actions under `named_levers`")
    return lever


async def _asked(place: MemberLayer, lever: NamedLeverDescription) -> CheckResult:
    """Run the check that shows whether a named lever is in effect on the member."""
    return await place.hands.check(place.spec.name, lever.check, min(lever.within, _ASK_WITHIN))


async def _pulled(place: MemberLayer, condition: NamedLever, argv: tuple[str, ...], *, undoes: bool) -> None:
    """Run a lever's do or undo command and wait until its check confirms the change, all within the lever's timeout."""
    lever, clock = _lever(place, condition), SystemClock()
    what = f"the {'undo of the ' if undoes else ''}action {condition.name} of {place.spec.name}"
    until = clock.monotonic_ns() + lever.within.ns
    ended = await place.hands.operate(place.spec.name, argv, what=what, within=lever.within, undoes=undoes)
    while (found := await _asked(place, lever)).ok == undoes:
        if ended.status != 0 or clock.monotonic_ns() >= until:
            still = "still succeeds" if undoes else "fails"
            said = f"{what} exited with code {ended.status}, and its check {still} ({found.detail}); {ended.tail}"
            raise EnvironmentProblem(said)
        await asyncio.sleep(_ASK_EVERY_S)
