"""Withdraw a recovery that may be due to luck, to a terminating pod, or to the revert of the fault."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import dropwhile, groupby, pairwise, takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_count, format_duration
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.slo import Duration, Indicator
from meshkit_chaos.slo.probe import may_be_load_balanced
from meshkit_chaos.slo.promql import Evaluator, SeriesLike, Storage, label, make_labels, parse
from meshkit_chaos.slo.promql.storage import Series
from meshkit_chaos.slo.promql.target_labels import PrometheusView
from meshkit_chaos.verdict.indicators import SCRAPE, IndicatorTracker, JournalFacts, probes_by_name
from meshkit_chaos.verdict.indicators.thresholds import Assessor
from meshkit_chaos.verdict.injection_windows import find_injections
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.samples import Round
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.estimator import NoOutageSeen, Reading, RecoveryQuery, estimate_recovery, select_window
from meshkit_chaos.verdict.objectives.origins import Origin

_MIN_RELAPSES: Final = 2
"""A single relapse is a second outage, and no sign of random results."""
_MAX_CHANCE: Final = 0.001


def account_for_chance(result: Finding, indicator: Indicator, readings: Sequence[Reading], query: RecoveryQuery) -> Finding:
    """Make a passed recovery inconclusive if the probe's intermittent failures could have left such a good period."""
    if result.verdict != "pass" or result.measured is None or result.measured.hi is None or indicator.probe is None:
        return result
    if not (query.flaps_allowed or may_be_load_balanced(indicator.probe.check)):
        return result
    if not (count := count_lucky_samples(readings, query, recovered_at=query.origin[0] + result.measured.hi)):
        return result
    if query.flaps_allowed and _last_recovery_is_in_time(readings, replace(query, flaps_allowed=False)):
        return result
    return structs.replace(
        result,
        verdict="inconclusive",
        sentence=f"it is not known whether {indicator.name} recovered: it failed intermittently, so "
        f"{format_count(count, 'good sample')} in a row can be chance",
        hint="a load balancer may send only some requests to a broken member; increase `settle`, or probe the members directly",
        measured=structs.replace(result.measured, hi=None, recovered=None),
    )


def _last_recovery_is_in_time(readings: Sequence[Reading], query: RecoveryQuery) -> bool:
    last = estimate_recovery(readings, query)
    if isinstance(last, NoOutageSeen) or (hi := last.measurement.hi) is None or hi > query.limit:
        return False
    return not count_lucky_samples(readings, query, recovered_at=query.origin[0] + hi)


def count_lucky_samples(readings: Sequence[Reading], query: RecoveryQuery, *, recovered_at: int) -> int:
    """Return the length of the good period from ``recovered_at`` if chance explains it, and otherwise 0.

    The samples of the intermittent outage are treated as independent, with a success rate by Laplace's rule of succession.
    """
    known = (one for one in select_window(readings, query) if one.state != "unknown" and one.start >= query.origin[1])
    window = list(dropwhile(lambda one: one.state == "bad", known))  # a total outage shows nothing about that rate
    relapses = sum((earlier.state, later.state) == ("good", "bad") for earlier, later in pairwise(window))
    if relapses < _MIN_RELAPSES:
        return 0
    period = set(takewhile(lambda one: one.state == "good", (one for one in window if one.end >= recovered_at)))
    outage = [one for one in window if one not in period]
    rate = (sum(one.state == "good" for one in outage) + 1) / (len(outage) + 2)
    attempts = len(outage) if query.flaps_allowed else 1
    return len(period) if attempts * rate ** len(period) > _MAX_CHANCE else 0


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


def require_recovery_before_revert(
    passed: Finding, record: Record, node: str, query: RecoveryQuery, readings: Sequence[Reading]
) -> Finding:
    """Make a pass inconclusive unless the indicator had recovered when the revert of the injection ``node`` began."""
    window = next((window for window in find_injections(record) if window.node == node), None)
    if window is None or window.revert_intended is None or (window.fault in CATALOGUE and not CATALOGUE[window.fault].lasts):
        return passed
    revert, recovered = window.revert_intended, passed.measured and passed.measured.recovered
    if (recovered and recovered[1] + query.settle <= revert) or _had_recovered(readings, query, revert):
        return passed
    sentence = (
        f"{passed.sentence}, but not before the fault was reverted after {format_duration(revert - query.origin[0])}, so it is "
        "not known whether the system recovers by itself"
    )
    hint = (
        f"hold the fault for {Duration(query.limit + query.settle)} or longer, or use `recover` if the outage is expected to "
        "last until the revert"
    )
    return structs.replace(passed, verdict="inconclusive", sentence=sentence, hint=hint)


def _had_recovered(readings: Sequence[Reading], query: RecoveryQuery, at: int) -> bool:
    """Return whether the last known reading between the injection and the time ``at`` is good.

    After more than one outage, a good reading may be luck, so the good period must have lasted for the stabilisation time.
    """
    known = (reading for reading in readings if reading.end <= at and reading.state != "unknown")
    since_fault = (reading for reading in known if reading.start >= query.origin[1])
    periods = [next(period) for _, period in groupby(since_fault, key=lambda reading: reading.state)]
    if not periods or periods[-1].state != "good":
        return False
    return sum(period.state == "bad" for period in periods) <= 1 or periods[-1].end + query.settle <= at
