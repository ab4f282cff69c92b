"""Rewrites the user's project, as ``compose config`` prints it, into a project that is private to one run.

Everything that two runs could conflict over is removed: the names of containers, networks and volumes, and host port numbers.
Each replica that is a member becomes a service, so that it has a host name and can have its own settings. Members without a
service are rejected.
"""

from __future__ import annotations

import copy
import hashlib
import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from meshkit_chaos.environments.kinds.compose.containers import to_member_name
from meshkit_chaos.errors import EnvironmentProblem

BINARY_MOUNT_DIR: Final = "/meshkit-chaos"
"""The directory in a container where the environment's binaries are mounted, each under its name."""
ComposeModel = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceOverrides:
    """The settings that the environment file adds to a member's Compose service.

    ``binary`` names the environment's binary that the member runs, if any.
    """

    argv: tuple[str, ...] = ()
    binary: str = ""
    env: Mapping[str, str] = field(default_factory=dict)
    publish: tuple[int, ...] = ()


def map_members_to_services(model: ComposeModel, members: Collection[str]) -> dict[str, str]:
    """Return the user's Compose service for each member. Raises EnvironmentProblem if none matches."""
    known = {to_member_name(service): service for service in model.get("services") or {}}
    found = {}
    for member in members:
        stem, _, number = member.rpartition("-")
        if member in known:
            found[member] = known[member]
            if (count := _replica_count(model["services"][known[member]])) != 1:
                hint = f"write members: {{service: {member}, replicas: {count or 3}}}"
                raise EnvironmentProblem(
                    f"the service {member} has {count} replicas, but is listed as a single member", hint=hint
                )
        elif number.isdecimal() and stem in known and stem not in members and f"{stem}-1" in members:
            found[member] = known[stem]
        else:
            hint = f"available: {', '.join(known) or 'none'}; a service with `profiles` needs one of them in compose.profiles"
            raise EnvironmentProblem(f"the compose files have no service for {member}", hint=hint)
    return found


def external_names(model: ComposeModel, section: str) -> dict[str, str]:
    """Return Docker's name for each external network or volume, by its key in the Compose files.

    ``section`` is ``networks`` or ``volumes``.
    """
    return {key: one["name"] for key, one in (model.get(section) or {}).items() if one.get("external")}


def _replica_count(service: ComposeModel) -> int:
    return int(service.get("scale", (service.get("deploy") or {}).get("replicas", 1)))


def run_service_name(member: str, service: str) -> str:
    """Return the name of a member's service in the Compose project that is deployed for one run.

    The first replica keeps the original name, so that references to the service still work.
    """
    return service if member in {to_member_name(service), f"{to_member_name(service)}-1"} else member


def with_named_images(model: ComposeModel) -> ComposeModel:
    """Return a copy of a Compose project in which every built image has a name that is the same for all runs.

    Compose would name the images after the project, and so leave an image behind for every run.
    """
    model = copy.deepcopy(model)
    for name, service in model["services"].items():
        service.pop("profiles", None)  # only enabled services are left
        if "build" in service and "image" not in service:
            recipe = hashlib.sha256(json.dumps(service["build"], sort_keys=True).encode()).hexdigest()[:12]
            service["image"] = f"meshkit-chaos-{to_member_name(name)}:{recipe}"
    return model


def isolate_project(model: ComposeModel, project: str, members: Mapping[str, ServiceOverrides]) -> ComposeModel:
    """Return a copy of a Compose project for one run, with private names and ports and one service per member.

    The images must already exist, because nothing is built or pulled during a run.
    """
    model = with_named_images(model) | {"name": project}
    for section in ("networks", "volumes"):
        for name, found in (model.get(section) or {}).items():
            if not found.get("external"):
                found["name"] = f"{project}_{name}"
    services = model["services"]
    by_container_name = {service["container_name"]: name for name, service in services.items() if "container_name" in service}
    for service in services.values():
        _rewrite_container_references(service, by_container_name)
        service.pop("build", None)
        service["pull_policy"] = "never"
        if "container_name" in service:
            _add_aliases(service, service.pop("container_name"))
        for port in service.get("ports") or ():
            port.pop("published", None)
    origins = map_members_to_services(model, members)
    services |= {
        run_service_name(member, origin): _build_member_service(services[origin], (member, origin), members[member])
        for member, origin in origins.items()
    }
    for service in services.values():
        dependencies = service.get("depends_on") or {}
        dependencies |= {
            run_service_name(member, origin): dependencies[origin]
            for member, origin in origins.items()
            if origin in dependencies
        }
    return model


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


def _build_member_service(service: ComposeModel, aliases: tuple[str, ...], changes: ServiceOverrides) -> ComposeModel:
    """Return a copy of a service for one member, with the member's aliases, command, variables and ports."""
    service = copy.deepcopy(service)
    service.pop("scale", None)
    (service.get("deploy") or {}).pop("replicas", None)
    _add_aliases(service, *aliases)
    service["environment"] = (service.get("environment") or {}) | {
        name: _escape_dollars(text) for name, text in changes.env.items()
    }
    if changes.argv:
        program, *arguments = map(_escape_dollars, changes.argv)
        mount_path = f"{BINARY_MOUNT_DIR}/{changes.binary}"
        service["entrypoint"] = [mount_path if changes.binary else program]
        service["command"] = arguments or service.get("command")
        if changes.binary:
            service.setdefault("volumes", []).append(
                {"type": "bind", "source": program, "target": mount_path, "read_only": True}
            )
    if service.get("network_mode", "bridge") == "bridge":
        ports = service.setdefault("ports", [])
        published = {port["target"] for port in ports if port.get("protocol", "tcp") == "tcp"}
        ports += [
            {"target": port, "host_ip": "127.0.0.1", "protocol": "tcp"} for port in changes.publish if port not in published
        ]
    return service


def _add_aliases(service: ComposeModel, *names: str) -> None:
    """Add host name aliases to a service in all its networks."""
    networks = service.get("networks") or {}
    for network, existing in networks.items():
        settings = existing or {}
        networks[network] = settings | {"aliases": sorted({*settings.get("aliases", ()), *names})}


def _escape_dollars(text: str) -> str:
    """Escape ``$``, because Compose interpolates variables again when it reads the project."""
    return text.replace("$", "$$")
