"""One-off clients (``once``), which set up the members before a scenario: a Compose service, or a command in a container."""

from __future__ import annotations

import asyncio
from typing import Final

from meshkit_chaos.environments.kinds.compose.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.engine_client import DockerEngine, strip_frame_headers
from meshkit_chaos.environments.kinds.compose.initial_state_builder import renamed_services
from meshkit_chaos.environments.kinds.compose.logs import fetch_log_tail
from meshkit_chaos.environments.output_tail import output_tail
from meshkit_chaos.environments.secret_resolution_and_redaction import Secrets
from meshkit_chaos.environments.state_directory import EnvironmentState, MemberSpec
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of

_POLL_INTERVAL_S: Final = 0.1
_MAX_OUTPUT_BYTES: Final = 2**20


async def run_setup_client(
    client: MemberSpec, state: EnvironmentState, containers: ProjectContainers, secrets: Secrets
) -> None:
    """Run a client's command, or wait for its service to exit. Raises EnvironmentProblem unless the exit code is 0."""
    settings, output = compose_settings_of(state.description), bytearray()
    name = settings.services.get(client.name, state.members[0].name) if client.argv else client.name
    if (container := await containers.find(renamed_services(state).get(name, name))) is None:
        hint = f"set its `service` to one of {', '.join(await containers.listed())}"
        raise EnvironmentProblem(f"the client {client.name} runs in {name}, which is not a container of the project", hint=hint)
    try:
        async with asyncio.timeout(settings.within.seconds):
            code = await _execute(client, containers.engine, container, secrets, output) if client.argv else None
            while code is None:
                await asyncio.sleep(_POLL_INTERVAL_S)
                code = (await containers.require(name)).exit_status
    except TimeoutError:
        problem = f"did not finish within {settings.within} (`compose.within`)"
    else:
        if code == 0:
            return
        problem = f"exited with code {code}"
    if client.argv:
        hint = output_tail(secrets.redactor.data(strip_frame_headers(bytes(output))))
    else:
        hint = await fetch_log_tail(containers.engine, container, secrets.redactor)
    raise EnvironmentProblem(f"the client {client.name} {problem}", hint=hint)


async def _execute(client: MemberSpec, engine: DockerEngine, container: Container, secrets: Secrets, output: bytearray) -> int:
    """Run the client's command in a container, append to ``output`` as it writes, and return its exit code."""
    body = {
        "Cmd": [secrets.reveal(word) for word in client.argv],
        "Env": [f"{name}={secrets.reveal(text)}" for name, text in client.env.items()],
        "AttachStdout": True,
        "AttachStderr": True,
    }
    path = f"/exec/{(await engine.request('POST', f'{container.path}/exec', body=body)).json()['Id']}"
    async with engine.stream("POST", f"{path}/start", body={}) as response:
        async for chunk in response.aiter_bytes():
            output += chunk[: _MAX_OUTPUT_BYTES - len(output)]
    while (code := (await engine.request("GET", f"{path}/json")).json()["ExitCode"]) is None:  # noqa: ASYNC110  # no event
        await asyncio.sleep(_POLL_INTERVAL_S)
    return int(code)
