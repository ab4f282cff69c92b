"""Recognise well-known servers, and guess which Compose services are members, dependencies and one-off jobs."""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Final

from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.environments.kinds.compose.engine.containers import to_member_name
from meshkit_chaos.scenario.environment_kinds.compose.schema import MAX_SERVICES

_TOOL: Final = re.compile(
    r"(?<![a-z])(ui|gui|cli|client|box|admin|console|dashboard|manager|browser|viewer|backups?|benchmark|workbench)(?![a-z])"
    r"|exporter|insight|commander|surveyor|etcdkeeper|navigator|proxy|bouncer|pgadmin|pgbackup|prometheus|grafana"
    r"|adminer|phpmyadmin|mongo-express|kibana"
)
_SUFFIX: Final = r"([-_](cluster|server|stack|node|master|primary|slave|replica|postgres\w*|pg|alpine))*[-.\d]*"
"""What may follow a server's name in the name of its image or service. Anything else is more likely a client."""
_PROXY_MODE: Final = "(?:gateway|grpc-proxy) start"
_CLIENT_COMMAND: Final = re.compile(
    rf"(?<![\w-])({_PROXY_MODE}|redis-cli|valkey-cli|redis-benchmark|etcdctl|patronictl|psql|pg_dump(?:all)?|mysqldump|haproxy"
    r"|mongo(?:dump|import|restore|sh)|mysql -[hu]\S*)(?!\S)"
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


_STORE_PORTS: Final = {
    "postgres(ql)?|postgis|pgvector|timescaledb(-ha)?": 5432,
    "mysql|mariadb(-galera)?|percona": 3306,
    "mssql(/server)?|azure-sql-edge": 1433,
    "mongo(db)?(-community)?": 27017,
    "(elastic|open)search": 9200,
    "memcached": 11211,
    "redismod|keydb|dragonfly": 6379,
    "cassandra|scylla": 9042,
    "clickhouse": 8123,
    "couchdb": 5984,
    "influxdb": 8086,
    "neo4j": 7687,
    "rabbitmq": 5672,
}
"""The images of databases, caches and queues that have no pack, with their default ports."""
_STORE_NAME: Final = re.compile(r"(.+-)?(db|database|cache)")
_PROXY: Final = re.compile(r"(nginx(-unprivileged)?|caddy|traefik|envoy|.*proxy)[-\d]*")
_REPLICATION: Final = re.compile(r"cluster|replica|repl_?set|galera|slaveof|sentinel|seeds|patroni|etcd|zoo", re.IGNORECASE)
_LOOPBACK: Final = r"(?:localhost|127\.0\.0\.1|0\.0\.0\.0)"
HEALTH_URL: Final = re.compile(rf"""(?:curl|wget)\b.*?[\s"'](?:http://)?{_LOOPBACK}(?::(\d+))?(/[\w./-]*)?(?![^\s"';|])""")
"""Matches no URL with a user or a query, because either may contain a password."""
_HEALTH_PORT: Final = re.compile(rf"{_LOOPBACK}[: /](\d+)")
_PORT_SETTINGS: Final = r"port|listen|listen-addr(?:ess)?|(?:HTTP_|SERVER_)?PORT|(?!\w*ADVERTISED)\w*LISTEN(?:ERS|_ADDR|_PORT)?"


def _default_store_port(service: Service) -> int:
    # The image of a built service is the path of a directory, which may be that of the whole project.
    image = "" if service.image.startswith("/") else re.sub(r"[:@][^/]*$", "", service.image)
    for pattern, port in _STORE_PORTS.items():
        if any(re.search(rf"(^|/)({pattern}){_SUFFIX}$", name) for name in (image, service.name)):
            return port
    return 0


def is_store(service: Service) -> bool:
    """Return whether a service looks like a database, a cache or a queue."""
    return bool(server_of(service) or _default_store_port(service) or _STORE_NAME.fullmatch(service.name)) and not is_tool(
        service
    )


def find_port(service: Service) -> int:
    """Return the port that a service most likely listens on, or 0."""
    if found := HEALTH_URL.search(service.health_check) or _HEALTH_PORT.search(service.health_check):
        return int(found[1] or 80)
    if port := next(iter((*server_ports(service).values(), *service.ports)), 0) or service.port_setting(_PORT_SETTINGS):
        return port
    return (service.port_setting("PGPORT|MYSQL_TCP_PORT") or _default_store_port(service)) if is_store(service) else 0


_JOB_NAME: Final = re.compile(r"\b(init\w*|setup|creat(e|or)|migrat\w+|configure)\b")
_ENDLESS: Final = re.compile(r"tail -[fF]|sleep (inf|\d{3}|\d+[hd])|while (true|:|sleep)")
_ENDS_IDLE: Final = re.compile(r"(tail -[fF] \S+|sleep (inf\w*|\d{3,}|\d+[hd]))[;\s]*(done)?\s*$")
_MAY_START_A_SERVER: Final = re.compile(r"\.sh|\./|(?<![&>])&(?![&>])|start|entrypoint|daemon|server")
_EXPOSE: Final = "add `expose: [PORT]` to the service"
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
    notes: tuple[str, ...] = ()


def container_names(services: Sequence[Service]) -> list[str]:
    """Return the names that the containers of these services have in an environment."""
    return [name for service in services for name in service.member_names]


def guess_layout(services: Sequence[Service], *, servers: Collection[str], chosen: Sequence[str]) -> Layout:
    """Sort the services. The members are the ``chosen`` ones, or else those that run one of ``servers``, or else a guess.

    Raises UsageError if there are no members.
    """
    services = [_add_addressed_port(service, services) for service in services if service.replicas]
    names = [service.name for service in services]
    if unknown := [name for name in chosen if to_member_name(name) not in names]:
        raise UsageError(f"--member {unknown[0]}: there is no such service", hint=f"available: {', '.join(names)}")
    if repeated := [name for name, count in Counter(container_names(services)).items() if count > 1]:
        raise UsageError(f"two services would both be named {repeated[0]} in the environment", hint="rename one of them")
    lasting = [service for service in services if not _is_job(service)]
    candidates = [one for one in lasting if not (_is_helper(one) or one.is_sidecar)]
    unclear = []
    if chosen:
        members = [service for service in services if service.name in map(to_member_name, chosen)]
        if not servers and (portless := [member.name for member in members if not find_port(member)]):
            raise _no_port_error(portless)
    elif servers:
        members = [one for one in lasting if server_of(one) in servers and not _is_helper(one)]
    else:
        members = _guess_members(list(filter(find_port, candidates)))
        unclear = [one.name for one in candidates if not (find_port(one) or is_tool(one) or is_store(one))]
        if candidates and not members:
            raise _no_port_error([one.name for one in candidates])
        _require_application_ports(members, [one for one in candidates if one.name in unclear])
    if not members:
        message = f"no service seems to run {' or '.join(servers) or 'a server'}; the services are {', '.join(names)}"
        raise UsageError(message, hint="name each member with --member SERVICE")
    rest = [one for one in lasting if one not in members]
    # An application often has its store's address in its code. The members of a pack are stores themselves.
    stores = [] if servers else list(filter(is_store, candidates))
    dependencies = [one for one in rest if one in stores or (one.replicas == 1 and any(member.uses(one) for member in members))]
    while len(container_names(dependencies)) > MAX_SERVICES:
        dependencies.pop()
    return Layout(
        members=members,
        dependencies=dependencies,
        jobs=[service for service in services if service not in lasting and service not in members],
        others=[one for one in rest if one not in dependencies],
        notes=tuple(f"{name} is not a member, because it shows no TCP port; if it has one, {_EXPOSE}" for name in unclear),
    )


def _require_application_ports(members: Sequence[Service], portless: Sequence[Service]) -> None:
    """Raise UsageError if stores would be the members only because the application shows no port."""
    if any(not (is_store(member) or is_tool(member)) for member in members):
        return
    if overlooked := [service.name for service in _guess_members([*members, *portless]) if service in portless]:
        error = _no_port_error(overlooked)
        options = " ".join(f"--member {member.name}" for member in members)
        raise UsageError(error.message, hint=f"{error.hint}; or, to test only what it uses, pass {options}")


def _no_port_error(names: Sequence[str]) -> UsageError:
    return UsageError(f"the Compose file shows no TCP port of {', '.join(names)} for the scenarios to probe", hint=_EXPOSE)


def _add_addressed_port(service: Service, project: Sequence[Service]) -> Service:
    """Give a service that shows no port the one at which another service, such as its proxy, addresses it."""
    if find_port(service):
        return service
    return replace(service, ports=tuple(filter(None, (other.port_of(service) for other in project))))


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
    """Return the services of the first kind that the project has, in the order in which users are likely to test them."""
    proxies = [one for one in services if _PROXY.fullmatch(one.name) or _PROXY.fullmatch(one.image_name)]
    stores = list(filter(is_store, services))
    applications = [one for one in services if not (is_tool(one) or one in stores or one in proxies)]
    # Two stores with one image are often unrelated, such as a Redis for the cache and a Redis for the job queue.
    clusters = {_program(one) for one in stores if one.replicas > 1 or _REPLICATION.search(f"{one.image_name} {one.settings}")}
    clustered = [one for one in _replicated(stores) if _program(one) in clusters]
    kinds = (_replicated(applications), _outermost(clustered), applications, proxies, _outermost(stores), list(services))
    return next(filter(None, kinds), [])


def _program(service: Service) -> str:
    return server_of(service).replace("sentinel", "redis") or service.image


def _replicated(services: Sequence[Service]) -> list[Service]:
    """Return the services whose program runs in several containers."""
    sizes = Counter(_program(service) for service in services for _ in service.member_names)
    return [service for service in services if sizes[_program(service)] > 1]


def _outermost(stores: Sequence[Service]) -> list[Service]:
    """Return the stores that no other kind of store uses, such as Patroni without its etcd."""
    used = {_program(one) for one in stores for user in stores if _program(user) != _program(one) and user.uses(one)}
    return [one for one in stores if _program(one) not in used] or list(stores)
