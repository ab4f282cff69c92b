"""The driver of the `compose` kind: it checks the Docker Engine, and prepares, registers and removes projects."""

import asyncio
import sys
from collections.abc import Callable, Coroutine, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.binaries.installed import needs_both_versions
from meshkit_chaos.environments.commands import allowlist
from meshkit_chaos.environments.commands.processes import kill_all
from meshkit_chaos.environments.kinds.compose.deployment import QUIET_S, remove_project
from meshkit_chaos.environments.kinds.compose.engine.addresses import locate_engine
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine, detect_engine
from meshkit_chaos.environments.kinds.compose.engine.containers import Container
from meshkit_chaos.environments.kinds.compose.engine.logs import collect_container_logs
from meshkit_chaos.environments.kinds.compose.engine.podman import describe_faults_beyond_podman, require_health_checks_to_run
from meshkit_chaos.environments.kinds.compose.environment import ComposeEnvironment
from meshkit_chaos.environments.kinds.compose.faults.requirements import (
    describe_unsupported_faults,
    ensure_helper_image,
    find_missing_kernel_features,
    list_network_faults,
    prepare_helper_image,
    print_progress,
)
from meshkit_chaos.environments.kinds.compose.firewall import explain_missing_firewall, remove_firewall
from meshkit_chaos.environments.kinds.compose.members.versions import prepare_versions, warn_about_mounts
from meshkit_chaos.environments.kinds.compose.project.commit_images import build_relocated_images, find_sources
from meshkit_chaos.environments.kinds.compose.project.images import with_named_images
from meshkit_chaos.environments.kinds.compose.project.runner import ComposeProject
from meshkit_chaos.environments.kinds.compose.proxies import require_local_networks
from meshkit_chaos.environments.kinds.compose.state import (
    open_containers,
    project_name_for_marker,
    project_name_of,
    resolve_state,
    saved_engine_variables,
    specs_by_service,
)
from meshkit_chaos.environments.kinds.compose.survey.project import grace_periods, survey_project
from meshkit_chaos.environments.kinds.compose.survey.restart_risks import find_restart_risks
from meshkit_chaos.environments.kinds.driver import (
    DeploymentReview,
    Driver,
    EnvironmentRequest,
    ProjectSources,
    StandingEnvironment,
)
from meshkit_chaos.environments.needs import Need
from meshkit_chaos.environments.risks import weigh_concerns
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, save_state
from meshkit_chaos.plan import Plan
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of, is_firewalled
from meshkit_chaos.scenario.environment_kinds.compose.settings import HELPER_IMAGE
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.events import LogCollected, ProblemNoted

_REVISION: Final = "org.opencontainers.image.revision"
"""The standard label for the commit that an image was built from."""


