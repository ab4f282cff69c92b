"""Static analysis of which injections certainly overlap, and how many members they take out of service."""

from __future__ import annotations

from collections.abc import Iterable

from meshkit_chaos.faults import CATALOGUE, Fault
from meshkit_chaos.plan.model import InjectNode, Node, RevertNode
from meshkit_chaos.plan.targets import wanted
from meshkit_chaos.scenario.model import FaultStep


def surely_held(nodes: tuple[Node, ...]) -> dict[str, tuple[str, ...]]:
    """Map each injection to the earlier ones that are certainly still active then, however branches interleave."""
    before: dict[str, int] = {}  # each node's ancestors, as a bit set by position
    place = {node.id: number for number, node in enumerate(nodes)}
    for node in nodes:
        before[node.id] = 0
        for name in node.after:
            before[node.id] |= before.get(name, 0) | (1 << place[name] if name in place else 0)
    reverts: dict[str, list[str]] = {}
    for node in nodes:
        if isinstance(node, RevertNode):
            reverts.setdefault(node.injection, []).append(node.id)
    injections = [node.id for node in nodes if isinstance(node, InjectNode)]
    return {
        name: tuple(
            one
            for one in injections
            if before[name] >> place[one] & 1 and all(before[undo] >> place[name] & 1 for undo in reverts.get(one, ()))
        )
        for name in injections
    }


def members_held(injections: Iterable[InjectNode], members: tuple[str, ...]) -> int:
    """Return the fewest members that the injections, applied in order, take out of service together.

    A member that is named twice counts once. A fault that can be stacked on others takes no member out. Any other injection
    takes out a member that no other fault has.
    """
    known, least = frozenset[str](), 0
    for node in injections:
        fault = CATALOGUE.get(node.step.fault)
        if fault is None or not fault.silences or node.step.target.dependency is not None:
            continue
        if surely := surely_taken(node, members):
            known |= surely
            least = max(least + 1, len(known))
        else:
            least += least_count(node.step, fault, len(members))
    return least


def surely_taken(node: InjectNode, members: tuple[str, ...]) -> frozenset[str]:
    """Return the targets that an injection takes out of service, whatever the seed and roles are."""
    fault = CATALOGUE.get(node.step.fault)
    return surely_hit(node, members) if fault is not None and fault.silences else frozenset()


def surely_hit(node: InjectNode, members: tuple[str, ...]) -> frozenset[str]:
    """Return an injection's targets if they do not depend on the seed or on roles, or else an empty set."""
    target = node.step.target
    if target.role is not None or target.not_role is not None:
        return frozenset()
    if target.dependency is not None:
        return frozenset({target.dependency})
    fitting = target.names or members
    return frozenset(fitting) if wanted(target, len(fitting)) == len(fitting) else frozenset()


def least_count(step: FaultStep, fault: Fault, members: int) -> int:
    """Return the fewest members that a step affects at once, before roles are known. A dependency counts as zero."""
    target = step.target
    if target.dependency is not None:
        return 0
    if fault.in_turn or (target.role is not None and target.count is None):
        return 1
    return wanted(target, len(target.names) or members)
