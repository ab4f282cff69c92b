"""Gives a restarted container the IP addresses that it had before.

Docker assigns the lowest free address at every start, and accepts a fixed address only in some networks. So containers start in
the order of their addresses, and short-lived placeholder containers occupy any lower addresses that are free.
"""

import asyncio
import contextlib
import ipaddress
import itertools
import uuid
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.helper_containers import ADDRESS_PLACEHOLDER, HelperContainers
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords

_MAX_PLACEHOLDERS: Final = 16
_RECORD: Final = "last-seen"
AddressesByNetwork = dict[str, tuple[str, ...]]


def addresses_by_network(container: Container) -> AddressesByNetwork:
    """Return a running container's addresses in each of its networks, IPv4 first."""
    found = {
        name: tuple(filter(None, (network.get("IPAddress"), network.get("GlobalIPv6Address"))))
        for name, network in sorted(container.networks.items())
    }
    return {name: addresses for name, addresses in found.items() if addresses and container.up}


class AddressBook:
    """The last addresses of a project's containers, which Docker forgets when a container stops."""

    def __init__(self, containers: ProjectContainers, folder: Path, image: str) -> None:
        self._containers = containers
        self._placeholders = HelperContainers(containers, image, ADDRESS_PLACEHOLDER)
        self._records = UndoRecords(folder / "addresses", dict[str, AddressesByNetwork])
        self._known: dict[str, AddressesByNetwork] = {}
        with contextlib.suppress(EnvironmentProblem):
            self._known = self._records.all().get(_RECORD, {})
        self._waiting: list[str] = []
        self._turn = asyncio.Condition()

    def remember(self, found: Mapping[str, Container]) -> None:
        """Record the addresses of the running containers."""
        known = self._known | {name: addresses for name, one in found.items() if (addresses := addresses_by_network(one))}
        if known != self._known:
            self._known = known
            with contextlib.suppress(EnvironmentProblem):  # a rollback must work on a full disk
                self._records.write(_RECORD, known)

    def addresses_of(self, name: str) -> tuple[str, ...]:
        return tuple(address for addresses in self._known.get(name, {}).values() for address in addresses)

    @contextlib.asynccontextmanager
    async def in_address_order(self, name: str) -> AsyncIterator[None]:
        """Run the block after those of all concurrent callers whose containers had lower addresses."""

        def rank(member: str) -> list[int]:
            return [int(ipaddress.ip_address(address)) for address in self.addresses_of(member)]

        self._waiting.append(name)
        try:
            await asyncio.sleep(0)  # the other members of the same revert join the queue
            async with self._turn:
                await self._turn.wait_for(lambda: min(self._waiting, key=rank) == name)
                yield
        finally:
            self._waiting.remove(name)
            async with self._turn:
                self._turn.notify_all()

    @contextlib.asynccontextmanager
    async def reserved_for(self, name: str) -> AsyncIterator[None]:
        """Make a container's last addresses the lowest free ones during the block.

        A failure never prevents the start. The verification of the rollback then reports the changed address.
        """
        container, needed = await self._containers.find(name), []
        for network, addresses in self._known.get(name, {}).items() if container is None or container.can_keep_address else ():
            settings = container.networks.get(network, {}) if container else {}
            if not (settings.get("IPAMConfig") or {}).get("IPv4Address"):
                details = await self._containers.engine.get(f"/networks/{network}")
                needed += [network] * (count_free_below(details, addresses[0]) if details else 0)
        try:
            await asyncio.gather(
                *(self._placeholders.start(ADDRESS_PLACEHOLDER.prefix + uuid.uuid4().hex[:16], network=one) for one in needed),
                return_exceptions=True,
            )
            yield
        finally:
            if needed:
                await self.remove_placeholders()

    async def remove_placeholders(self) -> None:
        await self._placeholders.remove()


def count_free_below(network: Mapping[str, Any], address: str) -> int:
    """Return how many addresses Docker would assign in a network before ``address``, or 0 if that cannot be reached."""
    wanted = ipaddress.ip_address(address)
    taken = {
        one[key].partition("/")[0] for one in (network["Containers"] or {}).values() for key in ("IPv4Address", "IPv6Address")
    }
    for pool in network["IPAM"]["Config"] or ():
        subnet, span = (
            ipaddress.ip_network(text, strict=False) for text in (pool["Subnet"], pool.get("IPRange") or pool["Subnet"])
        )
        if wanted in span and address not in taken:
            gateway = pool.get("Gateway") or str(span[1] if span[0] == subnet[0] else span[0])
            taken |= {str(subnet[0]), gateway.partition("/")[0], *(pool.get("AuxiliaryAddresses") or {}).values()}
            lower = (str(span[index]) for index in range(int(wanted) - int(span[0])))
            count = len(list(itertools.islice((one for one in lower if one not in taken), _MAX_PLACEHOLDERS + 1)))
            return count if count <= _MAX_PLACEHOLDERS else 0
    return 0
