"""Generates the files of ``init --from KIND/NAME`` from the objects that were read from a cluster."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

import yaml

from meshkit_chaos.authoring.from_compose.draft import ENVIRONMENT_FILE, Draft, format_keys
from meshkit_chaos.authoring.from_compose.generator import find_fitting_packs
from meshkit_chaos.authoring.from_compose.layout import Layout, is_store, is_tool, server_of
from meshkit_chaos.authoring.from_compose.pack_adaptation import ADAPTERS, rewrite
from meshkit_chaos.authoring.from_compose.starter_scenarios import mark_incomplete_probes
from meshkit_chaos.authoring.from_kubernetes.cluster_reader import Container, Snapshot, read_containers, reference_of
from meshkit_chaos.authoring.from_kubernetes.pack_adaptation import PACKS, adapt_pack
from meshkit_chaos.authoring.from_kubernetes.starter_scenarios import add_starter_scenarios, distance_from_service, guess_port
from meshkit_chaos.authoring.packs import Pack
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.environments.kinds.kubernetes.client.resources import dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.pods.members import default_container
from meshkit_chaos.scenario.input_files import SCENARIOS
from meshkit_chaos.scenario.schema.environment import MAX_MEMBERS

_HEADER: Final = "# The pods of your workload. `meshkit-chaos init --from` guessed these values, so check them.\n"
_READY_S: Final = 90
_EXIT_MARGIN_S: Final = 15
_MIN_TIMEOUT_MINUTES: Final = 10
_MAX_PREFIX: Final = 50


def generate_files(snapshot: Snapshot, *, pack: Pack | None, members: Sequence[str], helper_image: str) -> Draft:
    """Return the files without writing them. ``members`` names containers, and replaces the guess. Raises UsageError."""
    if pack is not None and pack.name not in PACKS:
        raise UsageError(
            f"--from cannot adapt the pack {pack.name} to Kubernetes; expected one of {', '.join(PACKS)}",
            hint="omit --mesh to get an environment with starter scenarios",
        )
    pods = [read_containers(workload, snapshot) for workload in snapshot.workloads]
    _check_request(pods, members)
    servers = ADAPTERS[pack.name].servers if pack and pack.name in ADAPTERS else ()
    chosen = _name_members([one for pod in pods for one in _choose_containers(pod, snapshot, servers=servers, names=members)])
    stores: list[Container] = []
    notes = list(snapshot.notes)
    if pack is None:
        chosen, stores, unclear = _sort_workloads(chosen, snapshot, names=members)
        notes += (f"{reference_of(one.workload)} is left out, because it shows no TCP port to probe" for one in unclear)
    elif pack.name == "meshkit" and len(chosen) > 1 and (single := [one for one in chosen if one.replicas == 1]):
        chosen.remove(single[-1])
        stores = [replace(single[-1], name="leases")]
    draft = Draft(Layout(members=[*chosen], dependencies=[*stores], jobs=[], others=[]), notes)
    if pack is not None:
        adapt_pack(draft, pack, members=chosen, snapshot=snapshot)
    else:
        add_starter_scenarios(draft, chosen, snapshot)
        fitting = [name for name in find_fitting_packs([one for pod in pods for one in pod if server_of(one)]) if name in PACKS]
        draft.notes += (f"for ready-made scenarios, run `init` in another directory with --mesh {name}" for name in fitting)
    _set_time_limits(draft, [*chosen, *stores])
    _slow_down_probes(draft)
    if pack is None:
        mark_incomplete_probes(draft)
    draft.notes += dict.fromkeys(_describe_workloads(chosen))
    draft.notes.append(f"the nodes must be able to pull {helper_image}, which injects the faults (--helper-image)")
    environment = _format_environment(draft, snapshot, members=chosen, stores=stores, helper_image=helper_image)
    draft.files = {ENVIRONMENT_FILE: environment, **draft.files}
    return draft


def first_command(draft: Draft) -> str:
    workloads = yaml.safe_load(draft.files[SCENARIOS]).get("workloads", {}).values()
    writes = any(one["model"] != "requests" for one in workloads) or any(
        "writes: true" in text for text in draft.files.values()
    )
    return "meshkit-chaos run --tag smoke" + " --allow-writes" * writes


def _check_request(pods: Sequence[Sequence[Container]], members: Sequence[str]) -> None:
    names = list(dict.fromkeys(one.name for pod in pods for one in pod))
    if unknown := [name for name in members if name not in names]:
        raise UsageError(f"--member {unknown[0]}: there is no such container", hint=f"available: {', '.join(names)}")
    for first, *_ in pods:
        if not 1 <= first.replicas <= MAX_MEMBERS:
            raise UsageError(
                f"{reference_of(first.workload)} has {first.replicas} replicas; expected 1 to {MAX_MEMBERS}",
                hint="scale it with `kubectl scale`, or choose another workload",
            )


def _choose_containers(
    pod: Sequence[Container], snapshot: Snapshot, *, servers: Sequence[str], names: Sequence[str]
) -> list[Container]:
    """Return the named containers of a pod, or else those that run one of ``servers``, or else the one behind its Service."""
    if found := [one for one in pod if one.name in names] or [one for one in pod if server_of(one) in servers]:
        return found
    if servers:
        raise UsageError(
            f"no container of {reference_of(pod[0].workload)} seems to run {' or '.join(servers)}",
            hint=f"omit --mesh, or name the container with --member; available: {', '.join(one.name for one in pod)}",
        )
    default = default_container(pod[0].workload)
    return [min(pod, key=lambda one: (distance_from_service(one, snapshot), is_tool(one), one.name != default))]


def _sort_workloads(
    containers: Sequence[Container], snapshot: Snapshot, *, names: Sequence[str]
) -> tuple[list[Container], list[Container], list[Container]]:
    """Return the members, the dependencies, and the containers without a known port. A dependency has a single replica."""
    unclear = [one for one in containers if not guess_port(one, snapshot)]
    required = unclear if len(unclear) == len(containers) else [one for one in unclear if one.spec["name"] in names]
    if required:
        raise UsageError(
            f"{reference_of(required[0].workload)} shows no TCP port of its container {required[0].spec['name']}, so it cannot "
            "be probed",
            hint="add `ports` or a readiness probe to the container, or choose another one with --member CONTAINER",
        )
    clear = [one for one in containers if one not in unclear]
    stores = [one for one in clear if is_store(one) and one.replicas == 1 and one.spec["name"] not in names]
    members = [one for one in clear if one not in stores]
    return (members, stores, unclear) if members else (stores, [], unclear)


def _name_members(containers: Sequence[Container]) -> list[Container]:
    """Name members after their workload, as its pods are, but after their container if they share a pod."""
    sharing = Counter(reference_of(container.workload) for container in containers)
    named: dict[str, Container] = {}
    for one in containers:
        name = (one.name if sharing[reference_of(one.workload)] > 1 else name_of(one.workload))[:_MAX_PREFIX].rstrip("-")
        name += str(len(named) + 1) if name in named else ""
        named[name] = replace(one, name=name, server=server_of(one))
    return list(named.values())


def _set_time_limits(draft: Draft, containers: Sequence[Container]) -> None:
    """Allow for the pods' grace periods and readiness probes, even in a scenario that restarts every member in turn."""
    grace_s, ready_s = (
        max(container.grace_s for container in containers),
        _READY_S + max(container.health_delay_s for container in containers),
    )
    draft.keys["ready"] = {**draft.keys["ready"], "within": f"{ready_s}s"}
    draft.keys["stop_within"] = f"{grace_s + _EXIT_MARGIN_S}s"
    draft.notes.append(f"a member may take {ready_s} s to become ready, and its grace period is {grace_s} s")
    restarts = sum(container.replicas for container in containers)
    minutes = _MIN_TIMEOUT_MINUTES + math.ceil(restarts * (grace_s + ready_s) / 60)
    rewrite(draft, r"^(?=    steps:)", f"    timeout: {minutes}m\n")


