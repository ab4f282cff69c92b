"""Parses the timestamps and levels of members' log lines, and places the lines on the run's clock.

Supported formats are RFC 3339 and similar timestamps (also after a process id, in brackets, or as ``time=`` or ``ts=``), JSON
lines (zap, zerolog, Serilog, logrus), klog, Redis, NATS, epoch times in s, ms, µs and ns, and the levels of the .NET console
logger. An unrecognized timestamp gives None and is never guessed. No input makes the parser slow or makes it raise.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Final, Literal

import msgspec

Level = Literal["error", "warning", "info", "debug", ""]

_MAX_SEARCHED_LENGTH: Final = 16_384
_SECOND: Final = 10**9
_MONTHS: Final = {
    name: number
    for number, name in enumerate(("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"), start=1)
}
_CLOCK: Final = r"(?P<h>\d\d):(?P<m>\d\d):(?P<s>\d\d)(?:[.,](?P<f>\d{1,9})\d*)?"
_ZONE: Final = r"(?: ?(?P<z>Z|UTC|[+-]\d\d:?\d\d)\b)?"
_ISO: Final = re.compile(
    rf"(?:\[\d{{1,10}}\] )?(?:(?:time|ts|t|timestamp)=)?[\"\[]?"
    rf"(?P<Y>\d{{4}})([-/])(?P<M>\d\d)\2(?P<D>\d\d)[T ]{_CLOCK}{_ZONE}[\"\]]?",
    re.ASCII,
)
_REDIS: Final = re.compile(
    rf"\d{{1,10}}:[A-Z] (?P<D>\d\d?) (?P<M>[A-Z][a-z]{{2}}) (?P<Y>\d{{4}}) {_CLOCK} (?P<l>[.*#-]) ", re.ASCII
)
_KLOG: Final = re.compile(rf"(?P<l>[IWEF])(?P<M>\d\d)(?P<D>\d\d) {_CLOCK}\s+\d+ ", re.ASCII)
_EPOCH: Final = re.compile(r"\[?(?P<e>\d{19}|\d{16}|\d{13}|\d{10}(?:\.\d{1,9})?)(?:\]|\s)", re.ASCII)
_LEVEL_WORD: Final = re.compile(
    r"(?:^|[\s\[<(=\"|])(?P<w>trace|debug|info|notice|warn|warning|error|err|fatal|panic|critical|crit|fail|trce|dbug|wrn|inf|dbg"
    r"|ftl|severe|emerg|alert)(?:[\s\]>):\"|,]|$)",
    re.IGNORECASE,
)
_LEVELS: Final[Mapping[str, Level]] = {
    **dict.fromkeys(
        ("error", "err", "fatal", "panic", "dpanic", "critical", "crit", "fail", "ftl", "severe", "emerg", "alert", "e", "f"),
        "error",
    ),
    **dict.fromkeys(("warn", "warning", "wrn", "w", "#"), "warning"),
    **dict.fromkeys(("info", "information", "notice", "inf", "i", "*"), "info"),
    **dict.fromkeys(("debug", "trace", "verbose", "trce", "dbug", "dbg", ".", "-"), "debug"),
}
_TIMESTAMP_KEYS: Final = ("ts", "time", "timestamp", "@timestamp", "@t", "Timestamp", "t", "date")
_LEVEL_KEYS: Final = ("level", "lvl", "severity", "LogLevel", "@l", "Level", "loglevel")
_TEXT_KEYS: Final = ("msg", "message", "Message", "@m", "@mt", "event")
_ANSI: Final = re.compile(r"\x1b\[[0-9;]{0,20}m")
_LEVEL_SEARCH_LENGTH: Final = 60  # characters after the timestamp


@dataclass(frozen=True, slots=True, kw_only=True)
class ParsedLogLine:
    """The timestamp, level and text of a log line.

    ``wall_ns`` is None if the line has no timestamp. ``has_zone`` is false if the timestamp has no time zone and was read as
    UTC.
    """

    wall_ns: int | None
    has_zone: bool
    level: Level
    text: str


def parse_log_line(line: str, *, reference_ns: int) -> ParsedLogLine:
    """Parse the timestamp, level and text of a JSON or plain-text log line.

    ``reference_ns`` is the approximate wall-clock time of the line, which supplies the year if the timestamp has none.
    """
    plain = _ANSI.sub("", line[:_MAX_SEARCHED_LENGTH])
    if plain.startswith("{"):
        found = _parse_json_line(plain)
        if found is not None:
            return found
    return _parse_text_line(plain, reference_ns=reference_ns)


def _parse_text_line(line: str, *, reference_ns: int) -> ParsedLogLine:
    """Parse a plain-text log line that starts with an ISO, Redis, klog or epoch timestamp, or with none."""
    for pattern in (_ISO, _REDIS, _KLOG):
        found = pattern.match(line)
        wall = _timestamp_from_groups(found.groupdict(), reference_ns=reference_ns) if found is not None else None
        if found is not None and wall is not None:
            rest = line[found.end() :].strip()
            level_code = found.groupdict().get("l")
            return ParsedLogLine(
                wall_ns=wall,
                has_zone=bool(found.groupdict().get("z")),
                level=_LEVELS[level_code.lower()] if level_code else _detect_level(rest),
                text=rest,
            )
    epoch = _EPOCH.match(line)
    wall = _parse_epoch(epoch["e"]) if epoch is not None else None
    if epoch is not None and wall is not None:
        rest = line[epoch.end() :].strip()
        return ParsedLogLine(wall_ns=wall, has_zone=True, level=_detect_level(rest), text=rest)
    return ParsedLogLine(wall_ns=None, has_zone=False, level=_detect_level(line), text=line.rstrip())


def _detect_level(text: str) -> Level:
    """Return the log level named near the start of the text, or an empty string if there is none."""
    found = _LEVEL_WORD.search(text[:_LEVEL_SEARCH_LENGTH])
    return _LEVELS.get(found["w"].lower(), "") if found is not None else ""


def _timestamp_from_groups(groups: Mapping[str, str | None], *, reference_ns: int) -> int | None:
    """Convert the regex groups of a timestamp to nanoseconds since the epoch, or None if the date is invalid.

    A missing year is inferred from ``reference_ns``.
    """
    year = groups.get("Y")
    month = groups["M"] or ""
    try:
        at = datetime(
            int(year) if year else _year_of(reference_ns),
            _MONTHS[month] if month.isalpha() else int(month),
            int(groups["D"] or 0),
            int(groups["h"] or 0),
            int(groups["m"] or 0),
            min(int(groups["s"] or 0), 59),  # a leap second
            tzinfo=UTC,
        )
        seconds = (at - _parse_utc_offset(groups.get("z")) - _EPOCH_START) // timedelta(seconds=1)
    except ValueError, KeyError, OverflowError:
        return None
    wall = seconds * _SECOND + int((groups.get("f") or "0").ljust(9, "0"))
    return wall if year else _correct_year(wall, reference_ns=reference_ns)


_EPOCH_START: Final = datetime(1970, 1, 1, tzinfo=UTC)
_YEAR: Final = 366 * 86_400 * _SECOND


def _year_of(wall_ns: int) -> int:
    """Return the UTC calendar year of a time in nanoseconds since the epoch."""
    return (_EPOCH_START + timedelta(seconds=min(max(wall_ns // _SECOND, 0), 10**11))).year


def _correct_year(wall: int, *, reference_ns: int) -> int:
    """Shift a timestamp that had no year by one year, if it lies across New Year from the reference time."""
    if abs(wall - reference_ns) <= _YEAR // 2:
        return wall
    return wall + (365 * 86_400 * _SECOND if wall < reference_ns else -365 * 86_400 * _SECOND)


def _parse_utc_offset(text: str | None) -> timedelta:
    """Parse a time zone such as ``Z`` or ``+02:00`` into an offset. A missing zone means UTC."""
    if not text or text in ("Z", "UTC"):
        return timedelta()
    size = timedelta(hours=int(text[1:3]), minutes=int(text[-2:]))
    return -size if text[0] == "-" else size


def _parse_epoch(digits: str) -> int | None:
    """Parse an epoch time in s, ms, µs or ns, depending on its number of digits, and return it in nanoseconds.

    Return None for times before 2001 or from 2100 onwards, which are probably some other number.
    """
    whole, _, fraction = digits.partition(".")
    wall = int(whole) * 10 ** (19 - len(whole)) + int(fraction.ljust(9, "0") if fraction else 0)
    return wall if _SECOND * 10**9 <= wall < 4_102_444_800 * _SECOND else None


def _parse_json_line(line: str) -> ParsedLogLine | None:
    """Parse a structured JSON log line, or return None if the line is not a JSON object."""
    try:
        fields = msgspec.json.decode(line)
    except msgspec.MsgspecError, RecursionError, UnicodeError:
        return None
    if not isinstance(fields, dict):
        return None
    stamp = next((fields[key] for key in _TIMESTAMP_KEYS if key in fields), None)
    level = next((str(fields[key]) for key in _LEVEL_KEYS if key in fields), "")
    message_key = next((key for key in _TEXT_KEYS if isinstance(fields.get(key), str)), "")
    extra = {key: value for key, value in fields.items() if key not in (*_TIMESTAMP_KEYS, *_LEVEL_KEYS, message_key)}
    text = " ".join(
        [*([fields[message_key]] if message_key else []), *(f"{key}={_format_field(value)}" for key, value in extra.items())]
    )
    return replace(_parse_json_timestamp(stamp), level=_LEVELS.get(level.lower(), ""), text=text)


def _parse_json_timestamp(value: object) -> ParsedLogLine:
    """Parse a numeric or string timestamp from a JSON log line into a line with no level or text."""
    wall: int | None = None
    zoned = True
    if isinstance(value, int | float) and not isinstance(value, bool) and 10**9 <= value < 10**19:
        digits = f"{value:.9f}" if isinstance(value, float) else str(value)
        wall = _parse_epoch(digits if len(digits.partition(".")[0]) == 10 else digits.partition(".")[0])
    elif isinstance(value, str):
        found = _parse_text_line(value[:64] + " ", reference_ns=0)
        wall, zoned = found.wall_ns, found.has_zone
    return ParsedLogLine(wall_ns=wall, has_zone=zoned, level="", text="")


def _format_field(value: object) -> str:
    """Return a string unchanged, and any other value of a log field as compact JSON."""
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()


# Parses the log of one member, and aligns its lines with the clock of the run.
#
# A line without a timestamp is joined to the previous line. Lines before the first timestamp have no time, so their ``at`` is
# None. For timestamps without a time zone, the zone is inferred so that they fall within the run.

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
