"""The main module of a Compose project's proxy, which looks up its service because a restart can change the address."""

from pathlib import Path

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.addresses import ContainerRoutes
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.environments.kinds.compose.state import open_containers, saved_engine_variables
from meshkit_chaos.environments.proxy.control import ProxyLaunch
from meshkit_chaos.environments.proxy.server import Locate, main
from meshkit_chaos.environments.state import load_owned_state


def _locate_container(launch: ProxyLaunch) -> Locate:
    state = load_owned_state(Path(launch.folder))
    assert state is not None
    containers = open_containers(DockerEngine(saved_engine_variables(state)), state)
    routes = ContainerRoutes(containers)

    async def locate() -> tuple[str, int] | None:
        try:
            container = (await containers.listed()).get(launch.service)
            if container is None or not container.up:
                raise OSError("its container is not running")
            return await routes.resolve(launch.service, launch.service_port)
        except EnvironmentProblem:  # containers keep running while the Engine does not respond
            return None

    return locate


if __name__ == "__main__":
    main(_locate_container)
