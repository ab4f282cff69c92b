"""Ports, checks, metrics and first scenarios for workloads that have no pack."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from meshkit_chaos.authoring.from_compose.draft import Draft, format_flow
from meshkit_chaos.authoring.from_compose.layout import container_names, find_port
from meshkit_chaos.authoring.from_compose.starter_scenarios import add_scenario_file, reads_an_answer
from meshkit_chaos.authoring.from_kubernetes.cluster_reader import Container, Snapshot, reference_of
from meshkit_chaos.environments.kinds.kubernetes.checks.problems import Strategy
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject, dig, name_of
from meshkit_chaos.environments.kinds.kubernetes.pods.services import cluster_addresses, find_routing_preference
from meshkit_chaos.environments.kinds.kubernetes.pods.timing import readiness_lag_s, readiness_probes
from meshkit_chaos.scenario.input_files import SCENARIOS

_ADDRESS: Final = "${member.host}:${member.port.main}"
_RECOVER_S: Final = 30
_READY_STATUSES: Final = (200, 201, 202, 204, 301, 302, 303, 307, 308)
"""The usual codes among those that the kubelet accepts, which are 200 to 399."""
_PUBLIC_HEADERS: Final = frozenset({"host", "accept", "user-agent", "x-forwarded-proto"})
_UNSAFE_PATH: Final = re.compile(r"(?i)\?.*(token|key|pass|secret|auth)|[\s$]")
_SERVICE_INDICATOR: Final = """\
  {name}:
    probe: # takes the same way as a client in the cluster
      {check}
      every: 500ms
      timeout: 2s
      need: all
    description: requests to the Service {service} succeed
"""
_SERVICE_LOAD: Final = """\
  {name}: # {rate} requests a second, each on a new connection, as from a client in the cluster
    model: requests
    rate: {rate}
    timeout: 5s
    {request}
"""
_LOAD_RATE: Final = 50
_SERVICE_SCENARIO: Final = """
  - id: service-survives-crash
    title: When one container is killed, {promise}
    steady_state: {{for: 2s, within: 60s, indicators: [all-up, service-up]}}
    steps:
      - {{fault: {fault}, target: {{names: {names}, count: 1}}{hold}}}
    objectives:
      - {objective}
"""
_DEPLOYMENT_SCENARIOS: Final = """
  - id: {name}-rollout # needs --allow-upgrade
    title: When {name} is rolled out, {rollout.promise}
    steady_state: {{for: 2s, within: 60s, indicators: {indicators}}}
    blast_radius: {{members: {unavailable}}} # as many as the Deployment's strategy takes down
    steps:
      - {{fault: rollout, target: {{names: {names}}}}}
    objectives:
      - {rollout.objective}

  - id: {name}-drained # needs --allow-cordon
    title: When a node of {name} is drained, {drain.promise}
    steady_state: {{for: 2s, within: 60s, indicators: {indicators}}}
    blast_radius: {{members: {everyone}}} # all members may be on that node
    steps:
      - {{fault: drain-node, target: {{names: {names}, count: 1}}, hold: 20s}}
    objectives:
      - {drain.objective}
