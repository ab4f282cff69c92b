"""Recognition of well-known servers and their ports in Compose services."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.authoring.from_compose.services import Service

_TOOL: Final = re.compile(
    r"(?<![a-z])(ui|gui|cli|client|box|admin|console|dashboard|manager|browser|viewer|backups?|benchmark|workbench)(?![a-z])"
    r"|exporter|insight|commander|surveyor|etcdkeeper|navigator|proxy|bouncer|pgadmin|pgbackup|prometheus|grafana"
)
_SUFFIX: Final = r"([-_](cluster|server|stack|node|master|primary|slave|replica|postgres\w*|pg|alpine))*[-.\d]*"
"""What may follow a server's name in the name of its image or service. Anything else is more likely a client."""
_PROXY_MODE: Final = "(?:gateway|grpc-proxy) start"
_CLIENT_COMMAND: Final = re.compile(
    rf"(?<![\w-])({_PROXY_MODE}|redis-cli|valkey-cli|redis-benchmark|etcdctl|patronictl|psql|pg_dump(?:all)?|mysqldump|mongodump|haproxy)(?!\S)"
)


@dataclass(frozen=True, slots=True)
class Server:
    """Patterns for a server's program and image name. ``ports`` has each port's default, and the settings that change it."""

    program: str
    image: str
    ports: dict[str, tuple[int, str]]


SERVERS: Final = {
    "patroni": Server(
        r"patroni(\.py)?",
        "patroni|spilo",
        {
            "rest": (8008, r"PATRONI_RESTAPI_LISTEN|APIPORT|restapi:\n(?: .*\n)*? +listen"),
            "sql": (5432, r"PATRONI_POSTGRESQL_LISTEN|PGPORT|(?<=\n)postgresql:\n(?: .*\n)*? +listen"),
        },
    ),
    "etcd": Server("etcd", "etcd", {"client": (2379, "listen-client-urls|ETCD_LISTEN_CLIENT_URLS")}),
    "nats": Server(
        "nats-server",
        "nats",
        {
            "client": (4222, r"(?<=[-\n])(?:p|port|listen)|NATS_CLIENT_PORT_NUMBER"),
            "monitor": (8222, r"(?<=-)m|http_port|monitor_port|http(?!://)|NATS_HTTP_PORT_NUMBER"),
        },
    ),
    "sentinel": Server(
        "redis-sentinel|valkey-sentinel|--sentinel", "sentinel", {"client": (26379, "port|[A-Z]+_SENTINEL_PORT_NUMBER")}
    ),
    "redis": Server("redis-server|valkey-server", "redis|valkey", {"client": (6379, "port|(?:REDIS|VALKEY)_PORT_NUMBER")}),
    "zookeeper": Server(r"zkServer\.sh", "zookeeper", {"client": (2181, "clientPort|ZOO_PORT_NUMBER|ZOOKEEPER_CLIENT_PORT")}),
}


def started_server(service: Service) -> str:
    """Return the server that a service's command starts, or "". A host or directory of the same name does not count."""
    start = r"""(?:(?:^|[;&\n]|-[a-z]*c |exec |\.sh |python3? |-- )\s*(?:\S*/)?|\s(?=--))"""
    return next(
        (name for name, one in SERVERS.items() if re.search(rf"{start}({one.program})(?!\S| {_PROXY_MODE})", service.command)),
        "",
    )


def runs_client(service: Service) -> bool:
    """Return whether a service's command runs a well-known client and no server."""
    return bool(_CLIENT_COMMAND.search(service.command)) and not started_server(service)


def is_tool(service: Service) -> bool:
    """Return whether a service looks like an exporter, a user interface, a proxy or a client."""
    return runs_client(service) or (bool(_TOOL.search(f"{service.name} {service.image_name}")) and not started_server(service))


def server_of(service: Service) -> str:
    """Return the key in ``SERVERS`` of the server that a service runs, or "".

    The command is the best evidence, because one image often contains several servers.
    """
    if (started := service.server or started_server(service)) or is_tool(service):
        return started
    if service.setting("PATRONI_NAME"):
        return "patroni"
    by_name = (name for name, one in SERVERS.items() if re.fullmatch(rf"(redis-)?({one.image}){_SUFFIX}", service.name))
    by_image = (name for name, one in SERVERS.items() if re.search(rf"\b({one.image}){_SUFFIX}$", service.image_name))
    # The image of a built service is only the name of a directory, which may be that of the whole project.
    is_built = service.image.startswith("/")
    found = next(by_name, "") or (next(by_image, "") if not is_built or service.image_name in service.name else "")
    return "sentinel" if found == "redis" and "sentinel" in service.name and service.setting("sentinel monitor") else found


def server_ports(service: Service) -> dict[str, int]:
    """Return the ports of the well-known server that a service runs, by name. The result is empty for other services."""
    return ports_as(service, server) if (server := server_of(service)) else {}


def ports_as(service: Service, server: str) -> dict[str, int]:
    """Return the ports that a service has if it runs ``server``, by name."""
    return {name: service.port_setting(names) or default for name, (default, names) in SERVERS[server].ports.items()}
