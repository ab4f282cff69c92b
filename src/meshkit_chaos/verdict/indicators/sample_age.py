"""The age of what a query reads: recording rules, samples with their own timestamps, and a stalled Prometheus.

A rule's sample has the time of its evaluation, but is computed from each member's last scrape before that. So a bad sample
proves nothing about the time since that scrape, and the lower bound of a measured interval must reach back to it.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, pairwise
from typing import Final

from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import EvaluationSettings, Evaluator, Labels, SeriesLike, Storage, format_labels, label
from meshkit_chaos.slo.promql.selection import Selection, exporter_timestamps, latest_sample
from meshkit_chaos.slo.promql.storage import is_rule_metric, is_stale
from meshkit_chaos.slo.promql.syntax_tree import Call, walk
from meshkit_chaos.verdict.indicators.journal_facts import JournalFacts
from meshkit_chaos.verdict.journal.samples import Round

_STALL_INTERVALS: Final = 2.5
"""The number of scrape intervals without any scrape that count as a stall."""
_OVERRUN_INTERVALS: Final = 1.5
"""The scrape duration, in intervals, that indicates a stalled server. A timeout is at most one interval."""


def last_sample_times(series: SeriesLike, until_ns: int, count: int) -> list[int]:
    """Return the times of the last ``count`` samples up to a time, oldest first and without staleness markers."""
    end = bisect_right(series.times, until_ns)
    return [series.times[place] for place in range(max(0, end - 2 * count), end) if not is_stale(series.values[place])][-count:]


def has_just_resumed(storage: Storage, tick: int, every: int) -> bool:
    """Return whether the newest scrape is the first after a period in which no target was scraped."""
    recent = [times for series in storage.named("up") if (times := last_sample_times(series, tick, 4))]
    gaps = [(times[-2], times[-1], _scrape_interval(times, every)) for times in recent if len(times) > 2]
    return any(
        not any(start + spacing < at < end - spacing for times in recent for at in times)
        and not any(times[0] > start + spacing and len(times) > 2 for times in recent)
        for start, end, spacing in gaps
        if end - start > _STALL_INTERVALS * spacing
    )


def scrape_overran(storage: Storage, tick: int, every: int) -> bool:
    """Return whether the newest scrape of any target took longer than its timeout allows."""
    for series in storage.named("scrape_duration_seconds"):
        sample, times = latest_sample(series, tick, EvaluationSettings()), last_sample_times(series, tick, 4)
        if sample is not None and len(times) > 1 and sample[1] * 10**9 > _OVERRUN_INTERVALS * _scrape_interval(times, every):
            return True
    return False


def _scrape_interval(times: list[int], every: int) -> int:
    """Return the observed scrape interval, which is at least ``every``. A server may scrape less often than configured."""
    return max(every, min(later - earlier for earlier, later in pairwise(times)))


_MS: Final = 10**6
_ALWAYS_USABLE_NS: Final = 2 * 10**9
"""The age up to which a sample is always usable. Brief caching and small clock offsets only widen measurements."""


class SampleAge:
    """Checks whether the samples that one query reads are too old, according to their exporters' own timestamps.

    ``sampling_began`` is when the run's first scrape started.
    """

    def __init__(self, evaluator: Evaluator, *, sampling_began: int) -> None:
        self._evaluator, self._began = evaluator, sampling_began
        # A selector inside timestamp() is how a query checks the age for itself.
        calls = (node for node in walk(evaluator.query.root) if isinstance(node, Call) and node.function == "timestamp")
        self._selectors = set(evaluator.query.selectors).difference(call.args[0] for call in calls)
        self._read: dict[Labels, bool] = {}

    def find_oldest(self, storage: Storage, a_round: Round, facts: JournalFacts) -> tuple[int, str]:
        """Return when the query's oldest sample was taken, and why that is too long ago (empty if it is not).

        A sample from before the run, or from before the latest injection or revert, is no evidence of the present state.
        """
        settings = self._evaluator.settings
        stamped = (
            (sampled_at, labels)
            for labels, sampled_at in exporter_timestamps(storage, a_round.tick, settings)
            if self._is_read_by_query(labels)
        )
        sampled_at, labels = min(stamped, default=(a_round.start, ()))
        age = a_round.start - sampled_at
        if age <= _ALWAYS_USABLE_NS:
            return min(sampled_at + _MS, a_round.start), ""  # a target truncates its time to milliseconds
        changes = (at for window in facts.windows for at in (window.intended, window.revert_intended) if at is not None)
        if age <= settings.lookback_ns and sampled_at >= max([self._began, *(at for at in changes if at <= a_round.start)]):
            return sampled_at, ""
        old = Duration(age // 10**9 * 10**9)
        return (
            a_round.start,
            f"{format_labels(labels)} is {old} old according to its own timestamp: remove the timestamp, or check the clocks",
        )

    def _is_read_by_query(self, labels: Labels) -> bool:
        """Return whether the query selects the series with these labels, other than inside ``timestamp()``."""
        if labels not in self._read:
            self._read[labels] = any(self._evaluator.view.selects(selector, labels) for selector in self._selectors)
        return self._read[labels]


_JITTER: Final = 1.1
_MAX_MISSED_SCRAPES: Final = 3
_MAX_RULE_RANGE_NS: Final = 300 * 10**9
"""The assumed maximum range of a rule, whose expression is unknown here: the usual five minutes."""
_UP: Final = "up"
_SCRAPE_DURATION: Final = "scrape_duration_seconds"


class RuleAge:
    """Tracks how old the scrapes are from which the Prometheus recording rules in one query were computed.

    Pass it each scrape round once, oldest first. The built-in scraping has no recording rules.
    """

    def __init__(self, evaluator: Evaluator, source: str) -> None:
        self._selections = [
            Selection(selector, evaluator.view) for selector in evaluator.query.selectors if selector.range_ns is None
        ]
        self._source = source
        self._longest = 0.0
        self._checked_until = -(2**63)
        self._resumed: int | None = None
        self._counts: list[int] = []
        self._rule_series: list[SeriesLike] = []
        self._multi_job_series: list[SeriesLike] = []

    def since(self, storage: Storage, a_round: Round, facts: JournalFacts) -> int:
        """Return the earliest time that the query's values in a scrape round can be from.

        A recording rule's value is computed from earlier scrapes, and a second job may scrape a member less often.
        """
        every = facts.server_interval(self._source)
        if every is None:
            return a_round.start
        self._classify_series(storage)
        scraped = _latest_sample_times(self._multi_job_series, a_round.tick)
        if not self._rule_series:
            return min([a_round.start, *scraped])
        longest = self._longest_scrape(storage, a_round.tick)
        times = [
            *_latest_sample_times(self._rule_series, a_round.tick),
            *_empty_evaluation_times(self._rule_series, a_round.tick),
        ]
        evaluated = (_oldest_input_scrape(storage, at - longest, every) for at in times)
        return min([a_round.start, *scraped, *evaluated])

    def find_doubt(self, storage: Storage, a_round: Round, facts: JournalFacts) -> str:
        """Return why a recording rule's series may wrongly appear present or absent in a scrape round, or an empty string.

        Call ``since`` for the round first. A rule that is named like a member's own metric is recorded as ended at the member's
        next scrape.
        """
        every = facts.server_interval(self._source) or 0
        if every and a_round.failed and scrape_overran(storage, a_round.tick, every):
            return "Prometheus was stalled during a scrape"
        if self._rule_series and has_just_resumed(storage, a_round.tick, every):
            self._resumed = a_round.tick
        if self._resumed is not None and a_round.tick - self._resumed < _MAX_RULE_RANGE_NS:
            return "Prometheus was stalled or restarted, and the range of a recording rule may still have that gap"
        for series in self._rule_series:
            name, member = label(series.labels, "__name__"), label(series.labels, "member")
            if (
                member
                and member not in a_round.failed
                and not is_rule_metric(name)
                and _is_prematurely_stale(series, a_round.tick, every)
            ):
                return (
                    f"{name} is written less often than {member} is scraped: if it is a recording rule, put a colon in its name"
                )
            if (is_rule_metric(name) or not member) and _is_overdue(
                series, a_round.tick, every, baseline_end=facts.baseline[1]
            ):
                return f"{name} has no new sample, so its series may have ended"
        return ""

    def _classify_series(self, storage: Storage) -> None:
        """Find the query's series that come from recording rules, and those of members with several scrape jobs."""
        ups, found = storage.named(_UP), [selection.matching_series(storage) for selection in self._selections]
        if (counts := [len(ups), *map(len, found)]) == self._counts:
            return
        self._counts, self._rule_series, self._multi_job_series = counts, [], []
        targets: dict[str, list[SeriesLike]] = {}
        for up in ups:
            targets.setdefault(label(up.labels, "member"), []).append(up)
        for _, series in chain.from_iterable(found):
            member = label(series.labels, "member")
            own = targets.get(member) or targets.get("", [])
            if not member or is_rule_metric(label(series.labels, "__name__")) or _is_between_scrapes(series, own):
                self._rule_series.append(series)
            elif len(own) > 1:
                self._multi_job_series.append(series)

    def _longest_scrape(self, storage: Storage, tick: int) -> int:
        """Return the longest scrape duration up to ``tick``, in ns. Rules see a scrape only once it has finished."""
        for series in storage.named(_SCRAPE_DURATION):
            new = series.values[bisect_right(series.times, self._checked_until) : bisect_right(series.times, tick)]
            self._longest = max([self._longest, *(value for value in new if math.isfinite(value))])
        self._checked_until = tick
        return round(self._longest * 10**9)