"""
_METRICS_NAME: Final = re.compile("metrics|exporter")


class _ServiceChecks(NamedTuple):
    """The names of the indicator and the request load that use a Service. Each is empty if there is none."""

    indicator: str = ""
    load: str = ""


class _Goal(NamedTuple):
    promise: str
    objective: str


def add_starter_scenarios(draft: Draft, members: Sequence[Container], snapshot: Snapshot) -> None:
    """Add the members' ports, readiness check and metrics, and a scenario file."""
    draft.ports = {member.name: {"main": guess_port(member, snapshot)} for member in members}
    probes = [_http_probe(member) for member in members]
    probe = probes[0] if probes.count(probes[0]) == len(probes) else {}
    check = _build_check(probe, _ADDRESS)
    draft.keys["ready"] = check
    draft.notes.append(f"a member is ready when its pod is ready and it {'responds' if probe else 'accepts connections'}")
    if not probe and any(dig(member.spec, "readinessProbe.httpGet") for member in members):
        draft.notes.append("HTTP readiness probes were not copied, because they differ, name a host or may contain a password")
    _add_metrics(draft, members, snapshot)
    if "https://" in format_flow(draft.keys):
        draft.keys["tls"] = {"insecure": True}
        draft.notes.append("like the kubelet, the probes do not verify certificates; see `tls`")
    recover_s = _RECOVER_S + max(member.health_delay_s for member in members)
    has_probes = any(
        spec.keys() & {"readinessProbe", "startupProbe"}
        for member in members
        for spec in (*member.pod["spec"]["containers"], *member.pod["spec"].get("initContainers", ()))
    )
    if not has_probes:
        draft.notes.append("the pods have no readiness probe, so a Service sends requests to a pod that is still starting")
    add_scenario_file(
        draft,
        system="workload",
        check=format_flow(check)[1:-1],
        path=probe.get("path", ""),
        answering=[member.name for member in members if _has_answering_probe(member)],
        recover_s=recover_s,
        ready_s=recover_s if has_probes else 0,
        ready_lag_s=max(_readiness_lag_s(member, copied=bool(probe)) for member in members),
    )
    for reference in dict.fromkeys(reference_of(member.workload) for member in members):
        containers = [member for member in members if reference_of(member.workload) == reference]
        served = min(containers, key=lambda member: distance_from_service(member, snapshot))
        is_first, is_deployment = members[0] in containers, served.workload["kind"] == "Deployment"
        if not (is_first or is_deployment):
            continue
        checks = _add_service_checks(draft, served, snapshot, name="service-up" if is_first else f"{served.name}-served")
        if checks.indicator and is_first:
            _add_crash_scenario(draft, served, recover_s=recover_s)
        if is_deployment:
            _add_deployment_scenarios(draft, containers, checks, recover_s=recover_s)


def _has_answering_probe(member: Container) -> bool:
    """Return whether a pod becomes ready only after one of its containers has answered."""
    specs = (*member.pod["spec"]["containers"], *member.pod["spec"].get("initContainers", ()))
    probes = (spec[key] for spec in specs for key in ("readinessProbe", "startupProbe") if key in spec)
    return any(
        probe.keys() & {"httpGet", "grpc"} or reads_an_answer(" ".join(dig(probe, "exec.command", ()))) for probe in probes
    )


def _http_probe(member: Container) -> dict[str, Any]:
    """Return the scheme, path and headers of a readiness probe, or nothing unless it is an HTTP request that can be copied."""
    request = dig(member.spec, "readinessProbe.httpGet", {})
    headers = {one["name"]: one["value"] for one in request.get("httpHeaders", ())}
    path = "/" + request.get("path", "").removeprefix("/")
    if not request or request.get("host") or _UNSAFE_PATH.search(path) or set(map(str.lower, headers)) - _PUBLIC_HEADERS:
        return {}
    return {"scheme": request.get("scheme", "HTTP").lower(), "path": path, "headers": headers}


def _build_check(probe: dict[str, Any], address: str) -> dict[str, Any]:
    if not probe:
        return {"tcp": {"address": address}}
    headers = {"headers": probe["headers"]} if probe["headers"] else {}
    return {"http": {"url": f"{probe['scheme']}://{address}{probe['path']}", **headers, "status": list(_READY_STATUSES)}}


def _selecting_services(member: Container, snapshot: Snapshot) -> list[KubeObject]:
    labels = dig(member.pod, "metadata.labels", {}).items()
    return [service for service in snapshot.services if (wanted := dig(service, "spec.selector")) and wanted.items() <= labels]


def _routes(member: Container, snapshot: Snapshot) -> Iterator[tuple[KubeObject, int, int]]:
    """Yield each Service that leads to a container over TCP, with the Service's port and the container's port."""
    declared = {port["containerPort"] for spec in member.pod["spec"]["containers"] for port in spec.get("ports", ())}
    for service in _selecting_services(member, snapshot):
        for port in dig(service, "spec.ports", ()):
            target = member.port_number(port.get("targetPort", port["port"]))
            if target and port.get("protocol", "TCP") == "TCP" and (target in member.ports or target not in declared):
                yield service, port["port"], target


