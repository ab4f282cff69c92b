"""The driver of the `compose` kind: it checks the Docker Engine, and prepares, registers and removes projects."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Coroutine, Iterator, Mapping
from contextlib import aclosing
from pathlib import Path
from typing import Final, TypeVar

from meshkit_chaos.environments import permission
from meshkit_chaos.environments.kinds.compose.containers import ProjectContainers
from meshkit_chaos.environments.kinds.compose.deployment import QUIET_S
from meshkit_chaos.environments.kinds.compose.engine import DockerEngine
from meshkit_chaos.environments.kinds.compose.environment import ComposeEnvironment
from meshkit_chaos.environments.kinds.compose.links import not_its_own
from meshkit_chaos.environments.kinds.compose.logs import collect_from
from meshkit_chaos.environments.kinds.compose.needs import fetch_helper, impossible_faults, link_faults, missing_in_kernel
from meshkit_chaos.environments.kinds.compose.neighbours import refuse_taken_names, running_containers, shared_data
from meshkit_chaos.environments.kinds.compose.programs import current_engine
from meshkit_chaos.environments.kinds.compose.project import ComposeProject
from meshkit_chaos.environments.kinds.compose.project_model import Model, ServiceChanges, isolated, services_of
from meshkit_chaos.environments.kinds.compose.resolving import project_name, project_of, resolved
from meshkit_chaos.environments.kinds.compose.routes import locate
from meshkit_chaos.environments.kinds.compose.teardown import remove_project
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.processes import kill_all
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import EnvironmentState, save_state
from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.journal.events import LogCollected, ProblemNoted
from meshkit_chaos.plan import Plan
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.compose.kind import settings_of
from meshkit_chaos.scenario.kinds.compose.settings import HELPER_IMAGE

T = TypeVar("T")


def _before_the_run(work: Coroutine[object, object, T]) -> T:
    """Run a coroutine that precedes all faults, and convert its EnvironmentProblem to CannotRun."""
    try:
        return asyncio.run(work)
    except EnvironmentProblem as error:
        raise CannotRun(error.message, hint=error.hint) from error


def _say(line: str) -> None:
    sys.stderr.write(f"{line} …\n")


class ComposeDriver(Driver):
    """The driver for Docker Compose environments.

    A project's name contains the environment's marker, so the project can be found and removed without any saved state.
    """

    def __init__(self) -> None:
        self._kernels: dict[tuple[str, str], Mapping[str, str]] = {}

    def planned(self, request: EnvironmentRequest) -> StandingEnvironment:
        return _before_the_run(self.prepared(request))

    async def prepared(self, request: EnvironmentRequest) -> ComposeEnvironment:
        """Read and validate the Compose files, fetch the images, and return the environment, not yet deployed.

        Raises EnvironmentProblem if the plan cannot work on this Engine.
        """
        plan, image = request.plan, settings_of(request.description).helper_image
        async with aclosing(DockerEngine(await current_engine())) as engine:
            state = resolved(request, engine.variables)
            if (await locate(engine)).remote and any(spec.binary for spec in state.members):
                raise EnvironmentProblem(
                    f"local binaries cannot be mounted into containers on the remote Docker host {engine.name}",
                    hint="copy the binary into the image, using `build` in the Compose service",
                )
            project = ComposeProject(state)
            model = await project.model()
            services = services_of(model, [spec.name for spec in state.members])
            await _mind_neighbours(engine, isolated(model, project_of(state), dict.fromkeys(services, ServiceChanges())))
            if plan is not None and link_faults(plan):
                modes = {name: model["services"][service].get("network_mode", "bridge") for name, service in services.items()}
                reasons = [not_its_own(name, mode) for name, mode in modes.items() if mode != "bridge"]
                if reasons := reasons or list(impossible_faults(plan, await self._kernel(engine, image))):
                    raise EnvironmentProblem("; ".join(reasons))
            elif plan is None and image != HELPER_IMAGE:
                await fetch_helper(engine, image, _say)
            await project.fetch_images(engine, _say)
        shapes = plan is not None and bool(link_faults(plan))
        return ComposeEnvironment(state, request.folder, may_run=request.may_run, project=project, shapes=shapes)

    def register(self, request: EnvironmentRequest) -> EnvironmentState:
        """Check that every member has a container in an existing Compose project, and save the environment's state."""
        permission.refuse(use for use in permission.commands_of(request.description) if use.argv not in request.may_run)
        Secrets.of(request.description).refuse_missing()
        state = _before_the_run(_found_running(request))
        save_state(request.folder, state)
        return state

    def open(self, state: EnvironmentState, folder: Path) -> StandingEnvironment:
        return ComposeEnvironment(state, folder)

    def halt(self, marker: str, *, data: str) -> None:
        """Kill the processes with this marker, because a Compose that outlived its runner would go on creating containers."""
        del data
        kill_all(marker, within_s=2.0)

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        """Remove the Compose project with this marker, and return a description of each leftover."""
        async with aclosing(DockerEngine(await current_engine())) as engine:
            return await remove_project(engine, project_name(marker), anonymous=(), quiet_s=QUIET_S)

    async def collect_logs(self, environment: StandingEnvironment, into: Path) -> list[LogCollected | ProblemNoted]:
        assert isinstance(environment, ComposeEnvironment)
        return await collect_from(environment.containers, into, environment.secrets.redactor)

    def lacking(self, plan: Plan) -> list[str]:
        """Return the reasons why the Engine's kernel cannot inject the plan's network faults.

        The ``plan`` command calls this too, and must run nothing that a YAML file names. A custom helper image is therefore
        only tested by ``prepare``.
        """

        async def tried() -> list[str]:
            async with aclosing(DockerEngine(await current_engine())) as engine:
                return list(impossible_faults(plan, await self._kernel(engine, HELPER_IMAGE)))

        if not link_faults(plan) or settings_of(plan.environment).helper_image != HELPER_IMAGE:
            return []
        try:
            return asyncio.run(tried())
        except EnvironmentProblem as error:
            return [error.with_hint]

    async def _kernel(self, engine: DockerEngine, image: str) -> Mapping[str, str]:
        """Return the network features that the Engine's kernel lacks, with reasons. Cached for all scenarios."""
        if (engine.name, image) not in self._kernels:
            await fetch_helper(engine, image, _say)
            self._kernels[engine.name, image] = await missing_in_kernel(engine, image)
        return self._kernels[engine.name, image]

    def runner_needs(self, description: EnvironmentDescription) -> Iterator[str]:
        """Yield a note for CI setup if the environment uses an existing project, which a hosted runner does not have."""
        if project := settings_of(description).project:
            yield (
                f"the project {project} does not exist on a hosted runner; set DOCKER_HOST, or choose your own runner with "
                "--runs-on"
            )


async def _mind_neighbours(engine: DockerEngine, model: Model) -> None:
    """Reject host names that running containers already use, and warn about data shared with those containers."""
    neighbours = await running_containers(engine)
    refuse_taken_names(model, neighbours)
    sys.stderr.writelines(f"warning: {line}\n" for line in shared_data(model, neighbours))


async def _found_running(request: EnvironmentRequest) -> EnvironmentState:
    """Return the state for an existing Compose project. Raises EnvironmentProblem if a member has no container."""
    async with aclosing(DockerEngine(await current_engine())) as engine:
        state = resolved(request, engine.variables)
        names = [spec.name for spec in state.members]
        found = await ProjectContainers(engine, project_of(state), names).all()
        if missing := [name for name in names if name not in found]:
            hint = f"its containers: {', '.join(found)}" if found else "`docker compose ls` lists the projects"
            raise EnvironmentProblem(f"project {project_of(state)} has no container for {', '.join(missing)}", hint=hint)
        if (image := settings_of(request.description).helper_image) != HELPER_IMAGE:
            await fetch_helper(engine, image, _say)
    return state


DRIVER: Final = ComposeDriver()
