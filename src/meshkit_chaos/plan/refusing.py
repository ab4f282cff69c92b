"""Checks of whether a scenario can run in an environment, which return every reason why it cannot.

``make_plan`` rejects a scenario with these reasons, and ``lint`` reports them at their steps before anything runs.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterable

from meshkit_chaos.faults import CATALOGUE, Aim, Fault, Shape, parse_size, size_text
from meshkit_chaos.plan.compiling import compile_steps, fault_steps
from meshkit_chaos.plan.held import least_count, members_held, surely_held, surely_hit, surely_taken
from meshkit_chaos.plan.model import Capabilities, InjectNode, Node, RevertNode
from meshkit_chaos.plan.refusing_services import refusals_of_service
from meshkit_chaos.plan.targets import blast_limit, candidates_of, named_by, set_apart
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.table import kind_of
from meshkit_chaos.scenario.model import FaultStep, Scenario
from meshkit_chaos.scenario.refusal import PlanRefusal
from meshkit_chaos.scenario.step_numbers import MOST_STEPS, steps_in_all
from meshkit_chaos.slo import Duration


def refusals(
    scenario: Scenario, environment: EnvironmentDescription, capabilities: Capabilities, *, seed: int = 0
) -> tuple[PlanRefusal, ...]:
    """Return every reason why a scenario cannot run in an environment, or an empty tuple if it can."""
    limit = blast_limit(scenario.blast_radius, len(capabilities.members))
    found = [
        *_of_steps(scenario, environment, capabilities, limit),
        *kind_of(environment).refusals(scenario, environment),
        *_of_metrics(scenario, environment),
    ]
    if (number := steps_in_all(scenario.steps)) > MOST_STEPS:
        return (*found, PlanRefusal(reason=f"with all repetitions the run has {number} steps; expected at most {MOST_STEPS}"))
    nodes = compile_steps(scenario.steps, members=capabilities.members, seed=seed)
    return (*found, *_broken_graph(nodes, capabilities, limit))


def sample_lag(environment: EnvironmentDescription) -> Duration:
    """Return how late samples from an external metrics server may arrive, or zero without one."""
    external = environment.metrics.external if environment.metrics is not None else None
    return external.sample_lag if external is not None else Duration(0)


def _of_steps(
    scenario: Scenario, environment: EnvironmentDescription, capabilities: Capabilities, limit: int
) -> Iterable[PlanRefusal]:
    """Yield the reasons why individual fault steps cannot run. ``max_members`` is the blast radius."""
    for step in fault_steps(scenario.steps):
        fault = CATALOGUE.get(step.fault)
        if fault is None:
            yield PlanRefusal(step=step.id, key="fault", reason=f"there is no fault {step.fault!r}")
            continue
        fault = fault.given(step.parameters)
        if missing := sorted(fault.levers - capabilities.all_levers):
            reason = (
                f"fault {step.fault} needs the actions {', '.join(missing)}, which this {environment.kind} environment does "
                "not support"
            )
            yield PlanRefusal(step=step.id, key="fault", reason=reason, hint=kind_of(environment).cure(environment, missing))
        if fault.by_identity and not capabilities.tells_identity:
            reason = f"{step.fault} can only be verified by a change in the member's identity, and observe.identity is not set"
            hint = f"add `identity` under `observe` in {environment.path}"
            yield PlanRefusal(step=step.id, key="fault", reason=reason, hint=hint)
        if "drain" in step.parameters and not kind_of(environment).drains(environment):
            hint = f"add `drain` to {environment.path}, with the request that drains a member"
            yield PlanRefusal(
                step=step.id, key="with", reason="the environment does not define how to drain a member", hint=hint
            )
        yield from _of_target(step, environment, capabilities)
        if unfit := tuple(refusals_of_service(step, fault, environment)):
            yield from unfit
            continue
        count = least_count(step, fault, len(environment.members))
        misnamed = tuple(_of_parameters(step, fault, environment))
        yield from misnamed
        if count > limit:
            yield PlanRefusal(step=step.id, key="target", reason=f"{count} members exceed the blast radius of {limit}")
        elif not misnamed and (reason := _aimless(step, fault, environment, capabilities.members)):
            yield PlanRefusal(step=step.id, key="target", reason=reason)


def _of_target(step: FaultStep, environment: EnvironmentDescription, capabilities: Capabilities) -> Iterable[PlanRefusal]:
    """Yield a rejection for an unsupported target, and for each role, dependency or member that does not exist."""
    if reason := kind_of(environment).cannot_target(environment, step):
        yield PlanRefusal(step=step.id, key="target", reason=reason)
    for role in (step.target.role, step.target.not_role):
        if role is not None and role not in capabilities.roles:
            reason = f"the environment has no role {role!r}" + _near(role, capabilities.roles)
            yield PlanRefusal(step=step.id, key="target", reason=reason)
    service = step.target.dependency
    if service is not None and service not in environment.services:
        reason = f"there is no dependency {service!r}" + _near(service, environment.services)
        yield PlanRefusal(
            step=step.id, key="target", reason=reason, hint=f"define it under `dependencies` in {environment.path}"
        )
    names = {member.name for member in environment.members}
    for name in sorted(set(step.target.names) - names):
        yield PlanRefusal(step=step.id, key="target", reason=f"there is no member {name!r}" + _near(name, names))


def _of_metrics(scenario: Scenario, environment: EnvironmentDescription) -> Iterable[PlanRefusal]:
    """Yield a rejection if the scenario queries metrics, but the environment has no metrics source."""
    if environment.metrics is None and any(indicator.source == "scrape" for indicator in scenario.indicators):
        reason = "the scenario's indicators query metrics, but the environment has no metrics URL"
        yield PlanRefusal(reason=reason, hint=f"add `metrics: {{url: …}}` to {environment.path}")


def _of_parameters(step: FaultStep, fault: Fault, environment: EnvironmentDescription) -> Iterable[PlanRefusal]:
    """Yield rejections for fault parameters that do not fit the environment, such as unknown members or ports."""
    members = tuple(member.name for member in environment.members)
    known = {*members, *environment.lasting_clients, *environment.services, *environment.roles}
    for name in named_by(fault, step.parameters):
        if name not in known:
            reason = f"there is no member, client or role {name!r}" + _near(name, known)
            yield PlanRefusal(step=step.id, key="with", reason=reason)
    yield from _of_levers(step, fault, environment)
    if "fill-disk" in fault.pulls and parse_size(str(fault.completed(step.parameters)["left"])) >= environment.disk > 0:
        reason = f"the members' disks have only {size_text(environment.disk)}, so leaving that much free would have no effect"
        yield PlanRefusal(step=step.id, key="with", reason=reason, hint="use a smaller value, such as 0b")
    hit = (step.target.dependency,) if step.target.dependency is not None else step.target.names or members
    for port in (step.parameters[one.name] for one in fault.parameters if one.type == "port" and one.name in step.parameters):
        for one in environment.everyone:
            if one.name in hit and port not in one.ports:
                reason = f"{one.name} has no port {port!r}" + _near(str(port), one.ports)
                yield PlanRefusal(step=step.id, key="with", reason=reason, hint=f"ports: {', '.join(one.ports) or 'none'}")
                break


def _of_levers(step: FaultStep, fault: Fault, environment: EnvironmentDescription) -> Iterable[PlanRefusal]:
    """Yield a rejection if a custom action is unknown, is held but has no undo, or has an undo that would never run."""
    for name in (
        str(step.parameters[one.name]) for one in fault.parameters if one.type == "lever" and one.name in step.parameters
    ):
        lever = environment.named_levers.get(name)
        if lever is None and environment.named_levers:
            reason = f"there is no custom action {name!r}" + _near(name, environment.named_levers)
            yield PlanRefusal(
                step=step.id, key="with", reason=reason, hint=f"define it under `named_levers` in {environment.path}"
            )
        elif lever is not None and fault.momentary and lever.undo:
            reason = f"the action {name!r} has an undo command, which {step.fault} would never run"
            yield PlanRefusal(step=step.id, key="fault", reason=reason, hint="use `fault: lever` with a `hold`")
        elif lever is not None and not fault.momentary and not lever.undo:
            reason = f"the action {name!r} has no undo command, so it could not be reverted"
            hint = f"use `fault: act`, or add `undo` to the action in {environment.path}"
            yield PlanRefusal(step=step.id, key="fault", reason=reason, hint=hint)


def _aimless(step: FaultStep, fault: Fault, environment: EnvironmentDescription, members: tuple[str, ...]) -> str:
    """Build a fault's actions for stand-in targets, and return why that fails, or an empty string if it works.

    The result depends on the number of targets, not on which members they are.
    """
    apart = set_apart(step)
    candidates = candidates_of(step.target, members=members, roles={}) if step.target.role is None else members
    candidates = tuple(member for member in candidates if member not in apart)
    count = 1 if step.target.dependency is not None else least_count(step, fault, len(candidates))
    if apart and not 0 < count <= len(candidates):
        return f"the fault needs {max(1, count)} targets, but only {len(candidates)} members remain besides {', '.join(apart)}"
    targets = candidates[:count]
    aim = Aim(
        node=step.id,
        targets=targets,
        members=members,
        clients=environment.lasting_clients,
        dependencies=environment.services,
        parameters=fault.completed(step.parameters),
        roles=_in_place_of_roles(step, fault, [member for member in members if member not in targets], environment),
    )
    try:
        calls = fault.inject(aim)
    except (ValueError, KeyError) as error:
        return str(error)
    reasons = (kind_of(environment).cannot_shape(environment, call.policy) for call in calls if isinstance(call, Shape))
    return next(filter(None, reasons), "")


def _in_place_of_roles(
    step: FaultStep, fault: Fault, free: list[str], environment: EnvironmentDescription
) -> dict[str, frozenset[str]]:
    """Assign a different untargeted member to each role that the parameters name, since real holders are unknown."""
    named = [name for name in named_by(fault, step.parameters) if name in environment.roles]
    return {role: frozenset(free[-1 - place :][:1]) for place, role in enumerate(named) if role != step.target.role}


def _broken_graph(nodes: tuple[Node, ...], capabilities: Capabilities, limit: int) -> Iterable[PlanRefusal]:
    """Yield rejections for reverts without an injection, and for overlaps that conflict or exceed the blast radius."""
    for node in nodes:
        if isinstance(node, RevertNode) and not _stands_before(node, nodes):
            reason = f"the step reverts {node.injection!r}, which has not been injected at that point"
            yield PlanRefusal(step=node.id, key="revert", reason=reason)
    injections = {node.id: node for node in nodes if isinstance(node, InjectNode)}
    for name, before in surely_held(nodes).items():
        node, held = injections[name], [injections[one] for one in before]
        if refusal := _gone_already(node, held, capabilities.members) or _shown_already(node, held, capabilities.members):
            yield refusal
            return
        count = members_held([*held, node], capabilities.members)
        if members_held([node], capabilities.members) <= limit < count:
            reason = f"together with faults that are still active, {count} members exceed the blast radius of {limit}"
            hint = f"set blast_radius: {{members: {count}}} in the scenario, or revert an earlier fault first"
            yield PlanRefusal(step=name, key="target", reason=reason, hint=hint)
            return


def _gone_already(node: InjectNode, held: list[InjectNode], members: tuple[str, ...]) -> PlanRefusal | None:
    """Return a rejection if active faults have taken out so many candidates that too few remain to target."""
    fault, target = CATALOGUE.get(node.step.fault), node.step.target
    by = {member: one.step for one in held for member in surely_taken(one, members)}
    fitting = (target.dependency,) if target.dependency is not None else target.names or members
    gone = [member for member in fitting if member in by]
    left = len(fitting) - len(gone)
    if fault is None or not fault.silences or not gone or left >= (target.count or 1):
        return None
    step = by[gone[-1]]
    state = "frozen" if step.fault == "pause" else "down"
    reason = f"{', '.join(gone)} {'is' if len(gone) == 1 else 'are'} already {state}, and {fault.kind} needs running members"
    hint = f"add the step {{revert: {step.id}}} before this one, or target another member"
    if step.id == node.step.id:
        hint = "add a `hold`, so that the fault is reverted before it repeats"
    return PlanRefusal(step=node.id, key="target", reason=reason, hint=hint)


def _shown_already(node: InjectNode, held: list[InjectNode], members: tuple[str, ...]) -> PlanRefusal | None:
    """Return a rejection if an active fault has already replaced a target's certificate, since a member has only one."""
    fault = CATALOGUE.get(node.step.fault)
    for one in held if fault is not None and not fault.silences else ():
        both = surely_hit(one, members) & surely_hit(node, members)
        if both and (other := CATALOGUE.get(one.step.fault)) is not None and fault is not None and fault.excludes(other):
            reason = f"{', '.join(sorted(both))} already serves the certificate of {one.step.id}, and can serve only one"
            hint = f"add the step {{revert: {one.step.id}}} before this one, or target another member"
            return PlanRefusal(step=node.id, key="target", reason=reason, hint=hint)
    return None


def _stands_before(revert: RevertNode, nodes: tuple[Node, ...]) -> bool:
    """Return whether the injection that a revert node names comes earlier in ``nodes``."""
    before = nodes[: nodes.index(revert)]
    return any(isinstance(node, InjectNode) and node.id == revert.injection for node in before)


def _near(name: str, known: Iterable[str]) -> str:
    """Return a "(did you mean …?)" suffix with the closest known name, or an empty string."""
    found = difflib.get_close_matches(name, sorted(known), n=1)
    return f" (did you mean {found[0]!r}?)" if found else ""