def _readiness_lag_s(member: Container, *, copied: bool) -> int:
    """Return how long a probe can fail before its pod is unready. The scenarios send a ``copied`` probe themselves."""
    probes = readiness_probes(member.pod).items()
    return readiness_lag_s(probe for name, probe in probes if not (copied and name == member.spec["name"]))


def _probed_ports(member: Container, probe: str) -> list[int]:
    return [member.port_number(dig(member.spec, f"{probe}.{kind}.port", 0)) for kind in ("httpGet", "tcpSocket", "grpc")]


def guess_port(member: Container, snapshot: Snapshot) -> int:
    """Return the port on which to probe a container, or 0."""
    targets = [target for _, _, target in _routes(member, snapshot)]
    ports = (*_probed_ports(member, "readinessProbe"), find_port(member), *targets, *_probed_ports(member, "livenessProbe"))
    return next(filter(None, ports), 0)


def distance_from_service(container: Container, snapshot: Snapshot) -> int:
    """Return 0 if a Service leads to a port of a container, 1 if it may, and otherwise 2. Routes to metrics do not count."""
    targets = {
        target
        for service, _, target in _routes(container, snapshot)
        if target != container.port_number("metrics") and not _METRICS_NAME.search(f"{name_of(service)} {container.name}")
    }
    if targets & {*container.ports, *_probed_ports(container, "readinessProbe"), find_port(container)}:
        return 0
    return 1 if targets and not container.ports else 2


def find_metrics(member: Container, snapshot: Snapshot) -> tuple[int, str]:
    """Return the port and URL template in the ``prometheus.io`` annotations of a pod or its Services, or (0, "")."""
    for owner in (member.pod, *_selecting_services(member, snapshot)):
        annotations = dig(owner, "metadata.annotations", {})
        scrape, port, scheme, path = (
            annotations.get(f"prometheus.io/{key}", "") for key in ("scrape", "port", "scheme", "path")
        )
        number = member.port_number(port) if port else member.port_number("metrics") or next(iter(member.ports), 0)
        if scrape == "true" and number:
            address = "${member.host}:${member.port.metrics}"
            return number, f"{scheme.lower() or 'http'}://{address}/{(path or 'metrics').removeprefix('/')}"
    return 0, ""


def _add_metrics(draft: Draft, members: Sequence[Container], snapshot: Snapshot) -> None:
    found = {member.name: find_metrics(member, snapshot) for member in members}
    urls = {url for _, url in found.values()}
    if len(urls) > 1 or "" in urls:
        draft.notes.append("no metrics are scraped, because the members have no prometheus.io annotations in common")
        return
    for name, (port, _) in found.items():
        draft.ports[name]["metrics"] = port
    draft.keys["metrics"] = {"url": urls.pop(), "every": "1s"}
    draft.notes.append("the metrics URL comes from the prometheus.io annotations")


def _add_service_checks(draft: Draft, member: Container, snapshot: Snapshot, *, name: str) -> _ServiceChecks:
    """Add the probe ``name`` through a suitable Service and, for a Deployment, a request load.

    They are not part of the smoke test, because a NetworkPolicy may block the client pod.
    """
    routes, main = [one for one in _routes(member, snapshot) if cluster_addresses(one[0])], draft.ports[member.name]["main"]
    if not routes:
        draft.notes.append(f"no Service with a cluster IP leads to {member.name}, so its pods are only probed directly")
        return _ServiceChecks()
    service, port, target = min(routes, key=lambda one: (one[2] != main, len(name_of(one[0]))))
    if member.replicas > 1 and (setting := find_routing_preference(service)):
        draft.notes.append(f"the Service {name_of(service)} is not probed: with `{setting}`, one client reaches only some pods")
        return _ServiceChecks()
    address = f"{name_of(service)}.{snapshot.namespace}.svc:{port}"
    check = format_flow(_build_check(_http_probe(member) if target == main else {}, address))[1:-1]
    indicator = _SERVICE_INDICATOR.format(name=name, check=check, service=name_of(service))
    draft.files[SCENARIOS] = draft.files[SCENARIOS].replace("\nscenarios:", f"{indicator}\nscenarios:")
    draft.notes.append(f"the indicator {name} probes {address} from a client pod")
    if member.workload["kind"] != "Deployment":
        return _ServiceChecks(name)
    if not (request := _build_load_request(member, address) if target == main else {}):
        draft.notes.append(f"{name} can miss a short outage; to count lost requests, add a workload with `model: requests`")
        return _ServiceChecks(name)
    load = f"{member.name}-traffic"
    entry = _SERVICE_LOAD.format(name=load, rate=_LOAD_RATE, request=format_flow(request)[1:-1])
    before, _, after = draft.files[SCENARIOS].partition("\nindicators:")
    draft.files[SCENARIOS] = before + "\nworkloads:\n" * ("\nworkloads:" not in before) + f"{entry}\nindicators:{after}"
    return _ServiceChecks(name, load)


