"""Calculation of when the policy's nightly run was due. All times are ns since the epoch."""

from collections.abc import Sequence
from datetime import UTC, datetime, tzinfo
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError, available_timezones

from cronsim import CronSim

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.gate.policy.model import Nightly
from meshkit_chaos.slo import Duration
lazy from meshkit_chaos.history.model import PastInvocation

CLOCK_TOLERANCE: Final = Duration.parse("5m")
"""The largest expected difference between the clocks of a scheduler and a runner."""
_UTC_NAMES: Final = frozenset({"UTC", "Etc/UTC", "Zulu", "Etc/Zulu", "Universal", "UCT", "Etc/UCT", "Etc/Universal"})
_INSTALL_HINT: Final = (
    "install the package tzdata in the image (apk, apt-get, or pip install tzdata), or write the schedule in UTC"
)


def load_time_zone(name: str) -> tzinfo:
    """Return the time zone with this name. UTC needs no system data.

    Raises ValueError for an unknown zone, and CannotRun if this machine has no time zone data at all.
    """
    if name in _UTC_NAMES:
        return UTC
    try:
        return ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError) as error:
        if available_timezones():
            raise ValueError(f"there is no time zone {name!r}") from error
        raise CannotRun(f"this machine has no time zone data, so it cannot resolve {name}", hint=_INSTALL_HINT) from error


def last_due_time(nightly: Nightly, *, now: int) -> int | None:
    """Return the latest scheduled time of the nightly run whose grace period has ended, or None."""
    latest = datetime.fromtimestamp((now - nightly.grace.ns) // 10**9 + 1, tz=UTC).astimezone(load_time_zone(nightly.timezone))
    found = next(CronSim(nightly.cron, latest, reverse=True), None)
    return None if found is None else int(found.timestamp()) * 10**9


def next_overdue_time(nightly: Nightly, *, now: int) -> int | None:
    """Return the time after ``now`` at which the next grace period ends, or None."""
    latest = datetime.fromtimestamp((now - nightly.grace.ns) // 10**9, tz=UTC).astimezone(load_time_zone(nightly.timezone))
    found = next(CronSim(nightly.cron, latest), None)
    return None if found is None else int(found.timestamp()) * 10**9 + nightly.grace.ns


def missing_clusters(nightly: Nightly, invocations: Sequence[PastInvocation]) -> tuple[str, ...]:
    """Return the clusters that did not report a nightly run. Empty if no nightly run was reported at all."""
    reported = {one.subject.get("cluster") for one in invocations}
    return tuple(name for name in nightly.clusters if name not in reported) if invocations else ()
