"""Building and linting of the ``binaries`` of an environment file, and of the commands that run them.

Lint rejects a command that could run something other than the verified binary.
"""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.environment_file_model import BINARY_TEMPLATE, BinaryDescription, EnvironmentDescription
from meshkit_chaos.scenario.health_check_lint import lint_template
from meshkit_chaos.scenario.lint.valid_template_variables import secret_vars_of
from meshkit_chaos.scenario.placeholder_validation import TemplateNames
from meshkit_chaos.scenario.yaml_schema.binaries import BinaryText
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value
from meshkit_chaos.yaml_loading.problem_collector import Location


def build_binary_descriptions(texts: dict[str, BinaryText] | None) -> dict[str, BinaryDescription]:
    """Build the description of each executable under an environment file's ``binaries`` key, by name."""
    return {name: build_value(BinaryDescription, text, name=name, path=text.path) for name, text in (texts or {}).items()}


def lint_command(arguments: tuple[str, ...], *, at: Location, known: TemplateNames, binaries: frozenset[str]) -> None:
    """Lint the ``${…}`` templates in a command, and require ``${binary.NAME}`` to be the whole first argument.

    A wrapper program in front of the binary could run something other than the verified file. ``at`` is the command's location
    in the YAML file. ``known`` and ``binaries`` are the names that its templates may use.
    """
    for number, argument in enumerate(arguments):
        place = at.child(number)
        if "${binary." not in argument:
            lint_template(argument, at=place, known=known)
        elif number == 0 and BINARY_TEMPLATE.fullmatch(argument):
            lint_template(argument, at=place, known=replace(known, binaries=binaries))
        else:
            hint = 'command: ["${binary.NAME}", …]'
            place.report(
                "MC141",
                "${binary.NAME} is allowed only as the first item of the command, with no other text in that item",
                hint=hint,
            )


def lint_binaries(description: EnvironmentDescription, at: Location) -> None:
    """Lint the ``binaries`` of an environment file: a path may use only ``${var.…}``, and a build command no template."""
    variables = TemplateNames(
        ports=frozenset(),
        joined=frozenset(),
        secrets=frozenset(),
        vars=frozenset(description.vars),
        secret_vars=secret_vars_of(description),
        member=(),
    )
    for name, binary in description.binaries.items():
        lint_template(binary.path, at=at.child("binaries", name, "path"), known=variables)
        for position, argument in enumerate(binary.build):
            if "${" in argument:
                place = at.child("binaries", name, "build", position)
                place.report("MC116", "a build command cannot contain templates", hint="write the value literally")
