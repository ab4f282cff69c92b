"""Checks of whether a scenario can run in an environment, which return every reason why it cannot.

``make_plan`` rejects a scenario with these reasons, and ``lint`` reports them at their steps before anything runs.
"""

import difflib
import fnmatch
from collections.abc import Iterable, Iterator

from meshkit_chaos.faults import CATALOGUE, Aim, Fault, Shape, parse_size, size_text
from meshkit_chaos.faults.actions import UNLISTED_LEVERS
from meshkit_chaos.faults.conditions import DESTRUCTIVE_CONDITIONS
from meshkit_chaos.faults.link_policy import UNLISTED
from meshkit_chaos.plan.compiler import compile_steps, fault_steps
from meshkit_chaos.plan.nodes import Capabilities, InjectNode, Node, RevertNode
from meshkit_chaos.plan.overlapping_faults import (
    certain_targets,
    certainly_active_before,
    certainly_down,
    min_members_down,
    min_targets_at_once,
)
from meshkit_chaos.plan.proxy_checks import check_objectives_on_proxies, check_step_with_proxies
from meshkit_chaos.plan.targets import blast_limit, candidates_of, excluded_from_targets, names_in_parameters
from meshkit_chaos.plan.upgrades import find_upgrade_rejections
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_virtual, kind_of
from meshkit_chaos.scenario.model import MAX_STEPS, STEP_TARGET, FaultStep, PlanRejection, Scenario, count_expanded_steps
from meshkit_chaos.slo import Duration, Ratio
from meshkit_chaos.slo.probe import CertificateCheck, ReadyCheck

_MIN_JOURNALED_DISK = "16mb"
_TARGET_MEMBERS_HINT = "target members instead, or choose another fault"


def check_dependency_target(step: FaultStep, fault: Fault, environment: EnvironmentDescription) -> Iterator[PlanRejection]:
    """Yield the reasons why a step's fault cannot target a dependency, such as a data store that the system needs.

    Nothing is yielded if the target is a member or an unknown name.
    """
    dependency = next((candidate for candidate in environment.dependencies if candidate.name == step.target.dependency), None)
    if dependency is None:
        return
    if fault.only_members:
        reason = f"{step.fault} cannot target a dependency: {fault.only_members}"
        yield PlanRejection(step=step.id, key="fault", reason=reason, hint=_TARGET_MEMBERS_HINT)
    if "drain" in step.parameters:
        reason = "a dependency cannot be drained, because the environment's `drain` applies only to members"
        yield PlanRejection(step=step.id, key="with", reason=reason, hint="remove `drain`")
    port = environment.certificates.port if environment.certificates is not None else ""
    if "replace-certificate" in fault.pulls and not is_virtual(environment) and port not in dependency.ports:
        reason = f"{dependency.name} serves no certificate, because it does not have the TLS port {port!r}"
        yield PlanRejection(step=step.id, key="target", reason=reason, hint=_TARGET_MEMBERS_HINT)


def find_plan_rejections(
    scenario: Scenario, environment: EnvironmentDescription, capabilities: Capabilities, *, seed: int = 0
) -> tuple[PlanRejection, ...]:
    """Return every reason why a scenario cannot run in an environment, or an empty tuple if it can."""
    limit = blast_limit(scenario.blast_radius, len(capabilities.members))
    found = [
        *_check_fault_steps(scenario, environment, capabilities, limit),
        *kind_of(environment).find_rejections(scenario, environment),
        *_check_metrics_source(scenario, environment),
        *_check_workloads(scenario, environment),
        *_check_built_in_probes(scenario, environment),
        *check_objectives_on_proxies(scenario, environment),
    ]
    if (number := count_expanded_steps(scenario.steps)) > MAX_STEPS:
        return (*found, PlanRejection(reason=f"with all repetitions the run has {number} steps; expected at most {MAX_STEPS}"))
    nodes = compile_steps(
        scenario.steps, members=capabilities.members, seed=seed, workloads=kind_of(environment).rollout_groups(environment)
    )
    return (*found, *_check_graph(nodes, capabilities, limit), *find_upgrade_rejections(nodes, environment))


