"""Building and linting of the ``clients`` of a process environment."""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.build_native import lint_command
from meshkit_chaos.scenario.checks import lint_check, lint_template, lint_url
from meshkit_chaos.scenario.environment import ClientDescription, EnvironmentDescription
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.kinds.process.grammar import ClientText, ProcessText
from meshkit_chaos.scenario.reachable import known_in
from meshkit_chaos.scenario.templates import EVERY_MEMBER


def built_clients(texts: list[ClientText] | None, *, user: str) -> tuple[ClientDescription, ...]:
    """Build the description of each client. ``default_user`` applies to clients that set no ``user``."""
    return tuple(_client(text, user) for text in texts or ())


def _client(text: ClientText, user: str) -> ClientDescription:
    return filled(
        ClientDescription,
        text,
        name=text.name,
        command=text.command,
        ports=tuple(text.ports or ()),
        ready=text.ready.ready() if text.ready else None,
        user=text.user or user,
    )


def lint_clients(text: ProcessText, description: EnvironmentDescription, at: At) -> None:
    """Report clients with duplicate names, numbered ports or invalid settings."""
    names = {member.name for member in description.members}
    for number, client in enumerate(text.clients or ()):
        place = at.below("clients", number)
        if isinstance(client.ports, dict):
            place.below("ports").say("MC122", "the ports of clients cannot have numbers", hint="write ports: [metrics]")
        if client.name in names:
            place.below("name").say("MC110", f"two members or clients are called {client.name!r}", hint="rename one of them")
        names.add(client.name)
        _lint_client(client, description, place)


def _lint_client(client: ClientText, description: EnvironmentDescription, at: At) -> None:
    """Lint one client's command, environment variables, metrics URL and readiness check."""
    known = replace(known_in(description), ports=frozenset(client.ports or ()), member=EVERY_MEMBER)
    lint_command(client.command, at=at.below("command"), known=known, binaries=frozenset(description.binaries))
    for name, value in (client.env or {}).items():
        lint_template(value, at=at.below("env", name), known=known)
    if client.once and client.metrics is not None:
        at.below("metrics").say(
            "MC122", "a client with `once` exits, so it has no metrics to scrape", hint="remove `metrics` or `once`"
        )
    if client.metrics is not None:
        lint_template(client.metrics, at=at.below("metrics"), known=replace(known, secrets=frozenset()))
        lint_url(client.metrics, at=at.below("metrics"))
    if client.ready is not None:
        lint_check(client.ready.value(), at=at.below("ready"), known=known)
