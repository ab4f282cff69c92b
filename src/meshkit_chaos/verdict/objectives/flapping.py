"""Adjusts the finding of a ``stay`` objective whose indicator had outages that only the default ``tolerate`` ignores.

The default ``tolerate`` is meant for one handover. A load balancer splits a lasting partial outage into many such short ones,
and the revert after a short hold ends any outage in time.
"""

from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.slo import Indicator, Objective
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.model import Finding

_RARE_SHARE: Final = 0.1
"""The share of a phase up to which short outages count as separate events."""


def account_for_flapping(
    result: Finding, record: Record, objective: Objective, indicator: Indicator, *, outages: int, tolerated_ns: int
) -> Finding:
    """Withdraw a pass that rests on the default tolerance of frequent outages, and explain why they prove no failure."""
    per_fault = 1 if indicator.query.startswith("min(probe_success") else 2  # a handover can show no leader, and then two
    if (share := result.share) is None or outages <= per_fault * max(1, len(fault_windows(record))):
        return result
    if result.verdict == "inconclusive" and share.bad > share.allowed * share.observed > 0:
        hint = (
            f"it was bad {outages} times, and the samples prove only {format_duration(share.least)} of that; to fail on any "
            "failed request, set `allowed: 0%` and `tolerate: 0s`"
        )
        return structs.replace(result, hint=f"{hint}; {result.hint}")
    most = min(share.most + tolerated_ns, share.observed)
    if result.verdict != "pass" or objective.tolerate is not None or most <= max(share.allowed, _RARE_SHARE) * share.observed:
        return result
    sentence = (
        f"it is not known whether {indicator.name} stayed good: it was briefly bad {outages} times, for up to "
        f"{format_duration(most)} of {format_duration(share.observed)}, which may be one lasting partial outage"
    )
    hint = "set `tolerate: 0s` to count these outages, or a longer `tolerate` to ignore them"
    return structs.replace(result, verdict="inconclusive", sentence=sentence, hint=hint)


def account_for_short_hold(result: Finding, objective: Objective, *, tolerated_ns: int) -> Finding:
    """Withdraw a pass if the default tolerance hides an outage that may have lasted for nearly the whole hold."""
    if (share := result.share) is None or (result.verdict, objective.during, objective.tolerate) != ("pass", "hold", None):
        return result
    if min(share.most + tolerated_ns, share.observed) <= max(share.allowed, 1 - _RARE_SHARE) * share.observed:
        return result
    sentence = (
        f"it is not known whether {objective.indicator} stayed good: its outage may have lasted for the whole hold of "
        f"{format_duration(share.observed)}"
    )
    hint = "lengthen the hold, sample more often, or set `tolerate`"
    return structs.replace(result, verdict="inconclusive", sentence=sentence, hint=hint)
