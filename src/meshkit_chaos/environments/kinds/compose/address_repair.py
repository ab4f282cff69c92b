"""Moves members of a persistent environment back to addresses that other containers took while the members were down.

Those containers are typically clients in a crash loop. The repair restarts them, which could hide a client that never
reconnects, so it must not run while objectives are observed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from datetime import datetime
from pathlib import Path

from meshkit_chaos.environments.kinds.compose.address_retention import addresses_by_network
from meshkit_chaos.environments.kinds.compose.member_starts import MemberStarter, Origin
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords


class AddressRepair:
    """Restarts moved members at their original addresses. Every method raises EnvironmentProblem.

    ``servers`` names the containers that may hold data. They are only restarted if they have a wanted address.
    """

    def __init__(self, starter: MemberStarter, folder: Path, *, servers: Collection[str]) -> None:
        self._starter, self._servers = starter, servers
        self._stopped = UndoRecords(folder / "stopped-for-repair", bool)

    def reset(self) -> None:
        """Forget earlier runs, whose final state has been verified or accepted."""
        for records in (self._starter.origins, self._stopped):
            for name in records.all():
                records.delete(name)

    async def find_moved(self) -> dict[str, Origin]:
        """Return the members that a run has started, and that are in their original networks but at other addresses."""
        moved = {}
        for name, origin in self._starter.origins.all().items():
            container = await self._starter.containers.find_by_id(origin.container)
            networks = addresses_by_network(container) if container else {}
            if networks.keys() == origin.networks.keys() and networks != origin.networks:
                moved[name] = origin
        return moved

    async def repair(self) -> list[str]:
        """Make one attempt, which also completes an interrupted one. Return the containers that it restarted."""
        starter = self._starter
        if moved := await self.find_moved():
            await asyncio.gather(*map(self._stop, await self._find_competitors(moved)))
            await asyncio.gather(*map(self._stop, moved))
        for name in (stopped := list(self._stopped.all())):
            reason = "its address" if name in moved else f"the address of {', '.join(moved) or 'a member'}"
            starter.incidents.note(name, f"was restarted after the measurement, to restore {reason}")
        origins = {name: origin for name, origin in starter.origins.all().items() if name in stopped}
        for name, origin in origins.items():
            await starter.start(name, at=origin.networks)
            starter.origins.delete(name)
        for name in sorted(stopped, key=lambda name: name not in self._servers):
            await starter.start(name, at=starter.addresses.initial.get(name, {}) if name in starter.containers.members else {})
            starter.origins.delete(name)
            self._stopped.delete(name)
        return stopped

    async def _find_competitors(self, moved: dict[str, Origin]) -> list[str]:
        """Return the containers that have a wanted address, or that crashed without a member and would do so again."""
        wanted = {address for origin in moved.values() for addresses in origin.networks.values() for address in addresses}
        networks = {network for origin in moved.values() for network in origin.networks}
        since = min(datetime.fromisoformat(origin.lost_at) for origin in moved.values())
        competitors = []
        for name, one in (await self._starter.containers.all()).items():
            crashed = one.facts["RestartCount"] and (one.started_at > since or not one.up) and networks & one.networks.keys()
            competes = wanted.intersection(one.addresses) or (crashed and name not in self._servers)
            if competes and name not in moved and one.exit_status is None and not one.paused:
                competitors.append(name)
        return competitors

    async def _stop(self, name: str) -> None:
        self._stopped.write(name, True)
        await self._starter.lifecycle.stop_or_kill(name)
