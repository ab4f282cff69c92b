"""Formats dates, builds, branches, times and failure rates, and groups results by branch. Timestamps are in UTC."""

import hashlib
from collections.abc import Mapping, Sequence
from functools import lru_cache
from math import inf
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.base.formatting import (
    format_count,
    format_duration,
    format_lower_bound,
    format_measured_time,
    format_upper_bound,
)
from meshkit_chaos.history.model import PastScenario, ResultCell
from meshkit_chaos.history.timeline import branch_of, short_branch
from meshkit_chaos.history.trends.statistics import TimeInterval, interval_median
from meshkit_chaos.verdict.failure_rate import confidence_interval

_SHORT_COMMIT_LENGTH: Final = 7


def format_day(wall_ns: int) -> str:
    """Format a wall-clock time as a UTC date, ``YYYY-MM-DD``."""
    return format_iso(wall_ns)[:10]


def format_minute(wall_ns: int) -> str:
    """Format a wall-clock time as ``YYYY-MM-DD HH:MM UTC``."""
    return format_iso(wall_ns)[:16].replace("T", " ") + " UTC"


def short_subject_name(subject: Mapping[str, str]) -> str:
    """Return a short name for the build under test: its version, its short commit, or else the value of its first label."""
    if version := subject.get("version"):
        return version
    if commit := subject.get("commit"):
        return commit[:_SHORT_COMMIT_LENGTH]
    return next(iter(subject.values()), "")


def short_build_name(subject: Mapping[str, str]) -> str:
    """Return the short commit of the build under test, or else its version or the value of its first label."""
    commit = subject.get("commit", "")
    return commit[:_SHORT_COMMIT_LENGTH] if commit else short_subject_name(subject)


def format_time_bound(cell: ResultCell) -> str:
    """Format a result's recovery time for a table: as its upper bound, or as its lower bound if it has no upper bound."""
    if cell.lo is None:
        return ""
    return f">{format_lower_bound(cell.lo)}" if cell.hi is None else f"≤{format_upper_bound(cell.hi)}"


def format_median_time(spans: Sequence[TimeInterval]) -> str:
    """Format the median of one or more times. The median is an interval, because each time is an interval."""
    low, high = interval_median(spans, upper=False), interval_median(spans, upper=True)
    return format_measured_time(int(low), None if high == inf else int(high))


def format_time_suffix(cell: ResultCell) -> str:
    """Format a result's slowest objective with its time and limit, as a clause to append to a sentence.

    The clause starts like ``; converge-leader took 0.9-1.2 s``, and is empty if no time was measured.
    """
    if cell.lo is None:
        return ""
    took = format_measured_time(cell.lo, cell.hi)
    if cell.is_loss and not cell.lo:
        return ""  # no write was lost, or only one
    measured = f"lost the writes of {took}" if cell.is_loss else f"took {took}"
    return f"; {cell.slowest} {measured}" + (f", limit {format_duration(cell.limit)}" if cell.limit is not None else "")


def format_build_name(subject: Mapping[str, str]) -> str:
    """Format the build under test as its version and short commit, or else as the value of its first label."""
    parts = [subject.get("version", ""), subject.get("commit", "")[:_SHORT_COMMIT_LENGTH]]
    return " ".join(one for one in parts if one) or next(iter(subject.values()), "")


def build_compare_url(template: str, last: str, first: str) -> str:
    """Fill the commits ``last`` (last good) and ``first`` (first bad) into the URL template of a page that compares them.

    Return an empty string if the template is not an http(s) URL, or if the commits are equal or not alphanumeric.
    """
    usable = template.startswith(("https://", "http://")) and last.isalnum() and first.isalnum() and last != first
    return template.replace("{last}", last).replace("{first}", first) if usable else ""


@lru_cache(maxsize=4096)
def format_failure_rate(failures: int, runs: int) -> str:
    """Format a failure rate, such as ``fails 1 in 9 runs, 95 % confidence interval 0.3-48 %``."""
    low, high = confidence_interval(failures, runs)
    interval = f"{_format_percent_number(low)}-{_format_percent_number(high)} %"
    return f"fails {failures} in {format_count(runs, 'run')}, 95 % confidence interval {interval}"


def _format_percent_number(share: float) -> str:
    """Format a fraction as a percentage without the % sign: no decimals from 10 upwards, and one decimal below 10.

    A small non-zero share is never formatted as zero.
    """
    value = share * 100
    if value >= 9.95 or value == 0:
        return f"{value:.0f}"
    return f"{value:.1f}".removesuffix(".0") if value >= 0.05 else f"{value:.1g}"


# Groups the results of one scenario by branch.
#
# Each branch is analysed separately, so no statistic on a page mixes two branches.

_MAX_NAME_LENGTH: Final = 60
_NO_BRANCH_LABEL: Final = "no branch"
_TRUNCATED_LENGTH: Final = 48


class BranchResults(Struct, frozen=True, kw_only=True):
    """The results of one scenario on one branch.

    ``words`` is the branch's display name. ``results`` is sorted newest first and is never empty.
    """

    words: str
    results: tuple[PastScenario, ...]


def format_branch_name(subject: Mapping[str, str]) -> str:
    """Return the display name of the git branch in a build's labels.

    A name that must be shortened or sanitized gets a short hash to stay unique.
    """
    name = short_branch(subject.get("branch", ""))
    shown = one_line(name)
    if not name or (shown == name != _NO_BRANCH_LABEL and len(name) <= _MAX_NAME_LENGTH):
        return name or _NO_BRANCH_LABEL
    return f"{truncate(shown, _TRUNCATED_LENGTH)} ({hashlib.sha256(name.encode('utf-8', 'replace')).hexdigest()[:6]})"


def group_by_branch(results: Sequence[PastScenario], first: str) -> tuple[BranchResults, ...]:
    """Group a scenario's results by branch. The branch ``first`` is followed by those with the most runs."""
    grouped: dict[str, list[PastScenario]] = {}
    for result in results:
        grouped.setdefault(branch_of(result), []).append(result)

    def importance(group: list[PastScenario]) -> tuple[bool, int, int]:
        return branch_of(group[0]) == first, len(run_failure_flags(group)), group[0].at

    ordered = sorted(grouped.values(), key=importance, reverse=True)
    return tuple(BranchResults(words=format_branch_name(group[0].subject), results=tuple(group)) for group in ordered)


def run_failure_flags(results: Sequence[PastScenario]) -> list[bool]:
    """Return, for each run that passed or failed, whether it failed. Runs marked invalid are skipped."""
    runs = (run for one in results for run in one.runs if not run.invalidated)
    return [run.verdict == "fail" for run in runs if run.verdict in ("pass", "fail")]