def _slow_down_probes(draft: Draft) -> None:
    """Probe at most twice a second. A sample is unknown if the API server delays it by more than the probe's interval."""
    rewrite(draft, r"^      every: (\d\d|[1-4]\d\d)ms\b.*\n", "")
    rewrite(draft, r"^    probe:.*\n(?:      (?!every:).*\n)+(?!      )", r"\g<0>      every: 500ms\n")
    rewrite(draft, r"within: \d{1,3}ms", "within: 1s")
    draft.notes.append("probes go through the API server, so they run at most every 500ms, and no `within` is below 1s")


def _describe_workloads(members: Sequence[Container]) -> Iterator[str]:
    for one in members:
        reference = reference_of(one.workload)
        if len(one.pod["spec"]["containers"]) > 1:
            yield f"the members {one.name}-N are the container {one.spec['name']} of {reference} (--member)"
        if (ready := dig(one.workload, "status.readyReplicas", 0)) < one.replicas:
            yield f"only {ready} of the {one.replicas} pods of {reference} are ready; a run needs all of them"


def _workload_entry(container: Container) -> dict[str, object]:
    kind, _, workload = reference_of(container.workload).partition("/")
    several = len(container.pod["spec"]["containers"]) > 1
    return {kind: workload, **({"container": container.spec["name"]} if several else {})}


def _format_environment(
    draft: Draft, snapshot: Snapshot, *, members: Sequence[Container], stores: Sequence[Container], helper_image: str
) -> str:
    common = draft.ports[members[0].name]
    entries = [
        {**_workload_entry(member), "count": member.replicas}
        | ({} if member.name == name_of(member.workload) else {"name": member.name})
        | ({} if draft.ports[member.name] == common else {"ports": draft.ports[member.name]})
        for member in members
    ]
    keys = {
        "version": 1,
        "extends": draft.base,
        "name": f"kubernetes-{members[0].name}",
        "kind": "kubernetes",
        "context": snapshot.context,
        "namespace": snapshot.namespace,
        "helper_image": helper_image,
        "members": entries if len(entries) > 1 else entries[0],
        "ports": common,
        "dependencies": [
            {"name": store.name, **_workload_entry(store)} | ({"ports": {"main": store.ports[0]}} if store.ports else {})
            for store in stores
        ],
    }
    return _HEADER + format_keys(keys | draft.keys)
