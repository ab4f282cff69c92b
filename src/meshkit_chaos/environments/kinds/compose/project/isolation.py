"""Rewrites the user's project, as ``compose config`` prints it, into a project that is private to one run.

Everything that two runs could conflict over is removed: the names of containers, networks, volumes and built images, and host
port numbers. Each container keeps the host names that it has under ``compose up``. For that, each replica becomes a service.
"""

import copy
import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.addresses import parse_port_range
from meshkit_chaos.environments.kinds.compose.engine.containers import (
    HOOKS_LABEL,
    HOST_PORTS_LABEL,
    NAMES_LABEL,
    ambiguous_name_error,
    to_member_name,
)
from meshkit_chaos.environments.kinds.compose.firewall import name_bridges
from meshkit_chaos.environments.kinds.compose.project.images import with_named_images
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel, replica_count

BINARY_MOUNT_DIR: Final = "/meshkit-chaos"
"""The directory in a container where the environment's binaries are mounted, each under its name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceOverrides:
    """The settings that the environment file adds to a member's Compose service.

    ``binaries`` has the host path of each binary that the member uses. ``alias`` is its name in the environment file.
    """

    alias: str = ""
    argv: tuple[str, ...] = ()
    binaries: Mapping[str, str] = field(default_factory=dict)
    env: Mapping[str, str] = field(default_factory=dict)
    publish: tuple[int, ...] = ()


def map_members_to_services(model: ComposeModel, members: Collection[str]) -> dict[str, str]:
    """Return the user's Compose service for each member. Raises EnvironmentProblem unless exactly one matches."""
    known: dict[str, str] = {}
    for service in model.get("services") or {}:
        if known.setdefault(name := to_member_name(service), service) != service and {name, f"{name}-1"} & {*members}:
            raise ambiguous_name_error(name, (known[name], service))
    counts = {member: replica_count(model["services"][known[member]]) for member in members if member in known}
    if replicated := {member: count for member, count in counts.items() if count != 1}:
        member, count = next(iter(replicated.items()))
        changes = " and ".join(f"{name} with {{service: {name}, replicas: {n or 3}}}" for name, n in replicated.items())
        raise EnvironmentProblem(
            f"the service {member} has {count} replicas, but is listed as a single container",
            hint=f"in `members`, replace {changes}; list a replicated dependency or client as {member}-1, {member}-2 and so on",
        )
    found = {}
    for member in members:
        stem, _, number = member.rpartition("-")
        if member in known:
            found[member] = known[member]
        elif number.isdecimal() and stem in known and stem not in members and f"{stem}-1" in members:
            found[member] = known[stem]
        else:
            hint = f"available: {', '.join(known) or 'none'}; a service with `profiles` needs one of them in compose.profiles"
            raise EnvironmentProblem(f"the compose files have no service for {member}", hint=hint)
    return found


def run_service_name(member: str, service: str) -> str:
    """Return the name of a member's service in the Compose project that is deployed for one run.

    The first replica keeps the original name, so that references to the service still work.
    """
    return service if member in {service, to_member_name(service), f"{to_member_name(service)}-1"} else member


def isolate_project(
    model: ComposeModel,
    project: str,
    members: Mapping[str, ServiceOverrides],
    *,
    original: ComposeModel | None = None,
    kept_ports: Collection[int] = (),
) -> ComposeModel:
    """Return a copy of a Compose project for one run, with private names and ports and one service per container.

    ``original`` is the project under its usual name. The images must already exist, because a run builds and pulls nothing.
    """
    original = original or model
    model = with_named_images(model, original.get("name", "")) | {"name": project}
    for section in ("networks", "volumes"):
        for name, found in (model.get(section) or {}).items():
            if not found.get("external"):
                found["name"] = f"{project}_{name}"
    name_bridges(model)
    services, origins = model["services"], _map_containers_to_services(model, members)
    names = {
        name: _container_names(services[origin], name, origin, (project, original.get("name", project)))
        for name, origin in origins.items()
    }
    by_container_name = {one: run_service_name(name, origin) for name, origin in origins.items() for one in names[name]}
    for service in services.values():
        _rewrite_container_references(service, by_container_name)
        service.pop("build", None)
        service.pop("container_name", None)
        service["pull_policy"] = "never"
    split = {}
    for name, origin in origins.items():
        service = _build_member_service(services[origin], members.get(name, ServiceOverrides()))
        _add_aliases(service, {origin, *names[name], *((members[name].alias or name,) if name in members else ())}, original)
        _renumber_ports(service, kept_ports, replica=_replica_number(name, origin))
        service["labels"][HOOKS_LABEL] = origin if service.keys() & {"pre_stop", "post_start"} else ""
        split[run_service_name(name, origin)] = service
    services |= split
    for service in services.values():
        dependencies = service.get("depends_on") or {}
        dependencies |= {
            run_service_name(member, origin): dependencies[origin]
            for member, origin in origins.items()
            if origin in dependencies
        }
    return model


