"""Determine from its file whether the kernel would start a program."""

import os
import re
import shutil
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.binaries import elf
from meshkit_chaos.environments.binaries.reader import ExecutableHeaders, Malformed
from meshkit_chaos.environments.binaries.verification import FileSource, NotReadable, open_regular_file
from meshkit_chaos.environments.kinds.process.users import Account, require_access

_HEAD_BYTES: Final = 256
"""How much of a file Linux reads to find its format."""
_SHEBANG: Final = re.compile(r"#![ \t]*(?P<interpreter>[^ \t\n]+)[ \t]*(?P<argument>[^\n]*?)[ \t]*(?:\n|\Z)")


def require_startable(program: Path, *, account: Account | None = None, path: str | None = None) -> None:
    """Raise EnvironmentProblem if an executable file cannot be started by ``account``, or lacks its interpreter or loader.

    ``path`` is the program's PATH, or None if that is not known yet.
    """
    if account is not None:
        require_access(account, program)
    try:
        with program.open("rb") as file:
            head = os.fsdecode(file.read(_HEAD_BYTES))
    except OSError:  # a binary can be executable without being readable
        return
    if shebang := _SHEBANG.match(head):
        missing = _find_missing_interpreter(shebang["interpreter"], shebang["argument"], path)
        hint = (
            "convert its line endings from CRLF to LF" if missing.endswith("\r") else "install that, or correct the `#!` line"
        )
        if missing:
            raise EnvironmentProblem(f"{program} needs the interpreter {missing!r}, which does not exist", hint=hint)
    elif "\0" not in head:
        raise EnvironmentProblem(f"{program} is neither a binary nor a script", hint="add a first line such as `#!/bin/sh`")
    elif (image := read_image(program)) and image.loader and not Path(image.loader).exists():
        hint = "use a build for this machine's architecture and C library"
        raise EnvironmentProblem(f"{program} needs the loader {image.loader}, which does not exist", hint=hint)


def _find_missing_interpreter(interpreter: str, argument: str, path: str | None) -> str:
    if Path(interpreter).is_absolute() and not shutil.which(interpreter):
        return interpreter
    is_looked_up = Path(interpreter).name == "env" and path is not None and re.fullmatch(r"\w[^ \t/=]*", argument)
    return argument if is_looked_up and not shutil.which(argument, path=path) else ""


def read_image(file: Path) -> ExecutableHeaders | None:
    """Return the contents of an ELF file, or None for any other or unreadable file."""
    try:
        descriptor = open_regular_file(file)
    except NotReadable:
        return None
    try:
        source = FileSource(descriptor)
        return elf.read_elf(source) if source.read(0, 4) == elf.MAGIC else None
    except Malformed, OSError:
        return None
    finally:
        os.close(descriptor)
