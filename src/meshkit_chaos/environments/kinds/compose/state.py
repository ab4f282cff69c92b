"""Builds the state of a Compose environment from its description, without contacting Docker.

Every template is filled in, except for secrets.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.environments.kinds.compose.engine.containers import ProjectContainers
from meshkit_chaos.environments.kinds.driver import EnvironmentRequest
from meshkit_chaos.environments.secrets.resolution import with_absolute_paths
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec
from meshkit_chaos.environments.templates import environment_values, joined_values, render, with_variables
from meshkit_chaos.scenario.environment.binaries import binaries_used_by, binary_name_of
from meshkit_chaos.scenario.environment.model import (
    ClientDescription,
    EnvironmentDescription,
    MemberDescription,
    ProgramDescription,
)
from meshkit_chaos.scenario.environment.settings import proxy_templates
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of
from meshkit_chaos.scenario.lint.template_names import address_templates

_FIRST_PROXY_PORT: Final = 31_870
"""Proxies listen on addresses that belong to one run, so all runs can use the same ports."""
_ENGINE_PREFIX: Final = "engine."
"""The prefix, in every member's template values, of the variables that selected the Engine."""


def saved_engine_variables(state: EnvironmentState) -> dict[str, str]:
    """Return the environment variables that select the Docker Engine on which the test environment was created.

    A later ``recover`` must use that Docker Engine, whichever one its shell selects.
    """
    values = state.members[0].values
    return {name.removeprefix(_ENGINE_PREFIX): text for name, text in values.items() if name.startswith(_ENGINE_PREFIX)}


def project_name_for_marker(marker: str) -> str:
    """Return the Compose project name that is derived from ``marker``, the unique id of a test environment.

    Compose labels everything with the project name, so all containers, networks and volumes carry the marker.
    """
    return f"chaos-{marker.lower()}"


def project_name_of(state: EnvironmentState) -> str:
    """Return the environment's Compose project name: the configured one, or else one derived from its unique id."""
    return compose_settings_of(state.description).project or project_name_for_marker(state.marker)


def specs_by_service(state: EnvironmentState) -> dict[str, MemberSpec]:
    """Return the members, dependencies and clients that have a container, by the name of their service or replica."""
    services = compose_settings_of(state.description).services
    return {services.get(spec.name, spec.name): spec for spec in state.members if not (spec.once and spec.argv)}


def renamed_services(state: EnvironmentState) -> dict[str, str]:
    """Return the environment file's name for each service or replica that it lists."""
    return {service: spec.name for service, spec in specs_by_service(state).items()}


def open_containers(engine: DockerEngine, state: EnvironmentState) -> ProjectContainers:
    """Return the finder of an environment's containers. This does not contact the Engine."""
    names = [spec.name for spec in state.members if not spec.once]
    return ProjectContainers(engine, project_name_of(state), names, renamed_services(state))


def proxy_host(service: str) -> str:
    """Return the host name of a service's proxy. The top-level domain is reserved for private use."""
    return f"{service}.proxy.internal"


def binaries_directory(folder: Path, version: str = "") -> Path:
    """Return the directory for the verified copies of the binaries that are mounted into containers."""
    return folder.absolute() / f"binaries-{version}".removesuffix("-")


def resolve_state(request: EnvironmentRequest, engine: Mapping[str, str]) -> EnvironmentState:
    """Build the state of a Compose environment from a request, with all placeholders except secrets filled in.

    Each member's host is its name, and its ports are the ports inside its container. ``engine`` holds the environment variables
    that select the Docker Engine.
    """
    description = with_absolute_paths(with_variables(request.description, request.variables))
    numbers = compose_settings_of(description).ports | {member.name: member.numbers for member in description.members}
    ports = {
        program.name: {name: str(numbers[program.name][name]) for name in program.ports} for program in description.all_programs
    }
    shared = environment_values(description, {}) | {f"{_ENGINE_PREFIX}{name}": text for name, text in engine.items()}
    shared |= {f"binary.{name}": str(binaries_directory(request.folder) / name) for name in description.binaries}
    for other in description.others:
        shared |= address_templates(other, other.name, ports[other.name])
    for port, service in enumerate(description.all_proxies, start=_FIRST_PROXY_PORT):
        shared |= proxy_templates(service, proxy_host(service), port)
    values = {
        name: shared
        | {"member.name": name, "member.host": name, "member.container": name, "member.index": str(index)}
        | {f"member.port.{port}": number for port, number in own.items()}
        for index, (name, own) in enumerate(ports.items(), start=1)
    }
    joined = joined_values(description, values)
    members = tuple(
        build_member_spec(program, description, values[program.name] | joined) for program in description.all_programs
    )
    return EnvironmentState(
        id=request.id,
        marker=request.marker,
        owner=os.getuid(),
        boot=boot_id(),
        data="",
        description=description,
        members=members,
    )


def build_member_spec(program: ProgramDescription, description: EnvironmentDescription, values: dict[str, str]) -> MemberSpec:
    """Build the spec of a member, client or dependency container, with its placeholders filled in from ``values``."""
    spec = MemberSpec(name=program.name, argv=(), env={}, folder="", log="", values=values)
    if isinstance(program, ClientDescription) and program.once:
        env = {name: render(text, values) for name, text in program.env.items()}
        return structs.replace(
            spec, client=True, once=True, argv=tuple(render(text, values) for text in program.command), env=env
        )
    if not isinstance(program, MemberDescription):
        client = isinstance(program, ClientDescription)
        return structs.replace(spec, metrics=render(program.metrics, values), client=client, dependency=not client)
    joining = description.membership.env if description.membership is not None else {}
    return structs.replace(
        spec,
        argv=tuple(render(text, values) for text in program.command),
        env={name: render(text, values) for name, text in program.env.items()},
        joining={name: render(text, values) for name, text in joining.items()},
        binary=binary_name_of(program.command),
        builds=binaries_used_by(program),
        metrics=render(description.metrics.url, values) if description.metrics else "",
    )