def _run_preflight[T](coroutine: Coroutine[object, object, T]) -> T:
    """Run a preparation step that precedes all faults, and convert its EnvironmentProblem to CannotRun."""
    try:
        return asyncio.run(coroutine)
    except EnvironmentProblem as error:
        raise CannotRun(error.message, hint=error.hint) from error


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
            await _require_mountable_binaries(engine, state)
            await require_local_networks(engine, state)
            project = ComposeProject(state)
            survey = await survey_project(engine, state, project, [plan] if plan else [])
            if survey.problems:
                raise survey.problems[0]
            if upgrades := needs_both_versions(state.description, plan):
                mounts = find_sources(state.description, (await project.load_models())[1]).member_mounts
                survey = replace(survey, warnings=[*survey.warnings, *warn_about_mounts(mounts)])
            sys.stderr.writelines(
                [*(f"warning: {line}\n" for line in survey.warnings), *(f"{line}\n" for line in survey.notes)]
            )
            await _prepare_firewall(engine, state.description)
            if plan is None:  # no earlier step has completed the description of a persistent environment
                state = structs.replace(
                    state, description=_with_stop_timeout(state.description, grace_periods((await project.load_models())[0]))
                )
            else:
                await prepare_helper_image(engine, image, plan, persistent=False)
            if plan is not None and list_network_faults(plan):
                if reasons := list(describe_unsupported_faults(plan, await self._missing_kernel_features(engine, image))):
                    raise EnvironmentProblem("; ".join(reasons))
            elif plan is None and image != HELPER_IMAGE:
                await ensure_helper_image(engine, image)
            await project.fetch_images(engine, print_progress)
            versions = await prepare_versions(engine, state, project, request.folder) if upgrades else {}
        return ComposeEnvironment(
            state, request.folder, may_run=request.may_run, project=project, survey=survey, plan=plan, versions=versions
        )

    def complete_description(self, description: EnvironmentDescription) -> EnvironmentDescription:
        """Allow for the longest ``stop_grace_period``. Later checks report files that Compose cannot read."""
        if compose_settings_of(description).files:
            with suppress(EnvironmentProblem):
                model = asyncio.run(ComposeProject(_dry_run_state(description, {}), dry_run=True).read_files())
                return _with_stop_timeout(description, grace_periods(model))
        return description

    def review_deployment(self, plans: Sequence[Plan]) -> DeploymentReview:
        return asyncio.run(_review(plans))

    def find_sources(self, description: EnvironmentDescription) -> ProjectSources:
        async def find() -> ProjectSources:
            model = await ComposeProject(_dry_run_state(description, {}), dry_run=True).read_files()
            return find_sources(description, model)

        return _run_preflight(find())

    def find_prebuilt_images(self, description: EnvironmentDescription) -> dict[str, str]:
        async def find() -> dict[str, str]:
            async with aclosing(DockerEngine(await detect_engine())) as engine:
                project = ComposeProject(_dry_run_state(description, engine.variables))
                model = await project.read_files()
                images = await project.pull_images(with_named_images(model, model["name"]), engine, print_progress)
                facts = {image: await engine.get(f"/images/{image}/json") or {} for image in images}
            return {image: (found.get("Config", {}).get("Labels") or {}).get(_REVISION, "") for image, found in facts.items()}

        return _run_preflight(find())

    def build_images(self, description: EnvironmentDescription, relocate: Callable[[str], str]) -> dict[str, str]:
        async def build() -> dict[str, str]:
            async with aclosing(DockerEngine(await detect_engine())) as engine:
                return await build_relocated_images(
                    ComposeProject(_dry_run_state(description, engine.variables)), engine, relocate
                )

        return asyncio.run(build())

    def has_images(self, images: Mapping[str, str]) -> bool:
        async def look_up() -> bool:
            async with aclosing(DockerEngine(await detect_engine())) as engine:
                return None not in [await engine.get(f"/images/{image}/json") for image in images.values()]

        return not images or _run_preflight(look_up())

    def with_images(self, description: EnvironmentDescription, images: Mapping[str, str]) -> EnvironmentDescription:
        settings = structs.replace(compose_settings_of(description), built_images=dict(images))
        return structs.replace(description, settings=settings.to_recorded_data())

    def register(self, request: EnvironmentRequest) -> EnvironmentState:
        """Check that every member has a container in an existing Compose project, and save the environment's state."""
        allowlist.reject_commands(
            use for use in allowlist.environment_commands(request.description) if use.argv not in request.may_run
        )
        Secrets.from_description(request.description).require_all()
        state = _run_preflight(_resolve_existing_project(request))
        save_state(request.folder, state)
        return state

    def identify_members(self, state: EnvironmentState) -> frozenset[Hashable]:
        engine = frozenset(saved_engine_variables(state).items())
        services = (service for service, spec in specs_by_service(state).items() if spec.is_mesh_member)
        return frozenset((engine, project_name_of(state), service) for service in services)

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
            leftovers = await remove_project(engine, project_name_for_marker(marker), anonymous=(), quiet_s=QUIET_S)
            return leftovers or await remove_firewall(engine, description, marker)

    async def collect_logs(self, environment: StandingEnvironment, into: Path) -> list[LogCollected | ProblemNoted]:
        assert isinstance(environment, ComposeEnvironment)
        return await collect_container_logs(environment.containers, into, environment.secrets.redactor)

    def list_deployment_needs(self, description: EnvironmentDescription) -> Iterable[Need]:
        """Name the Engine for CI jobs. ``review_deployment`` and ``prepare`` check it, when they examine the project."""
        return () if compose_settings_of(description).project else (Need("a Compose project", ("docker",)),)

    def find_unsupported_faults(self, plan: Plan) -> list[str]:
        """Return the reasons why the Engine, or the kernel of its host, cannot inject the faults of a run's plan.

        The ``plan`` command calls this too, and must run nothing that a YAML file names. A custom helper image is therefore
        only tested by ``prepare``.
        """

        async def check_kernel() -> list[str]:
            async with aclosing(DockerEngine(await detect_engine())) as engine:
                return list(describe_unsupported_faults(plan, await self._missing_kernel_features(engine, HELPER_IMAGE)))

        if reasons := list(dict.fromkeys(describe_faults_beyond_podman(plan))):
            with suppress(EnvironmentProblem):  # `plan` also works without an Engine
                if asyncio.run(_is_podman()):
                    return reasons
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
            await ensure_helper_image(engine, image)
            self._kernels[engine.name, image] = await find_missing_kernel_features(engine, image)
        return self._kernels[engine.name, image]

    def describe_shared_resource(self, description: EnvironmentDescription) -> str:
        settings = compose_settings_of(description)
        return "`compose.host_ports` or `compose.shared` is set" if settings.host_ports or settings.shared else ""

    def describe_ci_requirements(self, description: EnvironmentDescription) -> Iterator[str]:
        """Yield a CI setup warning if the environment uses an existing Compose project, which a hosted runner lacks."""
        if project := compose_settings_of(description).project:
            yield (
                f"the project {project} does not exist on a hosted runner; set DOCKER_HOST, or choose your own runner with "
                "--runs-on"
            )


