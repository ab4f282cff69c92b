"""Deploy a Compose project for a run, and remove everything that has its label."""

import asyncio
import shutil
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.binaries.installed import (
    IMAGE_NAME,
    VERSIONS,
    InstalledVersions,
    copies_of,
    in_version,
    install_in_thread,
)
from meshkit_chaos.environments.kinds.compose.engine.addresses import EngineLocation
from meshkit_chaos.environments.kinds.compose.engine.client import GONE, DockerEngine
from meshkit_chaos.environments.kinds.compose.engine.containers import PROJECT_LABEL, ProjectContainers
from meshkit_chaos.environments.kinds.compose.firewall import install_firewall, remove_firewall
from meshkit_chaos.environments.kinds.compose.helper_containers import HELPER_LABEL
from meshkit_chaos.environments.kinds.compose.project.images import with_named_images
from meshkit_chaos.environments.kinds.compose.project.isolation import (
    ServiceOverrides,
    isolate_project,
    map_members_to_services,
    run_service_name,
)
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel, external_names
from meshkit_chaos.environments.kinds.compose.project.runner import ComposeProject
from meshkit_chaos.environments.kinds.compose.project.shared_data import (
    DataCopy,
    copy_to_volume,
    create_volume,
    exists_on_host,
    find_missing_sources,
    with_copies,
)
from meshkit_chaos.environments.kinds.compose.proxies import Gateways, add_proxy_hosts, read_gateways
from meshkit_chaos.environments.kinds.compose.state import (
    binaries_directory,
    proxy_host,
    specs_by_service,
)
from meshkit_chaos.environments.kinds.compose.survey.project import Survey
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, ports_of
from meshkit_chaos.faults.actions import Version
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of
from meshkit_chaos.verdict.journal.executables import BinaryFacts

# Removal of all containers, networks and volumes that have a project's label.
#
# This needs neither Compose nor the Compose files, which may have changed or been deleted.

_RETRY_FOR_NS: Final = 6 * 10**9
_RETRY_DELAY_S: Final = 0.2


async def remove_project(engine: DockerEngine, project: str, *, anonymous: Collection[str], quiet_s: float) -> tuple[str, ...]:
    """Remove a Compose project's containers, networks and volumes, and describe each one that could not be removed.

    This waits for a Docker Engine that is restarting. ``anonymous`` lists unlabelled volumes, which remain if their container
    was removed externally. ``quiet_s`` is how long no new resource may appear, because Docker completes the requests of a
    process that has since been killed.
    """
    clock = SystemClock()
    deadline = clock.monotonic_ns() + _RETRY_FOR_NS
    while True:
        try:
            found, leftovers = await _remove_all_once(engine, project, anonymous)
            if not found and quiet_s:
                await asyncio.sleep(quiet_s)
                found, leftovers = await _remove_all_once(engine, project, anonymous)
        except EnvironmentProblem as error:
            found, leftovers = True, [f"project {project} may still be there: {error.message}"]
        if not found or (leftovers and clock.monotonic_ns() >= deadline):
            return tuple(leftovers)
        if leftovers:
            await asyncio.sleep(_RETRY_DELAY_S)


async def _remove_all_once(engine: DockerEngine, project: str, anonymous: Collection[str]) -> tuple[bool, list[str]]:
    """Try once to remove a Compose project's containers, networks and volumes.

    Returns whether any were found, and an error message for each that remains. ``anonymous`` lists unlabelled volumes.
    """
    label = f"{PROJECT_LABEL}={project}"
    listed = await engine.list_by_label("containers", f"{HELPER_LABEL}={project}") + await engine.list_by_label(
        "containers", label
    )
    errors = await asyncio.gather(
        *(_remove_resource(engine, "container", resource["Names"][0].lstrip("/"), resource["Id"]) for resource in listed)
    )
    rest = [("network", resource["Name"], resource["Id"]) for resource in await engine.list_by_label("networks", label)]
    rest += [("volume", resource["Name"], resource["Name"]) for resource in await engine.list_by_label("volumes", label)]
    rest += [("volume", name, name) for name in anonymous if await engine.get(f"/volumes/{name}") is not None]
    errors += await asyncio.gather(*(_remove_resource(engine, *resource) for resource in rest))
    return bool(listed or rest), [message for message in errors if message]


async def _remove_resource(engine: DockerEngine, kind: str, name: str, key: str) -> str:
    """Remove one container, network or volume, and return an error message, or "" on success."""
    try:
        await (engine.remove_container(key) if kind == "container" else engine.request("DELETE", f"/{kind}s/{key}", allow=GONE))
    except EnvironmentProblem as error:
        return f"the {kind} {name} is still there: {error.message}"
    return ""


