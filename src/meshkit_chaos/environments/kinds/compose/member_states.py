"""Builds the observed state of members from their containers, which a run compares before and after its faults."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.environments.installed_binaries import container_digest, copies_of, main_binary, other_binaries
from meshkit_chaos.environments.kinds.compose.address_retention import addresses_by_network
from meshkit_chaos.environments.kinds.compose.containers import Container, find_detached_sidecars
from meshkit_chaos.environments.kinds.compose.host_addresses import parse_port_range
from meshkit_chaos.environments.kinds.compose.project_isolation import BINARY_MOUNT_DIR
from meshkit_chaos.environments.state_directory import EnvironmentState, MemberSpec
from meshkit_chaos.faults import MemberState
from meshkit_chaos.run_journal.events import MemberUp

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