def _latest_sample_times(all_series: Iterable[SeriesLike], tick: int) -> list[int]:
    """Return the timestamp of each series' newest sample at ``tick``."""
    return [sample[0] for series in all_series if (sample := latest_sample(series, tick, EvaluationSettings())) is not None]


def _empty_evaluation_times(all_series: Iterable[SeriesLike], tick: int) -> Iterator[int]:
    """For each recording rule's series that has ended, yield the earliest possible time of the rule's last evaluation.

    That evaluation wrote no sample, so its time is estimated from ``tick`` and the rule's interval.
    """
    for series in all_series:
        end = bisect_right(series.times, tick)
        of_rule = is_rule_metric(label(series.labels, "__name__")) or not label(series.labels, "member")
        if of_rule and end >= 3 and [is_stale(value) for value in series.values[end - 3 : end]] == [False, False, True]:
            yield tick - (series.times[end - 2] - series.times[end - 3])


def _is_between_scrapes(series: SeriesLike, ups: Sequence[SeriesLike]) -> bool:
    """Return whether a series starts at a time without an ``up`` sample, so that a rule wrote it and not a scrape."""
    if not series.times or not ups:
        return False
    first = series.times[0]
    return all(bisect_left(up.times, first) == bisect_right(up.times, first) for up in ups)


