"""Prepares the logs of a run's members for its page: a volume chart and the most important lines.

The page holds a limited number of lines. Errors, warnings and lines near faults take priority, and a note reports how many
lines are omitted. All text comes from the members, and the template escapes it.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.dashboard.run.log_lanes import Lane, lanes
from meshkit_chaos.dashboard.run.log_lines import LogLine, MemberLog, RunClock, member_log
from meshkit_chaos.history.logs import KeptFile, Logs
from meshkit_chaos.journal.record import Record, fault_windows, phase_spans
from meshkit_chaos.judge.phrases import counted, listed
from meshkit_chaos.report.axis import TimeAxis
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.report.narrative import clock as since_zero
from meshkit_chaos.report.narrative import members_text
from meshkit_chaos.report.run_drawings import axis_of

MAX_LINES: Final = 2_000
MAX_BYTES: Final = 140_000
_ROW: Final = 110  # per line, excluding its text
_UNPLACED: Final = 50
_NEAR: Final = (-(10**9), 5 * 10**9)  # from shortly before a fault to a while after
_WORTH: Final = {"error": 3, "warning": 2, "info": 1, "": 1, "debug": 0}


class LogRow(Struct, frozen=True, kw_only=True):
    """A row in the log table of a run. ``at`` is the time in seconds since the first injection.

    ``mark`` is true if the row is not a log line, but the start or end of a phase or a fault.
    """

    at: str
    when: str
    member: str
    level: str
    text: str
    mark: bool = False


class RunLogs(Struct, frozen=True, kw_only=True):
    """The template values for the logs section of a run's page.

    ``unplaced`` holds the lines without a timestamp. ``notes`` explain what is omitted and what was assumed.
    """

    lanes: Markup
    members: tuple[str, ...]
    rows: tuple[LogRow, ...]
    unplaced: tuple[LogRow, ...]
    shown: str
    notes: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Said:
    """A log line with its member and its time on the run's clock."""

    at: int
    member: str
    line: LogLine


def run_logs(record: Record, logs: Logs, *, folder: str) -> RunLogs | None:
    """Build the log chart and the log table of a run, or return None if no member logs are stored.

    ``folder`` is the run's directory, relative to the results.
    """
    files = [one for one in logs.files if one.name.startswith(f"{folder}/logs/")]
    started = record.started
    if not files or started is None:
        return None
    axis = axis_of(record)
    clock = RunClock(started=record.entries[0].t, ended=record.entries[-1].t, wall=started.wall_ns)
    read = {one.name: member_log(logs.data[one.name], clock) for one in files if one.name in logs.data}
    of_file = {one.name: one for one in files}
    said = [
        _Said(at=line.at, member=of_file[name].member, line=line)
        for name, log in read.items()
        for line in log.lines
        if line.at is not None
    ]
    unplaced = [(of_file[name].member, line) for name, log in read.items() for line in log.lines if line.at is None]
    chosen = _chosen(said, _instants(record))
    members = tuple(dict.fromkeys(one.member for one in files))
    windows = fault_windows(record)
    return RunLogs(
        lanes=lanes(
            [
                Lane(member=name, lines=tuple((one.at, one.line.level) for one in said if one.member == name))
                for name in members
            ],
            axis=axis,
            windows=[(one.intended, axis.end if one.reverted is None else one.reverted) for one in windows],
        ),
        members=tuple(one_line(name) for name in members),
        rows=tuple(row for _, row in sorted([*_rows(chosen, axis), *_marks(record, axis)], key=lambda pair: pair[0])),
        unplaced=tuple(_row(None, member, line, axis) for member, line in unplaced[:_UNPLACED]),
        shown=_shown(len(chosen), len(said)),
        notes=(*_notes(files, read, of_file), *_unplaced_note(len(unplaced))),
    )


def _instants(record: Record) -> tuple[int, ...]:
    """Return the sorted times at which each injection and revert of the run started and finished."""
    return tuple(
        sorted(
            at
            for window in fault_windows(record)
            for at in (window.intended, window.injected, window.revert_intended, window.reverted)
            if at is not None
        )
    )


def _chosen(said: Sequence[_Said], instants: Sequence[int]) -> list[_Said]:
    """Select the log lines that fit on the page, preferring errors, warnings and lines near a fault."""

    def worth(one: _Said) -> tuple[int, int]:
        """Return a sort key that puts severe lines and lines near a fault first."""
        distance, near = _from_nearest(one.at, instants)
        return -(_WORTH[one.line.level] + 2 * near), distance

    chosen: list[_Said] = []
    left = MAX_BYTES
    for one in sorted(said, key=worth):
        left -= _ROW + len(one.line.text.encode("utf-8", "replace"))
        if left < 0 or len(chosen) == MAX_LINES:
            break
        chosen.append(one)
    return chosen


