"""Finds conflicts between a run's project and what already runs on the host, also in mounted text files.

A typical case is the team's own project from the same Compose file.
"""

import asyncio
import contextlib
import errno
import ipaddress
import itertools
import re
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.allowlist import CommandUse
from meshkit_chaos.environments.kinds.compose.engine.addresses import is_this_machine
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.environments.kinds.compose.engine.containers import PROJECT_LABEL, Container
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel, external_names, replica_count

_NOT_SETTINGS: Final = re.compile(
    r"compose.*\.ya?ml$|\.(md|jsonl)$|(^|[._-])logs?($|[._-])|^(\.git|chaos-results|node_modules)$"
)
_MAX_FILES: Final = 1000
_MAX_FILE_BYTES: Final = 256 * 1024


def read_text_files(source: str) -> Iterator[tuple[Path, str]]:
    """Yield the path and text of a file, or of the first files of a directory, level by level. Unreadable files are skipped."""
    pending = [Path(source)]
    for path in pending:  # the list grows during iteration
        with contextlib.suppress(OSError, UnicodeDecodeError):
            if _NOT_SETTINGS.search(path.name) or path.is_symlink():
                continue
            if path.is_dir():
                pending += sorted(path.iterdir())[: _MAX_FILES - len(pending)]
            elif path.is_file() and path.stat().st_size <= _MAX_FILE_BYTES:
                yield path, path.read_text(encoding="utf-8")


_IPV4_ADDRESS: Final = re.compile(r"(?<![\w.])(?:\d{1,3}\.){3}[1-9]\d{0,2}(?![\w.]|/\d)")
_RUN_PROJECT: Final = re.compile(r"(chaos-[0-9a-z]{26})?")
"""Matches the project name of another run, and the empty name of a network that belongs to no project."""


async def list_running_containers(engine: DockerEngine) -> list[Container]:
    listed = await engine.get("/containers/json")
    found = await asyncio.gather(*(engine.get(f"/containers/{entry['Id']}/json") for entry in listed))
    return [Container(facts) for facts in found if facts is not None]


def is_part_of_a_run(container: Container) -> bool:
    return bool((project := container.labels.get(PROJECT_LABEL)) and _RUN_PROJECT.fullmatch(project))


def find_host_name_conflicts(model: ComposeModel, running: Sequence[Container]) -> Iterator[EnvironmentProblem]:
    """Yield a problem if a running container already uses a service's host name in an external network.

    Docker would resolve the name to either container. The run's container would then get the other's clients, and the other
    container would hide the faults. Names in private networks count too: Docker searches a container's networks in the order of
    their names, and a run renames them.
    """
    attachments = [one for service in model["services"].values() for one in (service.get("networks") or {}).values()]
    names = {alias for settings in attachments for alias in (settings or {}).get("aliases", ())}
    for key, network in external_names(model, "networks").items():
        for other in (container for container in running if network in container.networks):
            if conflicts := names & {other.name, *(other.networks[network].get("Aliases") or ())}:
                yield EnvironmentProblem(
                    f"the container {other.name} already uses the host name {min(conflicts)} in the external network "
                    f"{network}, and this environment needs the same name",
                    hint="stop that container, or give the environment its own network by adding a compose file with "
                    f"`networks: {{{key}: {{external: false}}}}`",
                )
                break


def find_port_conflicts(
    needed: Mapping[int, str], running: Sequence[Container], *, local: bool
) -> Iterator[EnvironmentProblem]:
    """Yield a problem if a host port that a run needs is in use. ``needed`` has the reason for each port."""
    owners = _port_owners(running)
    for port, reason in sorted(needed.items()):
        if (owner := owners.get(port)) is not None or (local and _is_listening(port)):
            user, alternative = (
                (f"the container {owner.name}", _suggest_testing_in_place(owner.labels)) if owner else ("a program", "")
            )
            yield EnvironmentProblem(
                f"{reason}, so a run needs port {port} of the host, but {user} "
                "is using that port and would get the run's traffic",
                hint=f"stop it, or add a compose file in which services reach each other only by name{alternative}",
            )
            return


