"""One-off clients (``once``), which set up the members before a scenario: a Compose service, or a command in a container."""

import asyncio
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.tools import output_tail
from meshkit_chaos.environments.kinds.compose.engine.client import strip_frame_headers
from meshkit_chaos.environments.kinds.compose.engine.containers import ProjectContainers
from meshkit_chaos.environments.kinds.compose.engine.logs import fetch_log_tail
from meshkit_chaos.environments.kinds.compose.state import renamed_services
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of

_POLL_INTERVAL_S: Final = 0.1


async def run_setup_client(
    client: MemberSpec, state: EnvironmentState, containers: ProjectContainers, secrets: Secrets
) -> None:
    """Run a client's command, or wait for its service to exit. Raises EnvironmentProblem unless the exit code is 0."""
    settings, output = compose_settings_of(state.description), bytearray()
    name = settings.services.get(client.name, state.members[0].name) if client.argv else client.name
    if (container := await containers.find(renamed_services(state).get(name, name))) is None:
        hint = f"set its `service` to one of {', '.join(await containers.listed())}"
        raise EnvironmentProblem(f"the client {client.name} runs in {name}, which is not a container of the project", hint=hint)
    command = {
        "Cmd": [secrets.reveal(word) for word in client.argv],
        "Env": [f"{variable}={secrets.reveal(text)}" for variable, text in client.env.items()],
    }
    try:
        async with asyncio.timeout(settings.within.seconds):
            code = await containers.engine.execute(container.id, command, output) if client.argv else None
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