def _check_built_in_probes(scenario: Scenario, environment: EnvironmentDescription) -> Iterable[PlanRejection]:
    """Yield a rejection for each probe that reads a status or a certificate that the environment does not have."""
    for indicator in scenario.indicators:
        if indicator.probe and isinstance(indicator.probe.check, ReadyCheck) and not kind_of(environment).reports_readiness:
            yield PlanRejection(
                reason=f"the probe {indicator.name} sets `ready`, but kind {environment.kind} has no health status to read",
                hint="use an `http`, `tcp` or `command` check, or an environment of kind `compose` or `kubernetes`",
            )
        has_certificates = environment.certificates is not None or kind_of(environment).virtual
        if indicator.probe and isinstance(indicator.probe.check, CertificateCheck) and not has_certificates:
            yield PlanRejection(
                reason=f"the probe {indicator.name} sets `certificate`, but {environment.path} issues no certificates",
                hint="add `certificates: {port: …}` to an environment of kind `process`",
            )


def _check_workloads(scenario: Scenario, environment: EnvironmentDescription) -> Iterable[PlanRejection]:
    """Yield the reasons why the environment cannot run the scenario's workloads."""
    kind = kind_of(environment)
    for workload in scenario.workloads:
        if not kind.runs_workloads:
            reason = f"an environment of kind {environment.kind} cannot run workloads, such as {workload.name}"
            yield PlanRejection(
                reason=reason, hint="use kind `process`, `compose` or `attached`, or remove what names the workload"
            )
        elif workload.command and environment.network and not workload.asked_from and not kind.virtual:
            reason = f"the program of the workload {workload.name} has no place in the environment's isolated network"
            yield PlanRejection(reason=reason, hint="set the workload's `from` to one of the environment's `clients`")


def sample_lag(environment: EnvironmentDescription) -> Duration:
    """Return how late samples from an external metrics server may arrive, or zero without one."""
    external = environment.metrics.external if environment.metrics is not None else None
    return external.sample_lag if external is not None else Duration(0)


def _check_fault_steps(
    scenario: Scenario, environment: EnvironmentDescription, capabilities: Capabilities, max_members: int
) -> Iterable[PlanRejection]:
    """Yield the reasons why individual fault steps cannot run. ``max_members`` is the blast radius."""
    for step in fault_steps(scenario.steps):
        fault = CATALOGUE.get(step.fault)
        if fault is None:
            yield PlanRejection(step=step.id, key="fault", reason=f"there is no fault {step.fault!r}")
            continue
        fault = fault.given(step.parameters)
        if fault.drains and not kind_of(environment).places_members:
            reason = f"{step.fault} drains nodes, which an environment of kind {environment.kind} does not have"
            hint = "use an environment of kind `kubernetes`, or the fault stop"
            yield PlanRejection(step=step.id, key="fault", reason=reason, hint=hint)
        elif proxy_problems := tuple(check_step_with_proxies(step, fault, environment)):
            yield from proxy_problems
        elif fault.levers.intersection(DESTRUCTIVE_CONDITIONS) - capabilities.all_levers:
            yield _reject_storage_fault(step, environment, capabilities)
        elif missing := sorted(fault.levers - capabilities.all_levers - UNLISTED_LEVERS):
            reason = (
                f"fault {step.fault} needs the actions {', '.join(missing)}, which this {environment.kind} environment does "
                "not support"
            )
            yield PlanRejection(
                step=step.id, key="fault", reason=reason, hint=kind_of(environment).missing_levers_hint(environment, missing)
            )
        if fault.by_identity and not capabilities.tells_identity:
            reason = f"{step.fault} can only be verified by a change in the member's identity, and observe.identity is not set"
            hint = f"add `identity` under `observe` in {environment.path}"
            yield PlanRejection(step=step.id, key="fault", reason=reason, hint=hint)
        if "drain" in step.parameters and not kind_of(environment).supports_drain(environment):
            hint = f"add `drain` to {environment.path}, with the request that drains a member"
            yield PlanRejection(
                step=step.id, key="with", reason="the environment does not define how to drain a member", hint=hint
            )
        yield from _check_drift(step, environment)
        yield from _check_target(step, environment, capabilities)
        yield from _check_allowed_exits(step, environment, capabilities)
        if dependency_problems := tuple(check_dependency_target(step, fault, environment)):
            yield from dependency_problems
            continue
        count = min_targets_at_once(step, fault, len(environment.members))
        parameter_problems = tuple(_check_parameters(step, fault, environment))
        yield from parameter_problems
        if count > max_members:
            yield PlanRejection(step=step.id, key="target", reason=f"{count} members exceed the blast radius of {max_members}")
        elif not parameter_problems and (reason := _dry_run_injection(step, fault, environment, capabilities.members)):
            yield PlanRejection(step=step.id, key="target", reason=reason)


