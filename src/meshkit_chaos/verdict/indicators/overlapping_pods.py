"""Evaluate an indicator again with the pods that run beside a member while a Deployment replaces it."""

import math
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from meshkit_chaos.slo import Indicator
from meshkit_chaos.slo.promql import EvaluationError, Evaluator, Labels, SeriesLike, Storage, Vector, label
from meshkit_chaos.slo.promql.storage import STALE
from meshkit_chaos.slo.promql.syntax_tree import Aggregation, Call, Query, Selector, walk
from meshkit_chaos.verdict.indicators.thresholds import Assessment, Assessor
from meshkit_chaos.verdict.journal.sample_store import GrowingSeries
from meshkit_chaos.verdict.journal.samples import OverlappingPod, Round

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


# Evaluates an indicator again with the pods that run beside a member while a Deployment replaces it.
#
# Such a pod can count errors or claim to be the leader. It need not be healthy, so it cannot lower the value of a gauge or
# probe.


def _find_counters(indicator: Indicator, query: Query) -> frozenset[str]:
    """Return the metrics whose increase an indicator measures."""
    if indicator.kind == "event":
        return frozenset(query.metric_names)
    calls = (node for node in walk(query.root) if isinstance(node, Call) and node.function in {"rate", "irate", "increase"})
    return frozenset(node.metric for call in calls for node in walk(call) if isinstance(node, Selector))


class OverlapEvaluator:
    """Corrects one indicator's results for overlapping pods. Pass it each round once, oldest first."""

    def __init__(self, indicator: Indicator, evaluator: Evaluator) -> None:
        self._indicator = indicator
        # An evaluator caches the series of one storage, so each evaluation needs a new one.
        self._build_evaluator = partial(Evaluator, evaluator.query, evaluator.settings, evaluator.view)
        counters = _find_counters(indicator, evaluator.query)
        self._counters, self._gauges = MergedCounters(counters), SecondPodGauges(counters | {"up"})
        root = evaluator.query.root
        self._may_rise = indicator.kind == "state" and not (isinstance(root, Aggregation) and root.op == "min")
        self._only_counters = counters >= set(evaluator.query.metric_names) - {"up"}
        self._tick, self._last_overlap, self._description = 0, 0, ""

    def correct(self, storage: Storage, a_round: Round, members_only: Assessment) -> Assessment | None:
        """Return the indicator's result with the overlapping pods, or None if they do not change its state."""
        previous_tick, self._tick = self._tick or a_round.tick - 1, a_round.tick
        if pods := a_round.overlapping or ():
            self._last_overlap = a_round.tick
            self._description = ", ".join(
                f"the {'old' if pod.outgoing else 'new'} pod {pod.name} of {pod.member}" for pod in pods
            )
        if not self._description:
            return None
        self._counters.add(storage, a_round, previous_tick)
        self._gauges.add(a_round)
        found = (
            self._count_events(members_only, previous_tick)
            if self._indicator.kind == "event"
            else self._assess(storage, members_only)
        )
        doubts = [f"no result for the pod {pod.name}: {pod.doubt}" for pod in pods if pod.doubt]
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

    def _count_events(self, members_only: Assessment, previous_tick: int) -> Assessment:
        if self._last_overlap < previous_tick:
            return members_only
        before, band = self._read_counters(previous_tick), self._indicator.band
        increase = sum(max(0, value - before.get(labels, value)) for labels, value in self._read_counters(self._tick).items())
        decides = members_only.state != "unknown" or (band.assess(0), band.assess(increase)) == ("good", "bad")
        return Assessment(band.assess(increase), increase) if decides and increase != members_only.value else members_only

    def _read_counters(self, tick: int) -> dict[Labels, float]:
        try:
            found = self._build_evaluator().at(self._counters, tick)
        except EvaluationError:
            return {}
        return dict(found.samples) if isinstance(found, Vector) else {(): found.value}

    def _assess(self, storage: Storage, members_only: Assessment) -> Assessment:
        def assess(view: Storage) -> Assessment:
            return Assessor(self._indicator, self._build_evaluator()).at(view, self._tick)

        plain, combined = assess(storage), assess(AllPodsView(storage, self._counters, self._gauges))
        if combined.value is None and plain.state == "good":  # a query without an aggregation now returns two series
            combined = assess(self._gauges)
        # The members' result may be corrected for a new counter's first value, which the merged counters have already counted.
        superseded = members_only.state == "bad" and self._only_counters and "histogram_quantile" not in self._indicator.query
        if (plain.state != members_only.state and not superseded) or plain.value is None or combined.value is None:
            return members_only
        if combined.value <= plain.value and not (self._only_counters or self._indicator.alert):
            return members_only
        band = self._indicator.band
        if band.comparison == "==" and combined.value > band.value > 1 and plain.state == "good":
            return Assessment("unknown", reason=f"its value is {combined.value:g}, so use >= if that is good, or else <=")
        return combined
