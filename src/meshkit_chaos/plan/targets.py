"""Select the members that a fault targets, by name, role, node, zone and labels."""

import hashlib
import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.faults import CATALOGUE, Fault, ParameterValue, names_in
from meshkit_chaos.faults.conditions import DrainScope
from meshkit_chaos.plan.nodes import InjectNode
from meshkit_chaos.scenario.model import BlastRadius, FaultStep, Target


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """Where a member runs, and its pod's labels. ``node`` is empty until it is scheduled, and ``zone`` if it is unknown."""

    node: str
    zone: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)


def matches_placement(target: Target, placement: Placement | None) -> bool:
    """Return whether a member has the node, zone and labels that a target requires. None stands for no pod."""
    if placement is None:
        return not target.placement
    return (
        (not target.node or target.node == placement.node)
        and (not target.zone or target.zone == placement.zone)
        and (not target.labels or target.labels.items() <= placement.labels.items())
    )


def describe_existing_placements(target: Target, placements: Collection[Placement]) -> str:
    """List the members' values for each placement key of a target, as a suffix for an error message."""
    found = {"nodes": {placement.node for placement in placements}} if target.node else {}
    if target.zone:
        found["zones"] = {placement.zone for placement in placements}
    for key in target.labels or ():
        if values := {placement.labels[key] for placement in placements if key in placement.labels}:
            found[f"values of {key}"] = values
        else:
            found["labels"] = {name for placement in placements for name in placement.labels}
    return "".join(f"; the members' {what}: {', '.join(sorted(values - {''})) or 'none'}" for what, values in found.items())


def find_colocated(chosen: Collection[str], placements: Mapping[str, Placement], scope: DrainScope) -> frozenset[str]:
    """Return all members on the nodes, or in the zones, of the chosen ones. Raises EnvironmentProblem if one has none."""
    places = {name: one.node if scope == "node" else one.zone for name, one in placements.items()}
    for name in chosen:
        if name not in placements or not placements[name].node:
            raise EnvironmentProblem(f"{name} is not on any node, so its {scope} cannot be drained")
        if not places[name]:
            raise EnvironmentProblem(
                f"{name} is on the node {placements[name].node}, which has no zone",
                hint="label the nodes with topology.kubernetes.io/zone, or use the fault drain-node",
            )
    drained = {places[name] for name in chosen}
    return frozenset(name for name, place in places.items() if place in drained)


def candidates_of(target: Target, *, members: tuple[str, ...], roles: dict[str, frozenset[str]]) -> tuple[str, ...]:
    """Return the members that match a target's names and roles, in their declared order.

    Names match exactly, and a role without a holder matches nothing. If the target is a dependency, that is the only candidate.
    """
    if target.dependency is not None:
        return (target.dependency,)
    return tuple(
        member
        for member in members
        if (not target.names or member in target.names)
        and (target.role is None or member in roles.get(target.role, frozenset()))
        and (target.not_role is None or member not in roles.get(target.not_role, frozenset()))
    )


def excluded_from_targets(step: FaultStep) -> tuple[str, ...]:
    """Return the members and roles that a step cannot target, because its fault's parameters give them another part.

    Examples are the peers or the bridge of a network partition. The result is empty if the target lists its members by name.
    """
    fault = CATALOGUE.get(step.fault)
    return () if fault is None or step.target.names else names_in_parameters(fault, step.parameters)


def names_in_parameters(fault: Fault, parameters: Mapping[str, ParameterValue]) -> tuple[str, ...]:
    """Return every member, client and role that a fault's parameters name."""
    given = (
        parameters[parameter.name]
        for parameter in fault.parameters
        if parameter.type == "names" and parameter.name in parameters
    )
    return tuple(dict.fromkeys(name for text in given for name in names_in(str(text))))


def requested_target_count(target: Target, candidates: int) -> int:
    """Return how many members a target selects out of ``candidates``. A share is rounded up."""
    if target.count is not None:
        return target.count
    if target.share is not None:
        return math.ceil(target.share.value * candidates - 1e-9)
    return candidates if target.names or target.matches_at_injection or target.dependency else min(1, candidates)


def choose_targets(candidates: tuple[str, ...], *, count: int, seed: int, node: str) -> tuple[str, ...]:
    """Choose ``count`` candidates at random. The result depends only on the seed and node, on any machine or Python."""

    def rank(member: str) -> bytes:
        """Return a member's pseudo-random sort key for this seed and node."""
        return hashlib.sha256(f"{seed}/{node}/{member}".encode()).digest()

    chosen = set(sorted(candidates, key=rank)[:count])
    return tuple(member for member in candidates if member in chosen)


def blast_limit(radius: BlastRadius, members: int) -> int:
    """Return how many members may be under a fault at once. The default is a minority, and at least one."""
    limits = []
    if radius.members is not None:
        limits.append(radius.members)
    if radius.share is not None:
        limits.append(math.floor(radius.share.value * members + 1e-9))
    return min(limits) if limits else max(1, (members - 1) // 2)


def describe_target(node: InjectNode) -> str:
    """Describe an injection's target in words, such as ``role leader`` or ``2 of etcd-1, etcd-2``."""
    target = node.step.target
    if target.dependency is not None:
        return f"dependency {target.dependency}"
    words = []
    if target.count is not None:
        words.append(f"{target.count} of")
    if target.share is not None:
        words.append(f"{target.share} of")
    words.append(", ".join(target.names) if target.names else f"role {target.role}" if target.role else "all members")
    if target.placement:
        words.append("with " + " and ".join(f"{key} {value}" for key, value in target.placement.items()))
    if target.not_role:
        words.append(f"without role {target.not_role}")
    if excluded := excluded_from_targets(node.step):
        words.append(f"other than {', '.join(excluded)}")
    if node.step.fault in CATALOGUE and (scope := CATALOGUE[node.step.fault].drains):
        words.append(f"and all members that share their {scope}")
    if target.same:
        words.append("(the same each time)")
    return " ".join(words)
