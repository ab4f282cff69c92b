"""Compares the failure rates and recovery times of two releases, scenario by scenario.

Only statistically significant differences are shown. Times use the rank test of ``change_points``, and failures use Fisher's
exact test. The significance level applies to all rows of a table together.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.compare.comparison_table import CompareRow, ComparisonSide, ComparisonTable
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.gate.exact_statistics import TimeInterval, count_slower_pairs, fisher_p_value
from meshkit_chaos.history.data_model import ResultCell
from meshkit_chaos.text_formatting import format_share
from meshkit_chaos.trends.change_points import slowdown_p_value
from meshkit_chaos.trends.display_formats import format_failure_rate, format_median_time
from meshkit_chaos.trends.release_grouping import Release

SIGNIFICANCE_LEVEL: Final = 0.01
"""The maximum probability that a table shows any difference between equal releases. Gradual drift can raise it."""
_DIRECTIONS: Final = 2
_TESTS_PER_SCENARIO: Final = 2


class ReleaseResults(Struct, frozen=True, kw_only=True):
    """A release with the results of its newest invocations (``cells``), in no particular order."""

    release: Release
    cells: tuple[ResultCell, ...]

    @property
    def decided(self) -> tuple[ResultCell, ...]:
        """The valid results that passed or failed, except a developer's experiments."""
        return tuple(one for one in self.cells if one.counts and not one.is_experiment and one.verdict in ("pass", "fail"))

    def by_scenario(self) -> dict[str, tuple[ResultCell, ...]]:
        """Group the valid results that passed or failed by scenario."""
        grouped: dict[str, list[ResultCell]] = {}
        for cell in self.decided:
            grouped.setdefault(cell.scenario, []).append(cell)
        return {name: tuple(group) for name, group in grouped.items()}


def find_best_release(candidates: Sequence[ReleaseResults]) -> ReleaseResults | None:
    """Return the release with the lowest failure rate, preferring the newest.

    ``candidates`` is sorted newest first.
    """
    tried = [one for one in candidates if one.decided]
    return min(tried, key=lambda one: _count_failures(one.decided) / len(one.decided), default=None)


def compare_releases(
    title: str, before: ReleaseResults, after: ReleaseResults, *, page_path: str, pool_size: int = 1
) -> ComparisonTable:
    """Compare two releases, with one row for each scenario that has a result in either. Differences come first.

    ``pool_size`` is the number of releases from which ``before`` was chosen as the best. The best of several may have been
    lucky, so the test is stricter.
    """
    old, new = before.by_scenario(), after.by_scenario()
    names = sorted({*old, *new})
    level = SIGNIFICANCE_LEVEL / max(1, len(names) * _TESTS_PER_SCENARIO * _DIRECTIONS * pool_size)
    rows = [_build_row(name, old.get(name, ()), new.get(name, ()), level=level, page_path=page_path) for name in names]
    changed = sum(row.changed for row in rows)
    return ComparisonTable(
        title=title,
        sentence=f"{changed} of {len(rows)} scenarios differ significantly" if rows else "neither release has a valid result",
        before=_format_heading(before),
        after=_format_heading(after),
        before_href=_link_to_release(before, page_path=page_path),
        after_href=_link_to_release(after, page_path=page_path),
        rows=tuple(sorted(rows, key=lambda row: not row.changed)),
    )


def _format_heading(results: ReleaseResults) -> str:
    """Format the name of a release with its number of results that passed or failed."""
    return f"{results.release.name}, {len(results.decided)} results"


def _link_to_release(results: ReleaseResults, *, page_path: str) -> str:
    """Return a relative link to the newest invocation of a release."""
    return page_url_paths.relative(
        page_url_paths.invocation_page(results.release.invocations[0].invocation), page_path=page_path
    )