def _port_owners(running: Sequence[Container]) -> dict[int, Container]:
    return {
        int(binding["HostPort"]): container
        for container in running
        for bindings in (container.facts["NetworkSettings"]["Ports"] or {}).values()
        for binding in bindings or ()
    }


def find_outside_requests(
    addresses: Iterable[tuple[str, str]], running: Sequence[Container], *, published: Collection[int]
) -> dict[str, Container]:
    """Return the containers that requests would reach by IP address, or by a port that the run's files do not publish."""
    by_port = {str(port): owner for port, owner in _port_owners(running).items() if port not in published}
    by_address = {address: container for container in running for address in container.addresses}
    return {
        f"{host}:{port}": by_address.get(host) or by_port[port]
        for host, port in addresses
        if host in by_address or (port in by_port and "${" not in host and is_this_machine(host))
    }


def ports_of_stack(running: Sequence[Container], project: str) -> set[int]:
    """Return the host ports that the team's own copy of the project publishes now."""
    return {port for port, owner in _port_owners(running).items() if owner.labels.get(PROJECT_LABEL) == project}


def describe_unaddressed_commands(commands: Iterable[CommandUse], ports: Collection[int]) -> Iterator[str]:
    """Warn about commands that may use a default or built-in address, as ``redis-cli ping`` does."""
    places = [use.where for use in commands if not re.search(r"\.(host|container)\}", " ".join(use.argv))]
    if ports and places:
        yield (
            f"{', '.join(dict.fromkeys(places))}: if the command connects to port {' or '.join(map(str, sorted(ports)))} of "
            "this machine, it reaches your own stack and not the run's copy"
        )


def reject_requests_to_stack(outside: Mapping[str, Container], project: str) -> Iterator[EnvironmentProblem]:
    """Yield a problem for each request that would reach the team's own copy of the project."""
    for address, owner in outside.items():
        if owner.labels.get(PROJECT_LABEL) == project:
            yield EnvironmentProblem(
                f"requests to {address} would reach the container {owner.name} of your own stack, and not the run's copy",
                hint="use the service's name and its port in the container, or add the file or profile that publishes the port",
            )


def _is_listening(port: int) -> bool:
    with socket.socket() as trial:
        trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            trial.bind(("", port))
        except OSError as error:
            return error.errno == errno.EADDRINUSE
    return False


def _suggest_testing_in_place(labels: Mapping[str, str]) -> str:
    return (
        f"; to test that stack itself, use `compose: {{project: {labels[PROJECT_LABEL]}}}`" if PROJECT_LABEL in labels else ""
    )


def find_network_conflicts(model: ComposeModel, existing: Sequence[Mapping[str, Any]]) -> Iterator[EnvironmentProblem]:
    """Yield a problem for each external network that is missing, and each fixed subnet that is taken."""
    for key, network in (model.get("networks") or {}).items():
        if network.get("external"):
            if not any(network["name"] in (other["Name"], other["Id"]) for other in existing):
                message = f"the external network {network['name']} does not exist"
                yield EnvironmentProblem(message, hint=f"run `docker network create {network['name']}`")
            continue
        subnets = [pool["subnet"] for pool in (network.get("ipam") or {}).get("config") or () if "subnet" in pool]
        for other in existing:
            pools = other["IPAM"]["Config"] or ()
            taken = [f"subnet {subnet}" for subnet in subnets if any(_overlap(subnet, pool["Subnet"]) for pool in pools)]
            if taken:
                yield EnvironmentProblem(
                    f"the network {key} has the fixed {taken[0]}, which the Docker network {other['Name']} already uses",
                    hint="remove that network with `docker compose down` (a stopped stack keeps its networks), or set another "
                    f"value for runs through `compose.variables` or a further compose file"
                    f"{_suggest_testing_in_place(other['Labels'] or {})}",
                )


