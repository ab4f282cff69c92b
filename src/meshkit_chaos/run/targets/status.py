"""The status of a persistent environment: the state and addresses of its members, and whether it needs recovery.

An environment or member that cannot be read or observed does not hide the status of the others.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.base.errors import CannotRun, ChaosError, EnvironmentDirty, EnvironmentProblem
from meshkit_chaos.base.formatting import format_list, format_table
from meshkit_chaos.environments.binaries.installed import InstalledVersions
from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.kinds.reopen import open_environment
from meshkit_chaos.environments.protocol import ChangesVersions, LocatesMembers
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import (
    EnvironmentState,
    is_held,
    load_open_run,
    load_owned_state,
    load_quarantine,
)
from meshkit_chaos.faults import MemberState
from meshkit_chaos.run.rollback.versions import BROKEN_BY_RESTORING, NOT_RESTORED, format_recover_command


@dataclass(frozen=True, slots=True, kw_only=True)
class EnvironmentStatus:
    """The status of a persistent environment, as ``env status`` shows it.

    ``members`` describes the state of each member, and ``unseen`` names the members whose state is unknown. ``addresses`` holds
    each member's addresses by port name. ``dirty`` lists what is wrong with the environment. If ``found_by_run`` is set, that
    list describes how a run left the environment, and may be outdated. ``upgraded`` names the members that an upgrade has
    given the new version.
    """

    id: str
    members: dict[str, str] = field(default_factory=dict)
    unseen: tuple[str, ...] = ()
    addresses: dict[str, dict[str, str]] = field(default_factory=dict)
    location: str = ""
    dirty: tuple[str, ...] = ()
    found_by_run: bool = False
    open_run: str = ""
    needs_recover: bool = False
    upgraded: tuple[str, ...] = ()

    @property
    def exit_code(self) -> int:
        """The exit code of ``env status``: 3 if recovery is needed, 2 if a member's state is unknown, and otherwise 0."""
        if self.dirty or self.needs_recover:
            return EnvironmentDirty.exit_code
        return CannotRun.exit_code if self.unseen else 0

    def data(self) -> dict[str, object]:
        """Return the status as a JSON object."""
        return {
            "id": self.id,
            "members": self.members,
            "addresses": self.addresses,
            **({"location": self.location} if self.location else {}),
            "dirty": list(self.dirty),
            "open_run": self.open_run,
            "needs_recover": self.needs_recover,
            **({"upgraded": list(self.upgraded)} if self.upgraded else {}),
        }

    def format_lines(self) -> list[str]:
        """Format the status as text: a summary line, followed by unobserved members and addresses."""
        states = ", ".join(f"{name} {'unseen' if name in self.unseen else state}" for name, state in self.members.items())
        recover = format_recover_command(self.id, self.dirty)
        repair = "repair its data and " * any(problem.startswith((NOT_RESTORED, BROKEN_BY_RESTORING)) for problem in self.dirty)
        since = f" until you {repair}run `{recover}`; this was found after a run" if self.found_by_run else ""
        dirty_note = f"; DIRTY{since}:" if self.dirty else ""
        run = f"; a run is using it, or its watchdog is: {self.open_run}" if self.open_run else ""
        if self.needs_recover:
            run = "" if self.found_by_run else f"; a run on it crashed or ended dirty: {recover}"
        unknown_lines = [f"  {name} is {self.members[name]}" for name in self.unseen]
        return [
            f"{self.id}: {states or 'not deployed'}{run}{dirty_note}",
            *(f"  - {difference}" for difference in self.dirty),
            *([f"  upgraded to the new version: {format_list(self.upgraded)}"] if self.upgraded else []),
            *unknown_lines,
            *format_addresses(self.addresses, self.location),
        ]


