"""Resolves ``NAME:PORT``, as containers address each other, to an address that this process can reach.

If the Engine's networks are on this machine, that is the container's own address. Otherwise (Docker Desktop, rootless, remote)
it is a published port. Both can change with every start, so they are looked up for each connection.
"""

from __future__ import annotations

import asyncio
import errno
import ipaddress
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

import httpx2

from meshkit_chaos.environments.kinds.compose.containers import Container, ProjectContainers, to_member_name
from meshkit_chaos.environments.kinds.compose.docker_installation_discovery import find_engine_address
from meshkit_chaos.environments.kinds.compose.engine_client import DockerEngine
from meshkit_chaos.environments.network_vantage_point import HostLocation
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.network.namespace_control_client import Streams
from meshkit_chaos.network.pausable_request_timeout import pause_stopwatch, register_relay, report_tool_failure

ENGINE: Final = "the Docker Engine"
_LOOPBACK: Final = "127.0.0.1"


@dataclass(frozen=True, slots=True, kw_only=True)
class EngineLocation:
    """Where the Docker Engine is, as seen from this process.

    ``host`` is the address of its published ports. ``direct`` is true if its containers' own addresses are reachable.
    """

    host: str
    direct: bool

    @property
    def remote(self) -> bool:
        """Whether the Docker Engine runs on another machine."""
        return self.host != _LOOPBACK

    def route(self, container: Container, port: int) -> tuple[str, int] | None:
        """Return the host and port at which this process can reach a container's port, or None if it cannot."""
        if container.shared_network == "host":
            return self.host, port
        if self.direct and container.addresses:
            return container.addresses[0], port
        for binding in (container.facts["NetworkSettings"]["Ports"] or {}).get(f"{port}/tcp") or ():
            address = ipaddress.ip_address(binding["HostIp"] or 0)
            if not (self.remote and address.is_loopback):
                return self.host if address.is_unspecified else str(address), int(binding["HostPort"])
        return None


async def locate_engine(engine: DockerEngine) -> EngineLocation:
    """Determine the Docker Engine's host, and whether this process can reach its containers' addresses directly.

    Raises EnvironmentProblem.
    """
    address = await find_engine_address(engine.variables)
    if not address.startswith("unix://"):
        host = urlsplit(address if "://" in address else f"tcp://{address}").hostname
        return EngineLocation(host=_LOOPBACK if host in {None, "localhost", "::1"} else str(host), direct=False)
    info, bridge = await asyncio.gather(engine.get("/info"), engine.get("/networks/bridge"))
    native = info["Name"] == socket.gethostname() and "name=rootless" not in (info.get("SecurityOptions") or ())
    device = ((bridge or {}).get("Options") or {}).get("com.docker.network.bridge.name")
    return EngineLocation(host=_LOOPBACK, direct=native and any(name == device for _, name in socket.if_nameindex()))


@contextmanager
def _attribute_to_engine() -> Iterator[None]:
    """Attribute delays and errors in the block to the Docker Engine, so that they do not count against a member."""
    try:
        with pause_stopwatch(ENGINE):
            yield
    except EnvironmentProblem as error:
        report_tool_failure(error.message)
        raise


class ContainerRoutes(HostLocation):
    """A connector that reaches a Compose project's containers by their names, and any other host as usual."""

    def __init__(self, containers: ProjectContainers) -> None:
        self._containers = containers
        self._location: EngineLocation | None = None

    async def location(self) -> EngineLocation:
        """Return where the Docker Engine is, determining it on first use."""
        self._location = self._location or await locate_engine(self._containers.engine)
        return self._location

    async def resolve(self, host: str, port: int) -> tuple[str, int]:
        """Return the reachable address for a container's name and port. Other hosts are returned unchanged.

        Raises EnvironmentProblem. A stopped container is never tried, because its address may now belong to another container.
        """
        with _attribute_to_engine():
            location, container = await self.location(), (await self._containers.listed()).get(to_member_name(host))
            if container is None and host not in self._containers.members:
                return host, port
            if container is not None and container.up and container.shared_network.startswith("container:"):
                container = await self._containers.find_by_id(container.shared_network.removeprefix("container:"))
        if container is None or not container.up:
            raise EnvironmentProblem(f"the container of {host} is not running")
        if (route := location.route(container, port)) is None:
            raise EnvironmentProblem(f"port {port} of {host} cannot be reached from here: publish it in the compose file")
        return route

    async def connect(self, host: str, port: int) -> Streams:
        try:
            return await super().connect(*await self.resolve(host, port))
        except EnvironmentProblem as error:
            raise OSError(errno.ECONNREFUSED, error.message) from error

    async def resolve_command_values(self, argv: tuple[str, ...], values: Mapping[str, str]) -> dict[str, str]:
        """Return the values for a local command's ``${...}`` placeholders, made usable from outside the containers.

        Container names and ports that ``argv`` uses are replaced by reachable addresses and container ids. Raises
        EnvironmentProblem.
        """
        resolved = dict(values)
        if any("${member.container}" in word for word in argv):
            resolved["member.container"] = (await self._require_container(values["member.name"])).id
            register_relay(
                ENGINE, lambda: self._containers.engine.request("GET", "/_ping")
            )  # the path that `docker exec` takes
        for key, name in values.items():
            if key.endswith(".host") and any(f"${{{key}}}" in word for word in argv):
                resolved[key] = next(iter((await self._require_container(name)).addresses), name)
        for key, port in values.items():
            owner, is_port, _ = key.partition(".port.")
            if is_port and any(f"${{{key}}}" in word for word in argv):
                host, number = await self.resolve(values[f"{owner}.host"], int(port))
                resolved |= {f"{owner}.host": host, key: str(number)}
        return resolved

    async def _require_container(self, name: str) -> Container:
        with _attribute_to_engine():
            listed = await self._containers.listed()
        return listed.get(name) or await self._containers.require(name)

    async def resolve_url(self, url: str) -> str:
        """Return the URL with a service's host name replaced by a reachable address. Raises EnvironmentProblem."""
        parts = httpx2.URL(url)
        host, port = await self.resolve(parts.host, parts.port or (443 if parts.scheme == "https" else 80))
        return url if host == parts.host else str(parts.copy_with(host=host, port=port))
