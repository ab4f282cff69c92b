"""The period from which a gate policy needs every passing result."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.slo import Duration

MINIMUM_WINDOW: Final = Duration.parse("11d")
"""Longer than the ten nights of rule 6."""
_MAXIMUM: Final = Duration.parse("365d")
"""Options accept no duration of more than a year."""
_DAY: Final = Duration.parse("1d")


def pass_window(policy: Policy) -> Duration | None:
    """Return the value of ``history pull --passes-since`` for a policy, or None if the policy needs the whole history.

    A comparison with earlier releases needs the whole history, because a baseline can have any age.
    """
    if any(requirement.regression for requirement in policy.requirements):
        return None
    periods = [
        *(requirement.fresh.ns for requirement in policy.requirements),
        *(requirement.failures.nights * _DAY.ns for requirement in policy.requirements if requirement.failures),
        *(period.ns for period in policy.exercised_within.values()),
        policy.nightly.grace.ns if policy.nightly else 0,
    ]
    window = max(MINIMUM_WINDOW.ns, max(periods) + _DAY.ns)  # the extra day allows for clocks that differ
    return Duration(window) if window <= _MAXIMUM.ns else None