def _check_drift(step: FaultStep, environment: EnvironmentDescription) -> Iterable[PlanRejection]:
    """Reject a drift of the wall clock alone. A real drift also stretches a lease that is timed by the monotonic clock."""
    if step.fault != "clock-skew":
        return
    drifts = Ratio.parse(str(step.parameters.get("drift", "0%"))).value or (step.ramp and step.ramp.parameter == "drift")
    if drifts and environment.clock == "wall" and "unseen-drift" not in (environment.accepted_risks or ()):
        reason = "a real drift also affects the monotonic clock, which `clock: wall` leaves alone"
        hint = f"write `clock: all` in {environment.path}, or `accept_risks: [unseen-drift]` to test only the wall clock"
        yield PlanRejection(step=step.id, key="with", reason=reason, hint=hint)


def _reject_storage_fault(step: FaultStep, environment: EnvironmentDescription, capabilities: Capabilities) -> PlanRejection:
    """Explain why a fault that destroys data cannot work in this environment."""
    if "damage-file" in capabilities.conditions:
        reason = f"{step.fault} needs a separate disk for each member"
        hint = kind_of(environment).missing_levers_hint(environment, ("discard-unsynced",))
    else:
        reason = f"{step.fault} changes a member's files, which is not possible in an environment of kind {environment.kind}"
        hint = "use an environment of kind `process`, or the fault kill"
    return PlanRejection(step=step.id, key="fault", reason=reason, hint=hint)


def _check_allowed_exits(
    step: FaultStep, environment: EnvironmentDescription, capabilities: Capabilities
) -> Iterable[PlanRejection]:
    """Yield a rejection for each unknown name in ``may_exit``, and if nothing could start such a member again."""
    known = {STEP_TARGET, *capabilities.members, *environment.dependency_names, *capabilities.roles}
    for name in step.may_exit or ():
        if name not in known:
            reason = f"there is no member, dependency or role {name!r}" + _did_you_mean(name, known)
            yield PlanRejection(
                step=step.id, key="may_exit", reason=reason, hint=f"for the step's targets, write [{STEP_TARGET}]"
            )
    names = (*capabilities.members, *environment.dependency_names)
    for pattern in () if kind_of(environment).has_unlisted_services else environment.may_exit or ():
        if not fnmatch.filter(names, pattern):
            reason = f"`may_exit` in {environment.path} names {pattern!r}, which matches no member or dependency"
            yield PlanRejection(step=step.id, key="fault", reason=reason, hint=f"the environment has {', '.join(names)}")
    if step.may_exit and "start" not in capabilities.levers:
        reason = "`may_exit` needs the action start, which this environment does not support"
        hint = kind_of(environment).missing_levers_hint(environment, ("start",))
        yield PlanRejection(step=step.id, key="may_exit", reason=reason, hint=hint)


def _check_target(step: FaultStep, environment: EnvironmentDescription, capabilities: Capabilities) -> Iterable[PlanRejection]:
    """Yield a rejection for an unsupported target, and for each role, dependency or member that does not exist."""
    if reason := kind_of(environment).unsupported_target_reason(environment, step):
        yield PlanRejection(step=step.id, key="target", reason=reason)
    if step.target.placement and not kind_of(environment).places_members:
        keys = " or ".join(f"`{key}`" for key in step.target.placement)
        reason = f"an environment of kind {environment.kind} cannot select members by {keys}"
        hint = "use an environment of kind `kubernetes`, or select the targets with `names` or `role`"
        yield PlanRejection(step=step.id, key="target", reason=reason, hint=hint)
    for role in (step.target.role, step.target.not_role):
        if role is not None and role not in capabilities.roles:
            reason = f"the environment has no role {role!r}" + _did_you_mean(role, capabilities.roles)
            yield PlanRejection(step=step.id, key="target", reason=reason)
    dependency = step.target.dependency
    if dependency is not None and dependency not in environment.dependency_names:
        reason = f"there is no dependency {dependency!r}" + _did_you_mean(dependency, environment.dependency_names)
        yield PlanRejection(
            step=step.id, key="target", reason=reason, hint=f"define it under `dependencies` in {environment.path}"
        )
    names = {member.name for member in environment.members}
    for name in sorted(set(step.target.names) - names):
        hint = f"write target: {{dependency: {name}}}" if name in environment.dependency_names else ""
        yield PlanRejection(
            step=step.id, key="target", reason=f"there is no member {name!r}" + _did_you_mean(name, names), hint=hint
        )


def _check_metrics_source(scenario: Scenario, environment: EnvironmentDescription) -> Iterable[PlanRejection]:
    if environment.metrics is None and any(indicator.source == "scrape" for indicator in scenario.indicators):
        reason = "the scenario's indicators query metrics, but the environment has no metrics URL"
        yield PlanRejection(reason=reason, hint=f"add `metrics: {{url: …}}` to {environment.path}")


