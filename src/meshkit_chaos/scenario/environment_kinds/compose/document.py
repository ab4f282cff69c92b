"""Building and linting of ``kind: compose`` environment files.

Lint does not read the Compose files, because that would require running Compose.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, TypeVar

from msgspec import structs

from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.scenario.environment_file_model import (
    ClientDescription,
    DependencyDescription,
    EnvironmentDescription,
    MemberDescription,
)
from meshkit_chaos.scenario.environment_kinds.compose.settings import DEFAULT_STOP_TIMEOUT, ComposeSettings
from meshkit_chaos.scenario.environment_kinds.compose.yaml_schema import ComposeText, OtherServiceText, ReplicatedMembers
from meshkit_chaos.scenario.health_check_lint import lint_check, lint_template, lint_url
from meshkit_chaos.scenario.lint.valid_template_variables import template_names_of
from meshkit_chaos.scenario.yaml_schema.shared_environment_keys import CountedMembers, KindFileFormat
from meshkit_chaos.scenario.yaml_to_model.binaries import build_binary_descriptions, lint_command
from meshkit_chaos.scenario.yaml_to_model.environment_members import (
    build_members,
    lint_member_keys,
    lint_members,
    lint_ports,
    members_with_overrides,
)
from meshkit_chaos.scenario.yaml_to_model.join_and_leave_settings import build_membership
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value
from meshkit_chaos.yaml_loading.problem_collector import Location

NonMember = TypeVar("NonMember", ClientDescription, DependencyDescription)


def _replicas_as_members(text: ComposeText) -> ComposeText:
    """Return a Compose environment file with ``members: {service, replicas}`` rewritten as a count and a name template.

    The members are named ``SERVICE-1``, ``SERVICE-2`` and so on, so that each name identifies its service.
    """
    if not isinstance(text.members, ReplicatedMembers):
        return text
    members = CountedMembers(count=text.members.replicas, name=f"{text.members.service}-${{index}}")
    return text.model_copy(update={"members": members})


def _build_description(text: ComposeText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the members, services and settings of a Compose project."""
    others = (*(text.clients or ()), *(text.dependencies or ()))
    ports = {service.name: service.ports for service in others if isinstance(service.ports, dict)}
    return structs.replace(
        shared,
        members=build_members(_replicas_as_members(text), MemberDescription(name="", command=text.command or ())),
        clients=tuple(_build_non_member(ClientDescription, service) for service in text.clients or ()),
        dependencies=tuple(_build_non_member(DependencyDescription, service) for service in text.dependencies or ()),
        binaries=build_binary_descriptions(text.binaries),
        membership=build_membership(text.membership),
        drain=text.drain.to_drain_settings() if text.drain else None,
        stop_within=text.stop_within or DEFAULT_STOP_TIMEOUT,
        settings=to_plain_data(build_value(ComposeSettings, text.compose, ports=ports)),
    )


def _build_non_member(description_type: type[NonMember], text: OtherServiceText) -> NonMember:
    """Build the description of a Compose service that is a client or a dependency."""
    ready = text.ready.ready() if text.ready else None
    return description_type(name=text.name, command=(), ports=tuple(text.ports or ()), metrics=text.metrics or "", ready=ready)


def _lint_description(text: ComposeText, description: EnvironmentDescription, at: Location) -> None:
    """Report problems that are specific to a Compose environment."""
    text, known, binaries = _replicas_as_members(text), template_names_of(description), frozenset(description.binaries)
    lint_members(text, description, at)
    lint_member_keys(text, description, at, unsupported=("files", "host", "user"))
    lint_ports(text, description, at, numbered=True)
    lint_command(text.command or (), at=at.child("command"), known=known, binaries=binaries)
    for place, own, built in members_with_overrides(text, description, at):
        member_known = replace(known, ports=frozenset(built.ports))
        lint_command(own.command or (), at=place.child("command"), known=member_known, binaries=binaries)
    for name, value in (text.compose.variables or {}).items():
        lint_template(value, at=at.child("compose", "variables", name), known=replace(known, member=(), ports=frozenset()))
    _lint_non_members(text, description, at)
    if text.compose.project:
        _lint_running_project(text, description, at)


def _lint_non_members(text: ComposeText, description: EnvironmentDescription, at: Location) -> None:
    """Report duplicate names, unnumbered ports and invalid checks of client and dependency services."""
    names = {member.name for member in description.members}
    for section, others in (("clients", text.clients), ("dependencies", text.dependencies)):
        for number, other in enumerate(others or ()):
            place, known = (
                at.child(section, number),
                replace(template_names_of(description), ports=frozenset(other.ports or ())),
            )
            if other.name in names:
                place.child("name").report("MC110", f"the service {other.name!r} is listed twice", hint="list it once")
            names.add(other.name)
            if other.ports and not isinstance(other.ports, dict):
                place.child("ports").report("MC122", "the ports of a service need numbers", hint="write ports: {client: 6379}")
            if other.metrics is not None:
                lint_template(other.metrics, at=place.child("metrics"), known=replace(known, secrets=frozenset()))
                lint_url(other.metrics, at=place.child("metrics"))
            if other.ready is not None:
                lint_check(other.ready.value(), at=place.child("ready"), known=known)


def _lint_running_project(text: ComposeText, description: EnvironmentDescription, at: Location) -> None:
    """Report keys that would create or replace containers in a Compose project that is already running."""
    places: list[tuple[Location, object, tuple[str, ...]]] = [
        (at, text, ("command", "env", "binaries", "membership")),
        (at.child("compose"), text.compose, ("profiles", "env_files", "variables")),
        *((place, own, ("command", "env")) for place, own, _ in members_with_overrides(text, description, at)),
    ]
    for place, written, keys in places:
        for name in keys:
            if getattr(written, name) is not None:
                message = (
                    f"the key {name!r} is not supported for a project that is already running, whose containers are used as "
                    "they are"
                )
                place.child(name).report("MC122", message, hint="remove it", of_key=True)


DOCUMENT: Final = KindFileFormat(
    summary="the members are containers of a Compose project",
    grammar=ComposeText,
    build=_build_description,
    lint=_lint_description,
)
