"""Builds the observed state of members from their containers and Docker's health status."""

import asyncio
import contextlib
from collections.abc import Collection, Mapping
from typing import Any, Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.binaries.installed import container_digest, copies_of, main_binary, other_binaries
from meshkit_chaos.environments.kinds.compose.engine.addresses import parse_port_range
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers, find_detached_sidecars
from meshkit_chaos.environments.kinds.compose.faults.requirements import print_progress
from meshkit_chaos.environments.kinds.compose.members.addresses import addresses_by_network
from meshkit_chaos.environments.kinds.compose.project.isolation import BINARY_MOUNT_DIR
from meshkit_chaos.environments.members.checks import not_checked
from meshkit_chaos.environments.network.timeouts import pause_stopwatch
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec
from meshkit_chaos.faults import MemberState
from meshkit_chaos.slo import CheckResult, Duration
from meshkit_chaos.verdict.journal.events import MemberUp

_POLL_INTERVAL_S: Final = 0.5
_MAX_AWAITED_INTERVAL_NS: Final = 60 * 10**9
_MIN_TIMEOUT_S: Final = 120
"""With Docker's defaults, a container becomes unhealthy after three checks, 30 s apart."""


async def read_health(containers: ProjectContainers, member: str) -> CheckResult:
    """Return whether a member is running and healthy. The result is unknown if the Engine does not respond."""
    try:
        with pause_stopwatch("the Docker Engine"):
            container = await containers.find(member)
    except EnvironmentProblem as error:
        return not_checked(error.message)
    if container is None or not container.up or container.paused:
        return CheckResult(False, "the container is stopped or paused")
    return CheckResult(container.health == "healthy", f"Docker reports the health status {container.health}")


def find_unchecked(containers: Mapping[str, Container], names: Collection[str]) -> list[str]:
    """Return those of the named containers whose health Docker has not determined since a resume, a start or a failed check."""
    running = ((name, one) for name, one in containers.items() if name in names and one.up and not one.paused)
    return [
        name
        for name, one in running
        if one.health == "starting" or (one.health == "unhealthy") != bool(_health(one).get("FailingStreak"))
    ]


async def wait_until_checked(containers: ProjectContainers, names: Collection[str] | None, within: Duration) -> None:
    """Wait until Docker has determined the health of the named containers (None: all), or until the time is up."""
    with contextlib.suppress(TimeoutError, EnvironmentProblem):
        async with asyncio.timeout(max(within.seconds, _MIN_TIMEOUT_S)):
            first = {name: _health(one) for name, one in (await containers.all()).items() if names is None or name in names}
            if pending := [name for name, health in first.items() if _is_undecided(health, health)]:
                print_progress(f"waiting for Docker's next health check of {', '.join(pending)}")
            while pending:
                await asyncio.sleep(_POLL_INTERVAL_S)
                found = await containers.all()
                pending = [name for name in pending if name in found and _is_undecided(_health(found[name]), first[name])]


def decided_health(containers: Mapping[str, Container]) -> dict[str, CheckResult]:
    """Return the health of the containers that Docker has checked since their start or their last pause."""
    return {
        name: CheckResult(one.health == "healthy", f"Docker reports it as {one.health}")
        for name, one in containers.items()
        if (health := _health(one)) and (one.health == "healthy" or (one.health == "unhealthy" and health["FailingStreak"]))
    }


def _health(container: Container) -> Mapping[str, Any]:
    """Return the health details of a container that Docker is checking, or else an empty mapping."""
    if not container.up or container.paused or not (health := container.facts["State"].get("Health")):
        return {}
    return {**health, "Interval": (container.facts["Config"].get("Healthcheck") or {}).get("Interval", 0)}


def _is_undecided(health: Mapping[str, Any], first: Mapping[str, Any]) -> bool:
    """Return whether further checks may change a status. Failures up to the ``first`` status may be due to the fault."""
    if health.get("Status") == "unhealthy":
        return bool(health["FailingStreak"] == first["FailingStreak"])
    if health.get("Status") == "starting" or health.get("FailingStreak"):
        return True
    # The last check may have passed before the fault broke the container.
    return bool(health) and health["Log"] == first["Log"] and health["Interval"] <= _MAX_AWAITED_INTERVAL_NS


_UPDATABLE_SETTINGS: Final = ("BlkioWeight", "CpuShares", "CpusetCpus", "CpusetMems", "MemoryReservation", "PidsLimit")
"""What ``docker update`` can change, apart from the restart policy and the limits that faults set."""


