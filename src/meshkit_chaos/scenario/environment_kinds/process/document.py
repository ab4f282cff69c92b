"""Building and linting of ``kind: process`` environment files."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import SWITCH
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription, MemberDescription, NetworkSettings
from meshkit_chaos.scenario.environment_kinds.process.backing_service_settings_loader import (
    build_dependencies,
    lint_dependencies,
)
from meshkit_chaos.scenario.environment_kinds.process.certificate_settings_loader import (
    build_certificate_settings,
    lint_certificates,
)
from meshkit_chaos.scenario.environment_kinds.process.client_section_loader import build_clients, lint_clients
from meshkit_chaos.scenario.environment_kinds.process.loopback_address_lint import lint_loopback
from meshkit_chaos.scenario.environment_kinds.process.member_file_lint import UNSAFE_PATH, lint_files
from meshkit_chaos.scenario.environment_kinds.process.yaml_schema import ProcessText
from meshkit_chaos.scenario.health_check_lint import lint_template
from meshkit_chaos.scenario.lint.valid_template_variables import secret_vars_of, template_names_of
from meshkit_chaos.scenario.placeholder_validation import TemplateNames
from meshkit_chaos.scenario.yaml_schema.shared_environment_keys import KindFileFormat, MemberText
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


def lint_users(text: ProcessText, at: Location, description: EnvironmentDescription) -> None:
    """Report ``user`` keys of an environment file that contain a template other than ``${var.…}``.

    Whether the OS user exists is not checked here.
    """
    empty = frozenset[str]()
    known = TemplateNames(
        ports=empty,
        vars=frozenset(description.vars),
        secret_vars=secret_vars_of(description),
        joined=empty,
        secrets=empty,
        member=(),
    )
    members = text.members if isinstance(text.members, list) else []
    places = [(at.child("user"), text.user)]
    places += [(at.child("members", n, "user"), entry.user) for n, entry in enumerate(members) if isinstance(entry, MemberText)]
    places += [(at.child("clients", number, "user"), entry.user) for number, entry in enumerate(text.clients or ())]
    places += [(at.child("dependencies", number, "user"), entry.user) for number, entry in enumerate(text.dependencies or ())]
    for place, user in places:
        if user is not None:
            lint_template(user, at=place, known=known)


def build_programs(text: ProcessText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Return the environment description ``shared`` with the members, clients and dependencies of the file added.

    Network, clock and disk settings are left out.
    """
    user = text.user or ""
    members = build_members(
        text, MemberDescription(name="", command=text.command or (), files=dict(text.files or {}), user=user)
    )
    return structs.replace(
        shared,
        members=members,
        binaries=build_binary_descriptions(text.binaries),
        clients=build_clients(text.clients, default_user=user),
        dependencies=build_dependencies(text.dependencies, default_user=user),
        membership=build_membership(text.membership),
        certificates=build_certificate_settings(text.certificates, members[0].ports),
        drain=text.drain.to_drain_settings() if text.drain else None,
    )


def _build_description(text: ProcessText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the programs and isolation settings of local processes."""
    return structs.replace(
        build_programs(text, shared), network=_build_network_settings(text), clock=text.clock or "", disk=text.disk or 0
    )


def _build_network_settings(text: ProcessText) -> NetworkSettings | None:
    """Build the settings of the members' isolated network, or return None if the environment file sets no ``network``."""
    if text.network is None:
        return None
    return NetworkSettings() if isinstance(text.network, str) else build_value(NetworkSettings, text.network)


def lint_programs(text: ProcessText, description: EnvironmentDescription, at: Location) -> None:
    """Report problems in how members, clients and dependencies are started."""
    lint_members(text, description, at)
    lint_member_keys(text, description, at, unsupported=("host",))
    lint_ports(text, description, at, numbered=False)
    known, binaries = template_names_of(description), description.binaries
    lint_command(text.command or (), at=at.child("command"), known=known, binaries=binaries)
    lint_files(text.files, at=at, known=known.with_binaries(binaries))
    for place, member, built in members_with_overrides(text, description, at):
        member_known = replace(known, ports=frozenset(built.ports))
        lint_command(member.command or (), at=place.child("command"), known=member_known, binaries=binaries)
        lint_files(member.files, at=place, known=member_known.with_binaries(binaries))
    for number, log in enumerate(description.logs):
        if UNSAFE_PATH.search(log):
            hint = "use a path inside the member's directory, such as data/extra.log"
            at.child("logs", number).report("MC121", f"{log!r} may be outside the member's directory", hint=hint)
    lint_certificates(description, at)
    lint_clients(text, description, at)
    lint_dependencies(text, description, at)
    lint_users(text, at, description)


def _lint_description(text: ProcessText, description: EnvironmentDescription, at: Location) -> None:
    lint_programs(text, description, at)
    _lint_missing_commands(text, description, at)
    _lint_network(description, at)


def _lint_missing_commands(text: ProcessText, description: EnvironmentDescription, at: Location) -> None:
    hint = "command: [program, argument, …]"
    overrides = list(members_with_overrides(text, description, at))
    if text.command is None and not overrides:
        at.child("kind").report("MC122", "members of kind: process need a command", hint=hint)
    for number, member in enumerate(description.members if overrides else ()):
        if not member.command:
            at.child("members", number).report("MC122", f"the member {member.name} has no command", hint="add `command:`")
    for number, dependency in enumerate(description.dependencies):
        if not dependency.command:
            at.child("dependencies", number, "name").report(
                "MC122", f"the dependency {dependency.name} has no command", hint=hint
            )


def _lint_network(description: EnvironmentDescription, at: Location) -> None:
    """Report environment settings that cannot work when each member has its own network namespace.

    These are a reserved program name, an external metrics server, and loopback addresses of other programs.
    """
    if description.network is None:
        return
    if SWITCH in {program.name for program in description.all_programs}:
        at.child("network").report(
            "MC110", f"the name {SWITCH!r} is reserved for the isolated network's own process", hint="rename it", of_key=True
        )
    if description.metrics is not None and description.metrics.external is not None:
        message = "an external server cannot scrape members in an isolated network"
        at.child("metrics").report("MC122", message, hint="scrape them directly: metrics: {url: …}", of_key=True)
    lint_loopback(description, at.child("network"))


DOCUMENT: Final = KindFileFormat(
    summary="the members are processes on this machine", grammar=ProcessText, build=_build_description, lint=_lint_description
)
