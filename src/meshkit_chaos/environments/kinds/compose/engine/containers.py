"""The current containers of a Compose project, and the mapping from containers to members."""

import asyncio
import contextvars
import hashlib
import json
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.environments.kinds.compose.engine.podman import to_docker_format
from meshkit_chaos.scenario.environment_kinds.compose.settings import DEFAULT_STOP_TIMEOUT
from meshkit_chaos.slo import Duration

PROJECT_LABEL: Final = "com.docker.compose.project"
SERVICE_LABEL: Final = "com.docker.compose.service"
_NUMBER_LABEL: Final = "com.docker.compose.container-number"
ONE_OFF_LABEL: Final = "com.docker.compose.oneoff"
_STABLE_AFTER_S: Final = 60
_LOCKED_AFTER_S: Final = 0.5
_SAME_EXIT: Final = timedelta(seconds=5)
HOST_PORTS_LABEL: Final = "meshkit-chaos.host-ports"
"""The TCP ports that the Compose file publishes for a container, as a JSON object from host port to container port."""
HOOKS_LABEL: Final = "meshkit-chaos.hooks-of"
"""The user's service whose lifecycle hooks apply to a container, or an empty string if it has none."""
NAMES_LABEL: Final = "meshkit-chaos.names"
"""The host names that a container would have under ``compose up``, separated by spaces."""


class ContainerMissing(EnvironmentProblem):
    """A member's container no longer exists."""


def to_member_name(service: str) -> str:
    """Convert a service name to a member name, which cannot contain capitals, dots or underscores."""
    return re.sub(r"[^a-z0-9-]", "-", service.lower())


def ambiguous_name_error(name: str, services: Iterable[str]) -> EnvironmentProblem:
    """Return the error for several services whose containers would have the same member name."""
    return EnvironmentProblem(
        f"the services {' and '.join(sorted(services))} would both be called {name}",
        hint="rename one of them; member names have no capitals, dots or underscores, and replicas are numbered",
    )


