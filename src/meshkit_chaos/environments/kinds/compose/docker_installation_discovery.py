"""Discovery of the user's ``docker`` and Compose programs, and of the Docker Engine that they use."""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Mapping
from typing import Final

from meshkit_chaos.environments.external_tool_runner import capture_output
from meshkit_chaos.errors import EnvironmentProblem

_ENGINE_VARIABLES: Final = ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH")
_INSTALL_HINT: Final = "see https://docs.docker.com/compose/install/"


async def detect_engine() -> dict[str, str]:
    """Return environment variables, such as ``DOCKER_HOST``, that select the Docker Engine which is currently in use.

    The variables keep selecting that Docker Engine after a later ``docker context use``.
    """
    chosen = {name: os.environ[name] for name in _ENGINE_VARIABLES if os.environ.get(name)}
    if "DOCKER_HOST" in chosen:
        return {name: text for name, text in chosen.items() if name != "DOCKER_CONTEXT"}
    name, address = await _inspect_context(chosen)
    return {"DOCKER_HOST": address} if address.startswith("unix://") else {"DOCKER_CONTEXT": name}


async def find_engine_address(engine: Mapping[str, str]) -> str:
    """Return the address of the Docker Engine that the variables in ``engine`` select, in ``DOCKER_HOST`` format."""
    return engine.get("DOCKER_HOST") or (await _inspect_context(engine))[1]


async def _inspect_context(engine: Mapping[str, str]) -> tuple[str, str]:
    """Return the name and the daemon address of the Docker context that the variables in ``engine`` select."""
    output = await capture_output(
        ("docker", "context", "inspect"), what="`docker context inspect`", env=build_docker_env(engine)
    )
    try:
        context = json.loads(output)[0]
        return context["Name"], context["Endpoints"]["docker"]["Host"]
    except (ValueError, LookupError) as error:
        raise EnvironmentProblem("`docker context inspect` did not return an Engine address", hint="set DOCKER_HOST") from error


def build_docker_env(engine: Mapping[str, str]) -> dict[str, str]:
    """Return this process's environment variables, with those that select a Docker Engine replaced by ``engine``."""
    return {name: text for name, text in os.environ.items() if name not in _ENGINE_VARIABLES} | dict(engine)


async def find_compose(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the command that runs Compose: the Docker plugin, or else the standalone program.

    Raises EnvironmentProblem if Compose is missing or older than version 2.
    """
    for command in (("docker", "compose"), ("docker-compose",)):
        if shutil.which(command[0], path=env.get("PATH")) is None:
            continue
        try:
            version = (await capture_output((*command, "version", "--short"), what="Compose", env=env)).decode().strip()
        except EnvironmentProblem:
            continue
        if re.match(r"v?[01]\.", version):  # some distributions' newer builds report "dev"
            message = (
                f"{' '.join(command)} is version {version}, which cannot print a project as JSON; expected version 2 or later"
            )
            raise EnvironmentProblem(message, hint=_INSTALL_HINT)
        return command
    raise EnvironmentProblem("neither `docker compose` nor `docker-compose` is installed", hint=_INSTALL_HINT)
