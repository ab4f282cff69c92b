"""Formats dates, builds, recovery times and failure rates for the dashboard's pages. Timestamps are in UTC."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache
from math import inf
from typing import Final

from meshkit_chaos.campaign.sequential import interval
from meshkit_chaos.clock import iso
from meshkit_chaos.gate.exact_tests import Span, median
from meshkit_chaos.history.model import Cell
from meshkit_chaos.judge.phrases import at_least, at_most, say, say_time

_COMMIT_LETTERS: Final = 7


def day(wall_ns: int) -> str:
    """Format a wall-clock time as a UTC date, ``YYYY-MM-DD``."""
    return iso(wall_ns)[:10]


def minute(wall_ns: int) -> str:
    """Format a wall-clock time as ``YYYY-MM-DD HH:MM UTC``."""
    return iso(wall_ns)[:16].replace("T", " ") + " UTC"


def short_subject(subject: Mapping[str, str]) -> str:
    """Return a short name for the build under test: its version, its short commit, or the subject's first value."""
    if version := subject.get("version"):
        return version
    if commit := subject.get("commit"):
        return commit[:_COMMIT_LETTERS]
    return next(iter(subject.values()), "")


def short_build(subject: Mapping[str, str]) -> str:
    """Return the short commit of the build under test, or else its version or the subject's first value."""
    commit = subject.get("commit", "")
    return commit[:_COMMIT_LETTERS] if commit else short_subject(subject)


def time_text(cell: Cell) -> str:
    """Format a result's time for a table cell: as its upper bound, or as its lower bound if it has no upper bound."""
    if cell.lo is None:
        return ""
    return f">{at_least(cell.lo)}" if cell.hi is None else f"≤{at_most(cell.hi)}"


def median_time(spans: Sequence[Span]) -> str:
    """Format the median of one or more times. The median is an interval, because each time is an interval."""
    low, high = median(spans, upper=False), median(spans, upper=True)
    return say_time(int(low), None if high == inf else int(high))


def took_words(cell: Cell) -> str:
    """Format a result's slowest objective with its time and limit, as a clause to append to a sentence.

    The clause starts like ``; converge-leader took 0.9-1.2 s``, and is empty if no time was measured.
    """
    if cell.lo is None:
        return ""
    took = say_time(cell.lo, cell.hi)
    return f"; {cell.slowest} took {took}" + (f" , limit {say(cell.limit)}" if cell.limit is not None else "")


def build_name(subject: Mapping[str, str]) -> str:
    """Format a build as its version and short commit, or else as the first value of the subject."""
    parts = [subject.get("version", ""), subject.get("commit", "")[:_COMMIT_LETTERS]]
    return " ".join(one for one in parts if one) or next(iter(subject.values()), "")


def compare_link(template: str, last: str, first: str) -> str:
    """Fill two commits into the URL template of a page that compares them.

    Return an empty string if the template is not an http(s) URL, or if the commits are equal or not alphanumeric.
    """
    usable = template.startswith(("https://", "http://")) and last.isalnum() and first.isalnum() and last != first
    return template.replace("{last}", last).replace("{first}", first) if usable else ""


@lru_cache(maxsize=4096)
def failure_rate(failures: int, runs: int) -> str:
    """Format a failure rate, such as ``fails 1 in 9, 95 % confidence interval 0.3-48 %``."""
    low, high = interval(failures, runs)
    return f"fails {failures} in {runs}, 95 % confidence interval {_percent(low)}-{_percent(high)} %"


def _percent(share: float) -> str:
    """Format a fraction as a percentage without the % sign: no decimals from 10 upwards, and one decimal below 10.

    A small non-zero share is never formatted as zero.
    """
    value = share * 100
    if value >= 9.95 or value == 0:
        return f"{value:.0f}"
    return f"{value:.1f}".removesuffix(".0") if value >= 0.05 else f"{value:.1g}"
