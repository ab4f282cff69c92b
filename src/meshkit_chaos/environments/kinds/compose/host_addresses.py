"""The names and addresses by which programs and containers can refer to the Docker Engine's host."""

from __future__ import annotations

import re
import socket
from pathlib import Path
from typing import Final

from meshkit_chaos.environments.kinds.compose.engine_client import DockerEngine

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