def _build_row(
    scenario: str, old: Sequence[ResultCell], new: Sequence[ResultCell], *, level: float, page_path: str
) -> CompareRow:
    """Build the table row that compares one scenario's failure rate and times in two releases."""
    objective = _most_timed_objective((*old, *new))
    before, after = _time_intervals(old, objective), _time_intervals(new, objective)
    first, second = _with_same_window(old, new)
    times = _describe_time_change(_time_intervals(first, objective), _time_intervals(second, objective), level=level)
    differences = [part for part in (_describe_failure_change(first, second, level=level), times) if part]
    missing = not old or not new
    return CompareRow(
        scenario=scenario,
        href=page_url_paths.relative(page_url_paths.scenario_page(scenario), page_path=page_path),
        objective="",
        before=_summarize_side(old, before),
        after=_summarize_side(new, after),
        difference="only on one side" if missing else "; ".join(differences) or _describe_no_difference(first),
        changed=bool(differences) or missing,
    )


def _with_same_window(old: Sequence[ResultCell], new: Sequence[ResultCell]) -> tuple[list[ResultCell], list[ResultCell]]:
    """Keep only the old and new results that used the same range of fault injection times as the newest new result.

    The same build may behave differently when the fault is injected at other times.
    """
    window = max(((cell.at, cell.window) for cell in new), default=(0, 0))[1]
    first, second = ([cell for cell in cells if cell.window == window] for cells in (old, new))
    return first, second


def _describe_no_difference(comparable: Sequence[ResultCell]) -> str:
    """Return the text for a scenario that does not differ between two releases: not significant, or not comparable."""
    return "no significant difference" if comparable else "not compared, because the injection offsets differ"


def _most_timed_objective(cells: Iterable[ResultCell]) -> str:
    """Return the objective for which the most results have a time. Times of different objectives are not compared."""
    counts = Counter(one.slowest for one in cells if one.lo is not None)
    return min(counts, key=lambda name: (-counts[name], name), default="")


def _time_intervals(cells: Iterable[ResultCell], objective: str) -> tuple[TimeInterval, ...]:
    """Return the measured time intervals of the results whose slowest objective is ``objective``."""
    return tuple(TimeInterval(one.lo, one.hi) for one in cells if one.lo is not None and one.slowest == objective)


def _summarize_side(cells: Sequence[ResultCell], spans: Sequence[TimeInterval]) -> ComparisonSide | None:
    """Summarize one release's results as a median recovery time and a failure rate, or return None if there are none."""
    if not cells:
        return None
    return ComparisonSide(
        verdict=None, took=_describe_median(spans), more=format_failure_rate(_count_failures(cells), len(cells))
    )


def _describe_median(spans: Sequence[TimeInterval]) -> str:
    """Format the median of the recovery times, or state that no time was measured."""
    if not spans:
        return "no time measured"
    return f"median {format_median_time(spans)}"


def _count_failures(cells: Iterable[ResultCell]) -> int:
    """Count the scenario results whose verdict is ``fail``."""
    return sum(one.verdict == "fail" for one in cells)


def _describe_failure_change(old: Sequence[ResultCell], new: Sequence[ResultCell], *, level: float) -> str:
    """Describe a significant difference in the failure rate, or return an empty string if there is none."""
    if not old or not new:
        return ""
    worse = fisher_p_value(
        old_failures=_count_failures(old), old_runs=len(old), new_failures=_count_failures(new), new_runs=len(new)
    )
    better = fisher_p_value(
        old_failures=_count_failures(new), old_runs=len(new), new_failures=_count_failures(old), new_runs=len(old)
    )
    return "fails more often" if worse <= level else "fails less often" if better <= level else ""


def _describe_time_change(old: Sequence[TimeInterval], new: Sequence[TimeInterval], *, level: float) -> str:
    """Describe a statistically significant change from old to new recovery times, or return "" if there is none."""
    slower = slowdown_p_value(old, new) <= level
    if not slower and slowdown_p_value(new, old) > level:
        return ""
    wins = count_slower_pairs(old, new) if slower else count_slower_pairs(new, old)
    share = format_share(wins / (len(old) * len(new)))
    return f"{'slower' if slower else 'faster'} in at least {share} of pairs of runs"
