"""Prepares the logs of a run's members for its page: a volume chart and the most important lines.

The page holds a limited number of lines. Errors, warnings and lines near faults take priority, and a note reports how many
lines are omitted. All text comes from the members, and the template escapes it.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.dashboard.pages.run.log_chart import Lane, draw_log_lanes
from meshkit_chaos.dashboard.pages.run.log_parsing import LogLine, MemberLog, RunClock, parse_member_log
from meshkit_chaos.history.files.logs import LogArchive, LogFileInfo
from meshkit_chaos.report.charts.axes import TimeAxis
from meshkit_chaos.report.charts.run import build_time_axis
from meshkit_chaos.report.events import format_members, format_offset_fixed
from meshkit_chaos.verdict.journal.record import Record, fault_windows, phase_spans

MAX_LINES: Final = 2_000
MAX_BYTES: Final = 140_000
_ROW_MARKUP_BYTES: Final = 110  # per line, excluding its text
_MAX_UNTIMED_LINES: Final = 50
_NEAR_FAULT_NS: Final = (-(10**9), 5 * 10**9)  # from shortly before a fault to a while after
_LEVEL_PRIORITY: Final = {"error": 3, "warning": 2, "info": 1, "": 1, "debug": 0}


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
class _TimedLine:
    """A log line with its member and its time on the run's clock."""

    at: int
    member: str
    line: LogLine


def build_run_logs(record: Record, logs: LogArchive, *, folder: str) -> RunLogs | None:
    """Build the log chart and the log table of a run, or return None if no member logs are stored.

    ``folder`` is the run's directory, relative to the results.
    """
    files = [one for one in logs.files if one.name.startswith(f"{folder}/logs/")]
    started = record.started
    if not files or started is None:
        return None
    axis = build_time_axis(record)
    clock = RunClock(started=record.entries[0].t, ended=record.entries[-1].t, wall=started.wall_ns)
    parsed = {one.name: parse_member_log(logs.data[one.name], clock) for one in files if one.name in logs.data}
    by_name = {one.name: one for one in files}
    timed = [
        _TimedLine(at=line.at, member=by_name[name].member, line=line)
        for name, log in parsed.items()
        for line in log.lines
        if line.at is not None
    ]
    untimed = [(by_name[name].member, line) for name, log in parsed.items() for line in log.lines if line.at is None]
    chosen = _select_lines(timed, _fault_times(record))
    members = tuple(dict.fromkeys(one.member for one in files))
    windows = fault_windows(record)
    return RunLogs(
        lanes=draw_log_lanes(
            [
                Lane(member=name, lines=tuple((one.at, one.line.level) for one in timed if one.member == name))
                for name in members
            ],
            axis=axis,
            fault_periods=[(one.intended, axis.end if one.reverted is None else one.reverted) for one in windows],
        ),
        members=tuple(one_line(name) for name in members),
        rows=tuple(
            row
            for _, row in sorted([*_build_line_rows(chosen, axis), *_build_event_rows(record, axis)], key=lambda pair: pair[0])
        ),
        unplaced=tuple(_build_line_row(None, member, line, axis) for member, line in untimed[:_MAX_UNTIMED_LINES]),
        shown=_describe_shown_count(len(chosen), len(timed)),
        notes=(*_describe_log_limitations(files, parsed, by_name), *_describe_untimed_lines(len(untimed))),
    )


def _fault_times(record: Record) -> tuple[int, ...]:
    """Return the sorted times at which each injection and revert of the run started and finished."""
    return tuple(
        sorted(
            at
            for window in fault_windows(record)
            for at in (window.intended, window.injected, window.revert_intended, window.reverted)
            if at is not None
        )
    )


def _select_lines(lines: Sequence[_TimedLine], fault_times: Sequence[int]) -> list[_TimedLine]:
    """Select the log lines that fit on the page, preferring errors, warnings and lines near a fault."""

    def priority(entry: _TimedLine) -> tuple[int, int]:
        """Return a sort key that puts severe lines and lines near a fault first."""
        distance, near = _distance_to_fault(entry.at, fault_times)
        return -(_LEVEL_PRIORITY[entry.line.level] + 2 * near), distance

    chosen: list[_TimedLine] = []
    remaining = MAX_BYTES
    for entry in sorted(lines, key=priority):
        remaining -= _ROW_MARKUP_BYTES + len(entry.line.text.encode("utf-8", "replace"))
        if remaining < 0 or len(chosen) == MAX_LINES:
            break
        chosen.append(entry)
    return chosen


