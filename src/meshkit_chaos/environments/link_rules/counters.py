"""The evidence from the counters of installed rules: how many packets a fault affected, and whether any went around it."""

from collections.abc import Iterable, Mapping, Sequence

from meshkit_chaos.environments.link_rules.rules import (
    DISCARD_QUEUE,
    InstalledRules,
    LinkLayer,
    NftTable,
    layer_key_of_table,
)
from meshkit_chaos.faults import PacketCounts


def find_detour(layer: LinkLayer, found: Mapping[str, InstalledRules]) -> str:
    """Return a member whose packets may have gone around a fault, or "" if there is none."""
    for name, rules in found.items():
        if any(counters.get("detours") for table, counters in rules.tables.items() if layer_key_of_table(table) == layer.key):
            return name
    return ""


def count_packets(
    layer: LinkLayer, parts: Sequence[tuple[InstalledRules, NftTable]], installed: Iterable[InstalledRules]
) -> PacketCounts:
    """Sum the packets that one network fault (``layer``) saw, dropped and delayed, from its nftables and tc counters.

    ``parts`` pairs each table that the fault needs with the installed rules of that table's member. Only htb counts delayed
    packets. netem does not count the packets that it delays, duplicates or corrupts.
    """
    counters = [
        counter for rules in installed for table, counter in rules.tables.items() if layer_key_of_table(table) == layer.key
    ]
    queues = {
        table.queue: rules.queues[table.queue]
        for rules, table in parts
        if table.queue in rules.queues and table.queue != DISCARD_QUEUE
    }.values()
    return PacketCounts(
        seen=sum(counter["seen"] for counter in counters),
        dropped=sum(counter["dropped"] for counter in counters) + sum(dropped for _, dropped in queues),
        delayed=sum(delayed for delayed, _ in queues) if layer.call.policy.rate else None,
    )
