"""The driver of the `compose` kind: it checks the Docker Engine, and prepares, registers and removes projects."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Coroutine, Iterator, Mapping
from contextlib import aclosing
from pathlib import Path
from typing import Final, TypeVar

from meshkit_chaos.environments import command_allowlist
from meshkit_chaos.environments.kinds.compose.container_addresses import locate_engine
from meshkit_chaos.environments.kinds.compose.containers import ProjectContainers
from meshkit_chaos.environments.kinds.compose.deployment import QUIET_S
from meshkit_chaos.environments.kinds.compose.docker_installation_discovery import detect_engine
from meshkit_chaos.environments.kinds.compose.engine_client import DockerEngine
from meshkit_chaos.environments.kinds.compose.environment import ComposeEnvironment
from meshkit_chaos.environments.kinds.compose.hostname_and_data_conflicts import (
    describe_shared_data,
    list_running_containers,
    reject_host_name_conflicts,
)
from meshkit_chaos.environments.kinds.compose.initial_state_builder import (
    project_name_for_marker,
    project_name_of,
    resolve_state,
)
from meshkit_chaos.environments.kinds.compose.logs import collect_container_logs
from meshkit_chaos.environments.kinds.compose.network_fault_requirements import (
    describe_unsupported_faults,
    ensure_helper_image,
    find_missing_kernel_features,
    list_network_faults,
)
from meshkit_chaos.environments.kinds.compose.network_faults import describe_shared_network
from meshkit_chaos.environments.kinds.compose.project_command_runner import ComposeProject
from meshkit_chaos.environments.kinds.compose.project_isolation import (
    ComposeModel,
    ServiceOverrides,
    isolate_project,
    map_members_to_services,
)
from meshkit_chaos.environments.kinds.compose.teardown import remove_project
from meshkit_chaos.environments.kinds.driver import Driver, EnvironmentRequest, StandingEnvironment
from meshkit_chaos.environments.process_lookup_by_marker import kill_all
from meshkit_chaos.environments.secret_resolution_and_redaction import Secrets
from meshkit_chaos.environments.state_directory import EnvironmentState, save_state
from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.plan import Plan
from meshkit_chaos.run_journal.events import LogCollected, ProblemNoted
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of
from meshkit_chaos.scenario.environment_kinds.compose.settings import HELPER_IMAGE

T = TypeVar("T")


def _run_preflight(coroutine: Coroutine[object, object, T]) -> T:
    """Run a preparation step that precedes all faults, and convert its EnvironmentProblem to CannotRun."""
    try:
        return asyncio.run(coroutine)
    except EnvironmentProblem as error:
        raise CannotRun(error.message, hint=error.hint) from error


def _print_progress(line: str) -> None:
    sys.stderr.write(f"{line} …\n")


class ComposeDriver(Driver):
    """The driver that prepares, opens and removes Docker Compose environments.

    A project's name contains the environment's unique id (its marker), so the project can be found and removed without any
    saved state.
    """

    def __init__(self) -> None:
        self._kernels: dict[tuple[str, str], Mapping[str, str]] = {}

    def prepare_deployment(self, request: EnvironmentRequest) -> StandingEnvironment:
        return _run_preflight(self.prepare(request))

    async def prepare(self, request: EnvironmentRequest) -> ComposeEnvironment:
        """Read and validate the Compose files, fetch the images, and return the environment, not yet deployed.

        Raises EnvironmentProblem if the run's plan cannot work on this Docker Engine.
        """
        plan, image = request.plan, compose_settings_of(request.description).helper_image
        async with aclosing(DockerEngine(await detect_engine())) as engine:
            state = resolve_state(request, engine.variables)
            if (await locate_engine(engine)).remote and any(spec.binary for spec in state.members):
                raise EnvironmentProblem(
                    f"local binaries cannot be mounted into containers on the remote Docker host {engine.name}",
                    hint="copy the binary into the image, using `build` in the Compose service",
                )
            project = ComposeProject(state)
            model = await project.load_model()
            services = map_members_to_services(model, [spec.name for spec in state.members])
            await _check_conflicts(
                engine, isolate_project(model, project_name_of(state), dict.fromkeys(services, ServiceOverrides()))
            )
            if plan is not None and list_network_faults(plan):
                modes = {name: model["services"][service].get("network_mode", "bridge") for name, service in services.items()}
                reasons = [describe_shared_network(name, mode) for name, mode in modes.items() if mode != "bridge"]
                if reasons := reasons or list(
                    describe_unsupported_faults(plan, await self._missing_kernel_features(engine, image))
                ):
                    raise EnvironmentProblem("; ".join(reasons))
            elif plan is None and image != HELPER_IMAGE:
                await ensure_helper_image(engine, image, _print_progress)
            await project.fetch_images(engine, _print_progress)
        has_network_faults = plan is not None and bool(list_network_faults(plan))
        return ComposeEnvironment(state, request.folder, may_run=request.may_run, project=project, shapes=has_network_faults)

    def register(self, request: EnvironmentRequest) -> EnvironmentState:
        """Check that every member has a container in an existing Compose project, and save the environment's state."""
        command_allowlist.reject_commands(
            use for use in command_allowlist.environment_commands(request.description) if use.argv not in request.may_run
        )
        Secrets.from_description(request.description).require_all()
        state = _run_preflight(_resolve_existing_project(request))
        save_state(request.folder, state)
        return state

    def open(self, state: EnvironmentState, folder: Path) -> StandingEnvironment:
        return ComposeEnvironment(state, folder)

    def kill_members(self, marker: str, *, data: str) -> None:
        """Kill the local processes that are tagged with ``marker``, the unique id of a test environment.

        A Compose process that outlived its runner would otherwise go on creating containers.
        """
        del data
        kill_all(marker, within_s=2.0)

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        """Remove the Compose project of the environment whose unique id is ``marker``, and describe what remains."""
        async with aclosing(DockerEngine(await detect_engine())) as engine:
            return await remove_project(engine, project_name_for_marker(marker), anonymous=(), quiet_s=QUIET_S)

    async def collect_logs(self, environment: StandingEnvironment, into: Path) -> list[LogCollected | ProblemNoted]:
        assert isinstance(environment, ComposeEnvironment)
        return await collect_container_logs(environment.containers, into, environment.secrets.redactor)

    def find_unsupported_faults(self, plan: Plan) -> list[str]:
        """Return the reasons why the kernel of the Docker host cannot inject the network faults of a run's plan.

        The ``plan`` command calls this too, and must run nothing that a YAML file names. A custom helper image is therefore
        only tested by ``prepare``.
        """

        async def check_kernel() -> list[str]:
            async with aclosing(DockerEngine(await detect_engine())) as engine:
                return list(describe_unsupported_faults(plan, await self._missing_kernel_features(engine, HELPER_IMAGE)))

        if not list_network_faults(plan) or compose_settings_of(plan.environment).helper_image != HELPER_IMAGE:
            return []
        try:
            return asyncio.run(check_kernel())
        except EnvironmentProblem as error:
            return [error.with_hint]

    async def _missing_kernel_features(self, engine: DockerEngine, image: str) -> Mapping[str, str]:
        """Return the features for network faults (nftables, htb, netem) that the Docker host's kernel lacks, with reasons.

        The result is cached for all scenarios.
        """
        if (engine.name, image) not in self._kernels:
            await ensure_helper_image(engine, image, _print_progress)
            self._kernels[engine.name, image] = await find_missing_kernel_features(engine, image)
        return self._kernels[engine.name, image]

    def describe_ci_requirements(self, description: EnvironmentDescription) -> Iterator[str]:
        """Yield a CI setup warning if the environment uses an existing Compose project, which a hosted runner lacks."""
        if project := compose_settings_of(description).project:
            yield (
                f"the project {project} does not exist on a hosted runner; set DOCKER_HOST, or choose your own runner with "
                "--runs-on"
            )


async def _check_conflicts(engine: DockerEngine, model: ComposeModel) -> None:
    """Reject host names that running containers already use, and warn about data shared with those containers."""
    running = await list_running_containers(engine)
    reject_host_name_conflicts(model, running)
    sys.stderr.writelines(f"warning: {line}\n" for line in describe_shared_data(model, running))


async def _resolve_existing_project(request: EnvironmentRequest) -> EnvironmentState:
    """Return the state for an existing Compose project. Raises EnvironmentProblem if a member has no container."""
    async with aclosing(DockerEngine(await detect_engine())) as engine:
        state = resolve_state(request, engine.variables)
        names = [spec.name for spec in state.members]
        found = await ProjectContainers(engine, project_name_of(state), names).all()
        if missing := [name for name in names if name not in found]:
            hint = f"its containers: {', '.join(found)}" if found else "`docker compose ls` lists the projects"
            raise EnvironmentProblem(f"project {project_name_of(state)} has no container for {', '.join(missing)}", hint=hint)
        if (image := compose_settings_of(request.description).helper_image) != HELPER_IMAGE:
            await ensure_helper_image(engine, image, _print_progress)
    return state


DRIVER: Final = ComposeDriver()
