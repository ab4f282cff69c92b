"""The guess of which Compose services are members, dependencies and one-off jobs."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.authoring.from_compose.known_servers import is_tool, server_of, started_server
from meshkit_chaos.authoring.from_compose.services import Service
from meshkit_chaos.environments.kinds.compose.containers import to_member_name
from meshkit_chaos.errors import UsageError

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
