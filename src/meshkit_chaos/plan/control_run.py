"""Derivation of a control run's plan: the same timing and phases as a run, but without its faults.

A wait for a condition that only a fault would cause continues after its timeout.
"""

from collections.abc import Iterator
from typing import assert_never

from msgspec import structs

from meshkit_chaos.plan.nodes import (
    AdjustNode,
    HoldNode,
    InjectNode,
    Node,
    OmittedFaultNode,
    Plan,
    RevertNode,
    UntilNode,
)
from meshkit_chaos.slo import Duration

_EXTRA_SAMPLES = 3  # the same margin that a real run waits after an observation


def without_faults(plan: Plan) -> Plan:
    """Return a copy of a run's plan with its faults replaced by no-ops, for a control run with the same timing."""
    return structs.replace(plan, nodes=(*(_to_control_node(node, plan) for node in plan.nodes), *_rollback_placeholders(plan)))


def _to_control_node(node: Node, plan: Plan) -> Node:
    """Return a plan node's equivalent in a control run (a run without its faults).

    It injects nothing and never aborts on a timeout.
    """
    match node:
        case InjectNode():
            return OmittedFaultNode(id=node.id, after=node.after, injection=node.id, fault=node.step.fault)
        case RevertNode():
            return OmittedFaultNode(
                id=node.id, after=node.after, injection=node.injection, fault=_fault_name_of(node.injection, plan), undo=True
            )
        case AdjustNode():
            return HoldNode(id=node.id, after=node.after, lasting=Duration(0))
        case UntilNode():
            return structs.replace(node, or_go_on=True)
        case HoldNode() | OmittedFaultNode():
            pass
        case _:
            assert_never(node)
    return node


def _fault_name_of(injection: str, plan: Plan) -> str:
    """Return the name of the fault that an injection node injects, or an empty string if there is no such node."""
    return next((node.step.fault for node in plan.nodes if isinstance(node, InjectNode) and node.id == injection), "")


def _rollback_placeholders(plan: Plan) -> Iterator[Node]:
    """Yield the plan nodes that imitate the final rollback in a control run (a run without its faults).

    They wait out the observation time, then mark when each fault that has no revert step would be reverted.
    """
    reverted = {node.injection for node in plan.nodes if isinstance(node, RevertNode)}
    active = [node.id for node in plan.nodes if isinstance(node, InjectNode) and node.id not in reverted]
    if not active:
        return
    observations = [objective.observed_for for objective in plan.scenario.objectives if objective.type.starts_at == "injection"]
    duration = max(observations, default=Duration(0)) + plan.round_every * _EXTRA_SAMPLES
    last = "left-out.watched"
    yield HoldNode(id=last, after=tuple(node.id for node in plan.nodes), lasting=duration)
    for injection in reversed(active):
        name = f"{injection}.left-out"
        yield OmittedFaultNode(id=name, after=(last,), injection=injection, fault=_fault_name_of(injection, plan), undo=True)
        last = name
