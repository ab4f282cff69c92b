"""Deterministic creation of a run's plan, including its deadlines, from a scenario, an environment and a seed."""

from typing import Final, assert_never

from msgspec import UNSET

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.faults.builtin.upgrade import is_done_by_controller
from meshkit_chaos.faults.guards import PLUGIN_BUG
from meshkit_chaos.plan.compiler import compile_steps
from meshkit_chaos.plan.feasibility import find_plan_rejections, sample_lag
from meshkit_chaos.plan.injection_offset import seeded_injection_offset
from meshkit_chaos.plan.nodes import (
    AdjustNode,
    Capabilities,
    HoldNode,
    InjectNode,
    Node,
    OmittedFaultNode,
    Plan,
    RevertNode,
    UntilNode,
)
from meshkit_chaos.plan.targets import blast_limit
from meshkit_chaos.plan.upgrades import RESTORED_MEMBER_WATCH, RESTORED_SYSTEM_WATCH, has_upgrade, readiness_limit
from meshkit_chaos.scenario.environment.model import DEFAULT_PAGE_AGE, EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.scenario.model import MembersPrerequisite, Scenario
from meshkit_chaos.slo import Duration

_LEVER_TIMEOUT: Final = Duration(5 * 10**9)  # the actions of one step count as hung after this
_DEFAULT_SAMPLE_INTERVAL: Final = Duration(200 * 10**6)
STEADY_STATE_TIMEOUT: Final = Duration(10 * 10**9)
"""How long a newly deployed system may take to reach its steady state, before the baseline begins."""


def capabilities_of(environment: EnvironmentDescription) -> Capabilities:
    """Return an environment's members, roles and supported actions, as determined from its file alone."""
    kind = kind_of(environment)
    return Capabilities(
        members=tuple(member.name for member in environment.members),
        levers=kind.supported_levers(environment),
        conditions=kind.supported_conditions(environment),
        roles=tuple(environment.roles),
        tells_identity=kind.can_detect_restart(environment),
    )


def make_plan(
    scenario: Scenario,
    environment: EnvironmentDescription,
    capabilities: Capabilities,
    *,
    seed: int,
    moment: Duration | None = None,
) -> Plan:
    """Build the plan of one run of a scenario in an environment.

    ``moment`` is the delay from the end of the baseline to the first injection, and is chosen by the seed if it is None. Raises
    CannotRun with all reasons if the scenario cannot run in the environment.
    """
    reasons = find_plan_rejections(scenario, environment, capabilities, seed=seed)
    if reasons:
        raise CannotRun(
            f"scenario {scenario.id} cannot run in environment {environment.name}: " + "; ".join(map(str, reasons)),
            hint="fix or upgrade the plug-in"
            if any(PLUGIN_BUG in str(reason) for reason in reasons)
            else "choose another environment with --env, or change the scenario",
        )
    steps = compile_steps(
        scenario.steps, members=capabilities.members, seed=seed, workloads=kind_of(environment).rollout_groups(environment)
    )
    nodes = with_deadlines(steps, scenario, environment)
    has_faults = any(isinstance(node, InjectNode) for node in nodes)
    return Plan(
        scenario=scenario,
        environment=environment,
        capabilities=capabilities,
        seed=seed,
        nodes=nodes,
        round_every=environment.metrics.every if environment.metrics else _DEFAULT_SAMPLE_INTERVAL,
        limit=_max_run_duration(scenario, environment, injections=sum(isinstance(node, InjectNode) for node in nodes))
        + max(scenario.spread, moment or Duration(0)),
        blast_radius=blast_limit(scenario.blast_radius, len(capabilities.members)),
        sample_lag=sample_lag(environment),
        moment=(seeded_injection_offset(scenario.spread, seed=seed) if moment is None else moment)
        if has_faults
        else Duration(0),
        aimed=has_faults and moment is not None,
        page_age=page_age(environment),
        alerts_need_a_chance=True,
    )