def _build_load_request(member: Container, address: str) -> dict[str, Any]:
    """Return the request of an HTTP or gRPC readiness probe, or nothing. A load needs a response to count."""
    if grpc := dig(member.spec, "readinessProbe.grpc", {}):
        return {"grpc": {"address": address} | ({"service": grpc["service"]} if grpc.get("service") else {})}
    return _build_check(probe, address) if (probe := _http_probe(member)) else {}


def _add_crash_scenario(draft: Draft, member: Container, *, recover_s: int) -> None:
    promise = "the Service fails for at most 5 seconds after its exit and after its start"
    objective = "{stay: service-up, during: hold, allowed: 25%, tolerate: 0s}"
    objective += "\n      - {recover: service-up, within: 5s, settle: 5s, disturbance: optional}"
    if member.replicas == 1:
        promise, objective = (
            f"the Service recovers within {recover_s} seconds",
            f"{{recover: service-up, within: {recover_s}s}}",
        )
    fault, hold = "kill", ", hold: 20s"
    if dig(member.spec, "lifecycle.preStop.sleep.seconds"):  # `kill` would run this hook, but a real crash does not
        fault, hold, promise = "restart", "", f"the Service recovers within {recover_s} seconds"
        objective = f"{{converge: service-up, within: {recover_s}s, disturbance: optional}}"
        objective += f"\n      - {{converge: all-up, within: {recover_s}s}}"
    draft.files[SCENARIOS] += _SERVICE_SCENARIO.format(
        fault=fault, hold=hold, promise=promise, objective=objective, names=format_flow(member.member_names)
    )


def _add_deployment_scenarios(draft: Draft, containers: Sequence[Container], checks: _ServiceChecks, *, recover_s: int) -> None:
    """Add a rollout and a drain of one Deployment."""
    first, indicator = containers[0], checks.indicator
    replace_s = recover_s + first.grace_s

    def recovers(limit_s: int) -> _Goal:
        return _Goal(f"no outage lasts over {limit_s}s", f"{{always: {indicator or 'all-up'}, tolerate: {limit_s}s}}")

    stays_up = _Goal("every probe of its Service succeeds", f"{{always: {indicator}, tolerate: 0s}}")
    if checks.load:
        stays_up = _Goal("no request to its Service fails", f"{{serve: {checks.load}, failed: 0}}")
    draft.files[SCENARIOS] += _DEPLOYMENT_SCENARIOS.format(
        name=first.name,
        names=format_flow(container_names(containers)),
        indicators=format_flow(["all-up", indicator] if indicator else ["all-up"]),
        unavailable=max(1, Strategy.of(first.workload).unavailable) * len(containers),
        everyone=len(container_names(draft.layout.members)),
        rollout=stays_up if indicator else recovers(replace_s * first.replicas),
        # An eviction removes a pod before its replacement starts, so a single replica always has an outage.
        drain=stays_up if indicator and first.replicas > 1 else recovers(replace_s),
    )
    draft.notes.append(f"{first.name}-rollout needs `run --allow-upgrade`, and {first.name}-drained needs `run --allow-cordon`")
