"""Counting of the recent nights in which a scenario ran and failed, so that a lucky night hides no failure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from meshkit_chaos.gate.policy_data_model import FailureLimit
from meshkit_chaos.history.data_model import PastScenario

_HOUR: Final = 3600 * 10**9
_DAY: Final = 24 * _HOUR


def first_night_start(limit: FailureLimit, *, now: int) -> int:
    """Return the start, in ns, of the period in which a scenario's failed nightly runs count towards ``limit``.

    The period covers the last ``limit.nights`` nights. A night lasts from noon to noon UTC, so that midnight does not split it.
    """
    return (_night_number(now) - limit.nights + 1) * _DAY + 12 * _HOUR


def tally_nights(results: Iterable[PastScenario], limit: FailureLimit, *, now: int) -> tuple[tuple[PastScenario, ...], int]:
    """Group a scenario's recent results by night (noon to noon UTC), to check the limit on failed nightly runs.

    Returns the newest failure of each night with a failure, newest first, and the number of nights with any result.
    """
    since = first_night_start(limit, now=now)
    recent = [one for one in results if since <= one.at]
    failed = {_night_number(one.at): one for one in sorted(recent, key=lambda one: one.at) if one.verdict == "fail"}
    return tuple(failed[night] for night in sorted(failed, reverse=True)), len({_night_number(one.at) for one in recent})


def _night_number(time_ns: int) -> int:
    """Return the index, counted from the epoch, of the 24 hours from noon to noon UTC that contain a time."""
    return (time_ns - 12 * _HOUR) // _DAY
