"""Examines the user's Compose project and the Engine before a run, including the ports of the host that services use."""

import json
import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands.allowlist import environment_commands, scenario_commands
from meshkit_chaos.environments.kinds.compose.engine.addresses import find_host_addresses, locate_engine, parse_port_range
from meshkit_chaos.environments.kinds.compose.engine.client import DockerEngine
from meshkit_chaos.environments.kinds.compose.engine.containers import Container
from meshkit_chaos.environments.kinds.compose.engine.podman import require_health_checks_to_run
from meshkit_chaos.environments.kinds.compose.faults.network import describe_shared_network
from meshkit_chaos.environments.kinds.compose.faults.processes import describe_shared_processes
from meshkit_chaos.environments.kinds.compose.faults.requirements import list_network_faults, uses_action
from meshkit_chaos.environments.kinds.compose.firewall import find_unfiltered_routes
from meshkit_chaos.environments.kinds.compose.project.images import base_images
from meshkit_chaos.environments.kinds.compose.project.isolation import (
    ServiceOverrides,
    isolate_project,
    map_members_to_services,
)
from meshkit_chaos.environments.kinds.compose.project.model import ComposeModel, external_names, parse_duration
from meshkit_chaos.environments.kinds.compose.project.runner import ComposeProject
from meshkit_chaos.environments.kinds.compose.project.shared_data import (
    SharedPlace,
    contains,
    find_other_storage,
    find_shared_places,
    is_system_path,
    outside_source,
)
from meshkit_chaos.environments.kinds.compose.state import project_name_of, specs_by_service
from meshkit_chaos.environments.kinds.compose.survey.conflicts import (
    describe_outside_references,
    describe_unaddressed_commands,
    find_command_conflicts,
    find_host_name_conflicts,
    find_network_conflicts,
    find_outside_requests,
    find_port_conflicts,
    find_saved_addresses,
    list_running_containers,
    ports_of_stack,
    read_text_files,
    reject_requests_to_stack,
)
from meshkit_chaos.environments.kinds.compose.survey.socket_users import (
    find_label_readers,
    find_socket_users,
    reject_socket_users,
)
from meshkit_chaos.environments.members.requests import address_of, network_checks
from meshkit_chaos.environments.risks import Concern, Risk, weigh_concerns
from meshkit_chaos.environments.state import EnvironmentState, ports_of
from meshkit_chaos.plan import Plan
from meshkit_chaos.scenario.environment_kinds.compose.kind import compose_settings_of
from meshkit_chaos.slo import Duration

# Requires ``compose.host_ports`` if one of a project's services names the host.
#
# A port that a service reaches through the host must keep its number in a run. Otherwise the run's services would reach
# whatever else listens there, which is usually the team's own stack.

_DOCKER_NAMES: Final = frozenset({"host.docker.internal", "gateway.docker.internal", "host.containers.internal"})


def published_ports(model: ComposeModel) -> set[int]:
    ports = (port for service in model["services"].values() for port in service.get("ports") or ())
    return {number for port in ports for number in parse_port_range(port.get("published"))}


def require_host_ports(model: ComposeModel, host_addresses: Collection[str]) -> Iterator[EnvironmentProblem]:
    """Yield a problem for each service that names the host. Call this if the environment does not declare ``host_ports``."""
    names = "|".join(map(re.escape, sorted({*host_addresses, *_DOCKER_NAMES, "host-gateway"})))
    pattern = re.compile(rf"(?<![\w.-])({names})(?![\w-]|\.\w)")
    published = ", ".join(map(str, sorted(published_ports(model)))) or "no port"
    for name, service in model["services"].items():
        texts = (_settings_text(service), *_mounted_texts(model, service))
        mention = next((found[1] for found in map(pattern.search, texts) if found), "")
        if mention or service.get("network_mode") == "host":
            how = f"names the host as {mention}" if mention else "uses the host's network"
            yield EnvironmentProblem(
                f"{name} {how}, but the environment does not declare which ports of the host its services connect to",
                hint=f"list them under `compose.host_ports`, or write `host_ports: []`; the project publishes {published}",
            )