def _is_prematurely_stale(series: SeriesLike, tick: int, every: int) -> bool:
    """Return whether a series is marked as stale although its next sample may not be due yet."""
    end = bisect_right(series.times, tick)
    if not end or not is_stale(series.values[end - 1]):
        return False
    written = last_sample_times(series, tick, 4)
    spacing = written[-1] - written[-2] if len(written) > 1 else EvaluationSettings().lookback_ns
    return bool(written) and spacing > _JITTER * every and tick - written[-1] < _JITTER * spacing + every


def _is_overdue(series: SeriesLike, tick: int, every: int, *, baseline_end: int) -> bool:
    """Return whether the series of a Prometheus recording rule lacks a sample that was due by the time ``tick``.

    Raw samples have no staleness markers, so the end of a series is detected late. A single sample shows no spacing, which
    matters only for a series that a fault may have started after ``baseline_end``, such as a short alert.
    """
    end = bisect_right(series.times, tick)
    if not end or is_stale(series.values[end - 1]):
        return False
    written = last_sample_times(series, tick, 4)
    if len(written) == 1 and written[0] < baseline_end:
        return False
    spacing = min((later - earlier for earlier, later in pairwise(written)), default=every)
    return tick - written[-1] > _JITTER * max(spacing, every)


def _oldest_input_scrape(storage: Storage, at_ns: int, every: int) -> int:
    """Return the time of the oldest scrape that a recording rule evaluated at ``at_ns`` may have used.

    That is the oldest of the members' latest scrapes, or one interval (``every``) earlier if there is none. After a stall or a
    restart, Prometheus evaluates rules on earlier scrapes, however old they are. A target is ignored only if the others have
    been scraped several times without it.
    """
    scrapes = [recent for series in storage.named(_UP) if (recent := last_sample_times(series, at_ns, _MAX_MISSED_SCRAPES))]
    since = max((times[0] for times in scrapes if len(times) == _MAX_MISSED_SCRAPES), default=0)
    current = [
        sample[0] for series in storage.named(_UP) if (sample := latest_sample(series, at_ns, EvaluationSettings())) is not None
    ]
    interrupted = [times[-1] for times in scrapes if times[-1] >= since - every]
    return min([*current, *interrupted], default=at_ns - every)
