"""Tests for parsing member logs: timestamp and level formats, placement on the run's clock, and arbitrary bytes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.dashboard.pages.run.log_parsing import RunClock, parse_log_line, parse_member_log

SECOND = 10**9
HOUR = 3600 * SECOND
WALL_NS = 1_795_627_206 * SECOND
"""2026-11-25T17:20:06Z."""
CLOCK = RunClock(started=500 * SECOND, ended=560 * SECOND, wall=WALL_NS - 6 * SECOND)

LOG_FORMAT_CASES = {
    "zap with a text": ('{"level":"warn","ts":"2026-11-25T17:20:06.436Z","n":1,"msg":"hello"}', "warning", "hello n=1"),
    "zap with a number": ('{"level":"info","ts":1795627206.436,"msg":"hello"}', "info", "hello"),
    "JSON in ms": ('{"severity":"ERROR","timestamp":1795627206436,"message":"hello","n":[1]}', "error", "hello n=[1]"),
    "Serilog": ('{"@t":"2026-11-25T17:20:06.4360000Z","@mt":"hello","@l":"Warning"}', "warning", "hello"),
    "klog": ("E1125 17:20:06.436000       1 main.go:10] hello", "error", "main.go:10] hello"),
    "Redis": ("20596:M 25 Nov 2026 17:20:06.436 # hello", "warning", "hello"),
    "NATS": ("[123] 2026/11/25 17:20:06.436000 [ERR] hello", "error", "[ERR] hello"),
    "ISO with an offset": ("2026-11-25T18:20:06.436+01:00 hello", "", "hello"),
    "ISO west of Greenwich": ("2026-11-25T12:20:06.436-0500 hello", "", "hello"),
    "Python": ("2026-11-25 17:20:06,436 ERROR hello", "error", "ERROR hello"),
    ".NET console": ("2026-11-25T17:20:06.436Z warn: Category[0] hello", "warning", "warn: Category[0] hello"),
    ".NET, critical": ("[2026-11-25T17:20:06.436Z] crit: Category[0]", "error", "crit: Category[0]"),
    "logfmt": ('time="2026-11-25T17:20:06.436Z" level=warning msg="hello"', "warning", 'level=warning msg="hello"'),
    "an epoch in s": ("1795627206.436 hello", "", "hello"),
    "an epoch in ms": ("1795627206436 hello", "", "hello"),
    "an epoch in µs": ("[1795627206436000] hello", "", "hello"),
    "an epoch in ns": ("1795627206436000000 hello", "", "hello"),
    "in colours": ("\x1b[31m2026-11-25T17:20:06.436Z ERROR\x1b[0m hello", "error", "ERROR hello"),
}  # fmt: skip


@pytest.mark.parametrize("case", LOG_FORMAT_CASES)
def test_known_log_format_is_parsed(case: str) -> None:
    """Each supported format yields its timestamp, its level and the remaining text."""
    line, level, text = LOG_FORMAT_CASES[case]
    parsed = parse_log_line(line, reference_ns=WALL_NS)
    assert parsed.wall_ns is not None
    assert abs(parsed.wall_ns - (WALL_NS + 436_000_000)) < 1000
    assert (parsed.level, parsed.text) == (level, text)


@pytest.mark.parametrize(
    "line",
    [
        "hello",
        "",
        "2026-13-45T99:99:99Z hello",
        "0000-00-00 00:00:00 hello",
        "0001-01-01T00:00:00+14:00 x",
        "X9999 17:20:06.436000 1 x",
        "1:M 32 Foo 2026 17:20:06.436 # x",
        "1234567890123456789012 x",
        "12345 members are up",
        '{"ts":true}',
        '{"ts":"soon"}',
        '{"ts":1e308}',
        "[1,2]",
        '{"ts":',
        '{"a":' * 5000,
    ],
)
def test_invalid_timestamp_is_none(line: str) -> None:
    """A plain number, an invalid date or truncated JSON is not parsed as a timestamp."""
    assert parse_log_line(line, reference_ns=WALL_NS).wall_ns is None


def test_timestamp_without_year_is_resolved_across_new_year() -> None:
    """A December line in a run that ended in January belongs to the previous year, and vice versa."""
    january = 1_798_761_610 * SECOND  # 2027-01-01T00:00:10Z
    december = parse_log_line("I1231 23:59:50.000000 1 a.go:1] x", reference_ns=january).wall_ns
    assert december == january - 20 * SECOND
    later = parse_log_line("I0101 00:00:10.000000 1 a.go:1] x", reference_ns=january - 20 * SECOND).wall_ns
    assert later == january


@given(st.text(max_size=300), st.integers(-(2**62), 2**62))
def test_any_line_parses_without_error(line: str, near: int) -> None:
    """Parsing never fails, whatever a member writes."""
    parsed = parse_log_line(line, reference_ns=near)
    assert parsed.wall_ns is None or isinstance(parsed.wall_ns, int)


@given(st.integers(1_000_000_000, 4_000_000_000), st.integers(0, 999), st.sampled_from([-12, -3, 0, 1, 5, 14]))
def test_timestamp_round_trips_in_any_time_zone(second: int, ms: int, zone: int) -> None:
    """A timestamp with a UTC offset is parsed as the instant that it denotes."""
    from datetime import UTC, datetime, timedelta, timezone  # noqa: PLC0415  # only here

    at = datetime.fromtimestamp(second, tz=UTC) + timedelta(milliseconds=ms)
    text = at.astimezone(timezone(timedelta(hours=zone))).isoformat(timespec="milliseconds")
    assert parse_log_line(f"{text} x", reference_ns=0).wall_ns == second * SECOND + ms * 10**6


@given(st.binary(max_size=600))
def test_any_bytes_parse_as_a_log(data: bytes) -> None:
    """Arbitrary bytes are either detected as binary or split into lines of bounded length."""
    log = parse_member_log(data, CLOCK)
    assert log.binary or all(len(line.text) <= 320 for line in log.lines)


def test_lines_are_placed_on_the_clock_of_the_run() -> None:
    """A line that is logged six seconds after the run began is placed six seconds after its first event."""
    log = parse_member_log(b"2026-11-25T17:20:06Z up\n", CLOCK)
    assert [line.at for line in log.lines] == [506 * SECOND]


def test_line_without_timestamp_joins_previous_line() -> None:
    """A multi-line stack trace stays together, and lines before the first timestamp get no time."""
    log = parse_member_log(b"banner\n2026-11-25T17:20:06Z ERROR broke\n  at a.go:1\n  at b.go:2\n", CLOCK)
    assert [(line.at, line.text) for line in log.lines] == [
        (None, "banner"),
        (506 * SECOND, "ERROR broke\n  at a.go:1\n  at b.go:2"),
    ]


@pytest.mark.parametrize("hours", [-11, -5, 0, 1, 5.75, 14])
def test_missing_time_zone_is_inferred_from_the_run(hours: float) -> None:
    """Local timestamps in any zone are shifted into the run, and the offset is recorded."""
    from datetime import UTC, datetime, timedelta  # noqa: PLC0415  # only here

    at = datetime.fromtimestamp(WALL_NS // SECOND, tz=UTC) + timedelta(hours=hours)
    log = parse_member_log(f"7:M {at.day} {at:%b} {at.year} {at:%H:%M:%S}.000 * up\n".encode(), CLOCK)
    assert [line.at for line in log.lines] == [506 * SECOND]
    assert log.zone_offset == hours * HOUR


def test_timestamps_from_another_day_are_not_shifted() -> None:
    """Timestamps stay as they are if no time zone would place them within the run."""
    log = parse_member_log(b"7:M 01 Nov 2026 17:20:06.000 * up\n", CLOCK)
    assert log.zone_offset == 0


def test_binary_log_is_detected() -> None:
    """A core dump in place of a log is not parsed as lines."""
    assert parse_member_log(b"\x7fELF" + b"\0" * 5000, CLOCK).binary
