"""Evaluates an indicator again with the pods that run beside a member while a Deployment replaces it.

Such a pod can count errors or claim to be the leader. It need not be healthy, so it cannot lower the value of a gauge or probe.
"""

from __future__ import annotations

from functools import partial

from meshkit_chaos.indicators.overlapping_pod_series import AllPodsView, MergedCounters, SecondPodGauges
from meshkit_chaos.indicators.threshold_evaluation import Assessment, Assessor
from meshkit_chaos.promql import EvaluationError, Evaluator, Labels, Storage, Vector
from meshkit_chaos.promql.syntax_tree import Aggregation, Call, Query, Selector, walk
from meshkit_chaos.run_journal.sample_data_types import Round
from meshkit_chaos.slo import Indicator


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
