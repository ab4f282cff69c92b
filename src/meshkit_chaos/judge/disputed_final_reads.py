"""Finds the lost writes of a set whose members never agreed on their final values."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import Final

from msgspec import structs

from meshkit_chaos.consistency.model_registry import check_history
from meshkit_chaos.consistency.operations import Anomaly, Operation, hashable
from meshkit_chaos.text_formatting import format_count

_SETTLED_NS: Final = 5 * 10**9
"""How long no new value may have appeared before the missing ones count as lost, and not as late."""


def find_shared_loss(operations: Sequence[Operation]) -> tuple[tuple[Anomaly, ...], str]:
    """Return the acknowledged values that no member returned: as an anomaly if they are lost, and otherwise as a doubt."""
    reads = [one for one in operations if one.f == "read"]
    first_seen: dict[tuple[Hashable, Hashable], int] = {}
    for read in (one for one in reads if one.outcome == "ok"):
        for value in read.value or ():
            first_seen.setdefault((read.key, hashable(value)), read.end_ns or 0)
    keys = {one.key for one in reads if one.outcome == "ok"}
    added = (one for one in operations if (one.f, one.outcome) == ("add", "ok") and one.key in keys)
    missing = [one for one in added if (one.key, hashable(one.value)) not in first_seen]
    if not missing:
        return (), ""
    settled_at = {key: seen + _SETTLED_NS for (key, _), seen in first_seen.items()}
    last_reads = {(one.key, one.member): one for one in reads}.values()
    unsure = {one.key for one in last_reads if one.outcome != "ok" or (one.start_ns or 0) < settled_at.get(one.key, 0)}
    if not (lost := {one.start for one in missing if one.key not in unsure}):
        return (), f"{format_count(len(missing), 'acknowledged write')} may be lost, because no member returned them"
    # A write with an unknown outcome may be absent, so the checker reports only the lost ones.
    rest = [one if one.f != "add" or one.start in lost else structs.replace(one, outcome="unknown") for one in operations]
    return tuple(one for one in check_history(rest, "set").anomalies if one.kind == "lost"), ""
