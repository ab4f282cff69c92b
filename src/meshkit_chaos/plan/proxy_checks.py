"""The reasons why a scenario does not fit the proxies of an environment, and the requests that they count for it."""

import math
from collections.abc import Iterator

from meshkit_chaos.faults import CATALOGUE, Fault
from meshkit_chaos.faults.conditions import RequestFilter
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.plan.targets import candidates_of
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual, kind_of
from meshkit_chaos.scenario.model import FaultStep, PlanRejection, Scenario
from meshkit_chaos.scenario.templates import template_references
from meshkit_chaos.slo import HttpCheck, Objective, Ratio
from meshkit_chaos.slo.workload import Workload
lazy from meshkit_chaos.scenario.builders.proxies import configuration_strings  # not in watchdogs


def _reject_missing_proxy(name: str, environment: EnvironmentDescription, *, step: str = "", key: str = "") -> PlanRejection:
    if name not in (program.name for program in environment.all_programs):
        hint = f"proxies in {environment.path}: {', '.join(environment.all_proxies) or 'none'}"
    elif kind_of(environment).has_proxies(environment):
        hint = f"add `proxies: {{{name}: {{protocol: http}}}}` to {environment.path}"
    else:
        hint = "only environments of kind `process`, and of kind `compose` with `files`, can have proxies"
    return PlanRejection(step=step, key=key, reason=f"{name} has no proxy", hint=hint)


def check_step_with_proxies(step: FaultStep, fault: Fault, environment: EnvironmentDescription) -> Iterator[PlanRejection]:
    """Reject a fault that needs a proxy which its target lacks, and a fault that a proxy would hide from the callers."""
    members, proxies = tuple(member.name for member in environment.members), environment.all_proxies
    known = (*members, *environment.dependency_names)  # another check reports the other names
    targets = members if step.target.role else candidates_of(step.target, members=members, roles={})
    if "proxy-fault" in fault.pulls and (unproxied := [name for name in targets if name in known and name not in proxies]):
        if not is_virtual(environment):  # a simulated environment can try any fault
            yield _reject_missing_proxy(unproxied[0], environment, step=step.id, key="target")
    elif "proxy-fault" in fault.pulls and any(parameter.name == "path" for parameter in fault.parameters):
        for name in [name for name in targets if name in proxies and proxies[name].protocol == "tcp"][:1]:
            reason = f"{step.fault} acts on requests, but the proxy of {name} has `protocol: tcp`"
            hint = f"write `protocol: http` in {environment.path}, or use a fault on connections, such as connection-reset"
            yield PlanRejection(step=step.id, key="fault", reason=reason, hint=hint)
    elif "replace-certificate" in fault.pulls:
        for name in [name for name in targets if name in proxies and proxies[name].protocol == "https"][:1]:
            reason = f"the callers of {name} would not see the certificate, because its proxy ends their TLS connections"
            yield PlanRejection(step=step.id, key="fault", reason=reason, hint=f"write `protocol: tcp` in {environment.path}")
    elif "shape" in fault.pulls and proxies and kind_of(environment).proxies_avoid_links:
        reason = (
            f"{step.fault} would miss the traffic through the proxy of {', '.join(proxies)}, which runs outside the network"
        )
        hint = "use connection-delay or connection-hang, or a second environment file without `proxies`"
        yield PlanRejection(step=step.id, key="fault", reason=reason, hint=hint)


def check_objectives_on_proxies(scenario: Scenario, environment: EnvironmentDescription) -> Iterator[PlanRejection]:
    """Reject the objectives on proxies that can never pass or never fail, and the workloads that avoid a fault's proxy."""
    yield from _check_workload_addresses(scenario, environment)
    for objective in scenario.objectives:
        if objective.on_proxy and not objective.informational:
            yield from _check_reachable_growth(objective, scenario, environment)
        if objective.on_proxy and objective.indicator not in environment.all_proxies:
            yield _reject_missing_proxy(objective.indicator, environment)
        for step in fault_steps(scenario.steps) if objective.on_proxy and not objective.informational else ():
            if step.fault == "connection-refused" and objective.indicator in (step.target.dependency, *step.target.names):
                reason = f"{objective.id} can never pass, because a closed port counts no requests"
                yield PlanRejection(step=step.id, key="fault", reason=reason, hint="use connection-reset")


