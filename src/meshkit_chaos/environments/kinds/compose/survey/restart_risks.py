"""Warns about what the containers of a running project can lose when they restart, such as a stale bind mount."""

import contextlib
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.addresses import locate_engine, parse_port_range
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.environments.kinds.compose.engine.containers import Container
from meshkit_chaos.environments.kinds.compose.faults.requirements import uses_action
from meshkit_chaos.environments.kinds.compose.project.shared_data import backing_directory
from meshkit_chaos.environments.risks import Concern, Risk
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.plan.upgrades import has_upgrade

# Finds bind mounts whose source has changed since their container started, for example after a switch of git branch.
#
# The container still sees the old file or directory. Docker mounts the path again at the next start, and creates an empty
# directory if it is missing.

_WORKING_DIR_LABEL: Final = "com.docker.compose.project.working_dir"


def check_bind_mounts(containers: Mapping[str, Container], bound_volumes: Mapping[str, str]) -> Iterator[Concern]:
    """Yield a risk for each changed source on this machine. Raises EnvironmentProblem if one is missing.

    ``bound_volumes`` has the host directory behind each volume, if there is one.
    """
    for name, container in containers.items():
        for mount in container.facts["Mounts"] or ():
            if not (path := mount["Source"] if mount["Type"] == "bind" else bound_volumes.get(mount.get("Name"))):
                continue
            source = Path(path)
            with contextlib.suppress(PermissionError):  # only the Engine can read the path
                if not source.exists():
                    message = (
                        f"{name} mounts {source}, which no longer exists, so a restart would fail or mount an empty directory"
                    )
                    if Path(container.labels.get(_WORKING_DIR_LABEL, source)).is_dir():
                        raise EnvironmentProblem(message, hint="restore the path, or run `docker compose up`")
                    yield message  # this process may run in a container that does not see the host's files
                elif _has_changed(source, mount["Destination"], container):
                    message = f"{source} has changed since {name} started, so a restart may change how {name} behaves"
                    yield Risk("changed-mounts", message)


def _has_changed(source: Path, destination: str, container: Container) -> bool:
    """Return whether a file or symbolic link is newer than the container or, as only root can see, a directory was replaced."""
    if (source.is_symlink() or source.is_file()) and source.lstat().st_ctime > container.started_at.timestamp():
        return True
    with contextlib.suppress(OSError):
        return not source.samefile(f"/proc/{container.facts['State']['Pid']}/root{destination}")
    return False


async def find_restart_risks(
    engine: DockerEngine, containers: Mapping[str, Container], members: Collection[str], plans: Collection[Plan]
) -> list[Concern]:
    """Return warnings about the host ports, addresses and data that members may lose when a plan restarts them.

    Raises EnvironmentProblem if a restart would break a member.
    """
    volumes = (await engine.get("/volumes"))["Volumes"] or ()
    in_memory = {one["Name"] for one in volumes if (one["Options"] or {}).get("type") in {"tmpfs", "ramfs"}}
    warnings = list[Concern](_describe_risks(containers, members, plans, in_memory))
    warnings += _describe_lasting_limits({name: containers[name] for name in members}, plans)
    if _may_restart(plans) and (await locate_engine(engine)).direct:
        bound = {one["Name"]: backing_directory(one["Options"] or {}) for one in volumes}
        warnings += check_bind_mounts(_with_sidecars(containers, members), bound)
    return warnings


def _describe_lasting_limits(members: Mapping[str, Container], plans: Collection[Plan]) -> Iterator[str]:
    steps = (step for plan in plans for step in fault_steps(plan.scenario.steps) if "limit-cpu" in CATALOGUE[step.fault].pulls)
    named = ((step.target.dependency,) if step.target.dependency else step.target.names for step in steps)
    settings = {name: members[name].facts["HostConfig"] for names in named for name in names or members if name in members}
    if unlimited := ", ".join(
        name for name, own in sorted(settings.items()) if not (own.get("NanoCpus") or own.get("CpuQuota"))
    ):
        yield (
            f"Docker cannot unset a CPU limit, so {unlimited} may keep an unlimited quota (-1) until recreated; it overrides a "
            "later `docker update --cpus` at the next restart. To prevent that, give the service `cpus`"
        )


