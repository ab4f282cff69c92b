"""Format a run's plan as a text timeline: what happens when, to which members, and how it is reverted."""

from meshkit_chaos.base.formatting import format_count, format_injection_offset
from meshkit_chaos.faults import CATALOGUE, ParameterValue
from meshkit_chaos.plan import (
    AdjustNode,
    HoldNode,
    InjectNode,
    Node,
    OmittedFaultNode,
    Plan,
    RevertNode,
    UntilNode,
    describe_target,
)
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed
from meshkit_chaos.slo import Duration, Objective


def format_timeline(plan: Plan) -> str:
    """Format a plan as a text timeline. Times are the earliest possible, because waiting for a condition adds delay."""
    scenario = plan.scenario
    steady = scenario.steady_state
    waited = f", waiting up to {steady.within} for such a period" if steady.within.ns else ""
    moment = format_injection_offset(plan.moment.ns, plan.injection_window.ns)
    members = format_count(len(plan.capabilities.members), "member")
    out = [
        f"{scenario.id}: {scenario.title}",
        f"  environment  {plan.environment.name} ({plan.environment.kind}, {members})",
        f"  seed         {plan.seed}   {_describe_blast_radius(plan)}   limit {plan.limit}",
        "",
        _format_setup_line(plan),
    ]
    if not plan.quiet:
        out.append(f"  {'baseline':<11} {steady.lasting} with {', '.join(steady.indicators)} good throughout{waited}")
        out += [f"  {'offset':<11} injects {moment}; the steady state must hold until then"] if moment else []
    starts = _earliest_start_times(plan)
    for node in plan.nodes:
        out.append(f"  {_format_offset(starts[node.id]):<11} {_describe_node(node, plan)}")
    if not plan.quiet:
        out.append(f"  {'settle':<11} until every objective has been observed for long enough")
        out.append(
            f"  {'verify':<11} every member is back to its original state{_describe_rollback_indicators(plan)}, within "
            f"{scenario.rollback.within}"
        )
    out.append("")
    out += [f"  objective    {_describe_objective(objective)}" for objective in scenario.objectives]
    rails = scenario.guard_rails if not plan.quiet else ()
    out += [f"  guard rail   abort if {guard.indicator} is bad for {guard.bad_for}" for guard in rails]
    for indicator in scenario.indicators:
        out.append(f"  indicator    {indicator.name} ({indicator.kind}): {indicator.measures} {indicator.band}")
    if scenario.repeats.up_to > 1:
        out.append(
            f"  repeats      up to {scenario.repeats.up_to} runs; the scenario fails if {scenario.repeats.fail_at} of them "
            f"{'fails' if scenario.repeats.fail_at == 1 else 'fail'}"
        )
    return "\n".join(out)


def _describe_blast_radius(plan: Plan) -> str:
    """Describe how many members a run's faults may affect at the same time, or state that it injects no faults."""
    if plan.quiet:
        return "no faults are injected"
    return f"blast radius {format_count(plan.blast_radius, 'member')} at a time"


def _format_setup_line(plan: Plan) -> str:
    """Return the timeline's first entry, which either deploys the members or attaches to a running system."""
    if not is_deployed(plan.environment):
        return f"  {'attach':<11} to the running system; nothing is deployed"
    return f"  {'deploy':<11} every member, until ready"


def _earliest_start_times(plan: Plan) -> dict[str, int]:
    """Return the earliest start of each plan node by its id, in nanoseconds after the first step starts."""
    ends: dict[str, int] = {}
    starts: dict[str, int] = {}
    for node in plan.nodes:
        starts[node.id] = max((ends[name] for name in node.after), default=0)
        ends[node.id] = starts[node.id] + (node.lasting.ns if isinstance(node, HoldNode) else 0)
    return starts


def _format_offset(ns: int) -> str:
    """Format a time in nanoseconds after the first step of a plan, such as ``+5s``."""
    return f"+{Duration(ns)}"


def _describe_node(node: Node, plan: Plan) -> str:
    """Describe one step of the plan, such as an injection, a wait or a revert, in one line."""
    match node:
        case InjectNode():
            fault = CATALOGUE[node.step.fault].given(node.step.parameters)
            undo = " then ".join(fault.undone_by)
            undone = any(isinstance(item, RevertNode) and item.injection == node.id for item in plan.nodes)
            when = "in a later step" if undone else "during the rollback"
            given = "".join(f" {name}={_format_parameter(value)}" for name, value in node.step.parameters.items())
            undone_by = f"reverted with {undo} {when}, or after {node.deadline} at the latest"
            return f"{fault.kind} {describe_target(node)}{given} [{node.id}]; {undone_by}"
        case AdjustNode(step=step):
            ramp = step.ramp
            assert ramp is not None
            return f"{step.fault} [{node.injection}] with {ramp.parameter}={_format_parameter(step.parameters[ramp.parameter])}"
        case HoldNode():
            return f"{'watch for' if plan.quiet else 'wait'} {node.lasting}"
        case UntilNode():
            return f"wait until {node.indicator} is {node.state}, at most {node.timeout}"
        case RevertNode():
            return f"revert {node.injection}"
        case OmittedFaultNode():
            return f"skip the {'undo of ' if node.undo else ''}{node.fault} [{node.injection}]"


def _format_parameter(value: ParameterValue) -> str:
    """Format a fault parameter's value, without trailing zeros for a float."""
    return f"{value:g}" if isinstance(value, float) else str(value)


def _describe_rollback_indicators(plan: Plan) -> str:
    """Return a clause that lists the indicators and workloads that must be good after the rollback, or "" if there are none."""
    names = (*plan.scenario.verified_indicators, *plan.scenario.verified_workloads)
    return f" and {', '.join(names)} good" if names else ""


def _describe_objective(objective: Objective) -> str:
    """Describe an objective in one line of a plan: its id, what it requires, and whether it is only informational."""
    return f"{objective.id}: {objective.type.describe(objective)}{' (informational)' if objective.informational else ''}"