def build_member_state(environment: EnvironmentState, spec: MemberSpec, container: Container | None) -> MemberState:
    """Build a member's state from its container, without its active faults.

    The binary digest is the image's digest, unless the container runs a binary that the environment mounted.
    """
    if container is None or not container.up:
        return MemberState(up=False, paused=False)
    mounts = {mount["Destination"] for mount in container.facts["Mounts"] or ()}
    is_mounted = all(f"{BINARY_MOUNT_DIR}/{name}" in mounts for name in copies_of(spec))
    image, image_digest = container.facts["Config"]["Image"], container.facts["Image"].removeprefix("sha256:")
    return MemberState(
        up=True,
        paused=container.paused,
        identity=container.identity,
        binary_digest=container_digest(spec, environment, image, image_digest) if is_mounted else image_digest,
        configuration_digest=container.configuration_digest(without=spec.joining),
    )


def describe_member(environment: EnvironmentState, spec: MemberSpec, container: Container | None) -> MemberUp:
    """Build the record of a deployed member, with its binary, digests and metrics URL."""
    state = build_member_state(environment, spec, container)
    return MemberUp(
        name=spec.name,
        pid=0,
        binary=next(iter(spec.builds), spec.binary) or (str(container.facts["Config"]["Image"]) if container else ""),
        binary_digest=state.binary_digest,
        configuration_digest=state.configuration_digest,
        metrics=spec.metrics,
        executable=main_binary(spec, environment.binaries),
        other_executables=other_binaries(spec, environment.binaries),
        dependency=spec.dependency,
    )


def describe_settings(
    name: str, containers: Mapping[str, Container], *, stopping: bool, has_ready_check: bool
) -> dict[str, str]:
    """Return what a fault or a custom action can change about a running container in the Engine."""
    container = containers[name]
    config, policy = container.facts["HostConfig"], container.facts["HostConfig"]["RestartPolicy"]
    restart = f"{policy['Name'] or 'no'}:{policy['MaximumRetryCount']}".removesuffix(":0")
    settings = {
        f"the container of {name}": "shutting down" if stopping else "running",
        f"the restart policy of {name}": repr(restart),
        f"the list of networks of {name}": ", ".join(sorted(container.networks)) or "empty",
        **{f"{key} of {name}": str(config.get(key) or "unset") for key in _UPDATABLE_SETTINGS},
    }
    if policy["MaximumRetryCount"] > container.facts["RestartCount"]:
        settings[f"the `on-failure` policy of {name}"] = "able to restart it"
    for network, addresses in addresses_by_network(container).items():
        automatic = {container.id[:12], container.facts["Config"]["Hostname"]}
        aliases = {container.name, *(container.networks[network].get("Aliases") or ())} - automatic
        if container.can_keep_address:
            settings[f"the address of {name} in {network}"] = " and ".join(addresses)
        settings[f"the list of host names of {name} in {network}"] = ", ".join(sorted(aliases))
    for port, bindings in (container.facts["NetworkSettings"]["Ports"] or {}).items():
        if bindings and all(
            parse_port_range(one["HostPort"]) for one in (config["PortBindings"] or {}).get(port) or [{"HostPort": ""}]
        ):
            settings[f"the host port for {port} of {name}"] = ", ".join(sorted({one["HostPort"] for one in bindings}))
    if health := container.facts["State"].get("Health"):
        # Docker calls a resumed container unhealthy until its next check. With `ready`, nothing waits for the first check.
        failing = (
            health["FailingStreak"]
            if container.health == "unhealthy"
            else container.health == "starting" and not has_ready_check
        )
        settings |= {} if failing else {f"the health check of {name}": "passing"}
    for sidecar in containers.keys() - find_detached_sidecars(container, containers):
        if containers[sidecar].shares_a_namespace_of(container):
            settings[f"the sidecar {sidecar}"] = f"attached to {name}"
    return settings if container.up else {}


def describe_unlisted_services(containers: Mapping[str, Container]) -> dict[str, str]:
    """Return the state of the services that are no members and that run, or that Docker is about to restart."""
    running = {name: container for name, container in containers.items() if container.exit_status is None}
    checked = {name: one for name, one in running.items() if one.facts["State"].get("Health")}
    return {
        **{f"the service {name}": "paused" if one.paused else "running" for name, one in running.items()},
        **{f"the health check of {name}": "passing" for name, one in checked.items() if one.health == "healthy"},
    }
