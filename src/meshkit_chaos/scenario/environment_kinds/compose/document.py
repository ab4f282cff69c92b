"""Building and linting of ``kind: compose`` environment files.

Lint does not read the Compose files, because that would require running Compose.
"""

from collections import Counter
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.scenario.builders.binaries import build_binary_descriptions, lint_command
from meshkit_chaos.scenario.builders.members import (
    build_members,
    build_membership,
    lint_member_keys,
    lint_members,
    lint_ports,
    members_with_overrides,
)
from meshkit_chaos.scenario.builders.proxies import lint_proxies, with_proxies
from meshkit_chaos.scenario.environment.model import (
    ClientDescription,
    DependencyDescription,
    EnvironmentDescription,
    MemberDescription,
)
from meshkit_chaos.scenario.environment_kinds.compose.schema import (
    ClientServiceText,
    ComposeText,
    OtherServiceText,
    ReplicatedMembers,
)
from meshkit_chaos.scenario.environment_kinds.compose.settings import DEFAULT_STOP_TIMEOUT, ComposeSettings
from meshkit_chaos.scenario.lint.checks import lint_check, lint_template, lint_url
from meshkit_chaos.scenario.lint.template_names import template_names_of
from meshkit_chaos.scenario.schema.environment import MAX_MEMBERS, CountedMembers, KindFileFormat, MemberText
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location


def _expand_replicas(entry: str | MemberText | ReplicatedMembers) -> list[str | MemberText]:
    """Return the members of one entry. Replicas are named ``SERVICE-1``, ``SERVICE-2`` and so on."""
    if not isinstance(entry, ReplicatedMembers):
        return [entry]
    own = {"command": entry.command, "env": entry.env, "ports": entry.ports}
    return [
        MemberText(name="replica").model_copy(update={"name": f"{entry.service}-{number}", **own})
        for number in range(1, entry.replicas + 1)
    ]


def _expand_members(text: ComposeText, *, first_only: bool = False) -> ComposeText:
    if isinstance(text.members, CountedMembers):
        return text
    entries = text.members if isinstance(text.members, list) else [text.members]
    members = [member for entry in entries for member in _expand_replicas(entry)[: 1 if first_only else None]]
    return text.model_copy(update={"members": members})


def _build_description(text: ComposeText, shared: EnvironmentDescription) -> EnvironmentDescription:
    """Complete the shared environment description with the members, services and settings of a Compose project."""
    others = (*(text.clients or ()), *(text.dependencies or ()))
    settings = build_value(
        ComposeSettings,
        text.compose,
        host_ports=None if text.compose.host_ports is None else tuple(text.compose.host_ports),
        ports={other.name: other.ports for other in others if isinstance(other.ports, dict)},
        services={other.name: other.service for other in others if other.service},
        fixed_stop_timeout=text.stop_within is not None,
    )
    programs = structs.replace(
        shared,
        members=build_members(_expand_members(text), MemberDescription(name="", command=text.command or ())),
        clients=tuple(map(_build_client, text.clients or ())),
        dependencies=tuple(_build_non_member(DependencyDescription, service) for service in text.dependencies or ()),
        binaries=build_binary_descriptions(text.binaries),
        membership=build_membership(text.membership),
        drain=text.drain.to_drain_settings() if text.drain else None,
        stop_within=text.stop_within or DEFAULT_STOP_TIMEOUT,
        settings=settings.to_recorded_data(),
    )
    return with_proxies(programs, text.proxies)


def _build_non_member[NonMember: (ClientDescription, DependencyDescription)](
    description_type: type[NonMember], text: OtherServiceText
) -> NonMember:
    ready = text.ready.ready() if text.ready else None
    return description_type(name=text.name, command=(), ports=tuple(text.ports or ()), metrics=text.metrics or "", ready=ready)


def _build_client(text: ClientServiceText) -> ClientDescription:
    client = _build_non_member(ClientDescription, text)
    return structs.replace(client, once=bool(text.once), command=text.command or (), env=dict(text.env or {}))


