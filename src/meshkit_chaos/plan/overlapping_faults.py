"""Static analysis of which injections certainly overlap, and how many members they take out of service."""

from collections.abc import Iterable

from meshkit_chaos.faults import CATALOGUE, Fault
from meshkit_chaos.faults.builtin.upgrade import is_done_by_controller
from meshkit_chaos.plan.nodes import InjectNode, Node, RevertNode
from meshkit_chaos.plan.targets import requested_target_count
from meshkit_chaos.scenario.model import FaultStep


def certainly_active_before(nodes: tuple[Node, ...]) -> dict[str, tuple[str, ...]]:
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
            earlier
            for earlier in injections
            if before[name] >> place[earlier] & 1 and all(before[undo] >> place[name] & 1 for undo in reverts.get(earlier, ()))
        )
        for name in injections
    }


def min_members_down(injections: Iterable[InjectNode], members: tuple[str, ...]) -> int:
    """Return the fewest members that the injections, applied in order, stop or pause together.

    A member that is named twice counts once. A fault that leaves its members running counts for none. Any other injection takes
    out a member that no other fault has.
    """
    known, minimum = frozenset[str](), 0
    for node in injections:
        fault = CATALOGUE.get(node.step.fault)
        if fault is None or not fault.silences or node.step.target.dependency is not None:
            continue
        if certain := certainly_down(node, members):
            known |= certain
            minimum = max(minimum + 1, len(known))
        else:
            minimum += min_targets_at_once(node.step, fault, len(members))
    return minimum


def certainly_down(node: InjectNode, members: tuple[str, ...]) -> frozenset[str]:
    """Return the targets that an injection takes out of service, whatever the seed and roles are."""
    fault = CATALOGUE.get(node.step.fault)
    takes_down = fault is not None and fault.silences and not is_done_by_controller(node.step.parameters)
    return certain_targets(node, members) if takes_down else frozenset()


def certain_targets(node: InjectNode, members: tuple[str, ...]) -> frozenset[str]:
    """Return an injection's targets if they do not depend on the seed or on roles, or else an empty set."""
    target = node.step.target
    if target.matches_at_injection or target.not_role is not None:
        return frozenset()
    if target.dependency is not None:
        return frozenset({target.dependency})
    candidates = target.names or members
    return frozenset(candidates) if requested_target_count(target, len(candidates)) == len(candidates) else frozenset()


def min_targets_at_once(step: FaultStep, fault: Fault, members: int) -> int:
    """Return the fewest members that a step affects at once, before roles are known. A dependency counts as zero."""
    target = step.target
    if target.dependency is not None:
        return 0
    if fault.in_turn or (target.matches_at_injection and target.count is None):
        return 1
    return requested_target_count(target, len(target.names) or members)
