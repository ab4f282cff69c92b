"""Parses the log of one member, and aligns its lines with the clock of the run.

A line without a timestamp is joined to the previous line. Lines before the first timestamp have no time, so their ``at`` is
None. For timestamps without a time zone, the zone is inferred so that they fall within the run.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from meshkit_chaos.dashboard.run.log_line_parser import Level, ParsedLogLine, parse_log_line

_QUARTER_HOUR_NS: Final = 900 * 10**9
_MAX_ZONE_QUARTERS: Final = 56  # no time zone is more than 14 hours from UTC
_MARGIN_NS: Final = 60 * 10**9
_BINARY_NUL_SHARE: Final = 0.1
_MAX_LINE_LENGTH: Final = 320
_MAX_LINES: Final = 200_000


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
    zone_offset: int = 0
    binary: bool = False


def parse_member_log(data: bytes, clock: RunClock) -> MemberLog:
    """Parse a member's log and align it with the run's clock. Invalid UTF-8 becomes replacement characters."""
    if data.count(0) > _BINARY_NUL_SHARE * len(data):
        return MemberLog(lines=(), binary=True)
    near = clock.wall + (clock.ended - clock.started)
    parsed = [
        parse_log_line(line, reference_ns=near)
        for line in data.decode("utf-8", "replace").splitlines()[-_MAX_LINES:]
        if line.strip()
    ]
    joined = _join_continuation_lines(parsed)
    offset = _infer_zone_offset([one.wall_ns for one in joined if one.wall_ns is not None and not one.has_zone], clock)
    return MemberLog(lines=tuple(_align_line(one, clock, offset) for one in joined), zone_offset=offset)


def _join_continuation_lines(lines: Sequence[ParsedLogLine]) -> list[ParsedLogLine]:
    """Append each line without a timestamp to the previous line. Lines before the first timestamp stay separate."""
    joined: list[ParsedLogLine] = []
    for line in lines:
        last = joined[-1] if joined else None
        if line.wall_ns is not None or last is None or last.wall_ns is None:
            joined.append(line)
        elif len(last.text) < _MAX_LINE_LENGTH:
            joined[-1] = replace(last, text=f"{last.text}\n{line.text}")
    return joined


def _align_line(line: ParsedLogLine, clock: RunClock, zone_offset: int) -> LogLine:
    """Convert a line's timestamp to the run's clock and truncate its text.

    ``zone_offset`` applies only to timestamps without a time zone.
    """
    text = line.text if len(line.text) <= _MAX_LINE_LENGTH else line.text[: _MAX_LINE_LENGTH - 1] + "…"
    at = None if line.wall_ns is None else clock.at(line.wall_ns - (0 if line.has_zone else zone_offset))
    return LogLine(at=at, level=line.level, text=text)


def _infer_zone_offset(timestamps: Sequence[int], clock: RunClock) -> int:
    """Return the UTC offset closest to zero that puts the first and last timestamp within the run, in nanoseconds."""
    if not timestamps:
        return 0
    first = clock.wall - _MARGIN_NS
    last = clock.wall + (clock.ended - clock.started) + _MARGIN_NS
    ends = (timestamps[0], timestamps[-1])

    def misfit(quarters: int) -> tuple[int, int, int]:
        """Return a sort key that prefers UTC offsets that fit the run, and then offsets closer to UTC."""
        inside = sum(first <= timestamp - quarters * _QUARTER_HOUR_NS <= last for timestamp in ends)
        return -inside, abs(quarters), -quarters

    best = min(range(-_MAX_ZONE_QUARTERS, _MAX_ZONE_QUARTERS + 1), key=misfit)
    return best * _QUARTER_HOUR_NS if misfit(best)[0] < 0 else 0
