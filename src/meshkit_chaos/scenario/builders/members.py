"""Build and lint an environment's members, and the ``membership`` settings by which they leave and join."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.scenario.environment.model import (
    EnvironmentDescription,
    MemberDescription,
    MembershipCall,
    MembershipDescription,
)
from meshkit_chaos.scenario.lint.checks import lint_template, lint_url
from meshkit_chaos.scenario.lint.template_names import template_names_of
from meshkit_chaos.scenario.schema.environment import CountedMembers, EnvironmentText, MemberText
from meshkit_chaos.scenario.schema.membership import MembershipText
from meshkit_chaos.scenario.templates import TemplateNames, template_references
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.field_types import IDENTIFIER
from meshkit_chaos.scenario.yaml.problems import Location

_INDEX_TEMPLATE: Final = "${index}"


def build_members(text: EnvironmentText, defaults: MemberDescription | None = None) -> tuple[MemberDescription, ...]:
    """Build the description of every member of an environment file, which gives them as a count or as a list.

    ``defaults`` holds the settings that this kind of environment gives to all members.
    """
    common = structs.replace(
        defaults or MemberDescription(name="", command=()),
        env=dict(text.env or {}),
        ports=tuple(text.ports or ()),
        numbers=_port_numbers(text.ports),
    )
    if isinstance(text.members, CountedMembers):
        names = (text.members.name.replace(_INDEX_TEMPLATE, str(index + 1)) for index in range(text.members.count))
        return tuple(structs.replace(common, name=name) for name in names)
    return tuple(
        _apply_member_overrides(member, common) if isinstance(member, MemberText) else structs.replace(common, name=member)
        for member in text.members
    )


def _apply_member_overrides(member: MemberText, common: MemberDescription) -> MemberDescription:
    """Return a member's description, with its own settings applied over the common ones."""
    return MemberDescription(
        name=member.name,
        command=member.command or common.command,
        env={**common.env, **(member.env or {})},
        files={**common.files, **(member.files or {})},
        ports=common.ports if member.ports is None else tuple(member.ports),
        host=member.host or common.host,
        numbers=common.numbers if member.ports is None else _port_numbers(member.ports),
        user=member.user or common.user,
    )


def _port_numbers(ports: dict[str, int] | tuple[str, ...] | None) -> dict[str, int]:
    """Return the port numbers by name, or an empty mapping if the ports are given only by name."""
    return dict(ports) if isinstance(ports, dict) else {}


def members_with_overrides(
    text: EnvironmentText, description: EnvironmentDescription, at: Location
) -> Iterator[tuple[Location, MemberText, MemberDescription]]:
    """Yield each member that overrides the common settings in an environment file.

    Each item is the member's location in the file, its YAML settings and its built description.
    """
    for number, member in enumerate(text.members if isinstance(text.members, list) else ()):
        if isinstance(member, MemberText):
            yield at.child("members", number), member, description.members[number]


def lint_members(text: EnvironmentText, description: EnvironmentDescription, at: Location) -> None:
    """Lint an environment file's members for invalid ``${…}`` templates, bad or duplicate names, and duplicate ports.

    Only the first name or port problem is reported, because members that are generated from a count would all have it.
    """
    for place, own, built in members_with_overrides(text, description, at):
        known = replace(template_names_of(description), ports=frozenset(built.ports))
        for name, value in (own.env or {}).items():
            lint_template(value, at=place.child("env", name), known=known.with_binaries(description.binaries))
    counted = isinstance(text.members, CountedMembers)
    seen: set[str] = set()
    for number, member in enumerate(description.members):
        place = at.child("members", "name" if counted else number)
        if not IDENTIFIER.fullmatch(member.name):
            hint = "use lower-case letters, digits and '-', and ${index} for the member's number"
            return place.report("MC016", f"{member.name!r} is not a valid member name", hint=hint)
        if member.name in seen:
            hint = f"write {member.name}-${{index}}" if counted else "rename one of them"
            return place.report("MC110", f"two members are called {member.name!r}", hint=hint)
        if len(set(member.ports)) < len(member.ports):
            where = at.child("ports") if member.ports == tuple(text.ports or ()) else place.child("ports")
            return where.report("MC110", f"a port of {member.name} is listed twice", hint="list each port once")
        seen.add(member.name)
    return None


