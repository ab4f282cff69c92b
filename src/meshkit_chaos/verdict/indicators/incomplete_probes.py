"""Evaluation of probe rounds with missing results or uncertain durations, and the explanation of failed checks."""

import re
from collections.abc import Callable, Sequence
from statistics import fmean
from typing import Final

from meshkit_chaos.slo import Goodness, Indicator
from meshkit_chaos.slo.promql import EvaluationSettings, Evaluator, Storage, label, parse
from meshkit_chaos.slo.promql.selection import latest_sample
from meshkit_chaos.verdict.indicators.completeness import format_by_cause
from meshkit_chaos.verdict.indicators.thresholds import Assessor
from meshkit_chaos.verdict.journal.samples import Round

PROBE_DURATION: Final = "probe_duration_seconds"
PROBE_LEAST_DURATION: Final = "probe_least_duration_seconds"
PROBE_MOST_DURATION: Final = "probe_most_duration_seconds"
"""The bounds of the member's true response time. They are recorded if an indicator reads durations."""
NO_RESPONSE_S: Final = 1e6
"""The upper bound of a check without a response. Infinity would make every sum and average unknown."""

_DOUBTS: Final = {
    PROBE_LEAST_DURATION: "the probe's duration includes time in which the runner or a relay was stalled",
    PROBE_MOST_DURATION: "the duration is only a lower bound, because a probe reached its `timeout` or failed on every member",
}
_NEED_QUERY: Final = re.compile(r'(max|min|avg|sum)\(probe_success\{probe="([^"]+)"\}\)')
_AGGREGATES: Final[dict[str, Callable[[Sequence[float]], float]]] = {"max": max, "min": min, "avg": fmean, "sum": sum}


def value_despite_missing_results(indicator: Indicator, storage: Storage, a_round: Round) -> float | None:
    """Return a probe indicator's value if the members without a result could not change whether it is good, else None.

    This applies only to a plain ``sum`` of ``probe_success``, and to the queries that a probe's ``need`` option generates.
    """
    need = _NEED_QUERY.fullmatch(indicator.query)
    if need is None or need[2] != a_round.source or a_round.doubt:
        return None
    own = (series for series in storage.named("probe_success") if label(series.labels, "probe") == a_round.source)
    newest = (latest_sample(series, a_round.tick, EvaluationSettings()) for series in own)
    known = [sample[1] for sample in newest if sample is not None and sample[0] == a_round.tick]
    missing = len(a_round.failed)
    values = [_AGGREGATES[need[1]]([*known, *[1.0] * good, *[0.0] * (missing - good)]) for good in range(missing + 1)]
    return values[0] if known and len({indicator.band.assess(value) for value in values}) == 1 else None


def describe_failed_checks(a_round: Round) -> str:
    """Summarise the responses of the members whose checks failed in a probe round."""
    return format_by_cause({member: text for member, text in a_round.received.items() if text}, "{members}: {cause}")


class DurationBounds:
    """Checks whether an indicator over probe latencies would be judged differently within the measurement's error.

    A measured duration may include stalls of the runner, and is cut off at the probe's timeout.
    """

    def __init__(self, indicator: Indicator, settings: EvaluationSettings) -> None:
        queries = {name: parse(indicator.query.replace(PROBE_DURATION, name)) for name in _DOUBTS}
        self._assessors = {name: Assessor(indicator, Evaluator(query, settings)) for name, query in queries.items()}

    def find_doubt(self, storage: Storage, tick: int, state: Goodness) -> str:
        """Return why the indicator's good or bad ``state`` at ``tick`` is uncertain, or an empty string if it is not.

        It is uncertain if the lowest or highest possible probe latency gives the opposite state.
        """
        for name, assessor in self._assessors.items():
            if storage.named(name) and assessor.at(storage, tick).state not in {state, "unknown"}:
                return _DOUBTS[name]
        return ""
