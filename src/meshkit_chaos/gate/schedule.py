"""Calculation of when the policy's nightly run was due. All times are ns since the epoch."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, tzinfo
from typing import TYPE_CHECKING, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cronsim import CronSim

from meshkit_chaos.errors import CannotRun
from meshkit_chaos.gate.policy import Nightly

if TYPE_CHECKING:
    from meshkit_chaos.history.model import PastInvocation

_UNIVERSAL: Final = frozenset({"UTC", "Etc/UTC", "Zulu", "Etc/Zulu", "Universal", "UCT", "Etc/UCT", "Etc/Universal"})
_EVERYWHERE: Final = ("Europe/London", "America/New_York", "Asia/Tokyo")
"""Zones that every time zone database contains."""
_INSTALL: Final = "install the package tzdata in the image (apk, apt-get, or pip install tzdata), or write the schedule in UTC"


def zone(name: str) -> tzinfo:
    """Return the time zone with this name. UTC needs no system data.

    Raises ValueError for an unknown zone, and CannotRun if this machine has no time zone data at all.
    """
    if name in _UNIVERSAL:
        return UTC
    try:
        return ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError) as error:
        if any(_readable(known) for known in _EVERYWHERE):
            raise ValueError(f"there is no time zone {name!r}") from error
        raise CannotRun(f"this machine has no time zone data, so it cannot resolve {name}", hint=_INSTALL) from error


def _readable(name: str) -> bool:
    try:
        return ZoneInfo(name) is not None
    except (ZoneInfoNotFoundError, ValueError, OSError):
        return False


def expected(nightly: Nightly, *, now: int) -> int | None:
    """Return the latest scheduled time of the nightly run whose grace period has ended, or None."""
    latest = datetime.fromtimestamp((now - nightly.grace.ns) // 10**9 + 1, tz=UTC).astimezone(zone(nightly.timezone))
    found = next(CronSim(nightly.cron, latest, reverse=True), None)
    return None if found is None else int(found.timestamp()) * 10**9


def silent_clusters(nightly: Nightly, came: Sequence[PastInvocation]) -> tuple[str, ...]:
    """Return the clusters that did not report a nightly run. Empty if no nightly run was reported at all."""
    heard = {one.subject.get("cluster") for one in came}
    return tuple(name for name in nightly.clusters if name not in heard) if came else ()
