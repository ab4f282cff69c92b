"""Building and linting of the ``binaries`` of an environment file, and of the commands that run them.

Lint rejects a command that could run something other than the verified native binary.
"""

from collections.abc import Mapping

from msgspec import UNSET

from meshkit_chaos.scenario.environment.binaries import BINARY_TEMPLATE, binaries_used_by, binary_name_of
from meshkit_chaos.scenario.environment.model import BinaryDescription, EnvironmentDescription
from meshkit_chaos.scenario.lint.checks import lint_template
from meshkit_chaos.scenario.lint.template_names import secret_vars_of
from meshkit_chaos.scenario.schema.binaries import BinaryText
from meshkit_chaos.scenario.templates import TemplateNames
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location


def build_binary_descriptions(texts: dict[str, BinaryText] | None) -> dict[str, BinaryDescription]:
    """Build the description of each executable under an environment file's ``binaries`` key, by name."""
    return {
        name: build_value(BinaryDescription, text, name=name, path=text.path, include=tuple(text.include or ()) or UNSET)
        for name, text in (texts or {}).items()
    }


def lint_command(
    arguments: tuple[str, ...], *, at: Location, known: TemplateNames, binaries: Mapping[str, BinaryDescription]
) -> None:
    """Lint the ``${…}`` templates in a command, and require a native binary to be the command's program.

    A wrapper program in front of the binary could run something other than the verified file.
    """
    program = binary_name_of(arguments)
    for number, argument in enumerate(arguments):
        place, names = at.child(number), BINARY_TEMPLATE.findall(argument)
        lint_template(argument, at=place, known=known.with_binaries(binaries))
        if names and number == 0 and not program:
            hint = 'write "${binary.NAME}", or "${binary.NAME}/PATH" for a program in a directory'
            place.report("MC141", f"{argument!r} is neither a binary nor a file in one", hint=hint)
        elif native := [name for name in names if name != program and name in binaries and binaries[name].native != "any"]:
            _report_indirect_use(native[0], place)


def _report_indirect_use(name: str, at: Location) -> None:
    at.report(
        "MC141",
        f"the binary {name} must be native code, so it must be the first item of the command",
        hint=f"if it holds interpreted code or configuration, add `native: any` to binaries.{name}",
    )


def _lint_use(binary: BinaryDescription, description: EnvironmentDescription, at: Location) -> None:
    """Report a binary that nothing uses, and a native binary that appears only in variables and files."""
    template = f"${{binary.{binary.name}}}"
    if binary.name not in binaries_used_by(*description.all_programs):
        hint = f"use {template} in `command` or `env` instead of its path, or remove the binary"
        at.report("MC146", f"no command uses the binary {binary.name}, so no run tests it", hint=hint, of_key=True)
    elif binary.native != "any" and not any(
        template in word for program in description.all_programs for word in program.command
    ):
        _report_indirect_use(binary.name, at)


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
        _lint_use(binary, description, at.child("binaries", name))
        lint_template(binary.path, at=at.child("binaries", name, "path"), known=variables)
        for position, argument in enumerate(binary.build):
            if "${" in argument:
                place = at.child("binaries", name, "build", position)
                place.report("MC116", "a build command cannot contain templates", hint="write the value literally")
