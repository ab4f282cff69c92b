"""Building and linting of ``kind: process`` environment files."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import SWITCH
from meshkit_chaos.scenario.build_members import built_members, lint_member_keys, lint_members, lint_ports, own_texts
from meshkit_chaos.scenario.build_membership import built_membership
from meshkit_chaos.scenario.build_native import built_binaries, lint_command
from meshkit_chaos.scenario.environment import (
    EnvironmentDescription,
    MemberDescription,
    Network,
)
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import KindDocument
from meshkit_chaos.scenario.kinds.process.build_certificates import built_certificates, lint_certificates
from meshkit_chaos.scenario.kinds.process.build_clients import built_clients, lint_clients
from meshkit_chaos.scenario.kinds.process.build_dependencies import built_dependencies, lint_dependencies
from meshkit_chaos.scenario.kinds.process.grammar import ProcessText
from meshkit_chaos.scenario.kinds.process.lint_files import UNSAFE, lint_files
from meshkit_chaos.scenario.kinds.process.lint_loopback import lint_loopback
from meshkit_chaos.scenario.kinds.process.lint_users import lint_users
from meshkit_chaos.scenario.reachable import known_in


def built_programs(text: ProcessText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Add the members, clients and dependencies to a description, without network, clock and disk settings."""
    user = text.user or ""
    members = built_members(
        text, MemberDescription(name="", command=text.command or (), files=dict(text.files or {}), user=user)
    )
    return structs.replace(
        shared,
        members=members,
        binaries=built_binaries(text.binaries),
        clients=built_clients(text.clients, user=user),
        dependencies=built_dependencies(text.dependencies, user=user),
        membership=built_membership(text.membership),
        certificates=built_certificates(text.certificates, members[0].ports),
        drain=text.drain.drain() if text.drain else None,
    )


def _built(text: ProcessText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the programs and isolation settings of local processes."""
    return structs.replace(built_programs(text, shared), network=_network(text), clock=text.clock or "", disk=text.disk or 0)


def _network(text: ProcessText) -> Network | None:
    if text.network is None:
        return None
    return Network() if isinstance(text.network, str) else filled(Network, text.network)


def lint_programs(text: ProcessText, description: EnvironmentDescription, at: At) -> None:
    """Report problems in how members, clients and dependencies are started."""
    lint_members(text, description, at)
    lint_member_keys(text, description, at, unfit=("host",))
    lint_ports(text, description, at, numbered=False)
    known, binaries = known_in(description), frozenset(description.binaries)
    lint_command(text.command or (), at=at.below("command"), known=known, binaries=binaries)
    lint_files(text.files, at=at, known=known)
    for place, member, built in own_texts(text, description, at):
        own = replace(known, ports=frozenset(built.ports))
        lint_command(member.command or (), at=place.below("command"), known=own, binaries=binaries)
        lint_files(member.files, at=place, known=own)
    for number, log in enumerate(description.logs):
        if UNSAFE.search(log):
            hint = "use a path inside the member's directory, such as data/extra.log"
            at.below("logs", number).say("MC121", f"{log!r} may be outside the member's directory", hint=hint)
    lint_certificates(description, at)
    lint_clients(text, description, at)
    lint_dependencies(text, description, at)
    lint_users(text, at, description)


def _lint(text: ProcessText, description: EnvironmentDescription, at: At) -> None:
    """Report problems that are specific to a process environment."""
    lint_programs(text, description, at)
    _lint_missing_commands(text, description, at)
    _lint_network(description, at)


def _lint_missing_commands(text: ProcessText, description: EnvironmentDescription, at: At) -> None:
    """Report members and dependencies that have no command."""
    hint = "command: [program, argument, …]"
    own = list(own_texts(text, description, at))
    if text.command is None and not own:
        at.below("kind").say("MC122", "members of kind: process need a command", hint=hint)
    for number, member in enumerate(description.members if own else ()):
        if not member.command:
            at.below("members", number).say("MC122", f"the member {member.name} has no command", hint="add `command:`")
    for number, dependency in enumerate(description.dependencies):
        if not dependency.command:
            at.below("dependencies", number, "name").say("MC122", f"the dependency {dependency.name} has no command", hint=hint)


def _lint_network(description: EnvironmentDescription, at: At) -> None:
    """Report names, metrics settings and addresses that cannot work in an isolated network."""
    if description.network is None:
        return
    if SWITCH in {one.name for one in description.everyone}:
        at.below("network").say(
            "MC110", f"the name {SWITCH!r} is reserved for the isolated network's own process", hint="rename it", of_key=True
        )
    if description.metrics is not None and description.metrics.external is not None:
        said = "an external server cannot scrape members in an isolated network"
        at.below("metrics").say("MC122", said, hint="scrape them directly: metrics: {url: …}", of_key=True)
    lint_loopback(description, at.below("network"))


DOCUMENT: Final = KindDocument(
    summary="the members are processes on this machine", grammar=ProcessText, build=_built, lint=_lint
)
