"""Read the user's Compose files with Compose itself. No Docker Engine is needed."""

from __future__ import annotations

import asyncio
import json
import os
import re
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.authoring.from_compose.services import Service, read_service
from meshkit_chaos.environments.kinds.compose.docker_installation_discovery import find_compose
from meshkit_chaos.errors import EnvironmentProblem, UsageError

_DEFAULT_NAME: Final = re.compile(r"(docker-)?compose\.ya?ml")
_UNSET_VARIABLE: Final = re.compile(r"The \W*(\w+)\W* variable is not set")
_TIMEOUT_S: Final = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class UserProject:
    """A Compose project with its enabled services and profiles, and notes for the user on how it was read."""

    name: str
    files: tuple[Path, ...]
    profiles: tuple[str, ...]
    services: tuple[Service, ...]
    notes: tuple[str, ...]
    uses_working_directory: bool


def read_project(given: Sequence[Path]) -> UserProject:
    """Read Compose files. Raises UsageError if they are invalid, and EnvironmentProblem if Compose cannot be run."""
    for file in given:
        if not file.is_file():
            raise UsageError(f"--from {file}: there is no such file", hint="pass the path of your Compose file")
    overrides = _find_override(given)
    files = (*given, *overrides)
    program = asyncio.run(find_compose(os.environ))
    output, unset = _run_config(program, files, "--format=json")
    model = json.loads(output)
    services = model.get("services") or {}
    used = {profile for service in services.values() for profile in service.get("profiles", ())}
    enabled = used & {name.strip() for name in os.environ.get("COMPOSE_PROFILES", "").split(",")} or used
    disabled = ", ".join(sorted(set(_run_config(program, files, "--profiles")[0].split()) - used))
    enable = f"to include the services of a profile ({disabled}), set COMPOSE_PROFILES when you run `init`"
    if not services:
        raise UsageError(f"{files[0]} has no enabled services", hint=enable if disabled else "pass another Compose file")
    notes = [f"{file} is included, as it is by `docker compose up`" for file in overrides]
    notes += [enable] if disabled else []
    notes += [f"these variables are not set, so they are empty: {unset}"] if unset else []
    texts = (file.read_bytes() for file in (*files, files[0].with_name(".env")) if file.is_file())
    if uses_working_directory := any(re.search(rb"\$\{?PWD\b", text) for text in texts):
        notes.append("PWD is fixed to the current directory, so that runs work from anywhere")
    return UserProject(
        uses_working_directory=uses_working_directory,
        name=model.get("name", ""),
        files=files,
        profiles=tuple(sorted(enabled)),
        services=tuple(read_service(name, model) for name in sorted(services)),
        notes=tuple(notes),
    )


def _find_override(given: Sequence[Path]) -> list[Path]:
    """Return the override file that Compose would add to a single file with a default name."""
    if len(given) > 1 or not _DEFAULT_NAME.fullmatch(given[0].name):
        return []
    names = (f"{stem}.override.{suffix}" for stem in ("compose", "docker-compose") for suffix in ("yml", "yaml"))
    return list(filter(Path.is_file, map(given[0].with_name, names)))[:1]


def _run_config(program: Sequence[str], files: Sequence[Path], option: str) -> tuple[str, str]:
    """Return the output of ``compose config``, and the names of the unset variables that it warned about."""
    argv = (*program, "--ansi=never", *(f"--file={file}" for file in files), "config", option)
    try:
        done = subprocess.run(
            argv, input="", capture_output=True, encoding="utf-8", errors="replace", check=False, timeout=_TIMEOUT_S
        )
    except subprocess.TimeoutExpired:
        hint = "run `docker compose config` to see what it is waiting for"
        raise EnvironmentProblem(f"Compose did not read {files[0]} within {_TIMEOUT_S} s", hint=hint) from None
    unset = ", ".join(sorted(set(_UNSET_VARIABLE.findall(done.stderr))))
    if done.returncode:
        cause = " ".join(line.strip() for line in done.stderr.splitlines() if "level=warning" not in line).strip()
        hint = f"set {unset} in your shell or in .env" if unset else "fix the error, and check with `docker compose config`"
        raise UsageError(f"Compose cannot read {', '.join(map(str, files))}: {cause}", hint=hint)
    return done.stdout, unset
