"""Withdraws a pass that may rest on luck. Behind a load balancer, several requests in a row can miss a broken member."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import dropwhile, pairwise, takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.judge.recovery_time_estimator import NoOutageSeen, Reading, RecoveryQuery, estimate_recovery, select_window
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.slo import Indicator
from meshkit_chaos.slo.probe import may_be_load_balanced
from meshkit_chaos.text_formatting import format_count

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
