"""Selection of members by their node, zone and labels."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults.member_impairment_types import DrainScope
from meshkit_chaos.scenario.model import Target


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
