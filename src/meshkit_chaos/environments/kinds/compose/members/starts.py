"""Starts a container as it was before: with its addresses, its active network faults, its hooks and its sidecars."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.engine.events import IncidentWatcher, was_signalled_to_stop
from meshkit_chaos.environments.kinds.compose.faults.network import ContainerLinks
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL
from meshkit_chaos.environments.kinds.compose.members.addresses import AddressBook
from meshkit_chaos.environments.kinds.compose.members.lifecycle import ContainerLifecycle, LifecycleHooks
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberStarter:
    """Starts the containers of one project. Every method raises EnvironmentProblem.

    ``started_after`` and ``running_since`` bound the time of each last start. ``stopped_sidecars`` holds the identity of each
    sidecar that its owner has stopped, because the Engine soon forgets who caused an exit.
    """

    containers: ProjectContainers
    lifecycle: ContainerLifecycle
    hooks: LifecycleHooks
    addresses: AddressBook
    links: ContainerLinks
    incidents: IncidentWatcher
    persistent: bool
    stopped_sidecars: UndoRecords[str]
    started_after: dict[str, int] = field(default_factory=dict)
    running_since: dict[str, int] = field(default_factory=dict)

    async def start(self, name: str, *, create: Callable[[], Awaitable[None]] | None = None) -> None:
        """Start a member unless it is running. ``create`` creates and starts a member that has no container.

        A container that has taken the member's address keeps it. Restarting that container could hide that it never reconnects,
        and restarting the member later would be an outage that no scenario requested.
        """
        self.running_since.pop(name, None)
        self.started_after.pop(name, None)
        await self.lifecycle.finish_stopping(name)
        async with self.addresses.in_address_order(name), contextlib.AsyncExitStack() as stack:
            earlier = self.addresses.addresses_of(name)
            was_down = create is not None or (await self.containers.require(name)).exit_status is not None
            if was_down:
                await stack.enter_async_context(self.addresses.reserved_for(name))
            async with self.links.enforced_while_starting(name):
                if was_down:  # otherwise it is running, or Docker restarts it, and no time may be left out of its recovery
                    self.started_after[name] = SystemClock().monotonic_ns()
                await (create() if create is not None else self.lifecycle.start(name))
                self.running_since[name] = SystemClock().monotonic_ns()
        await self.hooks.after_start(name)
        if was_down and await self.reattach_sidecars(name):
            self.running_since[name] = SystemClock().monotonic_ns()  # the member may serve only through its sidecar
        if was_down and self.persistent:
            await self._note_foreign_sidecars(name)
        if was_down and earlier and (new := set((await self.containers.require(name)).addresses) - set(earlier)):
            self.incidents.note(
                name, f"came back at the new address {', '.join(sorted(new))}{await self._name_takers(name, earlier)}"
            )

    async def _note_foreign_sidecars(self, member: str) -> None:
        """Report the containers in a member's old network that are no services of the project, and so are not restarted."""
        owner, services = await self.containers.require(member), {one.id for one in (await self.containers.listed()).values()}
        running = await self.containers.with_namespaces(await self.containers.engine.get("/containers/json"))
        for one in map(Container.from_listing, running):
            if one.shares_a_namespace_of(owner) and one.id not in services and HELPER_LABEL not in one.labels:
                self.incidents.note(
                    member, f"no longer shares its network with {one.facts['Names'][0].lstrip('/')}; restart that container"
                )

    async def _name_takers(self, member: str, addresses: tuple[str, ...]) -> str:
        listed = await self.containers.listed()
        names = [name for name, one in listed.items() if name != member and set(addresses) & set(one.addresses)]
        return f", because {' and '.join(names)} had taken its address" if names else ""

    async def reattach_sidecars(self, member: str) -> bool:
        """Restart the sidecars that have lost a namespace of this member, and return whether there were any."""
        detached = await self.lifecycle.find_detached_sidecars(member)
        sidecars = {name: one for name, one in detached.items() if not await self._was_stopped_by_owner(name, one)}
        for name in sidecars:
            self.incidents.note(name, f"shares a namespace with {member}, so the run restarted it")
        with self.incidents.stopping(*sidecars):
            await asyncio.gather(
                *(self.lifecycle.restart(name, one, gracefully=self.persistent) for name, one in sidecars.items())
            )
        return bool(sidecars)

    async def _was_stopped_by_owner(self, name: str, sidecar: Container) -> bool:
        if sidecar.up or not self.persistent:
            return False
        if name in self.incidents.stopped_outside or await was_signalled_to_stop(self.containers.engine, sidecar):
            self.stopped_sidecars.write(name, sidecar.identity)
        return self.stopped_sidecars.all().get(name) == sidecar.identity
