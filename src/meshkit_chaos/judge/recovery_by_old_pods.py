"""Keeps a Deployment's terminating pod from meeting an objective in place of its replacement."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import structs

from meshkit_chaos.indicators import SCRAPE, IndicatorTracker, JournalFacts, probes_by_name
from meshkit_chaos.indicators.threshold_evaluation import Assessor
from meshkit_chaos.judge.recovery_start_points import Origin
from meshkit_chaos.judge.recovery_time_estimator import RecoveryQuery
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.promql import Evaluator, SeriesLike, Storage, label, make_labels, parse
from meshkit_chaos.promql.prometheus_target_label_view import PrometheusView
from meshkit_chaos.promql.series_and_storage_types import Series
from meshkit_chaos.run_journal.completed_run_data import Record
from meshkit_chaos.run_journal.sample_data_types import Round
from meshkit_chaos.slo import Indicator
from meshkit_chaos.text_formatting import format_duration


class _WithoutOldPods:
    """The samples of one round as if each new pod were already the member."""

    def __init__(self, storage: Storage, a_round: Round) -> None:
        new_pods = [pod for pod in a_round.overlapping or () if not pod.outgoing and not pod.doubt]
        self._storage, self._replaced = storage, {pod.member for pod in new_pods}
        self._series: list[Series] = []
        for pod in new_pods:
            name, labels = (
                ("up", {"instance": pod.member}) if a_round.source == SCRAPE else ("probe_success", {"probe": a_round.source})
            )
            samples = pod.samples or ((make_labels(name, labels | {"member": pod.member}), 0.0),)
            self._series += [Series(own, (a_round.tick,), (value,)) for own, value in samples]

    def named(self, name: str) -> Sequence[SeriesLike]:
        others = (one for one in self._storage.named(name) if label(one.labels, "member") not in self._replaced)
        return [*others, *(one for one in self._series if name in {"", label(one.labels, "__name__")})]


def had_old_pods(record: Record) -> bool:
    """Return whether a run saw a pod that kept running after its replacement had become the member."""
    return any(pod.outgoing for rounds in record.samples.rounds.values() for one in rounds for pod in one.overlapping or ())


def account_for_old_pods(
    passed: Finding, record: Record, indicator: Indicator, origin: Origin, query: RecoveryQuery
) -> Finding:
    """Make a passed recovery inconclusive if it would have been too slow without the old pod.

    It is no failure, because the old pod may rightly keep a role, such as leader, until it hands that role over.
    """
    if indicator.kind != "state" or record.started is None:
        return passed
    source = IndicatorTracker(indicator, probes_by_name((indicator, *record.started.plan.scenario.indicators))).source
    since = origin.begun + query.limit - query.every
    late = [one for one in record.samples.rounds_of(source) if one.overlapping and since < one.start < origin.ready]
    if not late:
        return passed
    facts, parsed = JournalFacts(record.entries), parse(indicator.query)
    for a_round in reversed(late):
        assessor = Assessor(indicator, Evaluator(parsed, facts.settings(source), PrometheusView(parsed, facts.scrape_config)))
        if assessor.at(_WithoutOldPods(record.samples, a_round), a_round.tick).state == "bad":
            sentence = (
                f"{indicator.name} was good only because of the terminating pod: without that pod, it was still bad up to "
                f"{format_duration(a_round.end - origin.begun)} after {origin.name} (limit {format_duration(query.limit)})"
            )
            hint = "to limit the start time, use `probe: {ready: true, need: all}`; to limit outages, use `stay` during inject"
            measured = passed.measured and structs.replace(passed.measured, hi=a_round.end + query.every - origin.begun)
            return structs.replace(passed, verdict="inconclusive", sentence=sentence, hint=hint, measured=measured)
    return passed


def find_ticks_saved_by_old_pods(record: Record, indicator: Indicator) -> set[int]:
    """Return the rounds in which a probe was bad on the members, while a pod that they had replaced was still probed."""
    if indicator.probe is None or record.started is None or indicator.source != indicator.probe.name:
        return set()
    facts, parsed = JournalFacts(record.entries), parse(indicator.query)
    assessor = Assessor(
        indicator, Evaluator(parsed, facts.settings(indicator.source), PrometheusView(parsed, facts.scrape_config))
    )
    rounds = (one for one in record.samples.rounds_of(indicator.source) if any(pod.outgoing for pod in one.overlapping or ()))
    return {one.tick for one in rounds if assessor.at(record.samples, one.tick).state == "bad"}
