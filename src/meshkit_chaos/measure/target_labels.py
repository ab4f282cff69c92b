"""The labels that a scrape adds to a member's samples. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from meshkit_chaos.journal.recorder import Sample
from meshkit_chaos.promql.series import Labels, labels_of


def labelled(samples: Sequence[Sample], *, member: str, is_up: bool) -> list[Sample]:
    """A member's samples under its own labels, and ``up``. A target that exports that very series does not overrule us."""
    mine = up_labels(member)
    own = [(with_target(labels, member), value) for labels, value in samples]
    return [*(sample for sample in own if sample[0] != mine), (mine, 1.0 if is_up else 0.0)]


@lru_cache(maxsize=1024)
def up_labels(member: str) -> Labels:
    """The series that says whether a member's scrape gave something usable."""
    return labels_of("up", {"instance": member, "member": member})


@lru_cache(maxsize=65_536)
def with_target(labels: Labels, member: str) -> Labels:
    """Add ``instance`` and ``member``; the target's own labels of these names move out of the way."""
    moved = dict(labels)
    for name in ("instance", "member"):
        if name in moved:
            free = f"exported_{name}"
            while free in moved:
                free = f"exported_{free}"
            moved[free] = moved.pop(name)
        moved[name] = member
    return tuple(sorted(moved.items()))
