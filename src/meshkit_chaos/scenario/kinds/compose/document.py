"""Building and linting of ``kind: compose`` environment files.

Lint does not read the Compose files, because that would require running Compose.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, TypeVar

from msgspec import structs

from meshkit_chaos.scenario.build_members import built_members, lint_member_keys, lint_members, lint_ports, own_texts
from meshkit_chaos.scenario.build_membership import built_membership
from meshkit_chaos.scenario.build_native import built_binaries, lint_command
from meshkit_chaos.scenario.checks import lint_check, lint_template, lint_url
from meshkit_chaos.scenario.environment import (
    ClientDescription,
    DependencyDescription,
    EnvironmentDescription,
    MemberDescription,
)
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import CountedMembers, KindDocument
from meshkit_chaos.scenario.kinds.compose.grammar import ComposeText, OtherServiceText, ReplicatedMembers
from meshkit_chaos.scenario.kinds.compose.settings import STOP_WITHIN, ComposeSettings
from meshkit_chaos.scenario.reachable import known_in
from meshkit_chaos.slo.codec import builtins

Other = TypeVar("Other", ClientDescription, DependencyDescription)


def _counted(text: ComposeText) -> ComposeText:
    """Rewrite ``{service, replicas}`` as counted members, whose names identify their service."""
    if not isinstance(text.members, ReplicatedMembers):
        return text
    members = CountedMembers(count=text.members.replicas, name=f"{text.members.service}-${{index}}")
    return text.model_copy(update={"members": members})


def _built(text: ComposeText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the members, services and settings of a Compose project."""
    others = (*(text.clients or ()), *(text.dependencies or ()))
    ports = {one.name: one.ports for one in others if isinstance(one.ports, dict)}
    return structs.replace(
        shared,
        members=built_members(_counted(text), MemberDescription(name="", command=text.command or ())),
        clients=tuple(_other(ClientDescription, one) for one in text.clients or ()),
        dependencies=tuple(_other(DependencyDescription, one) for one in text.dependencies or ()),
        binaries=built_binaries(text.binaries),
        membership=built_membership(text.membership),
        drain=text.drain.drain() if text.drain else None,
        stop_within=text.stop_within or STOP_WITHIN,
        settings=builtins(filled(ComposeSettings, text.compose, ports=ports)),
    )


def _other(form: type[Other], text: OtherServiceText) -> Other:
    """Build the description of a Compose service that is a client or a dependency."""
    ready = text.ready.ready() if text.ready else None
    return form(name=text.name, command=(), ports=tuple(text.ports or ()), metrics=text.metrics or "", ready=ready)


def _lint(text: ComposeText, description: EnvironmentDescription, at: At) -> None:
    """Report problems that are specific to a Compose environment."""
    text, known, binaries = _counted(text), known_in(description), frozenset(description.binaries)
    lint_members(text, description, at)
    lint_member_keys(text, description, at, unfit=("files", "host", "user"))
    lint_ports(text, description, at, numbered=True)
    lint_command(text.command or (), at=at.below("command"), known=known, binaries=binaries)
    for place, own, built in own_texts(text, description, at):
        its = replace(known, ports=frozenset(built.ports))
        lint_command(own.command or (), at=place.below("command"), known=its, binaries=binaries)
    for name, value in (text.compose.variables or {}).items():
        lint_template(value, at=at.below("compose", "variables", name), known=replace(known, member=(), ports=frozenset()))
    _lint_others(text, description, at)
    if text.compose.project:
        _lint_running(text, description, at)


def _lint_others(text: ComposeText, description: EnvironmentDescription, at: At) -> None:
    """Report duplicate names, unnumbered ports and invalid checks of client and dependency services."""
    names = {member.name for member in description.members}
    for section, others in (("clients", text.clients), ("dependencies", text.dependencies)):
        for number, other in enumerate(others or ()):
            place, known = at.below(section, number), replace(known_in(description), ports=frozenset(other.ports or ()))
            if other.name in names:
                place.below("name").say("MC110", f"the service {other.name!r} is listed twice", hint="list it once")
            names.add(other.name)
            if other.ports and not isinstance(other.ports, dict):
                place.below("ports").say("MC122", "the ports of a service need numbers", hint="write ports: {client: 6379}")
            if other.metrics is not None:
                lint_template(other.metrics, at=place.below("metrics"), known=replace(known, secrets=frozenset()))
                lint_url(other.metrics, at=place.below("metrics"))
            if other.ready is not None:
                lint_check(other.ready.value(), at=place.below("ready"), known=known)


def _lint_running(text: ComposeText, description: EnvironmentDescription, at: At) -> None:
    """Report keys that would create or replace containers in a Compose project that is already running."""
    places: list[tuple[At, object, tuple[str, ...]]] = [
        (at, text, ("command", "env", "binaries", "membership")),
        (at.below("compose"), text.compose, ("profiles", "env_files", "variables")),
        *((place, own, ("command", "env")) for place, own, _ in own_texts(text, description, at)),
    ]
    for place, written, keys in places:
        for name in keys:
            if getattr(written, name) is not None:
                said = (
                    f"the key {name!r} is not supported for a project that is already running, whose containers are used as "
                    "they are"
                )
                place.below(name).say("MC122", said, hint="remove it", of_key=True)


DOCUMENT: Final = KindDocument(
    summary="the members are containers of a Compose project", grammar=ComposeText, build=_built, lint=_lint
)
