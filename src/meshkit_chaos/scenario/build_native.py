"""Building and linting of the ``binaries`` of an environment file, and of the commands that run them.

Lint rejects a command that could run something other than the verified binary.
"""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.checks import lint_template
from meshkit_chaos.scenario.environment import OF_BINARY, BinaryDescription, EnvironmentDescription
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_native import BinaryText
from meshkit_chaos.scenario.templates import TemplateValues


def built_binaries(texts: dict[str, BinaryText] | None) -> dict[str, BinaryDescription]:
    return {name: filled(BinaryDescription, text, name=name, path=text.path) for name, text in (texts or {}).items()}


def lint_command(arguments: tuple[str, ...], *, at: At, known: TemplateValues, binaries: frozenset[str]) -> None:
    """Lint the templates in a command, and require ``${binary.NAME}`` to be the whole first argument.

    A wrapper program in front of the binary could run something other than the verified file.
    """
    for number, argument in enumerate(arguments):
        place = at.below(number)
        if "${binary." not in argument:
            lint_template(argument, at=place, known=known)
        elif number == 0 and OF_BINARY.fullmatch(argument):
            lint_template(argument, at=place, known=replace(known, binaries=binaries))
        else:
            hint = 'command: ["${binary.NAME}", …]'
            place.say(
                "MC141",
                "${binary.NAME} is allowed only as the first item of the command, with no other text in that item",
                hint=hint,
            )


def lint_binaries(description: EnvironmentDescription, at: At) -> None:
    """Report binary paths with templates other than variables, and build commands with any template."""
    variables = TemplateValues(
        ports=frozenset(),
        joined=frozenset(),
        secrets=frozenset(),
        vars=frozenset(description.vars),
        member=(),
    )
    for name, binary in description.binaries.items():
        lint_template(binary.path, at=at.below("binaries", name, "path"), known=variables)
        for position, argument in enumerate(binary.build):
            if "${" in argument:
                place = at.below("binaries", name, "build", position)
                place.say("MC116", "a build command cannot contain templates", hint="write the value literally")