def check_environment_status(environment_id: str) -> EnvironmentStatus:
    """Observe every member of a persistent environment and return its status. An unregistered one has no members."""
    folder = environment_folder(environment_id)
    states: dict[str, MemberState | ChaosError] = {}
    upgraded: tuple[str, ...] = ()
    try:
        environment = open_environment(folder)
    except EnvironmentProblem as error:
        return EnvironmentStatus(id=environment_id, dirty=(error.message,))
    except CannotRun as error:  # the plug-in of this kind of environment is missing or broken
        state = load_owned_state(folder)
        states.update(dict.fromkeys((member.name for member in (state.description.members if state else ())), error))
    else:
        state = environment.state if environment is not None else None
        observed, upgraded = asyncio.run(_observe_members(environment)) if environment is not None else ({}, ())
        states.update(observed)
    addresses, location = locate_members(folder, state) if state is not None else ({}, "")
    quarantine, unfinished = load_quarantine(folder), load_open_run(folder)
    return EnvironmentStatus(
        id=environment_id,
        members={name: _describe_member_state(found) for name, found in states.items()},
        unseen=tuple(name for name, found in states.items() if isinstance(found, ChaosError)),
        addresses=addresses,
        location=location,
        dirty=quarantine.differences if quarantine else (),
        found_by_run=quarantine is not None,
        open_run=unfinished.run if unfinished is not None else "",
        needs_recover=unfinished is not None and not is_held(folder, by="`env status`"),
        upgraded=upgraded,
    )


async def _observe_members(
    environment: StandingEnvironment,
) -> tuple[dict[str, MemberState | EnvironmentProblem], tuple[str, ...]]:
    """Return each member's state or the error in observing it, and the upgraded members. Closes the environment."""
    try:
        return await environment.observe_each(), await _find_upgraded_members(environment)
    finally:
        await environment.close()


async def _find_upgraded_members(environment: StandingEnvironment) -> tuple[str, ...]:
    """Return the members that have the new version. Only a deployed environment remembers an accepted upgrade."""
    if not environment.state.description.upgrade or not isinstance(environment, ChangesVersions):
        return ()
    versions = environment.member_versions
    names = set(versions.accepted if isinstance(versions, InstalledVersions) else ())
    with suppress(EnvironmentProblem):  # the members' states or the dirty reasons show the problem
        names.update(await versions.find_upgraded_members())
    return tuple(sorted(names))


def _describe_member_state(state: MemberState | ChaosError) -> str:
    """Describe a member as "up", "down", "paused", or "unknown" with the reason."""
    if isinstance(state, ChaosError):
        return f"unknown ({state.message})"
    return "paused" if state.paused else "up" if state.up else "down"


def locate_members(folder: Path, state: EnvironmentState) -> tuple[dict[str, dict[str, str]], str]:
    """Return the ``host:port`` addresses of each member and client by port name, and where the members run, if that is known.

    Members without ports are omitted.
    """
    values, prefix = {spec.name: spec.values for spec in state.members}, "member.port."

    async def locate() -> str:
        if (environment := open_environment(folder)) is None:
            return ""
        try:
            if not isinstance(environment, LocatesMembers):
                return ""
            values.update({spec.name: await environment.locate(spec.name) for spec in state.members if not spec.once})
            return environment.location
        finally:
            await environment.close()

    try:
        location = asyncio.run(locate())
    except ChaosError:  # the members' states show the problem
        location = ""
    found = {
        member: {
            name.removeprefix(prefix): f"{own.get('member.host', '')}:{number}"
            for name, number in own.items()
            if name.startswith(prefix)
        }
        for member, own in values.items()
    }
    return {member: addresses for member, addresses in found.items() if addresses}, location


def format_addresses(addresses: dict[str, dict[str, str]], location: str = "") -> list[str]:
    """Return one line for each member, such as ``etcd-1  client 127.0.0.1:23790  peer 127.0.0.1:23800``."""
    rows = [(member, "  ".join(f"{name} {address}" for name, address in ports.items())) for member, ports in addresses.items()]
    return [f"  {line}" for line in (location, *format_table(rows)) if line]
