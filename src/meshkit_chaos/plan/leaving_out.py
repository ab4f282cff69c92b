"""A plan → the same without its faults: what a control run does, at the same instants. Pure.

The mesh is watched for as long, in the same phases. A wait for a condition that only a fault would bring about goes on when its
time is over.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import structs

from meshkit_chaos.plan.model import AdjustNode, HoldNode, InjectNode, LeftOutNode, Node, Plan, RevertNode, UntilNode
from meshkit_chaos.slo import Duration

_ROUNDS = 3  # as the run waits behind what it has to see


def without_faults(plan: Plan) -> Plan:
    """The plan of the control run that belongs to a run."""
    return structs.replace(plan, nodes=(*(_left_out(node, plan) for node in plan.nodes), *_undone_last(plan)))


def _left_out(node: Node, plan: Plan) -> Node:
    match node:
        case InjectNode():
            return LeftOutNode(id=node.id, after=node.after, injection=node.id, fault=node.step.fault)
        case RevertNode():
            return LeftOutNode(
                id=node.id, after=node.after, injection=node.injection, fault=_fault(node.injection, plan), undo=True
            )
        case AdjustNode():
            return HoldNode(id=node.id, after=node.after, lasting=Duration(0))
        case UntilNode():
            return structs.replace(node, or_go_on=True)
    return node


def _fault(injection: str, plan: Plan) -> str:
    return next((node.step.fault for node in plan.nodes if isinstance(node, InjectNode) and node.id == injection), "")


def _undone_last(plan: Plan) -> Iterator[Node]:
    """What the rollback would undo, newest first, once the objectives of the injections were watched."""
    reverted = {node.injection for node in plan.nodes if isinstance(node, RevertNode)}
    held = [node.id for node in plan.nodes if isinstance(node, InjectNode) and node.id not in reverted]
    if not held:
        return
    watched = [objective.observed_for for objective in plan.scenario.objectives if objective.type.starts_at == "injection"]
    lasting = max(watched, default=Duration(0)) + plan.round_every * _ROUNDS
    last = "left-out.watched"
    yield HoldNode(id=last, after=tuple(node.id for node in plan.nodes), lasting=lasting)
    for injection in reversed(held):
        name = f"{injection}.left-out"
        yield LeftOutNode(id=name, after=(last,), injection=injection, fault=_fault(injection, plan), undo=True)
        last = name