def _map_containers_to_services(model: ComposeModel, members: Collection[str]) -> dict[str, str]:
    """Return the user's service for each container of a run, whether or not the environment file lists it."""
    origins = map_members_to_services(model, members)
    for origin in sorted(model["services"].keys() - origins.values()):
        for number in range(1, replica_count(model["services"][origin]) + 1):
            name = f"{to_member_name(origin)}-{number}" if number > 1 else origin
            if name in origins or (number > 1 and name in model["services"]):
                raise ambiguous_name_error(name, (origin, origins.get(name, name)))
            origins[name] = origin
    return origins


def _replica_number(name: str, origin: str) -> int:
    return 1 if run_service_name(name, origin) == origin else int(name.rpartition("-")[2])


def _container_names(service: ComposeModel, name: str, origin: str, projects: Collection[str]) -> set[str]:
    """Return the names that Compose would give a container in each of these projects."""
    return {service.get("container_name") or f"{project}-{origin}-{_replica_number(name, origin)}" for project in projects}


def _renumber_ports(service: ComposeModel, kept: Collection[int], *, replica: int) -> None:
    """Let Docker choose a service's host ports, except those in ``kept``, and record the original numbers in a label."""
    targets = {}
    for port in service.get("ports") or ():
        numbers = parse_port_range(port.pop("published", None))
        for number in numbers[replica - 1 : replica]:
            if port.get("protocol", "tcp") == "tcp":
                targets[number] = port["target"]
            if number in kept:
                port["published"] = str(number)
    service.setdefault("labels", {})[HOST_PORTS_LABEL] = json.dumps(targets)


def _rewrite_container_references(service: ComposeModel, service_names: Mapping[str, str]) -> None:
    """Rewrite a service's ``container:NAME`` references to the run's services, not the team's containers of that name.

    ``service_names`` maps container names to services.
    """
    for key in ("network_mode", "pid", "ipc"):
        kind, _, name = service.get(key, "").partition(":")
        if kind == "container" and name in service_names:
            service[key] = f"service:{service_names[name]}"
    for index, source in enumerate(service.get("volumes_from") or ()):
        match source.split(":"):
            case ["container", name, *mode] if name in service_names:
                service["volumes_from"][index] = ":".join((service_names[name], *mode))


def _build_member_service(service: ComposeModel, changes: ServiceOverrides) -> ComposeModel:
    """Return a copy of a service for one member, with the member's command, variables and ports."""
    service = copy.deepcopy(service)
    service.pop("scale", None)
    (service.get("deploy") or {}).pop("replicas", None)
    service["environment"] = (service.get("environment") or {}) | {
        name: _to_container_text(text, changes) for name, text in changes.env.items()
    }
    if changes.argv:
        program, *arguments = (_to_container_text(text, changes) for text in changes.argv)
        service["entrypoint"] = [program]
        service["command"] = arguments or service.get("command")
    for name, copy_path in changes.binaries.items():
        service.setdefault("volumes", []).append(
            {"type": "bind", "source": _escape_dollars(copy_path), "target": f"{BINARY_MOUNT_DIR}/{name}", "read_only": True}
        )
    if service.get("network_mode", "bridge") == "bridge":
        ports = service.setdefault("ports", [])
        published = {port["target"] for port in ports if port.get("protocol", "tcp") == "tcp"}
        ports += [
            {"target": port, "host_ip": "127.0.0.1", "protocol": "tcp"} for port in changes.publish if port not in published
        ]
    return service


def _add_aliases(service: ComposeModel, names: set[str], original: ComposeModel) -> None:
    """Add host names to a service in all its networks. Docker also resolves ``NAME.NETWORK``, so that form is kept too."""
    networks, names = service.get("networks") or {}, names | {service.get("hostname", "")} - {""}
    for key, existing in networks.items():
        aliases = {*(existing or {}).get("aliases", ()), *names}
        if network := (original.get("networks") or {}).get(key, {}).get("name"):
            aliases |= {f"{alias}.{network}" for alias in aliases}
        networks[key] = (existing or {}) | {"aliases": sorted(aliases)}
    every_name = names.union(*(network["aliases"] for network in networks.values()))
    service.setdefault("labels", {})[NAMES_LABEL] = " ".join(sorted(every_name))


def _to_container_text(text: str, changes: ServiceOverrides) -> str:
    """Return an argument or a variable's value for Compose, with the paths that binaries have in the container."""
    for name, copy_path in changes.binaries.items():
        text = text.replace(copy_path, f"{BINARY_MOUNT_DIR}/{name}")
    return _escape_dollars(text)


def _escape_dollars(text: str) -> str:
    """Escape ``$``, because Compose interpolates variables again when it reads the project."""
    return text.replace("$", "$$")
