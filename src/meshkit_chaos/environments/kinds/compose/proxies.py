"""The proxies of a Compose project. Each is a process on the host, which listens on the gateways of its service's networks.

The networks are created first, because the containers need the gateways in their hosts files.
"""

import ipaddress
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.addresses import locate_engine
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.environments.kinds.compose.engine.containers import ProjectContainers
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel
from meshkit_chaos.environments.proxy.bypass import DirectSockets, read_sockets
from meshkit_chaos.environments.proxy.control import ProxyLaunch
from meshkit_chaos.environments.state import EnvironmentState, ports_of

MAIN_MODULE: Final = "meshkit_chaos.environments.kinds.compose.proxy_main"
Gateways = dict[str, str]
"""The gateway of each of a service's networks in CIDR notation, by the network's key in the Compose files."""


async def require_local_networks(engine: DockerEngine, state: EnvironmentState) -> None:
    if state.description.all_proxies and not (await locate_engine(engine)).direct:
        raise EnvironmentProblem(
            f"`proxies` run on this machine, which is not in the networks of {engine.name}",
            hint="use a Docker Engine that runs as root on this machine, not a remote or rootless one, or Docker Desktop",
        )


async def read_gateways(engine: DockerEngine, model: ComposeModel, service: str) -> Gateways:
    """Return the IPv4 gateways of a service's networks, which must exist."""
    gateways = {}
    for key in model["services"][service].get("networks") or {}:
        network = await engine.get(f"/networks/{model['networks'][key]['name']}")
        for pool in network["IPAM"]["Config"] or () if network["Driver"] == "bridge" else ():
            if (subnet := ipaddress.ip_network(pool["Subnet"])).version == 4:
                gateways[key] = f"{pool.get('Gateway', '').partition('/')[0] or subnet[1]}/{subnet.prefixlen}"
    if not gateways:
        raise EnvironmentProblem(
            f"the service {service} is in no bridge network of the project, so its proxy has no address",
            hint="remove its `network_mode`, or add such a network to it",
        )
    return gateways


def add_proxy_hosts(model: ComposeModel, gateways: Mapping[str, Gateways]) -> None:
    """Let every service that shares a network with a proxy's service resolve the proxy's host name, the key in ``gateways``."""
    for service in model["services"].values():
        for host, addresses in gateways.items():
            if shared := [address for key, address in addresses.items() if key in (service.get("networks") or {})]:
                known, address = service.get("extra_hosts") or [], shared[0].partition("/")[0]
                service["extra_hosts"] = known | {host: address} if isinstance(known, dict) else [*known, f"{host}:{address}"]


def build_launch(service: str, gateways: Gateways, state: EnvironmentState, folder: Path) -> ProxyLaunch:
    settings, spec = state.description.all_proxies[service], next(spec for spec in state.members if spec.name == service)
    return ProxyLaunch(
        service=service,
        protocol=settings.protocol,
        listen=tuple(gateways.values()),
        port=int(spec.values[f"proxy.{service}.port"]),
        service_host=service,
        service_port=ports_of(spec)[settings.port],
        folder=str(folder.absolute()),
    )


async def find_direct_sockets(containers: ProjectContainers, state: EnvironmentState, service: str) -> DirectSockets:
    """Return the connections from other containers to the port behind a proxy, including those that have just ended.

    The end that closes first keeps the connection in its table, so both ends are read.
    """
    settings, spec = state.description.all_proxies[service], next(spec for spec in state.members if spec.name == service)
    found, port = await containers.all(), ports_of(spec)[settings.port]
    own = found[service].addresses if service in found else ()
    callers = {name: container for name, container in found.items() if name not in {service, *settings.direct}}
    names = {address: name for name, container in callers.items() for address in container.addresses}
    direct = []
    for container in (*callers.values(), *([found[service]] if own else ())):
        for connected in read_sockets(container.facts["State"]["Pid"], port):
            for near, far in ((connected.local, connected.remote), (connected.remote, connected.local)):
                if far[1] == port and far[0] in own and near[0] in names:
                    direct.append((names[near[0]], connected))
    return direct
