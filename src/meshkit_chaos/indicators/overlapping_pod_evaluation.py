"""Evaluates an indicator again with the pods that run beside a member while a Deployment replaces it.

Such a pod can count errors or claim to be the leader. It need not be healthy, so it cannot lower the value of a gauge or probe.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Sequence
from functools import partial
from typing import Final

from meshkit_chaos.indicators.threshold_evaluation import Assessment, Assessor
from meshkit_chaos.promql import EvaluationError, Evaluator, Labels, SeriesLike, Storage, Vector, label
from meshkit_chaos.promql.series_and_storage_types import STALE
from meshkit_chaos.promql.syntax_tree import Aggregation, Call, Query, Selector, walk
from meshkit_chaos.run_journal.in_memory_sample_store import GrowingSeries
from meshkit_chaos.run_journal.sample_data_types import OverlappingPod, Round
from meshkit_chaos.slo import Indicator

_POD_LABEL: Final = "overlapping_pod"


def _find_counters(indicator: Indicator, query: Query) -> frozenset[str]:
    """Return the metrics whose increase an indicator measures."""
    if indicator.kind == "event":
        return frozenset(query.metric_names)
    calls = (node for node in walk(query.root) if isinstance(node, Call) and node.function in {"rate", "irate", "increase"})
    return frozenset(node.metric for call in calls for node in walk(call) if isinstance(node, Selector))


class _PodSeries:
    """The series of overlapping pods. ``counters`` continue from the member's value, and stay when a scrape fails."""

    def __init__(self, counters: frozenset[str]) -> None:
        self._counters = counters
        self._series: dict[tuple[str, Labels], GrowingSeries] = {}
        self._first_seen: dict[tuple[str, bool], int] = {}

    def named(self, name: str) -> Sequence[SeriesLike]:
        return [one for one in self._series.values() if name in {"", label(one.labels, "__name__")}]

    def add(self, members: Storage, a_round: Round, previous_tick: int) -> None:
        for pod in a_round.overlapping or ():
            self._first_seen.setdefault((pod.name, pod.outgoing), a_round.tick)
            for labels, value in (one for one in pod.samples if label(one[0], "__name__") != "up"):
                is_counter = label(labels, "__name__") in self._counters
                if is_counter and not pod.outgoing:  # its count appears when it becomes the member
                    continue
                series = self._series.setdefault(
                    (pod.name, labels), GrowingSeries(tuple(sorted((*labels, (_POD_LABEL, pod.name)))))
                )
                if is_counter and not series.times:
                    series.append(previous_tick, min(value, self._count_as_member(members, pod, labels)))
                series.append(a_round.tick, value)
        for series in (one for one in self._series.values() if label(one.labels, "__name__") not in self._counters):
            if series.times[-1] < a_round.tick and not math.isnan(series.values[-1]):
                series.append(a_round.tick, STALE)

    def _count_as_member(self, members: Storage, pod: OverlappingPod, labels: Labels) -> float:
        """Return the last value of a counter while the outgoing pod was still the member."""
        for series in members.named(label(labels, "__name__")):
            if series.labels == labels:
                earlier = series.values[: bisect_left(series.times, self._first_seen[pod.name, True])]
                return next((value for value in reversed(earlier) if not math.isnan(value)), 0)
        return 0


class _CombinedStorage:
    def __init__(self, *parts: Storage) -> None:
        self._parts = parts

    def named(self, name: str) -> Sequence[SeriesLike]:
        return [series for part in self._parts for series in part.named(name)]


class OverlapEvaluator:
    """Corrects one indicator's results for overlapping pods. Pass it each round once, oldest first."""

    def __init__(self, indicator: Indicator, evaluator: Evaluator) -> None:
        self._indicator = indicator
        # An evaluator caches the series of one storage, so each evaluation needs a new one.
        self._build_evaluator = partial(Evaluator, evaluator.query, evaluator.settings, evaluator.view)
        counters = _find_counters(indicator, evaluator.query)
        self._pods = _PodSeries(counters)
        root = evaluator.query.root
        self._may_rise = indicator.kind == "state" and not (isinstance(root, Aggregation) and root.op == "min")
        self._may_lower = indicator.alert or counters >= set(evaluator.query.metric_names) - {"up"}
        self._tick, self._description = 0, ""

    def correct(self, storage: Storage, a_round: Round, members_only: Assessment) -> Assessment | None:
        """Return the indicator's result with the overlapping pods, or None if they do not change its state."""
        previous_tick, self._tick = self._tick or a_round.tick - 1, a_round.tick
        if pods := a_round.overlapping or ():
            self._description = ", ".join(
                f"the {'old' if one.outgoing else 'new'} pod {one.name} of {one.member}" for one in pods
            )
        if not self._description:
            return None
        self._pods.add(storage, a_round, previous_tick)
        found = (
            self._add_events(members_only, previous_tick)
            if self._indicator.kind == "event"
            else self._assess(storage, members_only)
        )
        doubts = [f"no result for the pod {one.name}: {one.doubt}" for one in pods if one.doubt]
        if doubts and self._may_change(found):
            return Assessment("unknown", reason=doubts[0])
        if found.state == members_only.state:
            return None
        return Assessment(
            found.state, found.value, "; ".join(filter(None, (f"this includes {self._description}", found.reason)))
        )

    def _may_change(self, result: Assessment) -> bool:
        """Return whether a pod that could not be sampled might have changed a result. A counter catches up later."""
        band, value = self._indicator.band, result.value
        return value is not None and self._may_rise and band.assess(value + 1) != result.state

    def _add_events(self, members_only: Assessment, previous_tick: int) -> Assessment:
        before, band = self._read_counters(previous_tick), self._indicator.band
        increase = sum(max(0, value - before.get(labels, value)) for labels, value in self._read_counters(self._tick).items())
        total = increase + (members_only.value or 0)
        decides = members_only.state != "unknown" or (band.assess(0), band.assess(increase)) == ("good", "bad")
        return Assessment(band.assess(total), total) if increase and decides else members_only

    def _read_counters(self, tick: int) -> dict[Labels, float]:
        try:
            found = self._build_evaluator().at(self._pods, tick)
        except EvaluationError:
            return {}
        return dict(found.samples) if isinstance(found, Vector) else {(): found.value}

    def _assess(self, storage: Storage, members_only: Assessment) -> Assessment:
        def assess(view: Storage) -> Assessment:
            return Assessor(self._indicator, self._build_evaluator()).at(view, self._tick)

        plain, combined = assess(storage), assess(_CombinedStorage(storage, self._pods))
        if combined.value is None and plain.state == "good":  # a query without an aggregation now returns two series
            combined = assess(self._pods)
        if plain.state != members_only.state or plain.value is None or combined.value is None:
            return members_only
        if combined.value <= plain.value and not self._may_lower:
            return members_only
        band = self._indicator.band
        if band.comparison == "==" and combined.value > band.value > 1 and plain.state == "good":
            return Assessment("unknown", reason=f"its value is {combined.value:g}, so use >= if that is good, or else <=")
        return combined
