"""Build and lint the dependencies and clients of a process environment, and the files that its programs get."""

import re
from dataclasses import replace
from typing import Final

from meshkit_chaos.scenario.builders.binaries import lint_command
from meshkit_chaos.scenario.environment.model import ClientDescription, DependencyDescription, EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.process.schema import ClientText, DependencyText, ProcessText
from meshkit_chaos.scenario.lint.checks import lint_check, lint_template, lint_url
from meshkit_chaos.scenario.lint.template_names import template_names_of
from meshkit_chaos.scenario.templates import MEMBER_TEMPLATES, TemplateNames
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location

UNSAFE_PATH: Final = re.compile(r"^[/\\~]|^[A-Za-z]:|(^|[/\\])\.\.?([/\\]|$)|[/\\]$|\\|\$\{")
"""Matches paths that may lead outside their directory."""


def lint_files(files: dict[str, str] | None, *, at: Location, known: TemplateNames) -> None:
    """Report ``files`` entries whose path may leave the member's directory, or whose content has invalid templates."""
    for path, content in (files or {}).items():
        place = at.child("files", path)
        if UNSAFE_PATH.search(path):
            hint = "use a path inside the member's directory, such as conf/mesh.conf"
            place.report("MC121", f"{path!r} may be outside the member's directory", hint=hint, of_key=True)
        lint_template(content, at=place, known=known)


def build_clients(texts: list[ClientText] | None, *, default_user: str) -> tuple[ClientDescription, ...]:
    """Build the description of each client program, such as a load generator, in an environment file.

    ``default_user`` is the OS user for clients that set no ``user``.
    """
    return tuple(_build_client(text, default_user) for text in texts or ())


def _build_client(text: ClientText, default_user: str) -> ClientDescription:
    """Build the description of one client program from its YAML settings. ``default_user`` is the fallback OS user."""
    return build_value(
        ClientDescription,
        text,
        name=text.name,
        command=text.command,
        ports=tuple(text.ports or ()),
        ready=text.ready.ready() if text.ready else None,
        user=text.user or default_user,
    )


def lint_clients(text: ProcessText, description: EnvironmentDescription, at: Location) -> None:
    """Report client programs in an environment file with duplicate names, fixed port numbers or invalid settings."""
    names = {member.name for member in description.members}
    for number, client in enumerate(text.clients or ()):
        place = at.child("clients", number)
        if isinstance(client.ports, dict):
            place.child("ports").report("MC122", "the ports of clients cannot have numbers", hint="write ports: [metrics]")
        if client.name in names:
            place.child("name").report("MC110", f"two members or clients are called {client.name!r}", hint="rename one of them")
        names.add(client.name)
        _lint_client(client, description, place)


def _lint_client(client: ClientText, description: EnvironmentDescription, at: Location) -> None:
    """Lint one client's command, environment variables, metrics URL and readiness check."""
    known = replace(template_names_of(description), ports=frozenset(client.ports or ()), member=MEMBER_TEMPLATES)
    lint_command(client.command, at=at.child("command"), known=known, binaries=description.binaries)
    for name, value in (client.env or {}).items():
        lint_template(value, at=at.child("env", name), known=known.with_binaries(description.binaries))
    if client.once and client.metrics is not None:
        at.child("metrics").report(
            "MC122", "a client with `once` exits, so it has no metrics to scrape", hint="remove `metrics` or `once`"
        )
    if client.metrics is not None:
        lint_template(client.metrics, at=at.child("metrics"), known=replace(known, secrets=frozenset()))
        lint_url(client.metrics, at=at.child("metrics"))
    if client.ready is not None:
        lint_check(client.ready.value(), at=at.child("ready"), known=known)


def build_dependencies(texts: list[DependencyText] | None, *, default_user: str) -> tuple[DependencyDescription, ...]:
    """Build the description of each backing service (dependency), such as a data store, in an environment file.

    ``default_user`` is the OS user for dependencies that set no ``user``.
    """
    return tuple(_build_dependency(text, default_user) for text in texts or ())


def _build_dependency(text: DependencyText, default_user: str) -> DependencyDescription:
    """Build the description of one backing service from its YAML settings. ``default_user`` is the fallback OS user."""
    ports, ready = tuple(text.ports or ()), text.ready.ready() if text.ready else None
    return build_value(DependencyDescription, text, name=text.name, ports=ports, ready=ready, user=text.user or default_user)


def lint_dependencies(text: ProcessText, description: EnvironmentDescription, at: Location) -> None:
    """Report backing services in an environment file with duplicate names, fixed port numbers or invalid settings."""
    names = {program.name for program in description.all_programs if not isinstance(program, DependencyDescription)}
    for number, dependency in enumerate(text.dependencies or ()):
        place = at.child("dependencies", number)
        if dependency.name in names:
            message = f"two members, clients or dependencies are called {dependency.name!r}"
            place.child("name").report("MC110", message, hint="rename one of them")
        names.add(dependency.name)
        if isinstance(dependency.ports, dict):
            place.child("ports").report("MC122", "the ports of dependencies cannot have numbers", hint="write ports: [client]")
        _lint_dependency(dependency, description, place)


def _lint_dependency(dependency: DependencyText, description: EnvironmentDescription, at: Location) -> None:
    """Lint one dependency's command, environment variables, files, metrics URL and readiness check."""
    known = replace(template_names_of(description), ports=frozenset(dependency.ports or ()), member=MEMBER_TEMPLATES)
    lint_command(dependency.command or (), at=at.child("command"), known=known, binaries=description.binaries)
    for name, value in (dependency.env or {}).items():
        lint_template(value, at=at.child("env", name), known=known.with_binaries(description.binaries))
    lint_files(dependency.files, at=at, known=known.with_binaries(description.binaries))
    if dependency.metrics is not None:
        lint_template(dependency.metrics, at=at.child("metrics"), known=replace(known, secrets=frozenset()))
        lint_url(dependency.metrics, at=at.child("metrics"))
    if dependency.ready is not None:
        lint_check(dependency.ready.value(), at=at.child("ready"), known=known)
