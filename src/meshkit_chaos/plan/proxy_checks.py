"""The reasons why a scenario does not fit the proxies of an environment."""

from collections.abc import Iterator

from meshkit_chaos.faults import Fault
from meshkit_chaos.plan.compiler import fault_steps
from meshkit_chaos.plan.targets import candidates_of
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual, kind_of
from meshkit_chaos.scenario.model import FaultStep, PlanRejection, Scenario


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
    for objective in scenario.objectives:
        if objective.on_proxy and objective.indicator not in environment.all_proxies:
            yield _reject_missing_proxy(objective.indicator, environment)
        for step in fault_steps(scenario.steps) if objective.on_proxy and not objective.informational else ():
            if step.fault == "connection-refused" and objective.indicator in (step.target.dependency, *step.target.names):
                reason = f"{objective.id} can never pass, because a closed port counts no requests"
                yield PlanRejection(step=step.id, key="fault", reason=reason, hint="use connection-reset")
