"""Ports on this machine that lead to the members, for client programs, which cannot use the tool's own connections."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

from meshkit_chaos.environments.kinds.kubernetes.injector.service_client import copy
from meshkit_chaos.environments.network_vantage_point import NetworkLocation
from meshkit_chaos.environments.state_directory import MemberSpec, ports_of

_LOOPBACK: Final = "127.0.0.1"


class LocalPorts:
    """Forwards local ports to members' current pods, as ``kubectl port-forward`` does."""

    def __init__(self, reach: NetworkLocation) -> None:
        self._reach = reach
        self._servers: dict[tuple[str, int], asyncio.Server] = {}
        self._starting = asyncio.Lock()

    async def locate(self, spec: MemberSpec) -> dict[str, str]:
        """Return a member's template values, with a local address."""
        host, values = spec.values["member.host"], spec.values | {"member.host": _LOOPBACK}
        async with self._starting:
            for name, port in ports_of(spec).items():
                if (host, port) not in self._servers:
                    self._servers[host, port] = await asyncio.start_server(partial(self._relay, host, port), _LOOPBACK, 0)
                values[f"member.port.{name}"] = str(self._servers[host, port].sockets[0].getsockname()[1])
        return values

    async def _relay(self, host: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await self._reach.connect(host, port)
            await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    def close(self) -> None:
        for server in self._servers.values():
            server.close()
