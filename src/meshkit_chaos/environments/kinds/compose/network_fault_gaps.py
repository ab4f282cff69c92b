"""Determines whether a network fault stayed in force while containers restarted.

A restarted container has an empty network namespace. Until it gets its rules again, only the other end enforces the fault.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from meshkit_chaos.environments.link_rules.nftables_and_tc_rules import (
    LinkEndpoint,
    LinkLayer,
    blocks_own_resolver,
    combine_queue_settings,
    links_of,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Topology:
    """A project's containers at one time. ``identities`` change with every start, and ``up`` names those that run."""

    endpoints: Mapping[str, LinkEndpoint]
    identities: Mapping[str, str]
    up: frozenset[str]
    stopped: frozenset[str] = frozenset()
    """The containers that Docker is not about to restart."""

    def moved_since(self, earlier: Topology) -> set[str]:
        """Return the running containers that have an address which the earlier rules do not cover."""
        known = {name: endpoint.addresses for name, endpoint in earlier.endpoints.items()}
        return {name for name in self.up if set(self.endpoints[name].addresses) - set(known.get(name, ()))}

    def changed_since(self, earlier: Topology) -> set[str]:
        """Return the containers that have started or got a new address."""
        started = {name for name, identity in self.identities.items() if earlier.identities.get(name) != identity}
        return started | self.moved_since(earlier)


def find_gap(layer: LinkLayer, before: Topology, now: Topology) -> str:
    """Return why packets may have escaped a fault whose rules were installed for ``before``, or "" if none can have."""
    policy, changed, moved = layer.call.policy, now.changed_since(before), now.moved_since(before)
    if resolving := sorted(name for name in changed if blocks_own_resolver(layer, name)):
        return f"{resolving[0]} restarted, and could use Docker's DNS server until its rules were installed again"
    for link in links_of(layer, now.endpoints):
        if changed.isdisjoint(link) or not (changed | before.up).issuperset(link):
            continue
        if changed.issuperset(link):
            return f"{' and '.join(sorted(link))} restarted together, so neither had the fault's rules for a moment"
        (name,) = changed.intersection(link)
        if name in moved or name not in before.endpoints:
            return f"{name} got a new address, which the fault's rules did not cover for a moment"
        if name in before.stopped and name not in now.up and not now.endpoints[name].listed:
            return f"{name} ran briefly during the fault, at an unknown address"
        sender, receiver = (before.endpoints[end] for end in link)
        if name == link[0]:
            covered = policy.cut or sender.starting or not combine_queue_settings(policy)
        else:
            covered = not (policy.cut or policy.loss.value) or (sender.discards and (policy.cut or receiver.starting))
        if not covered:
            return f"{name} restarted, and ran without the fault's rules for a moment"
    return ""
