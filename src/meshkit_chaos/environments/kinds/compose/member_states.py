"""Builds the observed state of members from their containers, which a run compares before and after its faults."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from meshkit_chaos.environments.kinds.compose.address_retention import addresses_by_network
from meshkit_chaos.environments.kinds.compose.containers import Container, find_detached_sidecars
from meshkit_chaos.environments.kinds.compose.fault_requirements import uses_action
from meshkit_chaos.environments.kinds.compose.host_addresses import parse_port_range
from meshkit_chaos.environments.kinds.compose.project_isolation import BINARY_MOUNT_DIR
from meshkit_chaos.environments.state_directory import EnvironmentState, MemberSpec
from meshkit_chaos.faults import MemberState
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.run_journal.events import MemberUp

_UPDATABLE_SETTINGS: Final = ("BlkioWeight", "CpuShares", "CpusetCpus", "CpusetMems", "MemoryReservation", "PidsLimit")
"""What ``docker update`` can change, apart from the restart policy and the limits that faults set."""


def build_member_state(environment: EnvironmentState, spec: MemberSpec, container: Container | None) -> MemberState:
    """Build a member's state from its container, without its active faults.

    The binary digest is the image's digest, unless the container runs a binary that the environment mounted.
    """
    if container is None or not container.up:
        return MemberState(up=False, paused=False)
    mounted = container.facts["Config"]["Entrypoint"] == [f"{BINARY_MOUNT_DIR}/{spec.binary}"]
    binary = environment.binaries.get(spec.binary) if mounted else None
    return MemberState(
        up=True,
        paused=container.paused,
        identity=container.identity,
        binary_digest=binary.digest if binary is not None else container.facts["Image"].removeprefix("sha256:"),
        configuration_digest=container.configuration_digest(without=spec.joining),
    )


def describe_member(environment: EnvironmentState, spec: MemberSpec, container: Container | None) -> MemberUp:
    """Build the record of a deployed member, with its binary, digests and metrics URL."""
    state = build_member_state(environment, spec, container)
    return MemberUp(
        name=spec.name,
        pid=0,
        binary=spec.binary or (str(container.facts["Config"]["Image"]) if container else ""),
        binary_digest=state.binary_digest,
        configuration_digest=state.configuration_digest,
        metrics=spec.metrics,
        executable=environment.binaries.get(spec.binary),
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


def describe_restart_risks(
    containers: Mapping[str, Container], members: Collection[str], plans: Collection[Plan]
) -> Iterator[str]:
    """Yield warnings about the host ports, addresses and data that members may lose when a plan restarts them."""

    def has_changing_port(name: str) -> bool:
        ports = (containers[name].facts["HostConfig"]["PortBindings"] or {}).values()
        return any(len(parse_port_range(one["HostPort"])) != 1 for bindings in ports for one in bindings or ())

    def has_tmpfs(name: str) -> bool:
        facts = containers[name].facts
        return bool(facts["HostConfig"].get("Tmpfs")) or any(mount["Type"] == "tmpfs" for mount in facts["Mounts"] or ())

    def may_take_an_address(name: str) -> bool:
        one = containers[name]
        restarts = one.exit_status is None and one.facts["HostConfig"]["RestartPolicy"]["Name"] not in {"", "no"}
        dynamic = {key for key, network in one.networks.items() if not (network.get("IPAMConfig") or {}).get("IPv4Address")}
        return restarts and any(dynamic & containers[member].networks.keys() for member in members if exits or member != name)

    exits = any(node.step.may_exit for plan in plans for node in plan.nodes if isinstance(node, InjectNode))
    exits = exits or any(uses_action(plan, "limit-memory") or uses_action(plan, "hit-process") for plan in plans)
    if limited := [
        name for name, one in containers.items() if one.up and one.facts["HostConfig"]["RestartPolicy"]["MaximumRetryCount"]
    ]:
        yield (
            f"a crash of {' or '.join(limited)} during the run uses up one of its `on-failure` retries, so Docker may not "
            "restart it later; `docker restart` resets the count"
        )
    if not exits and not any(uses_action(plan, "start") for plan in plans):
        return
    stops = exits or any(uses_action(plan, "kill") or uses_action(plan, "stop") for plan in plans)
    if stops and (names := list(filter(may_take_an_address, containers))):
        yield (
            f"if Docker restarts {' or '.join(names)} while a member is down, that member can lose its IP address, and the run "
            "ends dirty; to prevent that, give each service an `ipv4_address`, or test a copy with `compose.files`"
        )
    for member in members:
        if names := [name for name, one in containers.items() if one.up and one.shares_a_namespace_of(containers[member])]:
            yield f"a restart of {member} also restarts its sidecars, whose commands then run again: {', '.join(names)}"
    if names := list(filter(has_tmpfs, members)):
        yield f"a restart of {' or '.join(names)} empties its tmpfs mounts"
    if names := list(filter(has_changing_port, members)):
        yield (
            f"Docker gives {', '.join(names)} new host ports at every start, so your clients may lose a restarted member; "
            "to prevent that, publish a fixed port for each"
        )


def describe_unlisted_services(containers: Mapping[str, Container]) -> dict[str, str]:
    """Return the state of the services that are no members and that run, or that Docker is about to restart."""
    running = {name: container for name, container in containers.items() if container.exit_status is None}
    checked = {name: one for name, one in running.items() if one.facts["State"].get("Health")}
    return {
        **{f"the service {name}": "paused" if one.paused else "running" for name, one in running.items()},
        **{f"the health check of {name}": "passing" for name, one in checked.items() if one.health == "healthy"},
    }
