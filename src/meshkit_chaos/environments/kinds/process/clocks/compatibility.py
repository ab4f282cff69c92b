"""Determine from their executables, before anything starts, which members ``libfaketime`` cannot affect.

Only programs that get the time from the C library can be given another time. A statically linked program loads no library, and
Go calls the kernel directly. A program that uses jemalloc reads the time before ``libfaketime`` is ready, and hangs.
"""

import shutil
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import ChaosError, EnvironmentProblem
from meshkit_chaos.environments.binaries import toolchains
from meshkit_chaos.environments.kinds.process.executables import read_image
from meshkit_chaos.environments.kinds.process.specs import find_program
from meshkit_chaos.environments.templates import render
from meshkit_chaos.scenario.environment.binaries import binary_name_of
from meshkit_chaos.scenario.environment.model import EnvironmentDescription

_MAX_INTERPRETER_DEPTH: Final = 4
_MAX_SHEBANG_BYTES: Final = 256
_ALLOCATOR_HINT: Final = "set `env: {LD_PRELOAD: libc_malloc_debug.so.0}` so that it uses the C library's allocator"


def find_unchangeable_clocks(description: EnvironmentDescription, among: Collection[str]) -> Iterator[str]:
    """Yield a message for each program whose clock cannot be changed, naming the members that run it.

    Only the members in ``among`` are checked, or all if it is empty. A program that does not exist yet is skipped.
    """
    members: dict[Path, list[str]] = {}
    for member in description.members:
        if (not among or member.name in among) and (program := resolve_program(member.command, description)) is not None:
            members.setdefault(program, []).append(member.name)
    for program, names in members.items():
        if reason := faketime_incompatibility(program):
            yield f"the clock of {', '.join(names)} cannot be changed: {reason}"


def faketime_incompatibility(program: Path) -> str:
    """Return why ``libfaketime`` cannot change a program's time, or an empty string if it can or that is unknown."""
    file = _resolve_interpreter(program)
    if (image := read_image(file)) is None:
        return ""
    if toolchains.GO_SECTION in image.sections:
        return f"{file} is written in Go, which reads the time from the kernel and not through the C library"
    if image.static:
        return f"{file} is statically linked, so it does not read the time through the system's C library"
    if "/ld-musl-" in image.loader:
        return f"{file} uses musl, and libfaketime needs the GNU C library"
    return ""


def require_working_allocator(program: Path) -> None:
    """Raise EnvironmentProblem if a program would hang as soon as it is started with ``libfaketime``."""
    file = _resolve_interpreter(program)
    if (image := read_image(file)) and any(name.startswith("libjemalloc.") for name in image.linked):
        raise EnvironmentProblem(f"{file} uses jemalloc, which hangs at start-up with `clock`", hint=_ALLOCATOR_HINT)


def resolve_program(command: tuple[str, ...], description: EnvironmentDescription) -> Path | None:
    """Return the path of the program that a member's command runs, or None if it cannot be resolved yet."""
    values = {f"var.{name}": text for name, text in description.vars.items()}
    folder = Path(description.path).parent
    try:
        if binary := binary_name_of(command):
            return folder / render(description.binaries[binary].path, values) / render(command[0].partition("/")[2], values)
        return Path(find_program(command[0], description, values))
    except ChaosError, IndexError:
        return None


def _resolve_interpreter(program: Path) -> Path:
    """Follow a script's shebang lines to the binary that runs it. Any other program is returned unchanged."""
    for _ in range(_MAX_INTERPRETER_DEPTH):
        try:
            with program.open("rb") as file:
                first = file.read(_MAX_SHEBANG_BYTES).split(b"\n")[0]
        except OSError:
            break
        words = first[2:].decode(errors="replace").split() if first.startswith(b"#!") else []
        if not words:
            break
        by_name = next((word for word in words[1:] if not word.startswith("-") and "=" not in word), "")
        named = shutil.which(by_name) if Path(words[0]).name == "env" and by_name else words[0]
        if named is None:
            break
        program = Path(named)
    return program
