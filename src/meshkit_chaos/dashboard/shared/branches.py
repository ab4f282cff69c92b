"""Groups the results of one scenario by branch.

Each branch is analysed separately, so no statistic on a page mixes two branches. The trunk comes first, followed by the branch
with the most runs.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.shared.releases import TRUNK, Rank, no_ranks
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.report.escape import clipped, one_line

_LONGEST: Final = 60
_NAMELESS: Final = "no branch"
_CUT: Final = 48


class Branch(Struct, frozen=True, kw_only=True):
    """The results of one scenario on one branch.

    ``words`` is the branch's display name. ``results`` is sorted newest first and is never empty.
    """

    words: str
    results: tuple[PastScenario, ...]


def branch_of(subject: Mapping[str, str]) -> str:
    """Return the branch that a subject names, or an empty string if it names none."""
    return subject.get("branch", "")


def branch_words(subject: Mapping[str, str]) -> str:
    """Return the display name of a subject's branch. A name that must be altered gets a short hash to stay unique."""
    name = branch_of(subject)
    shown = one_line(name)
    if not name or (shown == name != _NAMELESS and len(name) <= _LONGEST):
        return name or _NAMELESS
    return f"{clipped(shown, _CUT)} ({hashlib.sha256(name.encode('utf-8', 'replace')).hexdigest()[:6]})"


def by_branch(results: Sequence[PastScenario], rank: Rank = no_ranks) -> tuple[Branch, ...]:
    """Group a scenario's results by branch, with the most important branch first.

    The trunk comes first if any of its runs passed or failed. Other branches are ordered by their number of such runs, and then
    by recency.
    """
    held: dict[str, list[PastScenario]] = {}
    for one in results:
        held.setdefault(branch_of(one.subject), []).append(one)

    def weight(ones: list[PastScenario]) -> tuple[bool, int, int]:
        """Return a sort key that ranks a branch by whether it is the trunk, by its number of runs, and by recency."""
        telling = len(failed_runs(ones))
        return telling > 0 and rank(branch_of(ones[0].subject)) == TRUNK, telling, ones[0].at

    leading = sorted(held.values(), key=weight, reverse=True)
    return tuple(Branch(words=branch_words(ones[0].subject), results=tuple(ones)) for ones in leading)


def failed_runs(results: Sequence[PastScenario]) -> list[bool]:
    """Return, for each run that passed or failed, whether it failed. Runs marked invalid are skipped."""
    runs = (run for one in results for run in one.runs if not run.invalidated)
    return [run.verdict == "fail" for run in runs if run.verdict in ("pass", "fail")]
