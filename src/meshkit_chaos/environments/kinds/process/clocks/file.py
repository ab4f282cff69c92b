"""The file that tells a member's processes how far their clock is off, in the words of ``libfaketime``: ``+SECONDS``.

Before it stands a remark with what was asked for, so that whoever comes next goes on from there. The file is replaced as a
whole. To set the clock right needs no room on a disk: a second name of a file that was there from the start takes its place.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:  # what keeps a clock drifting starts soon without it
    from meshkit_chaos.faults import MovedClock

_RIGHT: Final = "+0\n"
_FILE, _ALWAYS_RIGHT, _NEXT, _EVER = "clock", "right", "next", "moved"
_READABLE: Final = 0o644
"""A member may run as another user."""


@dataclass(frozen=True, slots=True)
class ClockShift:
    """What was asked for: so many nanoseconds ahead at ``since`` (monotonic), and how many more each second.

    ``steps``: the part of it that was there at once.
    """

    since: int = 0
    ahead: int = 0
    gains: int = 0
    steps: int = 0

    def at(self, now: int) -> int:
        """Nanoseconds ahead."""
        return self.ahead + self.gains * (now - self.since) // 10**9

    def then(self, conditions: Sequence[MovedClock], now: int) -> ClockShift:
        """Steps come and go with who asked for them. What was gained over time stays gained while anything is asked for."""
        if not conditions:
            return ClockShift()
        steps = sum(round(one.ahead * 10**9) for one in conditions)
        gains = sum(round(one.gains * 10**9) for one in conditions)
        if (steps, gains) == (self.steps, self.gains):
            return self
        return ClockShift(since=now, ahead=self.at(now) - self.steps + steps, gains=gains, steps=steps)


class ClockFile:
    """In a folder of its own."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.path = folder / _FILE

    def make(self) -> None:
        """The clock is right where nobody said otherwise."""
        self._folder.mkdir(parents=True, exist_ok=True, mode=0o755)  # its member may be another user
        if not self.path.exists():
            (self._folder / _ALWAYS_RIGHT).write_text(_RIGHT, encoding="ascii")
            (self._folder / _ALWAYS_RIGHT).chmod(_READABLE)
            self.set_right()

    @property
    def was_ever_moved(self) -> bool:
        return (self._folder / _EVER).exists()

    def moved(self) -> ClockShift:
        """As whoever moved it last left it."""
        first = self.path.read_text(encoding="ascii").splitlines()[0]
        return ClockShift(*map(int, first[1:].split())) if first.startswith("#") else ClockShift()

    def move(self, moved: ClockShift, now: int) -> None:
        """No fractions are written: which mark they have depends on the member's language."""
        (self._folder / _EVER).touch()
        following = self._folder / _NEXT
        following.unlink(missing_ok=True)  # it may be another name of the one that is always right
        remark = f"# {moved.since} {moved.ahead} {moved.gains} {moved.steps}"
        following.write_text(f"{remark}\n{moved.at(now):+d}e-9\n", encoding="ascii")
        following.chmod(_READABLE)
        following.replace(self.path)

    def set_right(self) -> None:
        following = self._folder / _NEXT
        following.unlink(missing_ok=True)
        try:
            os.link(self._folder / _ALWAYS_RIGHT, following)
            following.replace(self.path)
        except OSError:  # no room even for a name: the first line is all that counts, and it is written over
            with self.path.open("r+b") as file:
                file.write(_RIGHT.encode())
                file.truncate()