def _lint_description(text: ComposeText, description: EnvironmentDescription, at: Location) -> None:
    known, binaries = template_names_of(description), description.binaries
    text = _expand_members(text, first_only=True)  # one member for each entry, so that problems point at their entries
    entries = structs.replace(description, members=build_members(text))
    lint_members(text, entries, at)
    _lint_replica_names(entries, description, at)
    lint_member_keys(text, entries, at, unsupported=("files", "host", "user"))
    lint_ports(text, entries, at, numbered=True)
    lint_command(text.command or (), at=at.child("command"), known=known, binaries=binaries)
    for place, own, built in members_with_overrides(text, entries, at):
        member_known = replace(known, ports=frozenset(built.ports))
        lint_command(own.command or (), at=place.child("command"), known=member_known, binaries=binaries)
    for name, value in (text.compose.variables or {}).items():
        lint_template(
            value,
            at=at.child("compose", "variables", name),
            known=replace(known, member=("environment.dir",), ports=frozenset()),
        )
    _lint_non_members(text, description, at)
    lint_proxies(description, at)
    for number, client in enumerate(text.clients or ()):
        _lint_setup_client(client, description, at.child("clients", number))
    if text.compose.project:
        _lint_running_project(text, entries, at)


def _lint_replica_names(entries: EnvironmentDescription, description: EnvironmentDescription, at: Location) -> None:
    """Report the problems that appear only when all replicas are counted."""
    listed, names = (Counter(member.name for member in one.members) for one in (entries, description))
    if repeated := [name for name, count in names.items() if count > 1 >= max(listed.values())]:
        at.child("members").report("MC110", f"two members are called {repeated[0]!r}", hint="list each replica once")
    if names.total() > MAX_MEMBERS:
        message = f"there are {names.total()} members; expected at most {MAX_MEMBERS}"
        at.child("members").report("MC016", message, hint="use fewer replicas")


def _lint_setup_client(client: ClientServiceText, description: EnvironmentDescription, at: Location) -> None:
    """Report a client's keys that do not fit together, and unknown templates in its command."""
    for key, fits, hint in (
        ("command", client.once, "add `once: true`, or set the command in the Compose file"),
        ("env", client.command, "add `command`, or set the variables in the Compose file"),
        ("ready", not client.once, "remove it, because a client with `once` is ready when it has exited"),
        ("metrics", not client.once, "remove it, because a client with `once` exits before the scenario starts"),
    ):
        if getattr(client, key) is not None and not fits:
            at.child(key).report("MC122", f"the key {key!r} is not supported for this client", hint=hint, of_key=True)
    known = replace(template_names_of(description), ports=frozenset(client.ports or ()))
    lint_command(client.command or (), at=at.child("command"), known=known, binaries={})
    for name, value in (client.env or {}).items():
        lint_template(value, at=at.child("env", name), known=known)


def _lint_non_members(text: ComposeText, description: EnvironmentDescription, at: Location) -> None:
    """Report duplicate names, unnumbered ports and invalid checks of client and dependency services."""
    names = {member.name for member in description.members}
    for section, others in (("clients", text.clients), ("dependencies", text.dependencies)):
        for number, other in enumerate(others or ()):
            place, known = (
                at.child(section, number),
                replace(template_names_of(description), ports=frozenset(other.ports or ())),
            )
            runs_command = isinstance(other, ClientServiceText) and other.command
            claimed = {other.name} if runs_command else {other.name, other.service or other.name}
            for name in sorted(claimed & names):
                place.child("name").report("MC110", f"the service {name!r} is listed twice", hint="list it once")
            names |= claimed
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
        (at, text, ("command", "env", "binaries", "membership", "proxies")),
        (at.child("compose"), text.compose, ("profiles", "env_files", "variables", "shared", "host_ports")),
        *((place, own, ("command", "env")) for place, own, _ in members_with_overrides(text, description, at)),
    ]
    for number, client in enumerate(text.clients or ()):
        if client.command:
            at.child("clients", number).report(
                "MC122",
                f"the setup command {client.name!r} is not supported for a project that is already running",
                hint="if the scenarios need its effect, run the command once yourself with `docker exec`; then "
                f"delete the client, or write `remove: [clients.{client.name}]` if it is inherited",
            )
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
