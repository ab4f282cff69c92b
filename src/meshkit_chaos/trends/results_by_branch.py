"""Groups the results of one scenario by branch.

Each branch is analysed separately, so no statistic on a page mixes two branches.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.timeline import branch_of, short_branch
from meshkit_chaos.report.text_escaping import one_line, truncate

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