def _check_parameters(step: FaultStep, fault: Fault, environment: EnvironmentDescription) -> Iterable[PlanRejection]:
    """Yield rejections for fault parameters that do not fit the environment, such as unknown members or ports."""
    members = tuple(member.name for member in environment.members)
    known = {*members, *environment.long_running_clients, *environment.dependency_names, *environment.roles}
    for name in names_in_parameters(fault, step.parameters):
        if name not in known:
            reason = f"there is no member, client or role {name!r}" + _did_you_mean(name, known)
            yield PlanRejection(step=step.id, key="with", reason=reason)
    yield from _check_named_levers(step, fault, environment)
    if "discard-unsynced" in fault.pulls and 0 < environment.disk < parse_size(_MIN_JOURNALED_DISK):
        reason = f"{step.fault} needs a file system with a journal, which does not fit in {size_text(environment.disk)}"
        hint = f"set `disk: {_MIN_JOURNALED_DISK}` or more in {environment.path}"
        yield PlanRejection(step=step.id, key="fault", reason=reason, hint=hint)
    if "fill-disk" in fault.pulls and parse_size(str(fault.completed(step.parameters)["left"])) >= environment.disk > 0:
        reason = f"the members' disks have only {size_text(environment.disk)}, so leaving that much free would have no effect"
        yield PlanRejection(step=step.id, key="with", reason=reason, hint="use a smaller value, such as 0b")
    targets = (step.target.dependency,) if step.target.dependency is not None else step.target.names or members
    for port in (
        step.parameters[parameter.name]
        for parameter in fault.parameters
        if parameter.type == "port" and parameter.name in step.parameters
    ):
        for one in environment.all_programs:
            if one.name in targets and port not in one.ports:
                reason = f"{one.name} has no port {port!r}" + _did_you_mean(str(port), one.ports)
                yield PlanRejection(step=step.id, key="with", reason=reason, hint=f"ports: {', '.join(one.ports) or 'none'}")
                break


def _check_named_levers(step: FaultStep, fault: Fault, environment: EnvironmentDescription) -> Iterable[PlanRejection]:
    """Yield a rejection if a custom action is unknown, is held but has no undo, or has an undo that would never run."""
    for name in (
        str(step.parameters[parameter.name])
        for parameter in fault.parameters
        if parameter.type == "lever" and parameter.name in step.parameters
    ):
        lever = environment.named_levers.get(name)
        if lever is None and environment.named_levers:
            reason = f"there is no custom action {name!r}" + _did_you_mean(name, environment.named_levers)
            yield PlanRejection(
                step=step.id, key="with", reason=reason, hint=f"define it under `named_levers` in {environment.path}"
            )
        elif lever is not None and fault.momentary and lever.undo:
            reason = f"the action {name!r} has an undo command, which {step.fault} would never run"
            yield PlanRejection(step=step.id, key="fault", reason=reason, hint="use `fault: lever` with a `hold`")
        elif lever is not None and not fault.momentary and not lever.undo:
            reason = f"the action {name!r} has no undo command, so it could not be reverted"
            hint = f"use `fault: act`, or add `undo` to the action in {environment.path}"
            yield PlanRejection(step=step.id, key="fault", reason=reason, hint=hint)


def _dry_run_injection(step: FaultStep, fault: Fault, environment: EnvironmentDescription, members: tuple[str, ...]) -> str:
    """Build a fault's actions for stand-in targets, and return why that fails, or an empty string if it works.

    The result depends on the number of targets, not on which members they are.
    """
    excluded = excluded_from_targets(step)
    candidates = candidates_of(step.target, members=members, roles={}) if step.target.role is None else members
    candidates = tuple(member for member in candidates if member not in excluded)
    count = 1 if step.target.dependency is not None else min_targets_at_once(step, fault, len(candidates))
    if excluded and not 0 < count <= len(candidates):
        return (
            f"the fault needs {max(1, count)} targets, but only {len(candidates)} members remain besides {', '.join(excluded)}"
        )
    targets = candidates[:count]
    aim = Aim(
        node=step.id,
        targets=targets,
        members=members,
        clients=environment.long_running_clients,
        dependencies=environment.dependency_names,
        unlisted=(UNLISTED,) if kind_of(environment).has_unlisted_services else (),
        parameters=fault.aim_parameters(step.parameters),
        roles=_stand_in_role_holders(step, fault, [member for member in members if member not in targets], environment),
    )
    try:
        calls = fault.inject(aim)
    except (ValueError, KeyError) as error:
        return str(error)
    reasons = (
        kind_of(environment).unsupported_policy_reason(environment, call.policy) for call in calls if isinstance(call, Shape)
    )
    return next(filter(None, reasons), "")