@dataclass(frozen=True, slots=True)
class Container:
    """One container, as described by ``docker inspect``."""

    facts: Mapping[str, Any]

    @classmethod
    def from_listing(cls, entry: Mapping[str, Any]) -> Container:
        """Build a partial container from a ``docker ps`` entry, which has only its state and network details."""
        ports: dict[str, list[dict[str, str]]] = {}
        for port in entry["Ports"] or ():
            if port.get("PublicPort"):
                binding = {"HostIp": port.get("IP", ""), "HostPort": str(port["PublicPort"])}
                ports.setdefault(f"{port['PrivatePort']}/{port['Type']}", []).append(binding)
        state = {"Running": entry["State"] in {"running", "paused"}, "Paused": entry["State"] == "paused", "Restarting": False}
        network = {"Networks": (entry["NetworkSettings"] or {}).get("Networks"), "Ports": ports}
        return cls({**entry, "State": state, "NetworkSettings": network})

    @property
    def id(self) -> str:
        return str(self.facts["Id"])

    @property
    def path(self) -> str:
        """The container's URL path in the Docker Engine API."""
        return f"/containers/{self.id}"

    @property
    def up(self) -> bool:
        """Whether the container is running and not waiting for a restart, which Docker also reports as running."""
        return bool(self.facts["State"]["Running"] and not self.facts["State"]["Restarting"])

    @property
    def paused(self) -> bool:
        return bool(self.up and self.facts["State"]["Paused"])

    @property
    def exit_status(self) -> int | None:
        """The container's exit code, or None while it is running or about to restart."""
        return None if self.facts["State"]["Running"] else int(self.facts["State"]["ExitCode"])

    @property
    def health(self) -> str:
        """The health status: ``starting``, ``healthy`` or ``unhealthy``. Without a health check, ``healthy``."""
        return str((self.facts["State"].get("Health") or {}).get("Status", "healthy"))

    @property
    def identity(self) -> str:
        """The container's short id and start time, a value that changes with every start."""
        return f"{self.id[:12]}@{self.facts['State']['StartedAt']}"

    @property
    def restarts(self) -> int:
        """How often the restart policy has restarted the container since it was last started by hand."""
        return int(self.facts["RestartCount"])

    @property
    def is_stable(self) -> bool:
        """Whether the container is up, and has not crashed within the last minute."""
        return self.up and (not self.restarts or SystemClock().wall_ns() / 1e9 - self.started_at.timestamp() > _STABLE_AFTER_S)

    @property
    def started_at(self) -> datetime:
        return datetime.fromisoformat(self.facts["State"]["StartedAt"])

    @property
    def name(self) -> str:
        return str(self.facts["Name"]).lstrip("/")

    @property
    def host_names(self) -> set[str]:
        """The names by which other containers reach this one, in lower case. A listing has no aliases of the user's own."""
        names = (*self.labels.get(NAMES_LABEL, "").split(), self.labels.get(SERVICE_LABEL, ""), *self.facts.get("Names", ()))
        return {name.lstrip("/").lower() for name in names}

    @property
    def network_references(self) -> tuple[str, str]:
        """The ``shared_network`` values by which other containers can refer to this container's network namespace."""
        return f"container:{self.id}", f"container:{self.name}"

    @property
    def networks(self) -> Mapping[str, Mapping[str, Any]]:
        """The container's settings in each Docker network, by network name."""
        return self.facts["NetworkSettings"]["Networks"] or {}

    @property
    def addresses(self) -> tuple[str, ...]:
        """The container's IP addresses in all its networks, IPv4 first. Empty while the container is down."""
        found = (network.get(key) for key in ("IPAddress", "GlobalIPv6Address") for network in self.networks.values())
        return tuple(address for address in found if address and self.up)

    @property
    def can_keep_address(self) -> bool:
        """Whether a restart can get the same IP addresses. Podman assigns the next address, and not the lowest free one."""
        return "Podman" not in self.facts

    @property
    def labels(self) -> Mapping[str, str]:
        return self.facts.get("Labels") or (self.facts.get("Config") or {}).get("Labels") or {}

    @property
    def stop_timeout(self) -> Duration:
        """The container's ``stop_grace_period``, or else Docker's default."""
        seconds = self.facts["Config"].get("StopTimeout")
        return DEFAULT_STOP_TIMEOUT if seconds is None or seconds < 0 else Duration(seconds * 10**9)

    @property
    def shared_network(self) -> str:
        """``host`` or ``container:ID`` if the container uses another network namespace than its own, otherwise empty."""
        mode = "host" if "host" in self.networks else str(self.facts["HostConfig"]["NetworkMode"])
        return mode if mode == "host" or mode.startswith("container:") else ""

    @property
    def volumes(self) -> frozenset[str]:
        """The names of the Docker volumes that the container mounts."""
        return frozenset(mount["Name"] for mount in self.facts["Mounts"] or () if mount["Type"] == "volume")

    @property
    def anonymous_volumes(self) -> frozenset[str]:
        """The names of the anonymous volumes that Docker created for this container.

        Empty if the container uses ``volumes_from``, because its volumes may then belong to another container.
        """
        borrows = self.facts["HostConfig"].get("VolumesFrom")
        return frozenset(name for name in self.volumes if re.fullmatch("[0-9a-f]{64}", name) and not borrows)

    def shares_a_namespace_of(self, owner: Container) -> bool:
        """Return whether this container is set up to join another one's network, processes or shared memory."""
        return any(
            self.facts["HostConfig"].get(key) in owner.network_references for key in ("NetworkMode", "PidMode", "IpcMode")
        )

    def configuration_digest(self, *, without: Collection[str]) -> str:
        """Return a hash of the container's command, user, mount points and environment variables.

        ``without`` names the variables to leave out, which a member has only when it rejoins its cluster.
        """
        config = self.facts["Config"]
        variables = sorted(entry for entry in config["Env"] or () if entry.partition("=")[0] not in without)
        mounts = sorted(mount["Destination"] for mount in self.facts["Mounts"] or ())
        serialised = json.dumps([self.facts["Path"], self.facts["Args"], config.get("User"), mounts, variables])
        return hashlib.sha256(serialised.encode()).hexdigest()