def lint_member_keys(
    text: EnvironmentText, description: EnvironmentDescription, at: Location, *, unsupported: tuple[str, ...]
) -> None:
    """Report members in an environment file that set a YAML key which is ``unsupported`` by this kind of environment."""
    for place, member, _ in members_with_overrides(text, description, at):
        for field in unsupported:
            if getattr(member, field) is not None:
                place.child(field).report(
                    "MC122", f"the key {field!r} is not supported by kind: {text.kind}", hint="remove it", of_key=True
                )


def lint_ports(text: EnvironmentText, description: EnvironmentDescription, at: Location, *, numbered: bool) -> None:
    """Report ports that are given in the wrong form for this kind of environment.

    With ``numbered``, the file must give port numbers. Otherwise it must give only names, and free ports are chosen.
    """
    hint = "write ports: {client: 2379}" if numbered else "write ports: [client]; free port numbers are chosen automatically"
    message = f"in an environment of kind {text.kind}, ports {'need numbers' if numbered else 'cannot have numbers'}"
    for place, ports in (
        (at, text.ports),
        *((place, one.ports) for place, one, _ in members_with_overrides(text, description, at)),
    ):
        if ports and isinstance(ports, dict) != numbered:
            place.child("ports").report("MC122", message, hint=hint)


_MEMBER_ID_TEMPLATE = "member.id"


def build_membership(text: MembershipText | None) -> MembershipDescription | None:
    """Build the API requests that list, add and remove cluster members from their YAML settings; None without any."""
    if text is None:
        return None
    return build_value(MembershipDescription, text, list=text.list.listed(), add=text.add.value(), remove=text.remove.value())


def lint_membership(description: EnvironmentDescription, at: Location) -> None:
    """Lint an environment file's ``membership`` settings: the API requests that list, add and remove cluster members.

    Reports invalid URLs and templates, and an ``equals`` value that cannot identify a member because it is the same for all.
    """
    membership = description.membership
    if membership is None:
        return
    place, known = at.child("membership"), template_names_of(description)
    _lint_membership_request(membership.list.call, at=place.child("list"), known=known)
    lint_template(membership.list.equals, at=place.child("list", "equals"), known=known)
    if not any(name.startswith("member.") for name in template_references(membership.list.equals)):
        message = f"{membership.list.equals!r} is the same for every member, so it cannot identify a member"
        place.child("list", "equals").report("MC122", message, hint=f"write {_example_member_template(known)}")
    _lint_membership_request(membership.add, at=place.child("add"), known=known)
    with_id = replace(known, member=(*known.member, _MEMBER_ID_TEMPLATE))
    _lint_membership_request(membership.remove, at=place.child("remove"), known=known, body_known=with_id)
    for name, value in membership.env.items():
        lint_template(value, at=place.child("env", name), known=known)


def _lint_membership_request(
    call: MembershipCall, *, at: Location, known: TemplateNames, body_known: TemplateNames | None = None
) -> None:
    """Lint the URL and body templates of an HTTP request that lists, adds or removes cluster members.

    ``known`` holds the names that templates may use, and ``body_known`` replaces them for the body.
    """
    lint_template(call.url, at=at.child("url"), known=known)
    lint_url(call.url, at=at.child("url"))
    lint_template(call.body, at=at.child("body"), known=body_known or known)


def _example_member_template(known: TemplateNames) -> str:
    """Return a template whose value differs for each member, for use in a hint."""
    return "http://${member.host}:${member.port." + min(known.ports) + "}" if known.ports else "${member.name}"
