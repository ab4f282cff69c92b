"""The immutable sample data that the evaluation reads: rounds and series.

A *round* is one tick of one source (``scrape`` or a probe's name), in which all members are queried at once. A sample's time is
its round's tick. With an external metrics server, each sample has its own time, and the tick is the round's last. As in
Prometheus, staleness markers show where a series ended or its member's scrape failed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.promql.series_and_storage_types import Labels, Series


class OverlappingPod(Struct, frozen=True, kw_only=True):
    """A second pod that runs for a member during its replacement, and the pod's samples in one round.

    An ``outgoing`` pod was the member before. Any other is about to become the member. ``samples`` have the member's labels,
    and are empty if the pod did not respond. ``doubt`` is why the tool could not sample the pod. ``member_pod`` names the pod
    that is the member in this round.
    """

    name: str
    member: str
    member_pod: str
    outgoing: bool
    samples: tuple[tuple[Labels, float], ...] = ()
    doubt: str = ""


class Round(Struct, frozen=True, kw_only=True):
    """One scrape or probe of all members, with its timing and failures. Times are monotonic ns.

    ``tick`` ≤ ``start`` ≤ ``end``: when the round was due, when its first request was sent, and when its last response arrived.
    With an external metrics server, ``start`` ≤ ``tick`` ≤ ``end``: the earliest possible time of its first sample, the
    timestamp of its last sample, and the latest possible time of that sample. ``doubt``: why such a round is unusable.

    ``failed`` maps each member whose scrape gave nothing usable to the cause. A probe is listed there only if a problem in the
    tool made its result unknown. A probe that failed is a sample with the value 0, and ``received`` holds its response.

    ``stalled``: how long the runner was stalled during the round; for a scrape, slow lookups and relays count too. ``took``:
    the response time of the slowest member that answered the built-in scrape.
    """

    source: str
    tick: int
    start: int
    end: int
    failed: dict[str, str] = {}
    doubt: str = ""
    received: dict[str, str] = {}
    stalled: int = 0
    took: int = 0
    overlapping: tuple[OverlappingPod, ...] | UnsetType = UNSET


@dataclass(frozen=True, slots=True)
class Samples:
    """All metric samples of a run: the series by metric name, and the scrape and probe rounds by source, oldest first."""

    rounds: Mapping[str, tuple[Round, ...]] = field(default_factory=dict)
    series: Mapping[str, tuple[Series, ...]] = field(default_factory=dict)

    def rounds_of(self, source: str) -> Sequence[Round]:
        """Return the sampling rounds of one source (the scrape or a named probe), oldest first."""
        return self.rounds.get(source, ())

    def named(self, name: str) -> Sequence[Series]:
        """Return the series of a metric, or all series if ``name`` is empty."""
        if name:
            return self.series.get(name, ())
        return tuple(series for group in self.series.values() for series in group)
