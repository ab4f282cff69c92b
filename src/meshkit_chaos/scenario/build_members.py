"""Building and linting of the members of an environment file, which are given as a count or as a list."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.scenario.checks import lint_template
from meshkit_chaos.scenario.environment import (
    EnvironmentDescription,
    MemberDescription,
)
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import CountedMembers, EnvironmentText, MemberText
from meshkit_chaos.scenario.grammar_values import IDENTIFIER
from meshkit_chaos.scenario.reachable import known_in

_INDEX: Final = "${index}"


def built_members(text: EnvironmentText, alike: MemberDescription | None = None) -> tuple[MemberDescription, ...]:
    """Build the description of every member. ``defaults`` holds the kind-specific settings shared by all members."""
    common = structs.replace(
        alike or MemberDescription(name="", command=()),
        env=dict(text.env or {}),
        ports=tuple(text.ports or ()),
        numbers=_numbers(text.ports),
    )
    if isinstance(text.members, CountedMembers):
        names = (text.members.name.replace(_INDEX, str(index + 1)) for index in range(text.members.count))
        return tuple(structs.replace(common, name=name) for name in names)
    return tuple(
        _own(one, common) if isinstance(one, MemberText) else structs.replace(common, name=one) for one in text.members
    )


def _own(member: MemberText, common: MemberDescription) -> MemberDescription:
    """Return a member's description, with its own settings applied over the common ones."""
    return MemberDescription(
        name=member.name,
        command=member.command or common.command,
        env={**common.env, **(member.env or {})},
        files={**common.files, **(member.files or {})},
        ports=common.ports if member.ports is None else tuple(member.ports),
        host=member.host or common.host,
        numbers=common.numbers if member.ports is None else _numbers(member.ports),
        user=member.user or common.user,
    )


def _numbers(ports: dict[str, int] | tuple[str, ...] | None) -> dict[str, int]:
    """Return the port numbers by name, or an empty mapping if the ports are given only by name."""
    return dict(ports) if isinstance(ports, dict) else {}


def own_texts(
    text: EnvironmentText, description: EnvironmentDescription, at: At
) -> Iterator[tuple[At, MemberText, MemberDescription]]:
    """Yield the location, YAML settings and built description of each member that has settings of its own."""
    for number, member in enumerate(text.members if isinstance(text.members, list) else ()):
        if isinstance(member, MemberText):
            yield at.below("members", number), member, description.members[number]


def lint_members(text: EnvironmentText, description: EnvironmentDescription, at: At) -> None:
    """Report invalid member templates, and the first member with a bad name or a duplicate port.

    Only the first is reported, because counted members would all have the same problem.
    """
    for place, own, built in own_texts(text, description, at):
        known = replace(known_in(description), ports=frozenset(built.ports))
        for name, value in (own.env or {}).items():
            lint_template(value, at=place.below("env", name), known=known)
    counted = isinstance(text.members, CountedMembers)
    seen: set[str] = set()
    for number, member in enumerate(description.members):
        place = at.below("members", "name" if counted else number)
        if not IDENTIFIER.fullmatch(member.name):
            hint = "use lower-case letters, digits and '-', and ${index} for the member's number"
            return place.say("MC016", f"{member.name!r} is not a valid member name", hint=hint)
        if member.name in seen:
            hint = f"write {member.name}-${{index}}" if counted else "rename one of them"
            return place.say("MC110", f"two members are called {member.name!r}", hint=hint)
        if len(set(member.ports)) < len(member.ports):
            where = at.below("ports") if member.ports == tuple(text.ports or ()) else place.below("ports")
            return where.say("MC110", f"a port of {member.name} is listed twice", hint="list each port once")
        seen.add(member.name)
    return None


def lint_member_keys(text: EnvironmentText, description: EnvironmentDescription, at: At, *, unfit: tuple[str, ...]) -> None:
    """Report member keys that this kind of environment does not support."""
    for place, member, _ in own_texts(text, description, at):
        for own in unfit:
            if getattr(member, own) is not None:
                place.below(own).say(
                    "MC122", f"the key {own!r} is not supported by kind: {text.kind}", hint="remove it", of_key=True
                )


def lint_ports(text: EnvironmentText, description: EnvironmentDescription, at: At, *, numbered: bool) -> None:
    """Report ports that are given in the wrong form for this kind of environment.

    With ``numbered``, the file must give port numbers. Otherwise it must give only names, and free ports are chosen.
    """
    hint = "write ports: {client: 2379}" if numbered else "write ports: [client]; free port numbers are chosen automatically"
    said = f"in an environment of kind {text.kind}, ports {'need numbers' if numbered else 'cannot have numbers'}"
    for place, ports in ((at, text.ports), *((place, one.ports) for place, one, _ in own_texts(text, description, at))):
        if ports and isinstance(ports, dict) != numbered:
            place.below("ports").say("MC122", said, hint=hint)
