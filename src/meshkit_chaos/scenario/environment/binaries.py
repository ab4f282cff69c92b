"""Finds where the programs of an environment use its ``binaries``."""

import re
from typing import Final

from meshkit_chaos.scenario.environment.model import ClientDescription, EnvironmentDescription, ProgramDescription

BINARY_TEMPLATE: Final = re.compile(r"\$\{binary\.([^{}$\s]*)\}")
_PROGRAM: Final = re.compile(rf"{BINARY_TEMPLATE.pattern}(?:/.+)?")
_VARIABLE: Final = re.compile(r"\$\{var\.([^{}]*)\}")


def binary_name_of(command: tuple[str, ...]) -> str:
    """Return NAME if a command's program is ``${binary.NAME}`` or a file in it, and an empty string otherwise."""
    found = _PROGRAM.fullmatch(command[0]) if command else None
    return found[1] if found is not None else ""


def launch_texts(program: ProgramDescription) -> tuple[str, ...]:
    """Return a program's arguments, the values of its variables, and the content of its generated files."""
    return (
        *program.command,
        *program.env.values(),
        *(() if isinstance(program, ClientDescription) else program.files.values()),
    )


def binaries_used_by(*programs: ProgramDescription) -> tuple[str, ...]:
    """Return the names of the binaries that the programs run or read, in order of appearance."""
    texts = (text for program in programs for text in launch_texts(program))
    return tuple(dict.fromkeys(name for text in texts for name in BINARY_TEMPLATE.findall(text)))


def programs_in_binary(environment: EnvironmentDescription, name: str) -> tuple[str, ...]:
    """Return the paths inside a binary that commands execute. The path is empty if they execute the binary itself."""
    paths = (
        program.command[0].partition("/")[2] for program in environment.all_programs if binary_name_of(program.command) == name
    )
    return tuple(dict.fromkeys(expand_variables(environment, path) for path in paths))


def expand_variables(environment: EnvironmentDescription, text: str) -> str:
    """Replace each ``${var.NAME}`` in a text with the environment's value, and keep the other templates."""
    return _VARIABLE.sub(lambda found: environment.vars.get(found[1], ""), text)
