"""Finds probe timeouts that could have hidden the violation of an invariant such as "at most one leader".

A check that times out has a ``probe_success`` of 0, so a sum counts a slow second leader as a follower.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import groupby
from typing import Final

from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.indicators.incomplete_probe_evaluation import PROBE_DURATION
from meshkit_chaos.promql import label
from meshkit_chaos.run_journal.completed_run_data import Record, fault_windows
from meshkit_chaos.slo import Indicator, Probe
from meshkit_chaos.text_formatting import format_duration

_COUNT_QUERY: Final = re.compile(r'\s*sum\s*\(\s*probe_success\s*\{\s*probe\s*=\s*["\']([^"\']+)["\']\s*\}\s*\)\s*')
_TOLERATED_ROUNDS: Final = 2
_TIMEOUT_SHARE: Final = 0.99


def describe_unanswered_probe(record: Record, indicator: Indicator, points: Sequence[IndicatorPoint], tolerate_ns: int) -> str:
    """Return why an invariant that counts a probe's successes may have been violated unseen, or an empty string.

    That is so if one more success would have been bad, while a member timed out for longer than the invariant tolerates.
    Targets of faults are expected to time out, and so is a probe that crosses the faulted network.
    """
    counted = _COUNT_QUERY.fullmatch(indicator.query)
    indicators = record.started.plan.scenario.indicators if record.started else ()
    probe = next((one.probe for one in indicators if counted and one.probe and one.probe.name == counted[1]), None)
    if probe is None or probe.asked_from:
        return ""
    at_limit = {one.tick for one in points if one.value is not None and indicator.band.assess(one.value + 1) == "bad"}
    for member, timeouts in _find_timeouts(record, probe).items():
        doubtful = timeouts & at_limit
        for is_doubtful, group in groupby((one.tick for one in points), key=doubtful.__contains__):
            ticks = list(group)
            if is_doubtful and len(ticks) > _TOLERATED_ROUNDS and ticks[-1] - ticks[0] > tolerate_ns:
                lasting = format_duration(ticks[-1] - ticks[0])
                return f"{member} did not answer the probe {probe.name} for {lasting}, and may have counted too"
    return ""


def _find_timeouts(record: Record, probe: Probe) -> dict[str, set[int]]:
    """Return the rounds in which a probe reached its timeout, for each member that no fault targeted."""
    targets = {member for window in fault_windows(record) for member in window.members}
    return {
        label(series.labels, "member"): {
            tick
            for tick, took in zip(series.times, series.values, strict=True)
            if took > _TIMEOUT_SHARE * probe.timeout.seconds
        }
        for series in record.samples.named(PROBE_DURATION)
        if label(series.labels, "probe") == probe.name and label(series.labels, "member") not in targets
    }