def _with_stop_timeout(description: EnvironmentDescription, periods: Iterable[Duration]) -> EnvironmentDescription:
    """Return the description with a ``stop_within`` that covers every grace period, unless the file sets that key."""
    if compose_settings_of(description).fixed_stop_timeout:
        return description
    return structs.replace(description, stop_within=max([description.stop_within, *periods]))


def _dry_run_state(description: EnvironmentDescription, engine: Mapping[str, str]) -> EnvironmentState:
    request = EnvironmentRequest(
        description=description,
        folder=Path(),
        id=description.name,
        marker=ulid(SystemClock()),
        variables={},
        may_run=frozenset(),
    )
    return resolve_state(request, engine)


async def _prepare_firewall(engine: DockerEngine, description: EnvironmentDescription) -> None:
    if is_firewalled(description):
        try:
            await ensure_helper_image(engine, compose_settings_of(description).helper_image)
        except EnvironmentProblem as error:
            raise explain_missing_firewall(error, description) from error


async def _is_podman() -> bool:
    async with aclosing(DockerEngine(await detect_engine())) as engine:
        return await engine.is_podman()


async def _review(plans: Sequence[Plan]) -> DeploymentReview:
    """Examine the project for ``plan``."""
    description = plans[0].environment
    async with AsyncExitStack() as stack:
        try:
            engine = await stack.enter_async_context(aclosing(DockerEngine(await detect_engine())))
            await engine.request("GET", "/_ping")
        except EnvironmentProblem as error:
            return DeploymentReview(problems=[error.with_hint])
        state = _dry_run_state(description, engine.variables)
        try:
            if compose_settings_of(description).project:
                found = await _require_containers(engine, state)
                open_containers(engine, state).require_all_replicas_listed(found)
                risks = await find_restart_risks(engine, found, [spec.name for spec in state.members if not spec.once], plans)
                problems, warnings = weigh_concerns(risks, description)
                return DeploymentReview(problems=[one.with_hint for one in problems], warnings=warnings)
            await _require_mountable_binaries(engine, state)
            await require_local_networks(engine, state)
            survey = await survey_project(engine, state, ComposeProject(state, dry_run=True), plans)
        except EnvironmentProblem as error:
            return DeploymentReview(problems=[error.with_hint])
    return DeploymentReview(problems=[one.with_hint for one in survey.problems], warnings=survey.warnings, notes=survey.notes)


async def _require_mountable_binaries(engine: DockerEngine, state: EnvironmentState) -> None:
    if any(spec.builds for spec in state.members) and (await locate_engine(engine)).remote:
        raise EnvironmentProblem(
            f"local binaries cannot be mounted into containers on the remote Docker host {engine.name}",
            hint="copy the binary into the image, using `build` in the Compose service",
        )


async def _require_containers(engine: DockerEngine, state: EnvironmentState) -> dict[str, Container]:
    """Return the containers of an existing project. Raises EnvironmentProblem if a member has none."""
    containers = open_containers(engine, state)
    found = await containers.all()
    if missing := [name for name in containers.members if name not in found]:
        hint = f"its containers: {', '.join(found)}" if found else "`docker compose ls` lists the projects"
        if any(name.rpartition("-")[2].isdigit() for name in found):
            hint += "; if Compose has renumbered replicas, list these names under `members`"
        raise EnvironmentProblem(f"project {containers.project} has no container for {', '.join(missing)}", hint=hint)
    await require_health_checks_to_run(engine, {name: one.facts["Config"].get("Healthcheck") for name, one in found.items()})
    return found


async def _resolve_existing_project(request: EnvironmentRequest) -> EnvironmentState:
    """Return the state for an existing Compose project. Raises EnvironmentProblem if a member has no container."""
    async with aclosing(DockerEngine(await detect_engine())) as engine:
        state = resolve_state(request, engine.variables)
        periods = [container.stop_timeout for container in (await _require_containers(engine, state)).values()]
        if (image := compose_settings_of(request.description).helper_image) != HELPER_IMAGE:
            await ensure_helper_image(engine, image)
    return structs.replace(state, description=_with_stop_timeout(state.description, periods))


DRIVER: Final = ComposeDriver()
