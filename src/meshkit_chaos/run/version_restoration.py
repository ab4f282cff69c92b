"""Moves the upgraded members of a persistent environment back to their first version."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection
from typing import Final

from meshkit_chaos.environments.protocol import ChangesVersions, Environment
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults.member_action_types import Kill, SelectVersion, Start, Stop, Version
from meshkit_chaos.logs import logger
from meshkit_chaos.run.fault_rollback_verification import describe_not_ready
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import kind_of

NOT_RESTORED: Final = "the first version could not be restored"
BROKEN_BY_RESTORING: Final = "the first version runs again, but needs a repair and then `meshkit-chaos recover --accept`"
_MIN_UPTIME_S: Final = 2
"""A member may open its port, and so count as ready, before it reads its data."""
_ADVICE: Final = "to keep the new version, use `meshkit-chaos recover --accept`"


async def restore_first_version(
    environment: Environment, description: EnvironmentDescription, *, interrupted: Collection[str] = ()
) -> tuple[str, ...]:
    """Roll back one member at a time, and return the reason if that fails.

    The old version may reject data that the new one wrote. The first member that fails therefore gets the new version again,
    and the others are left running. The ``interrupted`` members may have been stopped, but not started with the new version.
    """
    if not isinstance(environment, ChangesVersions):
        return ()
    try:
        upgraded = await environment.member_versions.find_upgraded_members()
        unready = await _find_unready(environment, description, {*upgraded, *interrupted})
        for member in (
            *sorted(unready),
            *(name for name in upgraded if name not in unready),
        ):  # otherwise two members would be down
            logger.info(f"restoring the first version of {member}")
            try:
                await _move(environment, description, member, "old")
            except EnvironmentProblem as error:
                with contextlib.suppress(EnvironmentProblem):  # the verification reports a member that is down
                    if member in upgraded:
                        await _move(environment, description, member, "new")
                return (f"{NOT_RESTORED} ({_ADVICE}): {error.with_hint}",)
        await environment.member_versions.finish()
    except EnvironmentProblem as error:
        return (f"the members' versions could not be checked: {error.with_hint}",) if description.upgrade else ()
    return ()


async def _find_unready(environment: Environment, description: EnvironmentDescription, members: set[str]) -> set[str]:
    states = await environment.observe() if members else {}
    down = {name for name in members if not states[name].up}
    return down.union(await describe_not_ready(environment, description.readiness_check_of, members - down))


async def _move(environment: Environment, description: EnvironmentDescription, member: str, version: Version) -> None:
    """Restart a member with a version, and raise EnvironmentProblem unless it stays up."""
    await environment.pull(SelectVersion(member, version))
    try:
        await environment.pull(Stop(member))
    except EnvironmentProblem:
        if kind_of(description).remote:  # a disruption budget may forbid the stop
            raise
        await environment.pull(Kill(member))  # a broken version may ignore the signal
    await environment.pull(Start(member))
    started = (await environment.observe())[member]
    await asyncio.sleep(_MIN_UPTIME_S)
    if not started.up or (await environment.observe())[member].identity != started.identity:
        raise EnvironmentProblem(f"{member} exited right after its start")
