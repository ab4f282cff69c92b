"""Build and lint ``kind: process`` environment files, including their certificates and addresses."""

import re
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import SWITCH
from meshkit_chaos.scenario.builders.binaries import build_binary_descriptions, lint_command
from meshkit_chaos.scenario.builders.members import (
    build_members,
    build_membership,
    lint_member_keys,
    lint_members,
    lint_ports,
    members_with_overrides,
)
from meshkit_chaos.scenario.builders.proxies import configuration_strings, lint_proxies, with_proxies
from meshkit_chaos.scenario.environment.model import (
    EnvironmentDescription,
    MemberDescription,
    NetworkSettings,
    ProgramDescription,
)
from meshkit_chaos.scenario.environment.settings import DEFAULT_FILES, KEY, PFX, CertificateSettings
from meshkit_chaos.scenario.environment_kinds.process.programs import (
    UNSAFE_PATH,
    build_clients,
    build_dependencies,
    lint_clients,
    lint_dependencies,
    lint_files,
)
from meshkit_chaos.scenario.environment_kinds.process.schema import CertificatesText, ProcessText
from meshkit_chaos.scenario.lint.checks import lint_template
from meshkit_chaos.scenario.lint.template_names import secret_vars_of, template_names_of
from meshkit_chaos.scenario.schema.environment import KindFileFormat, MemberText
from meshkit_chaos.scenario.templates import TemplateNames
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration

_UNSAFE_PATH: Final = re.compile(r"^[/\\~]|(^|/)\.\.?(/|$)|/$|\\|\$\{")
_MIN_LIFETIME: Final = Duration(60 * 10**9)


def build_certificate_settings(text: CertificatesText | None, ports: tuple[str, ...]) -> CertificateSettings | None:
    """Build the settings for the TLS certificates that a run issues to members, or None if the file has none.

    If ``ports`` (the members' port names) has one entry, it is the default TLS port.
    """
    if text is None:
        return None
    own = text.files
    given = {} if own is None else {"cert": own.cert, "key": own.key_file, "authority": own.authority, "pfx": own.pfx}
    files = {**DEFAULT_FILES, **{purpose: path for purpose, path in given.items() if path}}
    port = text.port or (ports[0] if len(ports) == 1 else "")
    return build_value(CertificateSettings, text, port=port, files=files, reload=text.reload or "")


def lint_certificates(description: EnvironmentDescription, at: Location) -> None:
    """Lint the ``certificates`` settings of an environment file.

    Reports an unknown TLS port, too short a lifetime, unsafe file paths, and a private key that is listed as a log file.
    """
    certificates = description.certificates
    if certificates is None:
        return
    _lint_key_in_logs(certificates, description.logs, at.child("logs"))
    known, at = template_names_of(description), at.child("certificates")
    if certificates.port not in (known.ports or ()):
        message = (
            f"no member has the port {certificates.port!r}"
            if certificates.port
            else "the port on which members serve their certificates is not set"
        )
        hint = f"port: one of {', '.join(sorted(known.ports or ())) or 'the names under `ports`'}"
        at.report(
            "MC122",
            message,
            hint=at.child("port").suggest(certificates.port, known.ports or ()) or hint,
            of_key=not certificates.port,
        )
    if certificates.lifetime < _MIN_LIFETIME:
        at.child("lifetime").report(
            "MC122",
            f"a certificate lifetime of {certificates.lifetime} is shorter than most runs",
            hint=f"write {_MIN_LIFETIME} or more",
        )
    for number, name in enumerate(certificates.names):
        lint_template(name, at=at.child("names", number), known=known)
    for purpose, path in certificates.files.items():
        if _UNSAFE_PATH.search(path):
            hint = "use a path inside the member's directory, such as tls/cert.pem"
            at.child("files", purpose).report("MC121", f"{path!r} may be outside the member's directory", hint=hint)
    if len(set(certificates.files.values())) < len(certificates.files):
        at.child("files").report("MC110", "two of these files have the same path", hint="give each file its own path")


def _lint_key_in_logs(certificates: CertificateSettings, logs: tuple[str, ...], at: Location) -> None:
    """Report a ``logs`` entry that holds the private key, which would be stored with the results."""
    private = [_path_segments(path) for purpose, path in certificates.files.items() if purpose in {KEY, PFX}]
    for number, log in enumerate(logs):
        if _path_segments(log) in private:
            at.child(number).report(
                "MC129", f"{log!r} is the members' private key, which would be stored with the results", hint="remove it"
            )


def _path_segments(path: str) -> list[str]:
    return [segment for segment in path.split("/") if segment not in {"", "."}]


_LOOPBACK: Final = re.compile(r"(?:127\.0\.0\.1|localhost|\[::1\]):(\d+)\b")
_PORT: Final = re.compile(r":(\d{2,5})\b")


def lint_loopback(description: EnvironmentDescription, at: Location) -> None:
    """Warn about the first program that connects to its own loopback on a port that only another program serves."""
    programs = description.all_programs
    loopback_ports = {program.name: set(_LOOPBACK.findall(_configuration_text(program))) for program in programs}
    served = {program.name: set(_PORT.findall(_LOOPBACK.sub("", _configuration_text(program)))) for program in programs}
    for program in programs:
        for port in sorted(loopback_ports[program.name] - served[program.name]):
            other = next((name for name, ports in served.items() if port in ports), "")
            if other:
                message = (
                    f"{program.name} connects to port {port} on its own loopback, but in an isolated network that port belongs "
                    f"to {other}"
                )
                return at.report("MC137", message, hint=f"write {other}:{port}", severity="warning", of_key=True)
    return None


def _configuration_text(program: ProgramDescription) -> str:
    """Return a program's arguments, environment values and file contents as one string."""
    return "\n".join(configuration_strings(program))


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
    programs = structs.replace(
        shared,
        members=members,
        binaries=build_binary_descriptions(text.binaries),
        clients=build_clients(text.clients, default_user=user),
        dependencies=build_dependencies(text.dependencies, default_user=user),
        membership=build_membership(text.membership),
        certificates=build_certificate_settings(text.certificates, members[0].ports),
        drain=text.drain.to_drain_settings() if text.drain else None,
    )
    return with_proxies(programs, text.proxies)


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
    lint_proxies(description, at)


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
