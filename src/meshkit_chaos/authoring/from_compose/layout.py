"""Recognise well-known servers, and guess which Compose services are members, dependencies and one-off jobs."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.environments.kinds.compose.engine.containers import to_member_name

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


_JOB_NAME: Final = re.compile(r"\b(init\w*|setup|creat(e|or)|migrat\w+|configure)\b")
_ENDLESS: Final = re.compile(r"tail -[fF]|sleep (inf|\d{3}|\d+[hd])|while (true|:|sleep)")
_ENDS_IDLE: Final = re.compile(r"(tail -[fF] \S+|sleep (inf\w*|\d{3,}|\d+[hd]))[;\s]*(done)?\s*$")
_MAY_START_A_SERVER: Final = re.compile(r"\.sh|\./|(?<![&>])&(?![&>])|start|entrypoint|daemon|server")
CREATES_REDIS_CLUSTER: Final = re.compile(
    r"--cluster\s+create|trib\S* create|cluster meet|_CLUSTER_CREATOR=(yes|true)", re.IGNORECASE
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """The services of a project by their part in a run. The ``others`` run too, but the environment does not list them."""

    members: list[Service]
    dependencies: list[Service]
    jobs: list[Service]
    others: list[Service]


def container_names(services: Sequence[Service]) -> list[str]:
    """Return the names that the containers of these services have in an environment."""
    return [name for service in services for name in service.member_names]


def guess_layout(services: Sequence[Service], *, servers: Collection[str], chosen: Sequence[str]) -> Layout:
    """Sort the services. The members are the ``chosen`` ones, or else those that run one of ``servers``, or else a guess.

    Raises UsageError if there are no members.
    """
    services = [service for service in services if service.replicas]
    names = [service.name for service in services]
    if unknown := [name for name in chosen if to_member_name(name) not in names]:
        raise UsageError(f"--member {unknown[0]}: there is no such service", hint=f"available: {', '.join(names)}")
    if repeated := [name for name, count in Counter(container_names(services)).items() if count > 1]:
        raise UsageError(f"two services would both be named {repeated[0]} in the environment", hint="rename one of them")
    lasting = [service for service in services if not _is_job(service)]
    if chosen:
        members = [service for service in services if service.name in map(to_member_name, chosen)]
    elif servers:
        members = [one for one in lasting if server_of(one) in servers and not _is_helper(one)]
    else:
        members = _guess_members([one for one in lasting if not (is_tool(one) or _is_helper(one) or one.is_sidecar)])
    if not members:
        message = f"no service seems to run {' or '.join(servers) or 'a server'}; the services are {', '.join(names)}"
        raise UsageError(message, hint="name each member with --member SERVICE")
    rest = [one for one in lasting if one not in members]
    dependencies = [one for one in rest if one.replicas == 1 and any(member.uses(one) for member in members)]
    return Layout(
        members=members,
        dependencies=dependencies,
        jobs=[service for service in services if service not in lasting and service not in members],
        others=[one for one in rest if one not in dependencies],
    )


def _is_helper(service: Service) -> bool:
    """Return whether a service only sets the system up or idles, although it may use the image of a server."""
    # A server can form the cluster too, from its start script or because of a variable.
    creates = re.search(r"--cluster\s+create", service.settings) and not re.search("(redis|valkey)-server ", service.settings)
    command = service.command
    idles = _ENDLESS.match(command) or (
        server_of(service) and _ENDS_IDLE.search(command) and not _MAY_START_A_SERVER.search(command)
    )
    return not started_server(service) and bool(_JOB_NAME.search(service.name) or creates or idles)


def _is_job(service: Service) -> bool:
    return service.is_awaited or (_is_helper(service) and not service.restarts and not _ENDLESS.search(service.settings))


def _guess_members(services: Sequence[Service]) -> list[Service]:
    """Return the services whose program runs in several containers, without the well-known stores that those use."""
    programs = {service.name: server_of(service).replace("sentinel", "redis") or service.image for service in services}
    sizes = Counter(programs[service.name] for service in services for _ in service.member_names)
    found = [service for service in services if sizes[programs[service.name]] > 1] or list(services)
    stores = {
        programs[store.name]
        for store in filter(server_of, found)
        if any(programs[user.name] != programs[store.name] and user.uses(store) for user in found)
    }
    return [one for one in found if programs[one.name] not in stores] or found
