"""Analysis of a run's record for how each indicator reacted while all members were down.

An indicator detects an outage if it stops being good and does not become good again while the members are down. Unknown counts,
because a frozen member's series simply disappears. It counts only if the indicator's own query has no value: a sample that is
unknown because of the runner or the metrics server is no evidence about the indicator, and is left out.
"""

from collections.abc import Sequence
from itertools import takewhile
from typing import Final

from msgspec.structs import replace

from meshkit_chaos.run.calibration.outages import longest_window
from meshkit_chaos.run.calibration.results import Reaction
from meshkit_chaos.scenario.lint.queries import connect_only_probes
from meshkit_chaos.slo import Duration, Indicator
from meshkit_chaos.slo.probe import CONNECT_ONLY_HINT
from meshkit_chaos.slo.promql import parse
from meshkit_chaos.slo.promql.empty_results import explain_failed_matcher
from meshkit_chaos.slo.promql.selection import Selection
from meshkit_chaos.slo.promql.target_labels import PrometheusView
from meshkit_chaos.slo.threshold import Goodness
from meshkit_chaos.verdict.indicators import SCRAPE, IndicatorPoint, IndicatorTracker, JournalFacts, probes_by_name
from meshkit_chaos.verdict.journal.record import FaultWindow, Record
from meshkit_chaos.verdict.series import missing_metrics_hint, sampling_interval

_MIN_SAMPLES: Final = 2
_BASELINE_SAMPLES: Final = 4
_FRESH_ROUNDS: Final = 4
_GOOD_WHEN_DOWN_HINT: Final = (
    "if the indicator is meant to stay good while all members are down, such as 'at most one leader', add `good_when_down: "
    "true` to it"
)
_Points = Sequence[IndicatorPoint]


def evaluate_reaction(record: Record, indicator: Indicator, window: FaultWindow, *, good_when_down: bool) -> Reaction:
    """Determine whether and how quickly an indicator detected an outage of all members.

    ``window`` holds the times of the outage, which must have been injected and held to its end. ``good_when_down``: the
    indicator is declared to stay good in such an outage.
    """
    assert window.injected is not None
    assert window.revert_intended is not None
    points, problem = _usable_points(record, indicator, outage_start=window.intended)
    baseline = [point for point in points if point.end <= window.intended][-_BASELINE_SAMPLES:]
    since_intent = [point for point in points if window.intended < point.end <= window.revert_intended]
    down = [point for point in since_intent if point.tick >= window.injected]
    reaction = Reaction(indicator=indicator.name, result="inconclusive", baseline=_baseline_state(baseline))
    if not baseline:
        return replace(reaction, detail=_append_cause("there is no usable sample from before the outage", problem))
    if reaction.baseline == "unknown":
        return _mark_no_data(record, indicator, reaction, baseline[-1])
    if len(down) < _MIN_SAMPLES or window.revert_intended - down[-1].end > _max_sample_age(record, indicator):
        detail = _append_cause("too few usable samples were taken at the end of the outage", problem)
        return replace(reaction, detail=detail, hint="run it again, or hold the outage longer with --hold")
    # Connections to a frozen member fail once its accept queue is full. That depends on the traffic, not on the member.
    accepted = _only_connects_to_frozen(record, indicator, window) and down[0].state == reaction.baseline == "good"
    if not accepted and (changed := _find_lasting_change(indicator, reaction.baseline, since_intent)):
        return _mark_noticed(reaction, changed, since=window.intended)
    if reaction.baseline == "bad":
        last = next(point for point in reversed(baseline) if point.state == "bad")
        detail = f"bad before and during the outage: {_describe_point(last, indicator)}"
        return replace(reaction, result="never-good", detail=detail, hint=_describe_unmatched_selector(record, indicator))
    if good_when_down:
        return replace(reaction, result="expected", hint=_describe_unmatched_selector(record, indicator))
    last = next(point for point in reversed(since_intent) if point.state == "good")
    detail = f"good while every member was down: {_describe_point(last, indicator)}"
    return replace(reaction, result="stayed-good", detail=detail, hint=_explain_missed_outage(record, indicator, window))


def _usable_points(record: Record, indicator: Indicator, *, outage_start: int) -> tuple[list[IndicatorPoint], str]:
    """Return the indicator's state at every reliable sample of a run, and the last reason for leaving a sample out."""
    assert record.started is not None
    tracker = IndicatorTracker(indicator, probes_by_name(record.started.plan.scenario.indicators))
    facts, points, last_problem, lost = JournalFacts(record.entries), [], "", ""
    for scrape_round in record.samples.rounds_of(tracker.source):
        broken_probe = next(iter(scrape_round.failed.values()), "") if scrape_round.source != SCRAPE else ""
        spans_lost_round = bool(lost) and indicator.kind == "event"
        lost = scrape_round.doubt or broken_probe
        # Normally one failed target makes every query unknown. During the outage, that would hide a query that stays good.
        in_outage = not lost and scrape_round.end > outage_start
        point = tracker.at(record.samples, replace(scrape_round, failed={}) if in_outage else scrape_round, facts)
        if lost:
            last_problem = lost
        elif point is not None and not spans_lost_round:
            points.append(point)
    return points, last_problem


