"""Clocks, timestamps and ids. Only this module reads the system clocks.

Times within a run are nanoseconds of ``CLOCK_MONOTONIC``. All processes of one boot share that clock, so a watchdog or a later
``recover`` can compare a recorded deadline with the current time. Wall time is used only for display and for ids.
"""

import os
import time
from pathlib import Path
from typing import Protocol


class Clock(Protocol):
    """A source of monotonic time and wall time, both in nanoseconds."""

    def monotonic_ns(self) -> int: ...
    def wall_ns(self) -> int: ...


class SystemClock:
    """The real clocks of the operating system."""

    def monotonic_ns(self) -> int:
        return time.monotonic_ns()

    def wall_ns(self) -> int:
        return time.time_ns()


class ManualClock:
    """A clock that advances only explicitly, for tests and the simulated environment."""

    def __init__(self, *, monotonic_ns: int = 0, wall_ns: int = 1_767_225_600_000_000_000) -> None:
        self._monotonic_ns = monotonic_ns
        self._offset_ns = wall_ns - monotonic_ns

    def monotonic_ns(self) -> int:
        return self._monotonic_ns

    def wall_ns(self) -> int:
        return self._monotonic_ns + self._offset_ns

    def advance_to(self, monotonic_ns: int) -> None:
        """Move the clock forward to this monotonic time. Raises ValueError if that is in the past."""
        if monotonic_ns < self._monotonic_ns:
            raise ValueError(f"a clock cannot go back: {monotonic_ns} < {self._monotonic_ns}")
        self._monotonic_ns = monotonic_ns


def boot_id() -> str:
    """Return the id of the machine's current boot. Monotonic times from different boots are not comparable."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    except OSError:
        return f"unknown-{os.uname().nodename}"


def format_iso(wall_ns: int) -> str:
    """Format a wall time in nanoseconds as ``2026-11-23T17:05:09.123Z``."""
    seconds, ns = divmod(wall_ns, 1_000_000_000)
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + f".{ns // 1_000_000:03d}Z"


def format_utc_minute(wall_ns: int) -> str:
    """Format a wall time in nanoseconds for display, to the minute: ``2026-11-24 02:00Z``."""
    text = format_iso(wall_ns)
    return f"{text[:10]} {text[11:16]}Z"


_CROCKFORD = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
_TO_BASE_32 = str.maketrans(_CROCKFORD, "0123456789ABCDEFGHIJKLMNOPQRSTUV")


def ulid(clock: Clock) -> str:
    """Make a ULID: 48 bits of wall milliseconds and 80 random bits, 26 characters of Crockford base 32."""
    value = (clock.wall_ns() // 1_000_000) << 80 | int.from_bytes(os.urandom(10), "big")
    return "".join(_CROCKFORD[(value >> shift) & 31] for shift in range(125, -1, -5))


def ulid_time(text: str) -> int:
    """Return the wall time in ns of the ULID with which a text begins."""
    return int(text[:10].translate(_TO_BASE_32), 32) * 1_000_000
