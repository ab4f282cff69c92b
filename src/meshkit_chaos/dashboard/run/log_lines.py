"""Parses the log of one member, and aligns its lines with the clock of the run.

A line without a timestamp is joined to the previous line. Lines before the first timestamp have no time, so their ``at`` is
None. For timestamps without a time zone, the zone is inferred so that they fall within the run.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from meshkit_chaos.dashboard.run.log_stamps import Level, StampedLine, read_line

_QUARTER: Final = 900 * 10**9
_FARTHEST: Final = 56  # no time zone is more than 14 hours from UTC
_AIR: Final = 60 * 10**9
_BINARY: Final = 0.1
_CLIP: Final = 320
_MOST: Final = 200_000


@dataclass(frozen=True, slots=True, kw_only=True)
class RunClock:
    """The mapping from wall-clock time to the clock of a run, in nanoseconds.

    ``started`` and ``ended`` are the run's first and last time on its own clock. ``wall`` is its start in wall-clock time.
    """

    started: int
    ended: int
    wall: int

    def at(self, wall_ns: int) -> int:
        """Convert a wall-clock time to the clock of the run, in nanoseconds."""
        return wall_ns - self.wall + self.started


@dataclass(frozen=True, slots=True, kw_only=True)
class LogLine:
    """One line of a member's log. ``at`` is its time on the run's clock in nanoseconds, or None if unknown."""

    at: int | None
    level: Level
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberLog:
    """The parsed log of one member.

    ``zone_offset`` is the inferred offset from UTC of timestamps without a time zone, in nanoseconds. ``binary`` is true if the
    file is not text and was not parsed.
    """

    lines: tuple[LogLine, ...]
    moved: int = 0
    binary: bool = False


def member_log(data: bytes, clock: RunClock) -> MemberLog:
    """Parse a member's log and align it with the run's clock. Invalid UTF-8 becomes replacement characters."""
    if data.count(0) > _BINARY * len(data):
        return MemberLog(lines=(), binary=True)
    near = clock.wall + (clock.ended - clock.started)
    read = [read_line(line, near=near) for line in data.decode("utf-8", "replace").splitlines()[-_MOST:] if line.strip()]
    joined = _joined(read)
    moved = _moved([one.wall_ns for one in joined if one.wall_ns is not None and not one.zoned], clock)
    return MemberLog(lines=tuple(_placed(one, clock, moved) for one in joined), moved=moved)


def _joined(read: Sequence[StampedLine]) -> list[StampedLine]:
    """Append each line without a timestamp to the previous line. Lines before the first timestamp stay separate."""
    joined: list[StampedLine] = []
    for one in read:
        last = joined[-1] if joined else None
        if one.wall_ns is not None or last is None or last.wall_ns is None:
            joined.append(one)
        elif len(last.text) < _CLIP:
            joined[-1] = replace(last, text=f"{last.text}\n{one.text}")
    return joined


def _placed(one: StampedLine, clock: RunClock, moved: int) -> LogLine:
    """Convert a line's timestamp to the run's clock and truncate its text.

    ``zone_offset`` applies only to timestamps without a time zone.
    """
    text = one.text if len(one.text) <= _CLIP else one.text[: _CLIP - 1] + "…"
    at = None if one.wall_ns is None else clock.at(one.wall_ns - (0 if one.zoned else moved))
    return LogLine(at=at, level=one.level, text=text)


def _moved(stamps: Sequence[int], clock: RunClock) -> int:
    """Return the UTC offset closest to zero that puts the first and last timestamp within the run, in nanoseconds."""
    if not stamps:
        return 0
    first = clock.wall - _AIR
    last = clock.wall + (clock.ended - clock.started) + _AIR
    ends = (stamps[0], stamps[-1])

    def fits(quarters: int) -> tuple[int, int, int]:
        """Return a sort key that prefers UTC offsets that fit the run, and then offsets closer to UTC."""
        inside = sum(first <= stamp - quarters * _QUARTER <= last for stamp in ends)
        return -inside, abs(quarters), -quarters

    best = min(range(-_FARTHEST, _FARTHEST + 1), key=fits)
    return best * _QUARTER if fits(best)[0] < 0 else 0
