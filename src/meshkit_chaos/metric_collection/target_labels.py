"""The target labels (``instance`` and ``member``) and the ``up`` series that a scrape adds to a member's samples."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from meshkit_chaos.promql.series_and_storage_types import Labels, make_labels
from meshkit_chaos.run_journal.in_memory_sample_store import Sample


def label_scraped_samples(samples: Sequence[Sample], *, member: str, is_up: bool) -> list[Sample]:
    """Add the target labels to a member's samples, and append its ``up`` sample, which replaces an exported one."""
    up = up_labels(member)
    own = [(add_target_labels(labels, member), value) for labels, value in samples]
    return [*(sample for sample in own if sample[0] != up), (up, 1.0 if is_up else 0.0)]


@lru_cache(maxsize=1024)
def up_labels(member: str) -> Labels:
    """Return the labels of the ``up`` series, which shows whether a member's scrape succeeded."""
    return make_labels("up", {"instance": member, "member": member})


@lru_cache(maxsize=65_536)
def add_target_labels(labels: Labels, member: str) -> Labels:
    """Add the ``instance`` and ``member`` labels. Existing labels of these names get the prefix ``exported_``."""
    moved = dict(labels)
    for name in ("instance", "member"):
        if name in moved:
            free = f"exported_{name}"
            while free in moved:
                free = f"exported_{free}"
            moved[free] = moved.pop(name)
        moved[name] = member
    return tuple(sorted(moved.items()))