def _baseline_state(baseline: _Points) -> Goodness:
    """Return good if any baseline point is good, else bad if any is bad, else unknown."""
    states = {point.state for point in baseline}
    return "good" if "good" in states else "bad" if "bad" in states else "unknown"


def _max_sample_age(record: Record, indicator: Indicator) -> int:
    """Return how many ns before the end of the outage the last sample may be, and still show the final state."""
    return _FRESH_ROUNDS * sampling_interval(record, indicator)


def _find_lasting_change(indicator: Indicator, baseline: Goodness, points: _Points) -> _Points:
    """Return the samples that show that an indicator left its ``baseline`` state for good; empty if it did not."""
    if indicator.kind == "event" and baseline == "good" and any(point.state == "bad" for point in points):
        return points  # a counter of errors need not rise between every two samples
    final = list(takewhile(lambda point: point.state != baseline, reversed(points)))
    return final[::-1] if len(final) >= _MIN_SAMPLES else ()


def _mark_noticed(reaction: Reaction, changed: _Points, *, since: int) -> Reaction:
    """Return the calibration result of an indicator that detected the outage, with how long it took to change state.

    ``changed`` holds the samples that show the change, and times are counted from ``since``, the start of the outage.
    """

    def first_ms(state: Goodness) -> int | None:
        """Return the ms until the indicator first changed to ``state``, rounded up; None if it did not."""
        first = next((point for point in changed if point.state == state != reaction.baseline), None)
        return None if first is None else -((since - first.end) // 10**6)

    return replace(
        reaction,
        result="noticed",
        bad_after_ms=first_ms("bad"),
        unknown_after_ms=first_ms("unknown"),
        good_after_ms=first_ms("good"),
    )


def _mark_no_data(record: Record, indicator: Indicator, reaction: Reaction, last: IndicatorPoint) -> Reaction:
    """Return the calibration result of an indicator that had no data even before the outage, with the reason and a hint."""
    detail = f"unknown while every member was up: {last.reason}"
    hint = _describe_unmatched_selector(record, indicator)
    if hint and indicator.alert and indicator.missing != "skip" and len(set(parse(indicator.query).selectors)) > 1:
        hint += "; if that series exists only during a failure, set `missing: skip`"
    return replace(reaction, result="no-data", detail=detail, hint=hint)


def _describe_point(point: IndicatorPoint, indicator: Indicator) -> str:
    """Describe one sample of an indicator: whether its alert fired, or else its value and threshold."""
    if indicator.alert:
        return "the alert fired" if point.state == "bad" else "the alert did not fire"
    return _append_cause(f"its value was {point.value:g}, and its threshold is {indicator.band}", point.reason)


def _append_cause(sentence: str, cause: str) -> str:
    """Return ``sentence: cause``, or only the sentence if the cause is empty."""
    return f"{sentence}: {cause}" if cause else sentence


def _describe_unmatched_selector(record: Record, indicator: Indicator) -> str:
    """Name the first selector of the query that matched no series in the whole run."""
    if misspelt := missing_metrics_hint(record, indicator.query):
        return misspelt
    query = parse(indicator.query)
    view = PrometheusView(query, JournalFacts(record.entries).scrape_config)
    for selector in query.selectors:
        if not Selection(selector, view).matching_series(record.samples):
            series = [series.labels for series in record.samples.named(selector.metric)]
            return explain_failed_matcher(selector, series, view) or f"no series of this environment matches {selector}"
    return ""


def _only_connects_to_frozen(record: Record, indicator: Indicator, window: FaultWindow) -> bool:
    """Return whether the outage is a freeze, and the indicator reads only probes that just open a TCP connection."""
    assert record.started is not None
    indicators = record.started.plan.scenario.indicators
    sources = IndicatorTracker(indicator, probes_by_name(indicators)).sources
    return window.fault == "pause" and set(sources) <= set(connect_only_probes(indicator, indicators))


def _explain_missed_outage(record: Record, indicator: Indicator, window: FaultWindow) -> str:
    """Return a hint on why an indicator stayed good while all members were down."""
    assert window.injected is not None
    assert window.revert_intended is not None
    if _only_connects_to_frozen(record, indicator, window):
        return f"its probe only opens a TCP connection, which a frozen process still accepts: {CONNECT_ONLY_HINT}"
    if unmatched := _describe_unmatched_selector(record, indicator):
        return unmatched
    if (longest := longest_window(indicator)) >= Duration(window.revert_intended - window.injected):
        return f"its range window of {longest} is longer than the outage: shorten the window, or use a longer --hold"
    return f"check that it reads these members, and not another cluster, a proxy or a cache; {_GOOD_WHEN_DOWN_HINT}"
