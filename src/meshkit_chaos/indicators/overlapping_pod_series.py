"""Builds the time series that include the pods which run beside a member while a Deployment replaces it."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final

from meshkit_chaos.promql import Labels, SeriesLike, Storage, label
from meshkit_chaos.promql.series_and_storage_types import STALE
from meshkit_chaos.run_journal.in_memory_sample_store import GrowingSeries
from meshkit_chaos.run_journal.sample_data_types import OverlappingPod, Round

_POD_LABEL: Final = "overlapping_pod"


class SecondPodGauges:
    """The samples of overlapping pods as series of their own, except for the metrics in ``skipped``."""

    def __init__(self, skipped: frozenset[str]) -> None:
        self._skipped = skipped
        self._series: dict[Labels, GrowingSeries] = {}

    def named(self, name: str) -> Sequence[SeriesLike]:
        return [one for one in self._series.values() if name in {"", label(one.labels, "__name__")}]

    def add(self, a_round: Round) -> None:
        for pod in a_round.overlapping or ():
            for labels, value in pod.samples:
                if label(labels, "__name__") not in self._skipped:
                    own = tuple(sorted((*labels, (_POD_LABEL, pod.name))))
                    self._series.setdefault(own, GrowingSeries(own)).append(a_round.tick, value)
        for series in self._series.values():
            if series.times[-1] < a_round.tick and not math.isnan(series.values[-1]):
                series.append(a_round.tick, STALE)


class MergedCounters:
    """Each member's counters with the increases of all its pods, so that an event counts once, when it was first scraped."""

    def __init__(self, names: frozenset[str]) -> None:
        self.names = names
        self._series: dict[Labels, GrowingSeries] = {}
        self._last: dict[str, dict[Labels, float]] = {}
        """The last values by pod. A member's name stands for its pod until a round names that pod."""
        self._pod_of: dict[str, str] = {}
        self._overlapping: Sequence[OverlappingPod] | None = None

    def named(self, name: str) -> Sequence[SeriesLike]:
        return [one for one in self._series.values() if name in {"", label(one.labels, "__name__")}]

    def add(self, members: Storage, a_round: Round, previous_tick: int) -> None:
        if self._overlapping is None:
            self._copy_history(members, a_round.tick)
        ambiguous = self._follow_replacements(a_round.overlapping or ())
        increases: dict[Labels, float] = {}
        for pod, labels, value in self._readings(members, a_round, ambiguous):
            last, key = self._last.setdefault(pod, {}), _without_member(labels)
            before, last[key] = last.get(key, 0), value
            increases[labels] = increases.get(labels, 0) + (value - before if value >= before else value)
        for labels, increase in increases.items():
            series = self._series.setdefault(labels, GrowingSeries(labels))
            if not series.times:  # counters are often created with their first event
                series.append(previous_tick, 0)
            elif series.times[-1] < previous_tick:  # a short range would miss the increase during a gap
                series.append(previous_tick, series.values[-1])
            series.append(a_round.tick, series.values[-1] + increase)

    def _copy_history(self, members: Storage, until: int) -> None:
        for series in (one for name in self.names for one in members.named(name)):
            copy = GrowingSeries(series.labels)
            for time, value in zip(series.times, series.values[: bisect_left(series.times, until)], strict=False):
                if math.isfinite(value):
                    copy.append(time, value)
            if copy.values:
                self._series[copy.labels] = copy
                self._last.setdefault(label(copy.labels, "member"), {})[_without_member(copy.labels)] = copy.values[-1]

    def _follow_replacements(self, pods: Sequence[OverlappingPod]) -> set[str]:
        """Update the pod of each member, and return the members whose sample may be from either of their pods."""
        earlier, self._overlapping = self._overlapping or (), pods
        listed = {name for pod in pods for name in (pod.name, pod.member_pod)}
        self._pod_of |= {pod.member: pod.name for pod in earlier if not pod.outgoing and pod.name not in listed}
        for pod in pods:
            old, known_as = pod.name if pod.outgoing else pod.member_pod, self._pod_of.get(pod.member, pod.member)
            self._last.setdefault(old, dict(self._last.get(known_as, {})))
            self._pod_of[pod.member] = pod.member_pod
        left = {pod.name for pod in earlier if pod.outgoing}
        return {pod.member for pod in pods if not pod.samples and (pod.name not in left if pod.outgoing else pod.doubt)}

    def _readings(self, members: Storage, a_round: Round, skipped: set[str]) -> Iterator[tuple[str, Labels, float]]:
        """Yield the pod, labels and value of each counter sample in a round."""
        for series in (one for name in self.names for one in members.named(name)):
            member, index = label(series.labels, "member"), bisect_left(series.times, a_round.tick)
            sampled = index < len(series.times) and series.times[index] == a_round.tick
            if sampled and member not in skipped and math.isfinite(series.values[index]):
                yield self._pod_of.get(member, member), series.labels, series.values[index]
        for pod in a_round.overlapping or ():
            yield from ((pod.name, labels, value) for labels, value in pod.samples if label(labels, "__name__") in self.names)


def _without_member(labels: Labels) -> Labels:
    """Drop the target labels. If several pods are replaced together, a new pod may become another member than expected."""
    return tuple(pair for pair in labels if pair[0] not in {"member", "instance"})


class AllPodsView:
    """The members' series, with merged counters and with the gauges of their second pods."""

    def __init__(self, members: Storage, counters: MergedCounters, gauges: SecondPodGauges) -> None:
        self._members, self._counters, self._gauges = members, counters, gauges

    def named(self, name: str) -> Sequence[SeriesLike]:
        if name in self._counters.names:
            return self._counters.named(name)
        return [*self._members.named(name), *self._gauges.named(name)]
