"""Counts the failures among a branch's recent nightly runs, to detect a flaky branch.

One passing nightly run does not make up for a failure in every third one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.readiness.waivers import Waivers
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.gate.mending import STRIKES
from meshkit_chaos.history.model import Cell, PastInvocation
from meshkit_chaos.judge.phrases import counted

RECENT: Final = 10
"""The number of recent nightly runs that are considered."""
UNSTEADY_NIGHTS: Final = 2
"""The number of failed nightly runs from which a branch is flaky. A single failure may be an outlier."""
_HALF_DAY: Final = 12 * 3600 * 10**9


class RecentNights(Struct, frozen=True, kw_only=True):
    """The failure count of a branch's recent nightly runs: ``failed`` of the last ``looked``.

    ``row`` is the number of passing nightly runs since the last failure. ``luck`` is true if those passes may be due to chance.
    """

    failed: int = 0
    looked: int = 0
    row: int = 0
    luck: bool = False

    @property
    def unsteady(self) -> bool:
        """Whether the branch is flaky: it failed repeatedly, or too few runs have passed since a failure."""
        return self.failed >= UNSTEADY_NIGHTS or (self.luck and self.failed > 0)

    @property
    def words(self) -> str:
        """A note about recent failures to show next to a pass, or an empty string if the branch is not flaky."""
        return f"{self.failed} of its last {counted(self.looked, 'nightly run')} failed" if self.unsteady else ""


def recent_nights(line: Iterable[PastInvocation], cells: Mapping[str, Sequence[Cell]], waivers: Waivers) -> RecentNights:
    """Count the failures among the recent nightly runs of one branch, ignoring waived failures.

    ``cells`` holds the results by invocation id.
    """
    nights: dict[str, bool] = {}
    held: dict[str, list[Cell]] = {}
    for one in sorted(line, key=lambda one: one.at, reverse=True):
        commit = one.subject.get("commit", "")
        counting = [cell for cell in cells.get(one.invocation, ()) if cell.counts and cell.verdict in ("pass", "fail")]
        failed = any(cell.verdict == "fail" and (commit, cell.scenario) not in waivers.in_force for cell in counting)
        night = day(one.at + _HALF_DAY)
        if counting:
            nights[night] = nights.get(night, False) or failed
        if len(nights) <= RECENT:
            for cell in counting:
                held.setdefault(cell.scenario, []).append(cell)
    recent = list(nights.values())[:RECENT]
    luck = any(may_be_luck(ones) for ones in held.values())
    return RecentNights(
        failed=sum(recent), looked=len(recent), row=recent.index(True) if True in recent else len(recent), luck=luck
    )


def may_be_luck(cells: Iterable[Cell]) -> bool:
    """Return whether too few runs have passed since the last failure to show that it was fixed.

    This applies only to failures with varying injection offsets. ``cells`` must be sorted newest first.
    """
    passed: list[Cell] = []
    for cell in cells:
        if cell.window != 0 and cell.verdict == "fail":
            return sum(one.runs for one in passed if one.window >= max(cell.window, 1)) < STRIKES
        if cell.verdict == "pass":
            passed.append(cell)
    return False
