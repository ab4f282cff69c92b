"""What ``env`` tells of an environment: its members, each by itself, where they are reached, and what is left to be undone.

Takes an id; gives data, and lines of it. One environment, or one member, that cannot be read or seen hides no other.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from meshkit_chaos.environments.kinds.driver import StandingEnvironment
from meshkit_chaos.environments.opening import open_environment
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import EnvironmentState, is_held, open_run, quarantined
from meshkit_chaos.errors import CannotRun, EnvironmentDirty, EnvironmentProblem
from meshkit_chaos.faults import MemberState


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """``members``: what each one is, in words; ``unseen``: those of whom nothing can be told. ``addresses``: by port's name.

    ``dirty``: what is wrong; where ``found_by_run``, that is how a run left it, which may have changed since.
    """

    id: str
    members: dict[str, str] = field(default_factory=dict)
    unseen: tuple[str, ...] = ()
    addresses: dict[str, dict[str, str]] = field(default_factory=dict)
    dirty: tuple[str, ...] = ()
    found_by_run: bool = False
    open_run: str = ""
    needs_recover: bool = False

    @property
    def exit_code(self) -> int:
        if self.dirty or self.needs_recover:
            return EnvironmentDirty.exit_code
        return CannotRun.exit_code if self.unseen else 0

    def data(self) -> dict[str, object]:
        return {
            "id": self.id,
            "members": self.members,
            "addresses": self.addresses,
            "dirty": list(self.dirty),
            "open_run": self.open_run,
            "needs_recover": self.needs_recover,
        }

    def lines(self) -> list[str]:
        said = ", ".join(f"{name} {'unseen' if name in self.unseen else state}" for name, state in self.members.items())
        since = f" until you run `meshkit-chaos recover {self.id}`; this was found after a run" if self.found_by_run else ""
        more = f"; DIRTY{since}: {'; '.join(self.dirty)}" if self.dirty else ""
        run = f"; a run is using it: {self.open_run}" if self.open_run else ""
        if self.needs_recover:
            run = f"; a run on it crashed: meshkit-chaos recover {self.id}"
        unseen = [f"  {name} is {self.members[name]}" for name in self.unseen]
        return [f"{self.id}: {said or 'not deployed'}{more}{run}", *unseen, *address_lines(self.addresses)]


def status_of(environment_id: str) -> Status:
    """Look at every member of a standing environment; one that is registered no more has no members."""
    folder = environment_folder(environment_id)
    try:
        loaded = open_environment(folder)
    except EnvironmentProblem as error:
        return Status(id=environment_id, dirty=(error.message,))
    seen = asyncio.run(_look(loaded)) if loaded is not None else {}
    why, left = quarantined(folder), open_run(folder)
    return Status(
        id=environment_id,
        members={name: _words(state) for name, state in seen.items()},
        unseen=tuple(name for name, state in seen.items() if isinstance(state, EnvironmentProblem)),
        addresses=addresses_of(loaded.state) if loaded is not None else {},
        dirty=why.differences if why else (),
        found_by_run=why is not None,
        open_run=left.run if left is not None else "",
        needs_recover=left is not None and not is_held(folder, by="`env status`"),
    )


async def _look(environment: StandingEnvironment) -> dict[str, MemberState | EnvironmentProblem]:
    try:
        return await environment.observe_each()
    finally:
        await environment.close()


def _words(state: MemberState | EnvironmentProblem) -> str:
    if isinstance(state, EnvironmentProblem):
        return f"unknown ({state.message})"
    return "paused" if state.paused else "up" if state.up else "down"


def addresses_of(state: EnvironmentState) -> dict[str, dict[str, str]]:
    """Where members and clients are reached: by the names of their ports; a member without ports has none."""
    ports = "member.port."
    found = {
        spec.name: {
            name.removeprefix(ports): f"{spec.values.get('member.host', '')}:{number}"
            for name, number in spec.values.items()
            if name.startswith(ports)
        }
        for spec in state.members
    }
    return {member: addresses for member, addresses in found.items() if addresses}


def address_lines(addresses: dict[str, dict[str, str]]) -> list[str]:
    """One line for each member, such as ``etcd-1  client 127.0.0.1:23790  peer 127.0.0.1:23800``."""
    width = max(map(len, addresses), default=0)
    return [
        f"  {member:<{width}}  {'  '.join(f'{name} {place}' for name, place in places.items())}"
        for member, places in addresses.items()
    ]