def _may_exit(plans: Collection[Plan]) -> bool:
    expected = any(node.step.may_exit for plan in plans for node in plan.nodes if isinstance(node, InjectNode))
    expected = expected or any(plan.environment.may_exit for plan in plans)
    return expected or any(uses_action(plan, "limit-memory") or uses_action(plan, "hit-process") for plan in plans)


def _may_restart(plans: Collection[Plan]) -> bool:
    return _may_exit(plans) or any(uses_action(plan, "start") for plan in plans)


def _with_sidecars(containers: Mapping[str, Container], members: Collection[str]) -> dict[str, Container]:
    """Return the members' containers, and the running ones that are restarted with them."""
    return {
        name: one
        for name, one in containers.items()
        if name in members or (one.up and any(one.shares_a_namespace_of(containers[member]) for member in members))
    }


def _memory_mounts(container: Container, memory_volumes: Collection[str]) -> list[str]:
    """Return the paths whose content Docker may discard when the container stops."""
    mounts = (one for one in container.facts["Mounts"] or () if one["Type"] == "tmpfs" or one.get("Name") in memory_volumes)
    return sorted({*(container.facts["HostConfig"].get("Tmpfs") or ()), *(one["Destination"] for one in mounts)})


def _describe_risks(
    containers: Mapping[str, Container], members: Collection[str], plans: Collection[Plan], memory_volumes: Collection[str]
) -> Iterator[str]:
    def has_changing_port(name: str) -> bool:
        ports = (containers[name].facts["HostConfig"]["PortBindings"] or {}).values()
        return any(len(parse_port_range(one["HostPort"])) != 1 for bindings in ports for one in bindings or ())

    def may_take_an_address(name: str) -> bool:
        one = containers[name]
        restarts = one.exit_status is None and one.facts["HostConfig"]["RestartPolicy"]["Name"] not in {"", "no"}
        dynamic = {key for key, network in one.networks.items() if not (network.get("IPAMConfig") or {}).get("IPv4Address")}
        others = (containers[member] for member in members if exits or member != name)
        return restarts and any(other.can_keep_address and dynamic & other.networks.keys() for other in others)

    exits = _may_exit(plans)
    if limited := [
        name for name, one in containers.items() if one.up and one.facts["HostConfig"]["RestartPolicy"]["MaximumRetryCount"]
    ]:
        yield (
            f"a crash of {' or '.join(limited)} during the run uses up one of its `on-failure` retries, so Docker may not "
            "restart it later; `docker restart` resets the count"
        )
    if not _may_restart(plans):
        return
    if any(has_upgrade(plan.scenario) for plan in plans):
        yield (
            "an upgraded member gets a new container, and loses what it writes outside volumes and bind mounts. Do not run "
            "`compose up`, `start` or `restart` until the first version is restored or the new one is accepted"
        )
    stops = exits or any(uses_action(plan, "kill") or uses_action(plan, "stop") for plan in plans)
    if stops and (names := list(filter(may_take_an_address, containers))):
        yield (
            f"if Docker restarts {' or '.join(names)} while a member is down, that member can lose its IP address, and the run "
            "ends dirty; to prevent that, give each service an `ipv4_address`, or test a copy with `compose.files`"
        )
    for member in members:
        if names := [name for name, one in containers.items() if one.up and one.shares_a_namespace_of(containers[member])]:
            yield f"a restart of {member} also restarts its sidecars, whose commands then run again: {', '.join(names)}"
    for name, one in _with_sidecars(containers, members).items():
        if paths := _memory_mounts(one, memory_volumes):
            yield f"a restart of {name} can empty its tmpfs mounts: {', '.join(paths)}"
    if names := list(filter(has_changing_port, members)):
        yield (
            f"Docker gives {', '.join(names)} new host ports at every start, so your clients may lose a restarted member; "
            "to prevent that, publish a fixed port for each"
        )
