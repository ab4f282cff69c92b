"""The file that gives a member's processes their clock offset, in the ``libfaketime`` format ``+SECONDS``.

A comment on the first line records the requested shift, so that another process can continue from it. The file is replaced
atomically. Resetting the clock needs no disk space, because a hard link to a file created at the start takes its place.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:  # what keeps a clock drifting starts soon without it
    from meshkit_chaos.faults import MovedClock

_ZERO_OFFSET: Final = "+0\n"
_FILE, _ALWAYS_RIGHT, _NEXT, _EVER = "clock", "right", "next", "moved"
_READABLE: Final = 0o644
"""A member may run as another user."""


@dataclass(frozen=True, slots=True)
class ClockShift:
    """A requested clock offset with linear drift.

    The clock is ``ahead`` nanoseconds ahead at the monotonic time ``since``, and gains ``gains`` nanoseconds each second.
    ``steps`` is the part of the offset that comes from jumps and not from drift.
    """

    since: int = 0
    ahead: int = 0
    gains: int = 0
    steps: int = 0

    def at(self, now: int) -> int:
        """Return how many nanoseconds the clock is ahead at the monotonic time ``now``."""
        return self.ahead + self.gains * (now - self.since) // 10**9

    def with_conditions(self, conditions: Sequence[MovedClock], now: int) -> ClockShift:
        """Return the member's clock offset and drift when exactly these clock faults are active from ``now`` on.

        A jump lasts as long as its fault. Accumulated drift remains while any clock fault is active.
        """
        if not conditions:
            return ClockShift()
        steps = sum(round(condition.ahead * 10**9) for condition in conditions)
        gains = sum(round(condition.gains * 10**9) for condition in conditions)
        if (steps, gains) == (self.steps, self.gains):
            return self
        return ClockShift(since=now, ahead=self.at(now) - self.steps + steps, gains=gains, steps=steps)


class ClockFile:
    """The ``libfaketime`` offset file of one member, kept in its own directory."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.path = folder / _FILE

    def create(self) -> None:
        """Create the file with a zero offset, unless it already exists."""
        self._folder.mkdir(parents=True, exist_ok=True, mode=0o755)  # the member may run as another user
        if not self.path.exists():
            (self._folder / _ALWAYS_RIGHT).write_text(_ZERO_OFFSET, encoding="ascii")
            (self._folder / _ALWAYS_RIGHT).chmod(_READABLE)
            self.reset()

    @property
    def was_ever_moved(self) -> bool:
        return (self._folder / _EVER).exists()

    def read_shift(self) -> ClockShift:
        """Return the clock offset and drift that were last written to the file."""
        first = self.path.read_text(encoding="ascii").splitlines()[0]
        return ClockShift(*map(int, first[1:].split())) if first.startswith("#") else ClockShift()

    def move(self, shift: ClockShift, now: int) -> None:
        """Atomically write a member's clock offset to the file, as ``shift`` gives it at the monotonic time ``now``.

        The offset has no fraction, because the decimal separator depends on the member's locale.
        """
        (self._folder / _EVER).touch()
        staged = self._folder / _NEXT
        staged.unlink(missing_ok=True)  # it may be a hard link to the zero-offset file
        comment = f"# {shift.since} {shift.ahead} {shift.gains} {shift.steps}"
        staged.write_text(f"{comment}\n{shift.at(now):+d}e-9\n", encoding="ascii")
        staged.chmod(_READABLE)
        staged.replace(self.path)

    def reset(self) -> None:
        """Set the clock offset back to zero, in a way that works on a full disk."""
        staged = self._folder / _NEXT
        staged.unlink(missing_ok=True)
        try:
            os.link(self._folder / _ALWAYS_RIGHT, staged)
            staged.replace(self.path)
        except OSError:  # no space even for a link: overwrite in place
            with self.path.open("r+b") as file:
                file.write(_ZERO_OFFSET.encode())
                file.truncate()
