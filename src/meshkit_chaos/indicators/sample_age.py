"""The age of the samples that a query reads, for targets that put their own timestamps on samples."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.indicators.fault_windows_and_baseline import JournalFacts
from meshkit_chaos.promql import Evaluator, Labels, Storage, format_labels
from meshkit_chaos.promql.exporter_timestamp_storage import exporter_timestamps
from meshkit_chaos.promql.syntax_tree import Call, walk
from meshkit_chaos.run_journal.sample_data_types import Round
from meshkit_chaos.slo import Duration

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
