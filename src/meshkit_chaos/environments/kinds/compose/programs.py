"""The user's own ``docker`` and Compose: find them, ask which Engine they mean, and run them."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import shutil
import signal
from collections.abc import Mapping, Sequence
from typing import Final

from meshkit_chaos.errors import EnvironmentProblem

_ENGINE_VARIABLES: Final = ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH")
_QUOTED_LINES: Final = 3
_INSTALL: Final = "see https://docs.docker.com/compose/install/"


async def output_of(
    argv: Sequence[str], *, what: str, env: Mapping[str, str], given: bytes = b"", within_s: float = 30
) -> bytes:
    """Run a program with ``given`` as its input. Raises EnvironmentProblem with its last lines unless it ends with 0."""
    pipe = asyncio.subprocess.PIPE
    try:
        process = await asyncio.create_subprocess_exec(
            *argv, env=env, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
        )
    except OSError as error:
        raise EnvironmentProblem(f"{what} cannot be run: {argv[0]}: {error.strerror}", hint=_INSTALL) from error
    try:
        async with asyncio.timeout(within_s):
            out, errors = await process.communicate(given)
    except TimeoutError:
        raise EnvironmentProblem(f"{what} did not end within {within_s:g} s") from None
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # the plugin is a child of `docker`
            await asyncio.shield(process.communicate())
    if process.returncode:
        lines = (errors or out).decode(errors="replace").strip().splitlines()[-_QUOTED_LINES:]
        raise EnvironmentProblem(f"{what} failed: {'; '.join(line.strip() for line in lines)}")
    return out


async def current_engine() -> dict[str, str]:
    """Variables that name the Engine which ``docker`` would use now, and go on naming it after ``docker context use``."""
    chosen = {name: os.environ[name] for name in _ENGINE_VARIABLES if os.environ.get(name)}
    if "DOCKER_HOST" in chosen:
        return {name: text for name, text in chosen.items() if name != "DOCKER_CONTEXT"}
    name, address = await _context(chosen)
    return {"DOCKER_HOST": address} if address.startswith("unix://") else {"DOCKER_CONTEXT": name}


async def address_of(engine: Mapping[str, str]) -> str:
    """Where the Engine listens, written as in ``DOCKER_HOST``."""
    return engine.get("DOCKER_HOST") or (await _context(engine))[1]


async def _context(engine: Mapping[str, str]) -> tuple[str, str]:
    said = await output_of(("docker", "context", "inspect"), what="`docker context inspect`", env=variables_for(engine))
    try:
        context = json.loads(said)[0]
        return context["Name"], context["Endpoints"]["docker"]["Host"]
    except (ValueError, LookupError) as error:
        raise EnvironmentProblem("`docker context inspect` names no Engine", hint="set DOCKER_HOST") from error


def variables_for(engine: Mapping[str, str]) -> dict[str, str]:
    """This process's environment, aimed at that Engine and no other."""
    return {name: text for name, text in os.environ.items() if name not in _ENGINE_VARIABLES} | dict(engine)


async def find_compose(env: Mapping[str, str]) -> tuple[str, ...]:
    """The plugin, or else the standalone program. Raises EnvironmentProblem for none, and for version 1."""
    for words in (("docker", "compose"), ("docker-compose",)):
        if shutil.which(words[0], path=env.get("PATH")) is None:
            continue
        try:
            version = (await output_of((*words, "version", "--short"), what="Compose", env=env)).decode().strip()
        except EnvironmentProblem:
            continue
        if re.match(r"v?[01]\.", version):  # some distributions' builds of later ones call themselves "dev"
            said = f"{' '.join(words)} is version {version}, which cannot print a project as JSON; expected version 2 or later"
            raise EnvironmentProblem(said, hint=_INSTALL)
        return words
    raise EnvironmentProblem("neither `docker compose` nor `docker-compose` is installed", hint=_INSTALL)
