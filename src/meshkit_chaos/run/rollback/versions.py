"""Moves the upgraded members of a persistent environment back to their first version."""

import asyncio
import contextlib
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from meshkit_chaos.base.errors import BlockedStart, EnvironmentProblem
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.protocol import ChangesVersions, Environment, ReadsOutput, RollsOut
from meshkit_chaos.faults.actions import Kill, SelectVersion, Start, Stop, Version
from meshkit_chaos.plan.upgrades import RESTORED_MEMBER_WATCH, RESTORED_SYSTEM_WATCH
from meshkit_chaos.run.rollback.undo import describe_not_ready
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.slo import Duration

NOT_RESTORED: Final = "the first version could not be restored"
BROKEN_BY_RESTORING: Final = "the first version runs again, but needs a repair and then `meshkit-chaos recover --accept`"
DATA_NOT_CHECKED: Final = (
    "the new version may have changed the data, and no run checked it after the rollback; check it, and then use "
    "`meshkit-chaos recover --accept`"
)
NEEDS_ACCEPTANCE: Final = (BROKEN_BY_RESTORING, DATA_NOT_CHECKED)
"""The problems that only the owner can declare solved."""
_POLL_INTERVAL_S: Final = 0.5
_ADVICE: Final = "to keep the new version, use `meshkit-chaos recover --accept --wait 5m`"


def format_recover_command(environment_id: str, differences: Collection[str]) -> str:
    """Return the command that clears a dirty environment. A plain ``recover`` cannot verify that data was repaired."""
    needs_acceptance = any(difference.startswith(NEEDS_ACCEPTANCE) for difference in differences)
    return f"meshkit-chaos recover {environment_id}" + " --accept --wait 5m" * needs_acceptance


async def restore_first_version(
    environment: Environment,
    description: EnvironmentDescription,
    *,
    interrupted: Collection[str] = (),
    rolled_back: Collection[str] = (),
    checks_data: bool = False,
) -> tuple[str, ...]:
    """Roll back one member at a time, and return the reason if that fails.

    The old version may reject data that the new one wrote. The first member that fails therefore gets the new version again,
    and the others are left running. The ``interrupted`` members may have been stopped, but not started with the new version.
    A step or an interrupted attempt may have returned the ``rolled_back`` members to the old version, so they are watched too.
    Unless the caller ``checks_data`` afterwards, a member that has run the new version leaves the problem ``DATA_NOT_CHECKED``.
    """
    if not isinstance(environment, ChangesVersions):
        return ()
    try:
        upgraded = await environment.member_versions.find_upgraded_members()
        unready = await _find_unready(environment, description, {*upgraded, *interrupted, *rolled_back})
        order = (*sorted(unready), *(name for name in upgraded if name not in unready))  # otherwise two members would be down
        states = await environment.observe() if rolled_back else {}
        identities = {name: states[name].identity for name in rolled_back if name not in order}
        if failures := await _restore_and_watch(environment, description, order, identities):
            waiting = sorted(unready.difference(upgraded, identities, failures))  # these have failed with it already
            await _upgrade_failing_members(
                environment, description, [*failures, *waiting], identities, {*upgraded, *rolled_back}
            )
            return (f"{NOT_RESTORED} ({_ADVICE}): {'; '.join(failures.values())}",)
        await environment.member_versions.finish()
    except BlockedStart as error:  # the old version stays selected, so the member gets it as soon as it can start
        return (f"{NOT_RESTORED}: {error.with_hint}",)
    except EnvironmentProblem as error:
        return (f"the members' versions could not be checked: {error.with_hint}",) if description.upgrade else ()
    return (DATA_NOT_CHECKED,) if (upgraded or rolled_back) and not checks_data else ()


async def _restore_and_watch(
    environment: Environment, description: EnvironmentDescription, order: Sequence[str], identities: dict[str, str]
) -> dict[str, str]:
    """Restore members until one fails, and describe the failures. Raises BlockedStart.

    ``identities`` has the processes that must stay up, and gets those of the restored members.
    """
    if identities and not order:
        logger.info(f"checking that the first version stays up for {RESTORED_SYSTEM_WATCH}")
        return await _find_exits(environment, identities, RESTORED_SYSTEM_WATCH)
    for member in order:
        watch = RESTORED_SYSTEM_WATCH if member == order[-1] else RESTORED_MEMBER_WATCH
        logger.info(f"restoring the first version of {member}, and checking that it stays up for {watch}")
        try:
            identities[member] = await _move(environment, description, member, "old")
        except BlockedStart:
            raise
        except EnvironmentProblem as error:
            return await _find_exits(environment, identities, Duration(0)) | {member: error.with_hint}
        if failures := await _find_exits(environment, identities, watch):
            return failures
    return {}


async def _upgrade_failing_members(
    environment: Environment,
    description: EnvironmentDescription,
    failed: Collection[str],
    restored: Mapping[str, str],
    upgraded: Collection[str],
) -> None:
    """Give the new version back to the failed members, and to other restored members that exit soon after them."""
    while failed:
        for member in (name for name in failed if name in upgraded):
            with contextlib.suppress(EnvironmentProblem):  # the verification reports a member that is down
                await _move(environment, description, member, "new")
        restored = {name: identity for name, identity in restored.items() if name not in failed}
        failed = await _find_exits(environment, restored, RESTORED_SYSTEM_WATCH) if restored else ()


async def _find_unready(environment: Environment, description: EnvironmentDescription, members: set[str]) -> set[str]:
    states = await environment.observe() if members else {}
    down = {name for name in members if not states[name].up}
    return down.union(await describe_not_ready(environment, description.readiness_check_of, members - down))


async def _move(environment: Environment, description: EnvironmentDescription, member: str, version: Version) -> str:
    """Restart a member with a version, and return the identity of its process. Raises EnvironmentProblem."""
    if isinstance(environment, RollsOut) and await environment.roll_to(member, version):
        return (await environment.observe())[member].identity
    await environment.pull(SelectVersion(member, version))
    try:
        await environment.pull(Stop(member))
    except EnvironmentProblem:
        if kind_of(description).remote:  # a disruption budget may forbid the stop
            raise
        await environment.pull(Kill(member))  # a broken version may ignore the signal
    await environment.pull(Start(member))
    return (await environment.observe())[member].identity


async def _find_exits(environment: Environment, identities: Mapping[str, str], watch: Duration) -> dict[str, str]:
    """Watch the members until one of them exits or the time is over, and describe each exit."""
    now = asyncio.get_running_loop().time
    until = now() + watch.seconds
    while True:
        states = await environment.observe()
        exited = [name for name, identity in identities.items() if not states[name].up or states[name].identity != identity]
        if exited or now() >= until:
            break
        await asyncio.sleep(_POLL_INTERVAL_S)
    outputs = {name: await environment.last_output(name) if isinstance(environment, ReadsOutput) else "" for name in exited}
    return {name: f"{name} exited soon after its start; {output}".removesuffix("; ") for name, output in outputs.items()}