QUIET_S: Final = 1.0
"""How long the Engine may go on creating resources that a killed Compose process had requested."""
_EXECUTABLE_BY_ALL: Final = 0o555


async def _install_for_containers(state: EnvironmentState) -> dict[str, BinaryFacts]:
    facts = await install_in_thread(state)
    for copy in {copy for spec in state.members for copy in copies_of(spec).values() if copy.is_file()}:
        copy.chmod(_EXECUTABLE_BY_ALL)  # the container may run as another user
    return facts


class _Isolation(Struct, frozen=True, kw_only=True):
    """How the project was separated from the user's stack. A member that rejoins later must be created in the same way."""

    copies: tuple[DataCopy, ...] = ()
    shared: tuple[str, ...] = ()
    kept_ports: tuple[int, ...] = ()
    gateways: dict[str, Gateways] = {}
    """The addresses of each proxy, by its host name."""


class ProjectDeployment:
    """Deploys and removes the Compose project of an environment.

    ``folder`` is the environment's state directory. Every method except ``remove`` raises EnvironmentProblem.
    """

    def __init__(self, state: EnvironmentState, folder: Path, containers: ProjectContainers, project: ComposeProject) -> None:
        self._state, self._folder, self._containers, self._project = state, folder, containers, project
        self._secrets = Secrets.from_description(state.description)
        self._volumes = UndoRecords(folder / "volumes", frozenset[str])
        self._isolation = UndoRecords(folder / "isolation", _Isolation)
        self._compose_finished = False
        self.versions = InstalledVersions(folder)
        self.versions.load()

    async def install_binaries(self, versions: Mapping[Version, EnvironmentState]) -> dict[str, BinaryFacts]:
        """Copy and verify the binaries of the environment file and of an upgrade's ``versions``. Return the file's own."""
        installed = {}
        for version, state in versions.items():
            try:
                installed[version] = structs.replace(state, binaries=await _install_for_containers(state))
            except EnvironmentProblem as error:
                raise in_version(error, state.description, version) from error
        if installed:
            self.versions.install(installed)
        return await _install_for_containers(self._state)

    async def isolate(self, survey: Survey) -> None:
        """Block the project's outbound connections, and copy the data that its services would otherwise change outside it."""
        await install_firewall(self._containers.engine, self._state)
        model, original = await self._project.load_models()
        services, within = (
            with_named_images(model, original["name"])["services"],
            compose_settings_of(self._state.description).within,
        )
        missing = [
            place
            for place in find_missing_sources(model, survey.places)
            if not await exists_on_host(self._containers, place.source, image=services[place.services[0]]["image"])
        ]
        copies: list[DataCopy] = []
        try:
            async with asyncio.timeout(within.seconds):
                for place in (place for place in (*missing, *survey.places) if not place.why_not_copied):
                    volume, image = f"{self._containers.project}-copy-{len(copies) + 1}", services[place.services[0]]["image"]
                    copies.append(await copy_to_volume(self._containers, place.source, volume=volume, image=image))
        except TimeoutError:
            hint = "increase `compose.within`, mount it read-only, or list it under `compose.shared` if runs may write to it"
            raise EnvironmentProblem(f"{place.source} could not be copied within {within}", hint=hint) from None
        self._isolation.write("project", _Isolation(copies=tuple(copies), shared=survey.shared, kept_ports=survey.kept_ports))

    async def create_proxy_networks(self, location: EngineLocation) -> dict[str, Gateways]:
        """Create the networks of the services that have a proxy, and return their gateways by service."""
        if not (proxied := self._state.description.all_proxies):
            return {}
        model, services = await self._build_model(location, self.versions.state_of(self._state.members[0].name), joining=False)
        await self._project.create_networks(model, [services[name] for name in proxied])
        await self._record_volumes(model, "of-proxied")
        for name in proxied:  # it is created again, with the host names of the proxies
            await self._containers.engine.remove_container((await self._containers.require(name)).id)
        self._containers.forget_listing()
        gateways = {name: await read_gateways(self._containers.engine, model, services[name]) for name in proxied}
        by_host = {proxy_host(name): addresses for name, addresses in gateways.items()}
        self._isolation.write("project", structs.replace(self._isolation.all()["project"], gateways=by_host))
        return gateways

    def proxy_addresses(self) -> dict[str, str]:
        """Return an IP address for the host name of each proxy."""
        gateways = self._isolation.all().get("project", _Isolation()).gateways
        return {host: next(iter(addresses.values())).partition("/")[0] for host, addresses in gateways.items()}

    async def up(self, location: EngineLocation, *, joining: str = "") -> None:
        """Start all Compose services, or only the member that is ``joining`` its cluster again.

        ``location`` determines whether ports must be published. No port is ever opened to another machine.
        """
        member = joining or self._state.members[0].name
        model, services = await self._build_model(location, self.versions.state_of(member), joining=bool(joining))
        self._compose_finished = False
        await self._project.up(model, only=joining and services[joining])
        self._compose_finished = True
        await self._record_volumes(model, f"of-{joining}" if joining else "first")

    async def switch(self, member: str, version: Version, location: EngineLocation) -> None:
        """Replace a member's stopped container with one of the other version, as ``compose up`` does after a release."""
        model, services = await self._build_model(location, self.versions.state_of(member, version), joining=False)
        if version == "new":  # a member counts as upgraded while its container may be
            self.versions.note_switch(member, version)
        self._compose_finished = False
        await self._project.recreate(model, services[member])
        self._compose_finished = True
        self._containers.forget_listing()
        self.versions.note_switch(member, version)
        await self._record_volumes(model, f"of-{(await self._containers.require(member)).id}")

    async def _build_model(
        self, location: EngineLocation, version: EnvironmentState | None, *, joining: bool
    ) -> tuple[ComposeModel, dict[str, str]]:
        """Return the run's project with its members in ``version``, and the service of each member in that project."""
        reveal, versioned = self._secrets.reveal, specs_by_service(version) if version is not None else {}
        changes = {
            service: ServiceOverrides(
                alias=spec.name,
                argv=tuple(map(reveal, spec.argv)),
                binaries={name: str(copy) for name, copy in copies_of(spec).items()},
                env={name: reveal(text) for name, text in (spec.env | (spec.joining if joining else {})).items()},
                publish=() if location.direct or location.remote else tuple(ports_of(spec).values()),
            )
            for service, spec in (specs_by_service(self._state) | versioned).items()
        }
        (model, original), isolation = await self._project.load_models(), self._isolation.all().get("project", _Isolation())
        origins = map_members_to_services(model, changes)
        if version is not None and version.description.vars != self._state.description.vars:
            varied = (await ComposeProject(version).load_models())[0]["services"]
            model = model | {"services": model["services"] | {origins[key]: varied[origins[key]] for key in versioned}}
        run_model = isolate_project(
            with_copies(model, isolation.copies, shared=isolation.shared),
            self._containers.project,
            changes,
            original=original,
            kept_ports=isolation.kept_ports,
        )
        add_proxy_hosts(run_model, isolation.gateways)
        services = {one.alias: run_service_name(key, origins[key]) for key, one in changes.items()}
        for spec in versioned.values():
            run_model["services"][services[spec.name]]["image"] = spec.values[IMAGE_NAME]
        return run_model, services

    async def _record_volumes(self, model: ComposeModel, key: str) -> None:
        """Save the names of the anonymous volumes, which have no label by which the teardown could find them."""
        mounted = frozenset[str]().union(*(one.anonymous_volumes for one in (await self._containers.all()).values()))
        if anonymous := mounted.difference(external_names(model, "volumes").values()):
            self._volumes.write(key, anonymous)

    async def remove_member(self, member: str) -> None:
        """Remove a member's container, and the data in those of the run's volumes that no other container uses.

        Copies of host paths are kept, because they often hold configuration.
        """
        found = await self._containers.all()
        if (container := found.pop(member, None)) is None:
            return
        await self._containers.engine.remove_container(container.id)
        copies = self._isolation.all().get("project", _Isolation()).copies
        copied_volumes = {one.volume for one in copies if not one.source.startswith("/")}
        for volume in container.volumes.difference(*(other.volumes for other in found.values())):
            if volume.startswith(f"{self._containers.project}_") or volume in copied_volumes:
                await self._containers.engine.request("DELETE", f"/volumes/{volume}", allow=GONE)
            if volume in copied_volumes:  # Compose creates only its own volumes again
                await create_volume(self._containers, volume)

    async def remove(self) -> tuple[str, ...]:
        """Remove the Compose project and its copied binaries, and describe each resource that could not be removed."""
        anonymous = frozenset[str]().union(*self._volumes.all().values())
        quiet_s = 0 if self._compose_finished else QUIET_S
        leftovers = await remove_project(
            self._containers.engine, self._containers.project, anonymous=anonymous, quiet_s=quiet_s
        )
        leftovers = leftovers or await remove_firewall(self._containers.engine, self._state.description, self._state.marker)
        for version in ("", *VERSIONS):
            await asyncio.to_thread(shutil.rmtree, binaries_directory(self._folder, version), ignore_errors=True)
        return leftovers
