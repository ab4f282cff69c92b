"""Compares the failure rates and recovery times of two releases, scenario by scenario.

Only statistically significant differences are shown. Times use the rank test of ``change_points``, and failures use Fisher's
exact test. The significance level applies to all rows of a table together.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.changes.change_points import chance_of_slower
from meshkit_chaos.dashboard.compare.view import CompareRow, SideBySide, SideView
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.releases import Release
from meshkit_chaos.dashboard.shared.wording import failure_rate, median_time
from meshkit_chaos.gate.exact_tests import Span, fisher, sure_wins
from meshkit_chaos.history.model import Cell
from meshkit_chaos.judge.phrases import say_share

ERROR_LEVEL: Final = 0.01
"""The maximum probability that a table shows any difference between equal releases. Gradual drift can raise it."""
_DIRECTIONS: Final = 2
_KINDS: Final = 2


class ReleaseResults(Struct, frozen=True, kw_only=True):
    """A release with the results of its newest invocations (``cells``), in no particular order."""

    release: Release
    cells: tuple[Cell, ...]

    @property
    def decided(self) -> tuple[Cell, ...]:
        """The valid results that passed or failed."""
        return tuple(one for one in self.cells if one.counts and one.verdict in ("pass", "fail"))

    def by_scenario(self) -> dict[str, tuple[Cell, ...]]:
        """Group the valid results that passed or failed by scenario."""
        found: dict[str, list[Cell]] = {}
        for one in self.decided:
            found.setdefault(one.scenario, []).append(one)
        return {name: tuple(ones) for name, ones in found.items()}


def best_of(several: Sequence[ReleaseResults]) -> ReleaseResults | None:
    """Return the release with the lowest failure rate, preferring the newest.

    ``candidates`` is sorted newest first.
    """
    tried = [one for one in several if one.decided]
    return min(tried, key=lambda one: _failed(one.decided) / len(one.decided), default=None)


def releases_compared(
    title: str, before: ReleaseResults, after: ReleaseResults, *, here: str, chosen_of: int = 1
) -> SideBySide:
    """Compare two releases, with one row for each scenario that has a result in either. Differences come first.

    ``pool_size`` is the number of releases from which ``before`` was chosen as the best. The best of several may have been
    lucky, so the test is stricter.
    """
    old, new = before.by_scenario(), after.by_scenario()
    names = sorted({*old, *new})
    level = ERROR_LEVEL / max(1, len(names) * _KINDS * _DIRECTIONS * chosen_of)
    rows = [_row(name, old.get(name, ()), new.get(name, ()), level=level, here=here) for name in names]
    changed = sum(row.changed for row in rows)
    return SideBySide(
        title=title,
        sentence=f"{changed} of {len(rows)} scenarios differ significantly" if rows else "neither release has a valid result",
        before=_name(before),
        after=_name(after),
        before_href=_href(before, here=here),
        after_href=_href(after, here=here),
        rows=tuple(sorted(rows, key=lambda row: not row.changed)),
    )


def _name(one: ReleaseResults) -> str:
    """Format the name of a release with its number of results that passed or failed."""
    return f"{one.release.name}, {len(one.decided)} results"


def _href(one: ReleaseResults, *, here: str) -> str:
    """Return a relative link to the newest invocation of a release."""
    return paths.relative(paths.invocation(one.release.invocations[0].invocation), here=here)


def _row(name: str, old: Sequence[Cell], new: Sequence[Cell], *, level: float, here: str) -> CompareRow:
    """Build the table row that compares one scenario's failure rate and times in two releases."""
    objective = _timed_objective((*old, *new))
    before, after = _spans(old, objective), _spans(new, objective)
    first, second = _alike(old, new)
    times = _times(_spans(first, objective), _spans(second, objective), level=level)
    differences = [part for part in (_failures(first, second, level=level), times) if part]
    missing = not old or not new
    return CompareRow(
        scenario=name,
        href=paths.relative(paths.scenario(name), here=here),
        objective="",
        before=_side(old, before),
        after=_side(new, after),
        difference="only on one side" if missing else "; ".join(differences) or _nothing(first),
        changed=bool(differences) or missing,
    )


def _alike(old: Sequence[Cell], new: Sequence[Cell]) -> tuple[list[Cell], list[Cell]]:
    """Keep only the old and new results that have the same injection window as the newest new result.

    The same build may behave differently at other injection offsets.
    """
    window = max(((cell.at, cell.window) for cell in new), default=(0, 0))[1]
    first, second = ([cell for cell in cells if cell.window == window] for cells in (old, new))
    return first, second


def _nothing(alike: Sequence[Cell]) -> str:
    """Return the text for a row without a difference, which depends on whether any results were comparable."""
    return "no significant difference" if alike else "not compared, because the injection offsets differ"


def _timed_objective(cells: Iterable[Cell]) -> str:
    """Return the objective for which the most results have a time. Times of different objectives are not compared."""
    often = Counter(one.slowest for one in cells if one.lo is not None)
    return min(often, key=lambda name: (-often[name], name), default="")


def _spans(cells: Iterable[Cell], objective: str) -> tuple[Span, ...]:
    """Return the measured time intervals of the results whose slowest objective is ``objective``."""
    return tuple(Span(one.lo, one.hi) for one in cells if one.lo is not None and one.slowest == objective)


def _side(cells: Sequence[Cell], spans: Sequence[Span]) -> SideView | None:
    """Summarize one release's results as a median time and a failure rate, or return None if there are none."""
    if not cells:
        return None
    return SideView(verdict=None, took=_usual(spans), more=failure_rate(_failed(cells), len(cells)))


def _usual(spans: Sequence[Span]) -> str:
    if not spans:
        return "no time measured"
    return f"median {median_time(spans)}"


def _failed(cells: Iterable[Cell]) -> int:
    return sum(one.verdict == "fail" for one in cells)


def _failures(old: Sequence[Cell], new: Sequence[Cell], *, level: float) -> str:
    """Describe a significant difference in the failure rate, or return an empty string if there is none."""
    if not old or not new:
        return ""
    worse = fisher(old_failures=_failed(old), old_runs=len(old), new_failures=_failed(new), new_runs=len(new))
    better = fisher(old_failures=_failed(new), old_runs=len(new), new_failures=_failed(old), new_runs=len(old))
    return "fails more often" if worse <= level else "fails less often" if better <= level else ""


def _times(old: Sequence[Span], new: Sequence[Span], *, level: float) -> str:
    """Describe a significant difference in the times, or return an empty string if there is none."""
    slower = chance_of_slower(old, new) <= level
    if not slower and chance_of_slower(new, old) > level:
        return ""
    wins = sure_wins(old, new) if slower else sure_wins(new, old)
    share = say_share(wins / (len(old) * len(new)))
    return f"{'slower' if slower else 'faster'} in at least {share} of pairs of runs"