def _distance_to_fault(at: int, fault_times: Sequence[int]) -> tuple[int, bool]:
    """Return the distance from a time to the nearest of the sorted ``fault_times``, and whether it is near a fault."""
    index = bisect_left(fault_times, at)
    distance = min((abs(at - one) for one in fault_times[max(0, index - 1) : index + 1]), default=0)
    before = bisect_right(fault_times, at - _NEAR_FAULT_NS[0]) - 1
    return distance, before >= 0 and at - fault_times[before] <= _NEAR_FAULT_NS[1]


def _build_line_rows(lines: Iterable[_TimedLine], axis: TimeAxis) -> list[tuple[tuple[int, int], LogRow]]:
    """Build a table row for each log line, paired with its chronological sort key."""
    return [((one.at, 1), _build_line_row(one.at, one.member, one.line, axis)) for one in lines]


def _build_line_row(at: int | None, member: str, line: LogLine, axis: TimeAxis) -> LogRow:
    """Build the table row for one log line. ``at`` is None for a line without a timestamp."""
    return LogRow(
        at="" if at is None else _format_offset(at, axis),
        when="" if at is None else format_offset_fixed(at, axis.zero),
        member=one_line(member),
        level=line.level,
        text=line.text,
    )


def _build_event_rows(record: Record, axis: TimeAxis) -> list[tuple[tuple[int, int], LogRow]]:
    """Build table rows, with sort keys, for the start of each phase and for each injection and revert.

    These rows sort before log lines with the same time.
    """
    marks = [(span.start, f"phase {span.phase}") for span in phase_spans(record)]
    for window in fault_windows(record):
        name = f"{window.fault} {format_members(window.members)}"
        marks.append((window.intended, f"{name} injected"))
        marks += [(window.reverted, f"{name} reverted")] if window.reverted is not None else []
    return [
        (
            (at, 0),
            LogRow(
                at=_format_offset(at, axis),
                when=format_offset_fixed(at, axis.zero),
                member="",
                level="",
                text=one_line(text),
                mark=True,
            ),
        )
        for at, text in marks
    ]


def _format_offset(at: int, axis: TimeAxis) -> str:
    """Format a time on the run's clock as seconds since the first injection (the zero of the axis), with three decimals."""
    return f"{(at - axis.zero) / 1e9:.3f}"


def _describe_shown_count(shown: int, total: int) -> str:
    """Describe how many of the log lines are shown."""
    if shown == total:
        return f"all {format_count(total, 'line')}"
    return f"{shown} of {total} lines; errors, warnings and lines near a fault are chosen first"


def _describe_untimed_lines(count: int) -> tuple[str, ...]:
    """Return a note about the number of lines without a timestamp, or no note if there are none."""
    if not count:
        return ()
    rest = f"; the first {_MAX_UNTIMED_LINES} are shown" if count > _MAX_UNTIMED_LINES else ""
    return (f"{format_count(count, 'line')} without a recognised timestamp, which cannot be placed on the timeline{rest}",)


def _describe_log_limitations(
    files: Sequence[LogFileInfo], parsed: Mapping[str, MemberLog], by_name: Mapping[str, LogFileInfo]
) -> list[str]:
    """Return notes about log files that are unavailable, truncated or binary, or whose time zone was inferred."""
    notes = [
        f"{format_list(_log_file_name(one) for one in files if one.why == why)}: not available, because {why}"
        for why in dict.fromkeys(one.why for one in files if one.why)
    ]
    cut = [one for one in files if not one.why and one.kept < one.bytes]
    if cut:
        kept, total = sum(one.kept for one in cut), sum(one.bytes for one in cut)
        notes.append(f"only the last {kept} of {total} bytes of {format_list(map(_log_file_name, cut))} are stored")
    truncated = [_log_file_name(one) for one in files if one.truncated]
    notes += [f"the run stored only the end of {format_list(truncated)}"] if truncated else []
    binary = [_log_file_name(by_name[name]) for name, log in parsed.items() if log.binary]
    notes += [f"{format_list(binary)}: binary data, not shown"] if binary else []
    for offset in sorted({log.zone_offset for log in parsed.values() if log.zone_offset}):
        hours, minutes = divmod(abs(offset) // (60 * 10**9), 60)
        names = format_list([_log_file_name(by_name[name]) for name, log in parsed.items() if log.zone_offset == offset])
        notes.append(
            f"timestamps in {names} have no time zone; they are read as "
            f"UTC{'+' if offset > 0 else '−'}{hours:02}:{minutes:02}, the zone of the run"
        )
    return notes


def _log_file_name(file: LogFileInfo) -> str:
    """Return the name of a log file relative to the run's ``logs`` directory."""
    return one_line(file.name.partition("/logs/")[2])