def _from_nearest(at: int, instants: Sequence[int]) -> tuple[int, bool]:
    """Return the distance from a time to the nearest of the sorted ``fault_times``, and whether it is near a fault."""
    place = bisect_left(instants, at)
    distance = min((abs(at - one) for one in instants[max(0, place - 1) : place + 1]), default=0)
    before = bisect_right(instants, at - _NEAR[0]) - 1
    return distance, before >= 0 and at - instants[before] <= _NEAR[1]


def _rows(chosen: Iterable[_Said], axis: TimeAxis) -> list[tuple[tuple[int, int], LogRow]]:
    """Build a table row for each log line, paired with its chronological sort key."""
    return [((one.at, 1), _row(one.at, one.member, one.line, axis)) for one in chosen]


def _row(at: int | None, member: str, line: LogLine, axis: TimeAxis) -> LogRow:
    """Build the table row for one log line. ``at`` is None for a line without a timestamp."""
    return LogRow(
        at="" if at is None else _seconds(at, axis),
        when="" if at is None else since_zero(at, axis.zero),
        member=one_line(member),
        level=line.level,
        text=line.text,
    )


def _marks(record: Record, axis: TimeAxis) -> list[tuple[tuple[int, int], LogRow]]:
    """Build table rows, with sort keys, for the start of each phase and for each injection and revert.

    These rows sort before log lines with the same time.
    """
    marks = [(span.start, f"phase {span.phase}") for span in phase_spans(record)]
    for window in fault_windows(record):
        name = f"{window.fault} {members_text(window.members)}"
        marks.append((window.intended, f"{name} injected"))
        marks += [(window.reverted, f"{name} reverted")] if window.reverted is not None else []
    return [
        (
            (at, 0),
            LogRow(at=_seconds(at, axis), when=since_zero(at, axis.zero), member="", level="", text=one_line(text), mark=True),
        )
        for at, text in marks
    ]


def _seconds(at: int, axis: TimeAxis) -> str:
    """Format a time as seconds since the zero of the axis, with three decimals."""
    return f"{(at - axis.zero) / 1e9:.3f}"


def _shown(shown: int, of: int) -> str:
    """Describe how many of the log lines are shown."""
    if shown == of:
        return f"all {counted(of, 'line')}"
    return f"{shown} of {of} lines; errors, warnings and lines near a fault are chosen first"


def _unplaced_note(count: int) -> tuple[str, ...]:
    """Return a note about the number of lines without a timestamp, or no note if there are none."""
    if not count:
        return ()
    rest = f"; the first {_UNPLACED} are shown" if count > _UNPLACED else ""
    return (f"{counted(count, 'line')} without a recognised timestamp, which cannot be placed on the timeline{rest}",)


def _notes(files: Sequence[KeptFile], read: Mapping[str, MemberLog], of_file: Mapping[str, KeptFile]) -> list[str]:
    """Return notes about log files that are unavailable, truncated or binary, or whose time zone was inferred."""
    notes = [
        f"{listed(_name(one) for one in files if one.why == why)}: not available, because {why}"
        for why in dict.fromkeys(one.why for one in files if one.why)
    ]
    cut = [one for one in files if not one.why and one.kept < one.bytes]
    if cut:
        kept, of = sum(one.kept for one in cut), sum(one.bytes for one in cut)
        notes.append(f"only the last {kept} of {of} bytes of {listed(map(_name, cut))} are stored")
    truncated = [_name(one) for one in files if one.truncated]
    notes += [f"the run stored only the end of {listed(truncated)}"] if truncated else []
    binary = [_name(of_file[name]) for name, log in read.items() if log.binary]
    notes += [f"{listed(binary)}: binary data, not shown"] if binary else []
    for moved in sorted({log.moved for log in read.values() if log.moved}):
        hours, minutes = divmod(abs(moved) // (60 * 10**9), 60)
        which = listed([_name(of_file[name]) for name, log in read.items() if log.moved == moved])
        notes.append(
            f"timestamps in {which} have no time zone; they are read as "
            f"UTC{'+' if moved > 0 else '−'}{hours:02}:{minutes:02}, the zone of the run"
        )
    return notes


def _name(one: KeptFile) -> str:
    """Return the name of a log file relative to the run's ``logs`` directory."""
    return one_line(one.name.partition("/logs/")[2])
