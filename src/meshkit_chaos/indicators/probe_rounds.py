"""What a round of a probe says about an indicator when the instrument had trouble, and why a bad round was bad."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from statistics import fmean
from typing import Final

from meshkit_chaos.indicators.assessment import Assessor
from meshkit_chaos.indicators.rounds import by_cause
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.promql import EvaluationSettings, Evaluator, Storage, label, parse
from meshkit_chaos.promql.selection import latest
from meshkit_chaos.slo import Goodness, Indicator

PROBE_DURATION: Final = "probe_duration_seconds"
PROBE_LEAST_DURATION: Final = "probe_least_duration_seconds"
PROBE_MOST_DURATION: Final = "probe_most_duration_seconds"
"""The bounds of the member's true response time. They are recorded where an indicator reads durations."""
NEVER_ANSWERED_S: Final = 1e6
"""The upper bound without an answer. Infinity would make every sum and average unknown."""

_DOUBTS: Final = {
    PROBE_LEAST_DURATION: "the probe's duration includes time in which the runner or a relay was stalled",
    PROBE_MOST_DURATION: "the duration is only a lower bound, because a probe reached its `timeout` or failed on every member",
}
_NEED: Final = re.compile(r'(max|min|avg)\(probe_success\{probe="([^"]+)"\}\)')
_AGGREGATES: Final[dict[str, Callable[[Sequence[float]], float]]] = {"max": max, "min": min, "avg": fmean}


def despite_missing_results(indicator: Indicator, storage: Storage, a_round: Round) -> float | None:
    """The value of a ``need``, if it is good or bad whatever the members without a result would have answered."""
    need = _NEED.fullmatch(indicator.query)
    if need is None or need[2] != a_round.source or a_round.doubt:
        return None
    own = (series for series in storage.named("probe_success") if label(series.labels, "probe") == a_round.source)
    newest = (latest(series, a_round.tick, EvaluationSettings()) for series in own)
    known = [sample[1] for sample in newest if sample is not None and sample[0] == a_round.tick]
    missing = len(a_round.failed)
    values = [_AGGREGATES[need[1]]([*known, *[1.0] * good, *[0.0] * (missing - good)]) for good in range(missing + 1)]
    return values[0] if known and len({indicator.band.assess(value) for value in values}) == 1 else None


def what_was_received(a_round: Round) -> str:
    return by_cause({member: text for member, text in a_round.received.items() if text}, "{members}: {cause}")


class DurationBounds:
    """A probe's duration includes stalls and ends at the timeout. This checks whether that changes a state."""

    def __init__(self, indicator: Indicator, settings: EvaluationSettings) -> None:
        queries = {name: parse(indicator.query.replace(PROBE_DURATION, name)) for name in _DOUBTS}
        self._assessors = {name: Assessor(indicator, Evaluator(query, settings)) for name, query in queries.items()}

    def doubt(self, storage: Storage, tick: int, state: Goodness) -> str:
        for name, assessor in self._assessors.items():
            if storage.named(name) and assessor.at(storage, tick).state not in {state, "unknown"}:
                return _DOUBTS[name]
        return ""
