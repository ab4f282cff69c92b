"""Faults that evict members from a node or a whole zone."""

from typing import Final

from meshkit_chaos.faults.builders import make_condition_inject, make_condition_revert
from meshkit_chaos.faults.conditions import DrainScope, Figure, NodeDrain
from meshkit_chaos.faults.kind import Aim, Fault, States


def _check_evicted(aim: Aim, member: str, _before: States, after: States) -> str | None:
    """Return None if the member has no pod on a drained node. Being down proves nothing: its pod may be terminating."""
    reading = after[member].conditions.get(aim.node)
    if reading is None or reading.lever != "drain-node":
        return "the member's node is not cordoned"
    pods = reading.measured.get(Figure.PODS_ON_DRAINED_NODES)
    if pods is None:
        return "the member's pods could not be counted"
    return "the member still has a pod on a drained node" if pods else None


def has_moved(aim: Aim, member: str, states: States) -> bool:
    """Return whether an evicted member runs in a ready pod on another node."""
    if member not in states or not states[member].up or _check_evicted(aim, member, {}, states):
        return False
    return not states[member].conditions[aim.node].measured.get(Figure.PODS_NOT_READY)


def _define_drain(kind: str, scope: DrainScope, *, summary: str) -> Fault:
    return Fault(
        kind=kind,
        summary=f"{summary} An evicted member may start elsewhere during the hold. Other workloads' pods are not evicted. "
        "The fault needs Kubernetes and `--allow-cordon`.",
        inject=make_condition_inject(lambda _aim: NodeDrain(scope=scope)),
        revert=make_condition_revert("drain-node", restart=True),
        pulls=("drain-node",),
        undone_by=("lift", "start"),
        effect=_check_evicted,
        effect_doc=f"the member has no pod left in the drained {scope}",
        example=f"- fault: {kind}\n  target: {{role: leader}}\n  hold: 20s",
        silences=False,  # a member that has moved serves requests and counts errors during the hold
        may_end=True,
        drains=scope,
        only_members="only members are evicted from a node",
    )


DRAIN_FAULTS: Final = (
    _define_drain("drain-node", "node", summary="Cordon the target's node and evict all members on it, as an upgrade does."),
    _define_drain("zone-outage", "zone", summary="Cordon every node in the target's zone and evict all members on them."),
)