def _stand_in_role_holders(
    step: FaultStep, fault: Fault, untargeted: list[str], environment: EnvironmentDescription
) -> dict[str, frozenset[str]]:
    """Pick a placeholder member for each role, such as leader, that a fault's parameters name.

    This is for a dry run before the real holders are known. Each role gets a different ``untargeted`` member.
    """
    named = [name for name in names_in_parameters(fault, step.parameters) if name in environment.roles]
    return {role: frozenset(untargeted[-1 - place :][:1]) for place, role in enumerate(named) if role != step.target.role}


def _check_graph(nodes: tuple[Node, ...], capabilities: Capabilities, max_members: int) -> Iterable[PlanRejection]:
    """Yield the reasons why a plan's sequence of faults cannot run.

    These are reverts without an injection, and overlapping faults that conflict or exceed the blast radius of ``max_members``.
    """
    for node in nodes:
        if isinstance(node, RevertNode) and not _is_injected_before(node, nodes):
            reason = f"the step reverts {node.injection!r}, which has not been injected at that point"
            yield PlanRejection(step=node.id, key="revert", reason=reason)
    injections = {node.id: node for node in nodes if isinstance(node, InjectNode)}
    for name, before in certainly_active_before(nodes).items():
        node, active = injections[name], [injections[earlier] for earlier in before]
        if rejection := _check_targets_available(node, active, capabilities.members) or _check_certificate_conflict(
            node, active, capabilities.members
        ):
            yield rejection
            return
        count = min_members_down([*active, node], capabilities.members)
        if min_members_down([node], capabilities.members) <= max_members < count:
            reason = f"together with faults that are still active, {count} members exceed the blast radius of {max_members}"
            hint = f"set blast_radius: {{members: {count}}} in the scenario, or revert an earlier fault first"
            yield PlanRejection(step=name, key="target", reason=reason, hint=hint)
            return


def _check_targets_available(node: InjectNode, active: list[InjectNode], members: tuple[str, ...]) -> PlanRejection | None:
    """Return why a fault cannot be injected if ``active`` faults leave too few running members to target, or else None."""
    fault, target = CATALOGUE.get(node.step.fault), node.step.target
    step_by_member = {member: earlier.step for earlier in active for member in certainly_down(earlier, members)}
    candidates = (target.dependency,) if target.dependency is not None else target.names or members
    down = [member for member in candidates if member in step_by_member]
    remaining = len(candidates) - len(down)
    if fault is None or not fault.silences or not down or remaining >= (target.count or 1):
        return None
    step = step_by_member[down[-1]]
    state = "frozen" if step.fault == "pause" else "down"
    reason = f"{', '.join(down)} {'is' if len(down) == 1 else 'are'} already {state}, and {fault.kind} needs running members"
    hint = f"add the step {{revert: {step.id}}} before this one, or target another member"
    if step.id == node.step.id:
        hint = "add a `hold`, so that the fault is reverted before it repeats"
    return PlanRejection(step=node.id, key="target", reason=reason, hint=hint)


def _check_certificate_conflict(node: InjectNode, active: list[InjectNode], members: tuple[str, ...]) -> PlanRejection | None:
    """Return a rejection if an active fault has already replaced a target's certificate, since a member has only one."""
    fault = CATALOGUE.get(node.step.fault)
    for earlier in active if fault is not None and not fault.silences else ():
        shared = certain_targets(earlier, members) & certain_targets(node, members)
        if shared and (other := CATALOGUE.get(earlier.step.fault)) is not None and fault is not None and fault.excludes(other):
            reason = f"{', '.join(sorted(shared))} already serves the certificate of {earlier.step.id}, and can serve only one"
            hint = f"add the step {{revert: {earlier.step.id}}} before this one, or target another member"
            return PlanRejection(step=node.id, key="target", reason=reason, hint=hint)
    return None


def _is_injected_before(revert: RevertNode, nodes: tuple[Node, ...]) -> bool:
    """Return whether the injection that a revert node names comes earlier in ``nodes``."""
    before = nodes[: nodes.index(revert)]
    return any(isinstance(node, InjectNode) and node.id == revert.injection for node in before)


def _did_you_mean(name: str, known: Iterable[str]) -> str:
    found = difflib.get_close_matches(name, sorted(known), n=1)
    return f" (did you mean {found[0]!r}?)" if found else ""
