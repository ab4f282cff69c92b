"""Building and linting of the ``clients`` of a process environment."""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.environment_file_model import ClientDescription, EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.process.yaml_schema import ClientText, ProcessText
from meshkit_chaos.scenario.health_check_lint import lint_check, lint_template, lint_url
from meshkit_chaos.scenario.lint.valid_template_variables import template_names_of
from meshkit_chaos.scenario.placeholder_validation import MEMBER_TEMPLATES
from meshkit_chaos.scenario.yaml_to_model.binaries import lint_command
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value
from meshkit_chaos.yaml_loading.problem_collector import Location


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
