"""Starts a container as it was before: with its addresses, its active network faults, its hooks and its sidecars."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from msgspec import Struct

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.compose.address_retention import AddressBook, AddressesByNetwork
from meshkit_chaos.environments.kinds.compose.container_events import IncidentWatcher
from meshkit_chaos.environments.kinds.compose.container_lifecycle import ContainerLifecycle
from meshkit_chaos.environments.kinds.compose.containers import ProjectContainers
from meshkit_chaos.environments.kinds.compose.lifecycle_hooks import LifecycleHooks
from meshkit_chaos.environments.kinds.compose.network_faults import ContainerLinks
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords
from meshkit_chaos.errors import EnvironmentProblem


class Origin(Struct, frozen=True):
    """A container's id, the addresses that it had, and when it lost them by stopping."""

    container: str
    networks: AddressesByNetwork
    lost_at: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberStarter:
    """Starts the containers of one project. Every method raises EnvironmentProblem.

    ``origins`` records where each member was before its first start in a run. ``started_after`` and ``running_since`` bound the
    time of each last start.
    """

    containers: ProjectContainers
    lifecycle: ContainerLifecycle
    hooks: LifecycleHooks
    addresses: AddressBook
    links: ContainerLinks
    incidents: IncidentWatcher
    origins: UndoRecords[Origin]
    persistent: bool
    started_after: dict[str, int] = field(default_factory=dict)
    running_since: dict[str, int] = field(default_factory=dict)

    async def start(
        self, member: str, *, create: Callable[[], Awaitable[None]] | None = None, at: AddressesByNetwork | None = None
    ) -> None:
        """Start a member unless it is running, ``at`` the given addresses or else at its last ones, if they are free.

        ``create`` creates and starts a member that has no container.
        """
        self.running_since.pop(member, None)
        await self.lifecycle.finish_stopping(member)
        async with self.addresses.in_address_order(member), contextlib.AsyncExitStack() as stack:
            wanted = self.addresses.networks_of(member) if at is None else at
            was_down = create is not None or (await self.containers.require(member)).exit_status is not None
            if was_down and wanted:
                await self._record_origin(member, wanted)
                await stack.enter_async_context(self.addresses.reserved_for(member, wanted))
            async with self.links.enforced_while_starting(member):
                self.started_after[member] = SystemClock().monotonic_ns()
                await (create() if create is not None else self.lifecycle.start(member))
                self.running_since[member] = SystemClock().monotonic_ns()
        await self.hooks.after_start(member)
        if was_down and await self.reattach_sidecars(member):
            self.running_since[member] = SystemClock().monotonic_ns()  # the member may serve only through its sidecar
        if was_down and wanted and (new := set((await self.containers.require(member)).addresses).difference(*wanted.values())):
            self.incidents.note(member, f"came back at the new address {', '.join(sorted(new))}")

    async def _record_origin(self, member: str, networks: AddressesByNetwork) -> None:
        with contextlib.suppress(EnvironmentProblem):  # a rollback must work on a full disk
            if self.persistent and member not in self.origins.all() and (container := await self.containers.find(member)):
                self.origins.write(member, Origin(container.id, networks, container.facts["State"]["FinishedAt"]))

    async def reattach_sidecars(self, member: str) -> bool:
        """Restart the sidecars that have lost a namespace of this member, and return whether there were any."""
        sidecars = await self.lifecycle.find_detached_sidecars(member)
        for name in sidecars:
            self.incidents.note(name, f"shares a namespace with {member}, so the run restarted it")
        await asyncio.gather(*(self.lifecycle.restart(name, one, gracefully=self.persistent) for name, one in sidecars.items()))
        return bool(sidecars)
