"""Counts the failures among a branch's recent nightly runs, to detect a flaky branch.

One passing nightly run does not make up for a failure in every third one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.release_readiness.overridden_failures import Waivers
from meshkit_chaos.gate.recent_failures import REQUIRED_PASSES
from meshkit_chaos.history.data_model import PastInvocation, ResultCell
from meshkit_chaos.text_formatting import format_count
from meshkit_chaos.trends.display_formats import format_day

RECENT_NIGHTS: Final = 10
"""The number of recent nightly runs that are considered."""
FLAKY_NIGHTS: Final = 2
"""The number of failed nightly runs from which a branch is flaky. A single failure may be an outlier."""
_HALF_DAY_NS: Final = 12 * 3600 * 10**9


class RecentNights(Struct, frozen=True, kw_only=True):
    """The failure count of a branch's recent nightly runs: ``failed`` of the last ``looked``.

    ``row`` is the number of passing nightly runs since the last failure, waived or not. ``luck`` is true if those passes may be
    due to chance.
    """

    failed: int = 0
    looked: int = 0
    row: int = 0
    luck: bool = False

    @property
    def unsteady(self) -> bool:
        """Whether the branch is flaky: it failed repeatedly, or too few runs have passed since a failure."""
        return self.failed >= FLAKY_NIGHTS or (self.luck and self.failed > 0)

    @property
    def words(self) -> str:
        """A note about recent failures to show next to a pass, or an empty string if the branch is not flaky."""
        return f"{self.failed} of its last {format_count(self.looked, 'nightly run')} failed" if self.unsteady else ""


def summarize_recent_nights(
    invocations: Iterable[PastInvocation], cells: Mapping[str, Sequence[ResultCell]], waivers: Waivers
) -> RecentNights:
    """Count the failures among the recent nightly runs of one branch, ignoring waived failures.

    ``cells`` holds the results by invocation id.
    """
    nights: dict[str, bool] = {}
    not_passed: set[str] = set()
    by_scenario: dict[str, list[ResultCell]] = {}
    for invocation in sorted(invocations, key=lambda invocation: invocation.at, reverse=True):
        commit = invocation.subject.get("commit", "")
        decided = [cell for cell in cells.get(invocation.invocation, ()) if cell.counts and cell.verdict in ("pass", "fail")]
        failed = any(cell.verdict == "fail" and (commit, cell.scenario) not in waivers.in_force for cell in decided)
        night = format_day(invocation.at + _HALF_DAY_NS)
        if decided:
            nights[night] = nights.get(night, False) or failed
        if any(cell.verdict == "fail" for cell in decided):
            not_passed.add(night)
        if len(nights) <= RECENT_NIGHTS:
            for cell in decided:
                by_scenario.setdefault(cell.scenario, []).append(cell)
    recent = list(nights.values())[:RECENT_NIGHTS]
    row = next((number for number, night in enumerate(nights) if night in not_passed), len(nights))
    luck = any(passes_may_be_luck(group) for group in by_scenario.values())
    return RecentNights(failed=sum(recent), looked=len(recent), row=min(row, len(recent)), luck=luck)


def passes_may_be_luck(cells: Iterable[ResultCell]) -> bool:
    """Return whether too few runs of a scenario have passed since its last failure to show that it was fixed.

    This applies only to failures in runs with a varying fault injection time, which a few passes may simply have missed.
    ``cells`` holds the scenario's results, newest first.
    """
    passed: list[ResultCell] = []
    for cell in cells:
        if cell.window != 0 and cell.verdict == "fail":
            return sum(one.runs for one in passed if one.window >= max(cell.window, 1)) < REQUIRED_PASSES
        if cell.verdict == "pass":
            passed.append(cell)
    return False
