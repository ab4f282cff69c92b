"""Building and linting of the ``dependencies`` (backing services) of a process environment."""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.environment_file_model import DependencyDescription, EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.process.backing_service_yaml_schema import DependencyText
from meshkit_chaos.scenario.environment_kinds.process.member_file_lint import lint_files
from meshkit_chaos.scenario.environment_kinds.process.yaml_schema import ProcessText
from meshkit_chaos.scenario.health_check_lint import lint_check, lint_template, lint_url
from meshkit_chaos.scenario.lint.valid_template_variables import template_names_of
from meshkit_chaos.scenario.placeholder_validation import MEMBER_TEMPLATES
from meshkit_chaos.scenario.yaml_to_model.binaries import lint_command
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value
from meshkit_chaos.yaml_loading.problem_collector import Location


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
