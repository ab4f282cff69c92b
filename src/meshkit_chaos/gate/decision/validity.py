"""How long gate decisions stay the same if neither the history nor the repository changes."""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from typing import Final

from meshkit_chaos.gate.decision.evidence import LOOKBACK
from meshkit_chaos.gate.decision.recent_failures import night_of, start_of_night
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE, next_overdue_time


def next_change(policy: Policy, overrides: Iterable[Override], times: Sequence[int], *, now: int) -> int:
    """Return the earliest time after ``now`` at which a pass, an override or a nightly run may fall due.

    ``times`` are the start times of all invocations, oldest first. All times are ns since the epoch.
    """
    ages = [requirement.fresh.ns for requirement in policy.requirements]
    ages += [limit.ns for limit in policy.exercised_within.values()]
    ages += [policy.regression.baseline.lag.ns] if policy.regression else []
    due = [start_of_night(night_of(now) + 1), *next_expiries(times, (*ages, LOOKBACK.ns), now=now)]
    due += [at for override in overrides for at in (override.created, override.expires) if at > now]
    due += [overdue] if policy.nightly and (overdue := next_overdue_time(policy.nightly, now=now)) else []
    return min(due)


def find_expiry(policy: Policy, decision: Decision) -> int | None:
    """Return when an open gate closes at the latest if nothing else happens. Under an override, no pass goes stale (rule 8)."""
    fresh = {requirement.id: requirement.fresh.ns for requirement in policy.requirements}
    passes = [item.at + fresh[item.requirement] for item in decision.items if item.at and item.mode == "blocking"]
    return min([override.expires for override in decision.accepted] or passes, default=None) if decision.open else None


def next_expiries(times: Sequence[int], ages: Iterable[int], *, now: int) -> list[int]:
    """Return when the next of the sorted times exceeds each age, and when the next one stops being in the future."""
    positions = ((bisect_left(times, now - age), age) for age in (*ages, _JUST_NOT_FUTURE))
    return [times[position] + age + 1 for position, age in positions if position < len(times)]


_JUST_NOT_FUTURE: Final = -CLOCK_TOLERANCE.ns - 1