def find_detached_sidecars(owner: Container, containers: Mapping[str, Container]) -> list[str]:
    """Return the containers that are still in a restarted container's old namespaces, or that crashed without them."""

    def is_detached(sidecar: Container) -> bool:
        if sidecar.up:
            return True
        if sidecar.exit_status == 0 and not sidecar.facts["State"]["Error"]:
            return False  # a job that has completed must not run twice
        lost, ended = (datetime.fromisoformat(one.facts["State"]["FinishedAt"]) for one in (owner, sidecar))
        return ended > lost - _SAME_EXIT  # the Engine may record a crash before its cause

    sidecars = {name: one for name, one in containers.items() if one.shares_a_namespace_of(owner)}
    return [name for name, one in sidecars.items() if owner.up and one.started_at < owner.started_at and is_detached(one)]


class ProjectContainers:
    """Finds a project's containers by their Compose labels, so that a recreated container is still the same member.

    A container is named after its service. Its name is ``SERVICE-N`` if it is an additional replica, or if ``members`` contains
    that name. ``renamed`` holds the environment file's name for each service or replica that it lists.
    """

    def __init__(self, engine: DockerEngine, project: str, members: Collection[str], renamed: Mapping[str, str]) -> None:
        self._renamed = renamed
        self._shared: tuple[float, asyncio.Task[dict[str, Container]]] | None = None
        self.last_running: dict[str, Container] = {}
        """Each container as it was last listed while it ran, unless another container has taken its address."""
        self.engine, self.project, self.members = engine, project, members
        self._ids: dict[str, str] = {}
        self._host_configs: dict[str, Mapping[str, Any]] = {}
        self.earlier_output: dict[str, bytes] = {}
        """The output of each member's containers that an upgrade has removed."""
        self.throttled: dict[str, Container] = {}
        """The last known state of each container under a fault's CPU limit, by id."""

    async def listed(self) -> dict[str, Container]:
        """Return all the Compose project's containers by name, with only the details of ``docker ps``.

        This includes stopped containers and non-members, but not the containers of ``compose run``. The Docker Engine responds
        immediately, whereas ``inspect`` waits for a container that is slow to start its health check.
        """
        entries = await self.with_namespaces(await self.engine.list_by_label("containers", f"{PROJECT_LABEL}={self.project}"))
        entries = sorted(
            (one for one in entries if one["Labels"].get(ONE_OFF_LABEL) == "False"), key=lambda one: one["Created"]
        )
        services = {to_member_name(one["Labels"][SERVICE_LABEL]) for one in entries}
        found: dict[str, Container] = {}
        for entry in entries:
            name, labels = self._name_from_labels(entry["Labels"], services), entry["Labels"]
            if name in found and (other := found[name].labels[SERVICE_LABEL]) != labels[SERVICE_LABEL]:
                if name in self.members:
                    raise ambiguous_name_error(name, (other, labels[SERVICE_LABEL]))
                name = entry["Names"][0].lstrip("/")
            found[name] = Container.from_listing(entry)
        taken = {address for one in found.values() for address in one.addresses}
        self.last_running = {name: one for name, one in self.last_running.items() if taken.isdisjoint(one.addresses)}
        self.last_running |= {name: one for name, one in found.items() if one.up}
        return found

    async def with_namespaces(self, entries: list[dict[str, Any]]) -> list[dict[str, Any]]:
        """Complete ``docker ps`` entries that lack ``HostConfig``, as Podman's do. A container's namespaces never change."""
        unknown = [one["Id"] for one in entries if "HostConfig" not in one and one["Id"] not in self._host_configs]
        for container in filter(None, await asyncio.gather(*map(self.find_by_id, unknown))):
            self._host_configs[container.id] = container.facts["HostConfig"]
        completed = ({"HostConfig": self._host_configs.get(one["Id"])} | one for one in entries)
        return [one for one in completed if one["HostConfig"] is not None]  # the others were removed meanwhile

    def find_unlisted_replicas(self, found: Mapping[str, Container]) -> list[str]:
        """Return the running containers that belong to a member's service, but that no fault would reach."""
        services = {one.labels[SERVICE_LABEL] for name, one in found.items() if name in self.members}
        return [
            name for name, one in found.items() if one.up and name not in self.members and one.labels[SERVICE_LABEL] in services
        ]

    def require_all_replicas_listed(self, found: Mapping[str, Container]) -> None:
        if names := self.find_unlisted_replicas(found):
            raise EnvironmentProblem(
                f"project {self.project} also runs {', '.join(names)}, which would escape every fault",
                hint="raise `replicas` in the environment file, or list each replica as SERVICE-1, SERVICE-2 and so on",
            )

    async def recently_listed(self, max_age_s: float) -> dict[str, Container]:
        """Return a listing that was requested at most ``max_age_s`` ago. One for each probe would overload the Engine."""
        now = asyncio.get_running_loop().time()
        if self._shared is None or now - self._shared[0] > max_age_s:
            listing = asyncio.create_task(self.listed(), context=contextvars.Context())  # it belongs to no probe's timeout
            listing.add_done_callback(lambda done: done.cancelled() or done.exception())  # every caller may have given up
            self._shared = (now, listing)
        return await asyncio.shield(self._shared[1])

    def forget_listing(self) -> None:
        self._shared = None

    async def all(self) -> dict[str, Container]:
        """Return all the project's containers by name, with the full details of ``docker inspect``."""
        self._ids = ids = {name: one.id for name, one in sorted((await self.listed()).items())}
        found = await asyncio.gather(*map(self.find_by_id, ids.values()))
        return {name: container for name, container in zip(ids, found, strict=True) if container is not None}

    async def one_offs(self) -> dict[str, Container]:
        """Return the running containers of ``compose run``, by container name."""
        entries = await self.engine.list_by_label("containers", f"{PROJECT_LABEL}={self.project}")
        ids = (one["Id"] for one in entries if one["Labels"].get(ONE_OFF_LABEL) == "True" and one["State"] != "exited")
        return {one.name: one for one in await asyncio.gather(*map(self.find_by_id, ids)) if one is not None and one.up}

    async def find(self, name: str) -> Container | None:
        """Return the project's container with this member or service name, or None if there is none."""
        known = await self.find_by_id(self._ids[name]) if name in self._ids else None
        return known or (await self.all()).get(name)

    async def require(self, name: str) -> Container:
        """Return the container with this name, or raise EnvironmentProblem if there is none.

        A missing container is not recreated, because it would not be the same member without its data.
        """
        container = await self.find(name)
        if container is None:
            raise ContainerMissing(
                f"project {self.project} has no container for {name}; it was removed outside this tool",
                hint="if you manage the project, recreate the container with `docker compose up --detach`",
            )
        return container

    async def find_by_id(self, container: str) -> Container | None:
        """Inspect a container. A throttled one can stay locked for minutes, and its last known state is then returned."""
        known = self.throttled.get(container)
        try:
            async with asyncio.timeout(_LOCKED_AFTER_S if known is not None and known.up else None):
                facts = await self.engine.get(f"/containers/{container}/json")
        except TimeoutError:
            return known
        if facts is not None and await self.engine.is_podman():
            facts = await to_docker_format(self.engine, facts)
        if facts is not None and container in self.throttled:
            self.throttled[container] = Container(facts)
        return Container(facts) if facts is not None else None

    def _name_from_labels(self, labels: Mapping[str, str], services: Collection[str]) -> str:
        """Derive a container's member name from its Compose labels: ``SERVICE``, or ``SERVICE-N`` for a replica."""
        service, number = to_member_name(labels[SERVICE_LABEL]), labels.get(_NUMBER_LABEL, "1")
        numbered = f"{service}-{to_member_name(number)}"
        is_replica = number != "1" or (numbered in self._renamed and numbered not in services)
        name = numbered if is_replica else service
        return self._renamed.get(name, name)