def page_age(environment: EnvironmentDescription) -> Duration:
    """Return how old a page may be when this tool scrapes it. Simulated members have no cache."""
    metrics = environment.metrics
    if kind_of(environment).virtual or (metrics is not None and metrics.external is not None):
        return Duration(0)
    return DEFAULT_PAGE_AGE if metrics is None or metrics.page_age is UNSET else metrics.page_age


def _max_run_duration(scenario: Scenario, environment: EnvironmentDescription, *, injections: int) -> Duration:
    """Return how long a run may take before it counts as hung. Each revert may take the whole rollback timeout."""
    lag = sample_lag(environment)
    slowness = _slow_server_allowance(environment)
    waits = [
        prerequisite.within + lag + slowness
        for prerequisite in scenario.prerequisites
        if not isinstance(prerequisite, MembersPrerequisite)
    ]
    before = sum(waits, max_action_time(environment) + STEADY_STATE_TIMEOUT + lag * 3 + slowness * 3)
    before += kind_of(environment).extra_deploy_time(environment)
    if has_upgrade(scenario):  # a persistent system gets its first version back, one member at a time
        before += max_action_time(environment) * (len(environment.members) + 2) + scenario.rollback.within * 2
        before += RESTORED_MEMBER_WATCH * len(environment.members) + RESTORED_SYSTEM_WATCH
        before += readiness_limit(scenario, environment)
    return before + scenario.timeout + scenario.rollback.within * (injections + 1) + _LEVER_TIMEOUT * 2


def _slow_server_allowance(environment: EnvironmentDescription) -> Duration:
    """Return the extra time to wait for each query to a slow external metrics server, or zero without one."""
    external = environment.metrics.external if environment.metrics is not None else None
    return external.slow_response_allowance if external is not None else Duration(0)


def max_action_time(environment: EnvironmentDescription) -> Duration:
    """Return how long stopping and starting members may take, including remote commands and membership changes."""
    remote_time = environment.lever_timeout * 3 * len(environment.members) if kind_of(environment).remote else Duration(0)
    membership_time = environment.membership.within if environment.membership else Duration(0)
    start_time = kind_of(environment).extra_start_time(environment)
    return environment.max_action_duration + start_time + _LEVER_TIMEOUT + remote_time + membership_time


def with_deadlines(nodes: tuple[Node, ...], scenario: Scenario, environment: EnvironmentDescription) -> tuple[Node, ...]:
    """Return the nodes with each injection's deadline set to the latest time of its revert in the worst case."""
    starts, ends = _worst_case_times(nodes, environment)
    reverted_by = {node.injection: ends[node.id] for node in nodes if isinstance(node, RevertNode)}
    observation = max((objective.observed_for for objective in scenario.objectives), default=Duration(0))
    last = max(ends.values(), default=0) + observation.ns + scenario.rollback.within.ns
    return tuple(
        InjectNode(
            id=node.id,
            after=node.after,
            step=node.step,
            deadline=Duration(reverted_by.get(node.id, last) - starts[node.id]) + scenario.rollback.within,
        )
        if isinstance(node, InjectNode)
        else node
        for node in nodes
    )


def _worst_case_times(nodes: tuple[Node, ...], environment: EnvironmentDescription) -> tuple[dict[str, int], dict[str, int]]:
    """Return the start and end time (ns) of each node if every node takes as long as it may."""
    action_ns = max_action_time(environment).ns
    starts: dict[str, int] = {}
    ends: dict[str, int] = {}
    for node in nodes:  # nodes are in dependency order
        starts[node.id] = max((ends[name] for name in node.after), default=0)
        match node:
            case HoldNode():
                duration_ns = node.lasting.ns
            case UntilNode():
                duration_ns = (node.timeout + sample_lag(environment) + _slow_server_allowance(environment)).ns
            case InjectNode() if is_done_by_controller(node.step.parameters):
                duration_ns = action_ns * len(node.step.target.names)
            case InjectNode() | RevertNode() | AdjustNode() | OmittedFaultNode():
                duration_ns = action_ns
            case _:
                assert_never(node)
        ends[node.id] = starts[node.id] + duration_ns
    return starts, ends