def find_saved_addresses(
    model: ComposeModel, sources: Iterable[str], existing: Sequence[Mapping[str, Any]]
) -> Iterator[EnvironmentProblem]:
    """Yield a problem if the data that a run would copy holds an address in another Compose project's network.

    Redis Sentinel, for example, saves its peers' addresses. The copies would contact the team's containers instead of each
    other, and Docker's firewall does not reliably prevent that.
    """
    joined = external_names(model, "networks").values()
    pools = [
        (network, pool)
        for network in existing
        if network["Name"] not in joined and not _RUN_PROJECT.fullmatch((network["Labels"] or {}).get(PROJECT_LABEL, ""))
        for pool in network["IPAM"]["Config"] or ()
    ]
    for path, text in (file for source in sources if pools for file in read_text_files(source)):
        for address, (network, pool) in itertools.product(dict.fromkeys(_IPV4_ADDRESS.findall(text)), pools):
            if address != pool.get("Gateway") and _overlap(address, pool["Subnet"]):
                yield EnvironmentProblem(
                    f"{path} holds the address {address} in the Docker network {network['Name']}, so the run's copy would "
                    "contact that stack instead of the run's containers",
                    hint="run from a fresh checkout, or add a compose file that mounts the original files or an empty volume "
                    f"there{_suggest_testing_in_place(network['Labels'])}",
                )
                return


def _overlap(first: str, second: str) -> bool:
    try:
        return ipaddress.ip_network(first, strict=False).overlaps(ipaddress.ip_network(second, strict=False))
    except ValueError:  # Docker reports an invalid subnet
        return False


def find_command_conflicts(
    model: ComposeModel, commands: Iterable[CommandUse], *, renumbered: Collection[int]
) -> Iterator[EnvironmentProblem]:
    """Yield a problem for each command on this machine that would address the team's stack instead of the run's."""
    names = {
        service.get("container_name") or f"{model['name']}-{name}-{number}"
        for name, service in model["services"].items()
        for number in range(1, replica_count(service) + 1)
    }
    for use in commands:
        text = " ".join(use.argv)
        if "${member.container}" in text:
            continue
        if re.search(r"\bdocker\b", text):
            found = sorted(names.intersection(re.split(r"[^\w.-]+", text))) or re.findall(
                r"docker[ -]compose|\$\{member.name\}", text
            )
            hint = "use `docker` with ${member.container}"
        else:
            ports = re.findall(r"(?:localhost|127\.0\.0\.1)\W(?:\W*(?:p|port)\W*)?(\d+)", text)
            ports += [] if ".host}" in text else re.findall(r" --?(?:p|port)[ =]?(\d+)", text)
            found = [f"port {port} of this machine" for port in ports if int(port) in renumbered]
            hint = "use ${member.host} and ${member.port.NAME}"
        if found:
            message = f"{use.where}: the command uses {found[0]}, which would address your own stack and not the run's copy"
            yield EnvironmentProblem(message, hint=hint)


def describe_outside_references(model: ComposeModel) -> Iterator[str]:
    """Yield a warning for each network or container outside the project that the run's containers are attached to."""
    for network in external_names(model, "networks").values():
        yield f"the run's containers join the external network {network}, where they can reach other containers and be reached"
    for name, service in model["services"].items():
        if (mode := service.get("network_mode", "none")) != "none" and ":" not in mode:
            yield f"{name} joins the shared network `{mode}`, where it can reach other containers and be reached"
        if service.get("privileged"):
            yield f"{name} may change the machine, through `privileged: true`"
        for link in service.get("external_links") or ():
            yield f"{name} may change a container outside the project, through `external_links: {link}`"
        for key in ("network_mode", "pid", "ipc", "volumes_from"):
            values = service.get(key) or ()
            for value in [values] if isinstance(values, str) else values:
                if value.startswith("container:"):
                    yield f"{name} may change a container outside the project, through `{key}: {value}`"
                elif value == "host" and key in {"pid", "ipc"}:
                    yield f"{name} may change programs outside the project, through `{key}: host`"
