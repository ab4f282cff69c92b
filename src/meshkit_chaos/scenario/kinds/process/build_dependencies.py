"""Building and linting of the ``dependencies`` (backing services) of a process environment."""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.build_native import lint_command
from meshkit_chaos.scenario.checks import lint_check, lint_template, lint_url
from meshkit_chaos.scenario.environment import DependencyDescription, EnvironmentDescription
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.kinds.process.grammar import ProcessText
from meshkit_chaos.scenario.kinds.process.grammar_dependencies import DependencyText
from meshkit_chaos.scenario.kinds.process.lint_files import lint_files
from meshkit_chaos.scenario.reachable import known_in
from meshkit_chaos.scenario.templates import EVERY_MEMBER


def built_dependencies(texts: list[DependencyText] | None, *, user: str) -> tuple[DependencyDescription, ...]:
    """Build the description of each dependency. ``default_user`` applies to dependencies that set no ``user``."""
    return tuple(_dependency(text, user) for text in texts or ())


def _dependency(text: DependencyText, user: str) -> DependencyDescription:
    ports, ready = tuple(text.ports or ()), text.ready.ready() if text.ready else None
    return filled(DependencyDescription, text, name=text.name, ports=ports, ready=ready, user=text.user or user)


def lint_dependencies(text: ProcessText, description: EnvironmentDescription, at: At) -> None:
    """Report dependencies with duplicate names, numbered ports or invalid settings."""
    names = {one.name for one in description.everyone if not isinstance(one, DependencyDescription)}
    for number, dependency in enumerate(text.dependencies or ()):
        place = at.below("dependencies", number)
        if dependency.name in names:
            message = f"two members, clients or dependencies are called {dependency.name!r}"
            place.below("name").say("MC110", message, hint="rename one of them")
        names.add(dependency.name)
        if isinstance(dependency.ports, dict):
            place.below("ports").say("MC122", "the ports of dependencies cannot have numbers", hint="write ports: [client]")
        _lint_texts(dependency, description, place)


def _lint_texts(dependency: DependencyText, description: EnvironmentDescription, at: At) -> None:
    """Lint one dependency's command, environment variables, files, metrics URL and readiness check."""
    known = replace(known_in(description), ports=frozenset(dependency.ports or ()), member=EVERY_MEMBER)
    lint_command(dependency.command or (), at=at.below("command"), known=known, binaries=frozenset(description.binaries))
    for name, value in (dependency.env or {}).items():
        lint_template(value, at=at.below("env", name), known=known)
    lint_files(dependency.files, at=at, known=known)
    if dependency.metrics is not None:
        lint_template(dependency.metrics, at=at.below("metrics"), known=replace(known, secrets=frozenset()))
        lint_url(dependency.metrics, at=at.below("metrics"))
    if dependency.ready is not None:
        lint_check(dependency.ready.value(), at=at.below("ready"), known=known)