def _settings_text(service: ComposeModel) -> str:
    words = (
        *(service.get("environment") or {}).values(),
        *(service.get("entrypoint") or ()),
        *(service.get("command") or ()),
        *(service.get("healthcheck") or {}).get("test", ()),
        *(json.dumps(service.get(key, ())) for key in ("post_start", "pre_stop", "extra_hosts")),
    )
    return " ".join(map(str, words))


def _mounted_texts(model: ComposeModel, service: ComposeModel) -> Iterator[str]:
    """Yield the service's configs, secrets and first small mounted files."""
    configs = [model[key][use["source"]] for key in ("configs", "secrets") for use in service.get(key) or ()]
    yield from (config.get("content") or os.environ.get(config.get("environment", ""), "") for config in configs)
    sources = [outside_source(model, mount) for mount in service.get("volumes") or ()] + [
        config.get("file", "") for config in configs
    ]
    for source in sources:
        if source.startswith("/") and not is_system_path(source):
            yield from (text for _, text in read_text_files(os.path.realpath(source)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """What a run must do to leave the user's stack alone, and why it cannot.

    ``warnings`` name what a run is allowed to change outside its project. ``notes`` name what it copies.
    """

    places: Sequence[SharedPlace] = ()
    shared: tuple[str, ...] = ()
    kept_ports: tuple[int, ...] = ()
    problems: Sequence[EnvironmentProblem] = ()
    warnings: Sequence[str] = ()
    notes: Sequence[str] = ()


async def survey_project(
    engine: DockerEngine, state: EnvironmentState, project: ComposeProject, plans: Sequence[Plan]
) -> Survey:
    """Examine a project for these plans. Raises EnvironmentProblem."""
    model, original = await project.load_models()
    await require_health_checks_to_run(engine, {name: one.get("healthcheck") for name, one in model["services"].items()})
    specs, local = specs_by_service(state), not (await locate_engine(engine)).remote
    services = {name: model["services"][service] for name, service in map_members_to_services(model, specs).items()}
    overrides = {name: ServiceOverrides(alias=spec.name, argv=spec.argv, env=spec.env) for name, spec in specs.items()}
    isolated = isolate_project(model, project_name_of(state), overrides, original=original, kept_ports=published_ports(model))
    running, networks = await list_running_containers(engine), await engine.get("/networks")

    declared, published = compose_settings_of(state.description).host_ports, published_ports(model)
    needed = {port: f"`compose.host_ports` lists {port}" for port in declared or () if port in published}
    for name, service in services.items():
        if service.get("network_mode") == "host":
            needed |= dict.fromkeys(ports_of(specs[name]).values(), f"{name} uses the host's network")

    volumes = {name: await engine.get(f"/volumes/{name}") for name in external_names(model, "volumes").values()}
    paths = {name: volume["Mountpoint"] for name, volume in volumes.items() if volume and local}
    shared = _resolve_shared(state, model)
    places = find_shared_places(model, shared=shared, volume_paths=paths)
    copied = [paths.get(place.source, place.source) for place in places if not place.why_not_copied]

    scenarios = [plan.scenario for plan in plans]
    commands = (*environment_commands(state.description, used_by=scenarios or None), *scenario_commands(scenarios))
    addresses = (address_of(check, state.description) for check in network_checks(state.description, scenarios))
    outside = find_outside_requests(addresses, running if local else (), published=published)
    stack_ports = ports_of_stack(running, original["name"])
    socket_users = find_socket_users(model, engine.name)
    problems = [
        *reject_socket_users(socket_users, shared=shared),
        *_reject_uncopied((one for one in places if one.source not in socket_users.values()), shared, running),
        *reject_requests_to_stack(outside, original["name"]),
        *(_reject_missing_volume(name) for name, volume in volumes.items() if volume is None),
        *(require_host_ports(isolated, await find_host_addresses(engine)) if declared is None else ()),
        *find_host_name_conflicts(isolated, running),
        *find_port_conflicts(needed, running, local=local),
        *find_network_conflicts(isolated, networks),
        *find_saved_addresses(isolated, (path for path in copied if path.startswith("/")), networks),
        *find_command_conflicts(original, commands, renumbered=(published | stack_ports) - needed.keys()),
        *_find_shared_namespaces({name: one for name, one in services.items() if not specs[name].once}, plans),
    ]
    outside_access = [
        *describe_outside_references(isolated),
        *describe_unaddressed_commands(commands, stack_ports),
        *(f"requests to {address} reach the container {one.name}, outside the project" for address, one in outside.items()),
        *(f"`compose.host_ports` lists {port}, which is outside the project" for port in declared or () if port not in needed),
    ]
    concerns: list[Concern] = [
        *_describe_uncopied(places, shared, running),
        *find_label_readers(original, running, engine.name),
        *(Risk("outside-access", text) for text in outside_access),
        *find_unfiltered_routes(isolated, networks),
        *(
            Risk("replaced-image", f"a run replaces the image {image}, because another Dockerfile needs that name")
            for image in sorted(base_images(model, original["name"]))
        ),
        *_describe_occupied_ports(needed),
    ]
    rejected, warnings = weigh_concerns(concerns, state.description)
    return Survey(
        places=places,
        shared=shared,
        kept_ports=tuple(needed),
        problems=[*problems, *rejected],
        warnings=warnings,
        notes=[place.describe(running) for place in places if not place.why_not_copied],
    )


def _describe_occupied_ports(needed: dict[int, str]) -> Iterator[str]:
    if needed:
        ports = ", ".join(map(str, sorted(needed)))
        yield f"{needed[min(needed)]}, so a run occupies the host's ports {ports}; do not start your own stack meanwhile"


def _describe_uncopied(places: Iterable[SharedPlace], shared: Sequence[str], running: Sequence[Container]) -> Iterator[Concern]:
    for place in (place for place in places if place.why_not_copied):
        if _is_listed(place, shared):
            yield place.describe(running)
        elif place.read_only:  # listing a mount such as `/` would also share every writable mount below it
            yield Risk("outside-access", place.describe(running))


def _is_listed(place: SharedPlace, shared: Sequence[str]) -> bool:
    return any(contains(one, place.source) for one in shared)


def _reject_uncopied(
    places: Iterable[SharedPlace], shared: Sequence[str], running: Sequence[Container]
) -> Iterator[EnvironmentProblem]:
    for place in places:
        if place.why_not_copied and not place.read_only and not _is_listed(place, shared):
            hint = f"mount it read-only, replace it in another Compose file, or add `shared: [{place.source}]` under `compose`"
            yield EnvironmentProblem(place.describe(running), hint=hint)


def _reject_missing_volume(name: str) -> EnvironmentProblem:
    return EnvironmentProblem(f"the external volume {name} does not exist", hint=f"run `docker volume create {name}`")


def _resolve_shared(state: EnvironmentState, model: ComposeModel) -> tuple[str, ...]:
    """Return the paths and volume names that ``compose.shared`` means. Raises EnvironmentProblem if one is not mounted."""
    mounts = [mount for service in model["services"].values() for mount in service.get("volumes") or ()]
    sources = {mount["source"]: source for mount in mounts if (source := outside_source(model, mount))}
    sources |= {source: source for source in (*sources.values(), *(place.source for place in find_other_storage(model)))}
    resolved = []
    for entry in compose_settings_of(state.description).shared:
        resolved.append(sources.get(entry) or os.path.realpath(Path(state.description.path).parent / os.path.expanduser(entry)))  # noqa: PTH111  # never raises
        if not any(contains(source, resolved[-1]) or contains(resolved[-1], source) for source in sources.values()):
            hint = f"mounted from outside the project: {', '.join(sorted(set(sources.values()))) or 'nothing'}"
            raise EnvironmentProblem(f"`compose.shared` lists {entry}, which no service mounts", hint=hint)
    return tuple(resolved)


def _find_shared_namespaces(services: dict[str, ComposeModel], plans: Sequence[Plan]) -> Iterator[EnvironmentProblem]:
    """Yield a problem for each member whose shared network or processes rule out a planned fault."""
    for name, service in services.items():
        if (mode := service.get("network_mode", "bridge")) != "bridge" and any(map(list_network_faults, plans)):
            yield EnvironmentProblem(describe_shared_network(name, mode))
        if service.get("pid") and any(uses_action(plan, "hit-process") for plan in plans):
            yield EnvironmentProblem(describe_shared_processes(name, service["pid"]))


def grace_periods(model: ComposeModel) -> Iterator[Duration]:
    """Return each service's ``stop_grace_period``, which is zero if it is not set."""
    return (parse_duration(service.get("stop_grace_period", "")) for service in model.get("services", {}).values())