def _acts_on_proxy(step: FaultStep, service: str, environment: EnvironmentDescription) -> bool:
    """Return whether a step can inject a fault into the proxy of a service."""
    members = tuple(member.name for member in environment.members)
    targets = members if step.target.role else candidates_of(step.target, members=members, roles={})
    return service in targets and step.fault in CATALOGUE and "proxy-fault" in CATALOGUE[step.fault].pulls


def find_counted_filters(scenario: Scenario, environment: EnvironmentDescription) -> dict[str, tuple[RequestFilter, ...]]:
    """Return the faults' filters for each service with an ``amplification`` objective, if any fault on its proxy has one.

    Any other fault can cause retries of every request, so it adds the empty filter.
    """
    found = {}
    for service in (objective.indicator for objective in scenario.objectives if objective.on_proxy):
        filters = tuple(
            dict.fromkeys(
                RequestFilter.of(step.parameters if _acts_on_proxy(step, service, environment) else {})
                for step in fault_steps(scenario.steps)
            )
        )
        if set(filters) - {RequestFilter()}:
            found[service] = filters
    return found


def _highest_share(step: FaultStep) -> float:
    ramped = [step.ramp.to] if step.ramp is not None and step.ramp.parameter == "share" else []
    return max(Ratio.parse(str(share)).value for share in (step.parameters.get("share", "100%"), *ramped))


def _check_reachable_growth(
    objective: Objective, scenario: Scenario, environment: EnvironmentDescription
) -> Iterator[PlanRejection]:
    """Reject a limit that even unlimited retries keep. If each attempt fails with probability p, a request takes 1/(1-p)."""
    steps = tuple(fault_steps(scenario.steps))
    if not steps or not all(_acts_on_proxy(step, objective.indicator, environment) for step in steps):
        return
    spared, limit = math.prod(1 - _highest_share(step) for step in steps), objective.factor or 1
    if round(limit * spared, 9) >= 1:
        reason = (
            f"{objective.id} can never fail: with a `share` of {(1 - spared) * 100:.4g}%, even unlimited retries cause only "
            f"{1 / spared:.3g} times the requests, and `at_most` is {limit:g}"
        )
        yield PlanRejection(step=steps[0].id, key="with", reason=reason, hint="remove `share`, or lower `at_most`")


def _check_workload_addresses(scenario: Scenario, environment: EnvironmentDescription) -> Iterator[PlanRejection]:
    """Reject a workload that a blocking objective names if it sends its requests to the port behind a fault's proxy."""
    judged = {objective.indicator for objective in scenario.objectives if objective.on_workload and not objective.informational}
    for service, proxy in environment.all_proxies.items():
        step = next((step for step in fault_steps(scenario.steps) if _acts_on_proxy(step, service, environment)), None)
        port = f"dependency.{service}.port" if service in environment.dependency_names else "member.port"
        if step is None or (port == "member.port" and _is_called_by_members(service, environment)):
            continue
        for workload in scenario.workloads:
            if workload.name in judged and f"{port}.{proxy.port}" in _address_references(workload):
                reason = f"the workload {workload.name} would bypass the proxy of {service}, by using ${{{port}.{proxy.port}}}"
                hint = f"write ${{proxy.{service}.host}} and ${{proxy.{service}.port}} in its address"
                yield PlanRejection(step=step.id, key="target", reason=reason, hint=hint)


def _is_called_by_members(service: str, environment: EnvironmentDescription) -> bool:
    """Return whether a member is given the address of a proxy, so that requests to that member can meet its fault."""
    texts = (text for member in environment.members for text in configuration_strings(member))
    return any(f"proxy.{service}.port" in template_references(text) for text in texts)


def _address_references(workload: Workload) -> set[str]:
    checks = [workload.load.destination] if workload.load else [request.check for request in workload.requests.values()]
    texts = (*workload.command, *(check.url if isinstance(check, HttpCheck) else check.address for check in checks))
    return {name for text in texts for name in template_references(text)}
