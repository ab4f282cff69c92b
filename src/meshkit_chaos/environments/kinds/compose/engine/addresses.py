"""The names and addresses by which containers and the host reach each other.

If the Engine's networks are on this machine, that is the container's own address. Otherwise (Docker Desktop, rootless, remote)
it is a published port. Both can change with every start, so they are looked up for each connection.
"""

import asyncio
import copy
import errno
import ipaddress
import json
import re
import socket
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import httpx2

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine, find_engine_address
from meshkit_chaos.environments.kinds.compose.engine.containers import (
    HOST_PORTS_LABEL,
    Container,
    ProjectContainers,
    to_member_name,
)
from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.network.tcp import connect_to_first
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, register_relay, report_tool_failure
from meshkit_chaos.environments.network.vantage_point import HostLocation
from meshkit_chaos.environments.state import MemberSpec, ports_of

LOOPBACK_NAMES: Final = frozenset({"localhost", "127.0.0.1", "::1", "0.0.0.0"})  # noqa: S104  # nothing listens here


def local_addresses() -> set[str]:
    """Return this machine's IPv4 addresses, without those of the loopback interface. Only Linux lists them."""
    try:
        routes = Path("/proc/thread-self/net/fib_trie").read_text(encoding="ascii")
    except OSError:
        return set()
    return set(re.findall(r"-- (?!127\.)(\S+)\n +/32 host LOCAL", routes))


def is_this_machine(host: str) -> bool:
    return host in LOOPBACK_NAMES or host.endswith(".localhost") or host == socket.gethostname() or host in local_addresses()


async def find_host_addresses(engine: DockerEngine) -> set[str]:
    """Return the IP addresses at which containers may reach their host's published ports."""
    pools = (pool for network in await engine.get("/networks") for pool in network["IPAM"]["Config"] or ())
    return {pool["Gateway"].partition("/")[0] for pool in pools if pool.get("Gateway")} | local_addresses()


def parse_port_range(ports: str | int | None) -> range:
    """Return the port numbers in a value such as ``8080`` or ``8080-8082``. An empty value or 0 has none."""
    first, _, last = str(ports or 0).partition("-")
    return range(max(1, int(first)), int(last or first) + 1)


ENGINE: Final = "the Docker Engine"
_LOOPBACK: Final = "127.0.0.1"
_SLOW_CONNECTION_S: Final = 0.25
_ADDRESS_SEARCH_S: Final = 1.0
_LISTING_AGES_S: Final = (0.25, 0.02)
"""How old a listing may be that shows a container as running, and one that does not. A start takes longer than either."""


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
    # Podman creates a bridge only while a container uses it.
    has_bridge = await engine.is_podman() or any(name == device for _, name in socket.if_nameindex())
    return EngineLocation(host=_LOOPBACK, direct=native and has_bridge)


@contextmanager
def _attribute_to_engine() -> Iterator[None]:
    """Attribute delays and errors in the block to the Docker Engine, so that they do not count against a member."""
    try:
        with pause_stopwatch(ENGINE):
            yield
    except EnvironmentProblem as error:
        report_tool_failure(error.message)
        raise


def _find_addressees(
    listed: Mapping[str, Container], host: str, port: int, location: EngineLocation
) -> tuple[list[Container], int]:
    """Return the containers and the port that an address would reach under ``compose up``.

    A port that the Compose file publishes means the run's container, and never the team's own copy of that service.
    """
    if to_member_name(host) in listed:
        return [listed[to_member_name(host)]], port
    for container in sorted(listed.values(), key=lambda one: not one.up):
        target = json.loads(container.labels.get(HOST_PORTS_LABEL, "{}")).get(str(port))
        if target and (host == location.host or (not location.remote and is_this_machine(host))):
            return [container], target
    return [listed[name] for name in sorted(listed) if host.lower() in listed[name].host_names], port


