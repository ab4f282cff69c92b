"""Find the scripts with which a scenario measures the system or injects its faults.

They are as much a part of the scenario as its YAML is, so a run records their digests and the gate compares them with git.
A command names a script from the environment file's directory or from the repository's root. All paths here start at
the environment file's directory.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.environments.command_allowlist import environment_commands, scenario_commands
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario

_SUFFIXES: Final = (".sh", ".bash", ".py", ".js", ".mjs", ".ts", ".rb", ".pl", ".php", ".lua", ".ps1", ".sql", ".awk", ".jq")
_MAX_BYTES: Final = 2**20
_VARIABLE: Final = re.compile(r"\$\{var\.([^}]+)\}")
_PATH: Final = re.compile(r"[\w./@+-]+")
_SOURCE: Final = re.compile(r"(?m)(?:^|[;&|{]|\bthen)[ \t]*(?:\.|source)[ \t]+([^;&|#\n]+)")
_IMPORT: Final = re.compile(r"(?m)^\s*(?:from|import)\s+([\w., ]+)")


def find_script_digests(
    scenarios: Iterable[Scenario], environment: EnvironmentDescription, read: Callable[[str], bytes | None]
) -> dict[str, str]:
    """Return the digests of the scenarios' scripts, and of those that they load, by path. Other files get an empty digest.

    ``read`` returns the content of a file, or None if there is no such file.
    """
    folder = Path(environment.path).parent.resolve()
    root = next((one for one in (folder, *folder.parents) if (one / ".git").exists()), folder)
    pending = [(path, False) for scenario in scenarios for path in _script_candidates(scenario, environment)]
    digests: dict[str, str] = {}
    tried = set()
    while pending:
        word, sourced = candidate = pending.pop()
        for path in () if candidate in tried else dict.fromkeys((word, os.path.relpath(root / word, folder))):
            if (content := read(path)) is not None:
                digests[path] = digests.get(path) or _script_digest(path, content, sourced=sourced)
                pending += _loaded_paths(path, content.decode(errors="replace")) if digests[path] else ()
                break
        tried.add(candidate)
    return dict(sorted(digests.items()))


def _loaded_paths(script: str, text: str) -> Iterator[tuple[str, bool]]:
    """Yield the possible paths of the scripts that a script names, imports or sources, and whether it sources them.

    A path may start with a shell variable.
    """
    sourced = [word for line in _SOURCE.findall(text) for word in _PATH.findall(line)]
    names = [word for word in _PATH.findall(text) if word.endswith(_SUFFIXES)]
    names += (f"{module.replace('.', '/')}.py" for line in _IMPORT.findall(text) for module in _PATH.findall(line))
    for word in (*names, *sourced):
        for name in (word, word.partition("/")[2]):
            if name and not name.startswith("/"):
                yield from ((os.path.normpath(folder / name), word in sourced) for folder in (Path(script).parent, Path()))


def _script_candidates(scenario: Scenario, environment: EnvironmentDescription) -> tuple[str, ...]:
    """Return the words that may be script paths in the commands of probes, workloads, roles, clients and custom faults."""
    tooling = structs.replace(environment, levers={}, observe=None, ready=None, drain=None, clients=(), dependencies=())
    uses = (
        *scenario_commands([structs.replace(scenario, prerequisites=())]),
        *environment_commands(tooling, used_by=[scenario]),
    )
    commands = (*(use.argv for use in uses), *(client.command for client in environment.clients if not client.once))
    return tuple(dict.fromkeys(_paths_in(commands, environment)))


def system_paths(environment: EnvironmentDescription) -> frozenset[str]:
    """Return the words that may be paths in the commands and settings of the system. Such files belong to the build."""
    commands = (
        *((*one.command, *one.env.values(), *one.files.values()) for one in environment.members),
        *((*one.command, *one.env.values(), *one.files.values()) for one in environment.dependencies),
        *((*one.command, *one.env.values()) for one in environment.clients if one.once),
        environment.env.values(),
        *(lever.do for lever in environment.levers.values()),
        *((binary.path, *binary.build) for binary in environment.binaries.values()),
    )
    return frozenset(_paths_in(commands, environment))


def _paths_in(commands: Iterable[Iterable[str]], environment: EnvironmentDescription) -> Iterator[str]:
    """Yield each argument, and each word inside it as in ``sh -c``, that could be a relative path."""
    for argument in (argument for command in commands for argument in command):
        text = _VARIABLE.sub(lambda found: environment.vars.get(found[1], ""), argument).replace("${environment.dir}", ".")
        words = (text, *_PATH.findall(text))
        yield from (os.path.normpath(word) for word in words if word.isprintable() and not word.startswith(("/", "-")))


def _script_digest(path: str, content: bytes, *, sourced: bool) -> str:
    """Return a script's SHA-256, whatever its line endings, or an empty string if the file is not a script."""
    is_script = sourced or content.startswith(b"#!") or path.endswith(_SUFFIXES)
    return hashlib.sha256(content.replace(b"\r\n", b"\n")).hexdigest() if is_script and len(content) <= _MAX_BYTES else ""


def read_script_digests(scenarios: Iterable[Scenario], environment: EnvironmentDescription) -> dict[str, str]:
    """Return the digests of the scenarios' scripts as they are on disk, by path."""

    def read(path: str) -> bytes | None:
        file = Path(environment.path).parent / path
        with suppress(OSError):  # the word is too long for a path, or the command cannot read the file either
            if file.is_file():
                with file.open("rb") as stream:
                    return stream.read(_MAX_BYTES + 1)
        return None

    return find_script_digests(scenarios, environment, read)
