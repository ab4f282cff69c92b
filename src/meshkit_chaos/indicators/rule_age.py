"""Since when what a recording rule says may have been so. Pure.

Takes a query and, round by round, what was sampled; gives the oldest scrape that values in use can rest on. A sample of a rule
has the time of its evaluation, and is made of what each member said at its last scrape before that. So a bad one proves nothing
about the time since that scrape, and the lower end of an interval must reach back to it.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from typing import Final

from meshkit_chaos.indicators.facts import Facts
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.promql import EvaluationSettings, Evaluator, Labels, Storage, label
from meshkit_chaos.promql.selection import Selection, latest

_UP: Final = "up"
_TOOK: Final = "scrape_duration_seconds"


class RuleAge:
    """Of one query, asked once for each round, oldest first. Whoever scrapes by themselves has no rules."""

    def __init__(self, evaluator: Evaluator, source: str) -> None:
        instant = (one for one in evaluator.query.selectors if one.range_ns is None)
        self._selections = [Selection(one, evaluator.view, only=_is_of_rule) for one in instant]
        self._source = source
        self._longest = 0.0
        self._seen = -(2**63)

    def since(self, storage: Storage, a_round: Round, facts: Facts) -> int:
        """The oldest instant that the values of a round can be of; its start where no rule is read."""
        every = facts.server_every(self._source)
        if every is None:
            return a_round.start
        found = [series for selection in self._selections for _, series in selection.of(storage)]
        if not found:
            return a_round.start
        longest = self._longest_scrape(storage, a_round.tick)
        newest = (latest(series, a_round.tick, EvaluationSettings()) for series in found)
        return min([a_round.start, *(_rests_on(storage, one[0] - longest, every) for one in newest if one is not None)])

    def _longest_scrape(self, storage: Storage, tick: int) -> int:
        """Of those begun until now. A scrape is seen by rules once it is over."""
        for series in storage.named(_TOOK):
            new = series.values[bisect_right(series.times, self._seen) : bisect_right(series.times, tick)]
            self._longest = max([self._longest, *(value for value in new if math.isfinite(value))])
        self._seen = tick
        return round(self._longest * 10**9)


def _is_of_rule(labels: Labels) -> bool:
    """No member's own: none has its name, or it has one that Prometheus reserves for rules."""
    return not label(labels, "member") or ":" in label(labels, "__name__")


def _rests_on(storage: Storage, by: int, every: int) -> int:
    """When the member was scraped whose last scrape by then was the oldest; an interval before, where that is not known."""
    scraped = (latest(series, by, EvaluationSettings()) for series in storage.named(_UP))
    return min((one[0] for one in scraped if one is not None), default=by - every)