class ContainerRoutes(HostLocation):
    """A connector that reaches a Compose project's containers by their names, and any other host as usual.

    With ``remembered``, it uses each container's last known address and does not wait for the Engine. Workloads need that,
    because their operations are timed from end to end.
    """

    def __init__(self, containers: ProjectContainers) -> None:
        self._containers = containers
        self._location: EngineLocation | None = None
        self.proxy_addresses: dict[str, str] = {}
        self._remembered = False
        self._connections: Counter[str] = Counter()
        self._listening: dict[tuple[str, int], str] = {}

    def remembered(self) -> ContainerRoutes:
        routes = copy.copy(self)
        routes._remembered = True  # noqa: SLF001  # the same class
        return routes

    async def location(self) -> EngineLocation:
        """Return where the Docker Engine is, determining it on first use."""
        self._location = self._location or await locate_engine(self._containers.engine)
        return self._location

    async def resolve(self, host: str, port: int, *, turn: int = 0) -> tuple[str, int]:
        """Return the reachable address for a container's name and port. Other hosts are returned unchanged.

        Raises EnvironmentProblem. A stopped container is never tried, because its address may now belong to another container.
        ``turn`` selects one of several replicas with that name, as Docker's DNS server would.
        """
        if host in self.proxy_addresses:
            return self.proxy_addresses[host], port
        with _attribute_to_engine():
            location = await self.location()
            listed = self._containers.last_running if self._remembered else {}
            found, target = _find_addressees(listed, host, port, location)
            for max_age_s in _LISTING_AGES_S if not listed or len(found) > 1 else ():
                listed = await self._containers.recently_listed(max_age_s)
                found, target = _find_addressees(listed, host, port, location)
                if len(found) == 1 and found[0].up:
                    break
            running, port = [one for one in found if one.up], target
            container = running[turn % len(running)] if running else None
            if not found and host not in self._containers.members:
                return host, port
            if container is not None and container.shared_network.startswith("container:"):
                owner = container.shared_network.removeprefix("container:")
                container = next((one for one in listed.values() if one.id == owner), None)
                container = container or await self._containers.find_by_id(owner)
        if container is None or not container.up:
            raise EnvironmentProblem(f"the container of {host} is not running")
        if location.direct and len(container.addresses) > 1:
            return await self._find_listening_address(container, port), port
        if (route := location.route(container, port)) is None:
            raise EnvironmentProblem(f"port {port} of {host} cannot be reached from here: publish it in the compose file")
        return route

    async def _find_listening_address(self, container: Container, port: int) -> str:
        """Return the address on which a container with several addresses accepts connections, or else its first one."""
        if self._listening.get((container.id, port)) not in container.addresses:
            try:
                async with asyncio.timeout(_ADDRESS_SEARCH_S):
                    _, writer = await connect_to_first(list(container.addresses), port)
            except OSError:
                return container.addresses[0]
            self._listening[container.id, port] = (writer.get_extra_info("peername") or ("",))[0]
            writer.close()
        return self._listening[container.id, port] or container.addresses[0]

    async def locate(self, spec: MemberSpec) -> dict[str, str]:
        """Return a member's template values, with a reachable host and number for each port that has one."""
        values = dict(spec.values)
        for name, port in reversed(ports_of(spec).items()):  # the first port determines the host
            with suppress(EnvironmentProblem):
                host, number = await self.resolve(spec.name, port)
                values |= {"member.host": host, f"member.port.{name}": str(number)}
        return values

    async def connect(self, host: str, port: int) -> Streams:
        """Connect to a container. A slow attempt is checked afterwards, because its address may have a new owner by then."""
        now = asyncio.get_running_loop().time
        turn = self._connections[host]
        self._connections[host] += 1
        try:
            address = await self.resolve(host, port, turn=turn)
            started = now()
            streams = await super().connect(*address)
            with ExitStack() as on_error:
                on_error.callback(streams[1].close)
                if now() - started > _SLOW_CONNECTION_S and await self.resolve(host, port, turn=turn) != address:
                    raise OSError(errno.ECONNRESET, f"the container of {host} no longer has the address {address[0]}")
                on_error.pop_all()
        except EnvironmentProblem as error:
            raise OSError(errno.ECONNREFUSED, error.message) from error
        return streams

    async def resolve_command_values(self, argv: tuple[str, ...], values: Mapping[str, str]) -> dict[str, str]:
        """Return the values for a local command's ``${...}`` placeholders, made usable from outside the containers.

        Container names and ports that ``argv`` uses are replaced by reachable addresses and container ids. Raises
        EnvironmentProblem.
        """
        resolved = {key: self.proxy_addresses.get(text, text) for key, text in values.items()}
        if any("${member.container}" in word for word in argv):
            resolved["member.container"] = (await self._require_container(values["member.name"])).id
            register_relay(
                ENGINE, lambda: self._containers.engine.request("GET", "/_ping")
            )  # the path that `docker exec` takes
        for key, name in values.items():
            if key.endswith(".host") and name not in self.proxy_addresses and any(f"${{{key}}}" in word for word in argv):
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
        return url if (host, port) == (parts.host, parts.port or port) else str(parts.copy_with(host=host, port=port))
