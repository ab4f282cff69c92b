"""Determines which builds are suspects for a failure, so that every page names the same ones.

A lasting change takes precedence, because a single pass between two failures may be luck. Without one, the explanation is
whatever changed between the last pass and the first failure after it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol, TypeVar

from msgspec import Struct

from meshkit_chaos.dashboard.changes.lasting_changes import (
    LastingChange,
    lasting_changes,
    no_build_suspected,
    runs_in_order,
    suspected_builds,
)
from meshkit_chaos.dashboard.shared.branches import branch_of
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.history.besides import besides
from meshkit_chaos.history.clusters import deciding_result, series_of
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.judge.verdict import VerdictName


class HasVerdict(Protocol):
    """Any object that has a verdict."""

    @property
    def verdict(self) -> VerdictName: ...


SCENARIO_RESULTS: Final = 90
"""The number of newest results per scenario that pages read.

All pages share it, so that they name the same suspects.
"""
Result = TypeVar("Result", bound=HasVerdict)


class Suspicion(Struct, frozen=True, kw_only=True):
    """The likely cause of a failure, as display text.

    ``suspicion`` names the suspect builds, ``change`` describes what changed and when, and ``compare`` links to the commits.
    """

    suspicion: str
    change: str
    compare: str


def since_last_pass(result: Result, line: Sequence[Result]) -> tuple[Result, Result | None, int]:
    """Return the first bad result since the last pass, that pass, and the number of bad results since it.

    ``results`` is sorted newest first and contains ``result``, the one to explain. If ``result`` is a failure, only failures
    count as bad.
    """
    bad, count = result, 0
    for one in line[line.index(result) :]:
        if one.verdict == "pass":
            return bad, one, count
        if result.verdict != "fail" or one.verdict == "fail":
            bad, count = one, count + 1
    return bad, None, count


def blame(results: Sequence[PastScenario], *, branch: str, compare: str = "") -> Suspicion | None:
    """Return the likely cause of a scenario's failure on a branch, or None if nothing explains it.

    ``results`` belong to one scenario and are sorted newest first.
    """
    own = [one for one in results if one.counts and branch_of(one.subject) == branch]
    failed = deciding_result(own)
    if failed is None or failed.verdict != "fail":
        return None
    found = explaining_change(lasting_changes(runs_in_order(results), compare=compare).shifts, failed)
    if found is not None:
        return Suspicion(suspicion=suspected_builds(found), change=found.sentence, compare=found.compare)
    return _by_a_setting(failed, series_of(failed, own))


def _by_a_setting(failed: PastScenario, own: Sequence[PastScenario]) -> Suspicion | None:
    """Attribute a failure to something other than the build that changed since the last pass, if anything did.

    A single failure cannot show a lasting change, but a changed setting is a known fact.
    """
    bad, good, _ = since_last_pass(failed, own)
    if good is None:
        return None
    changed = besides(good, bad, earlier=next(iter(own[own.index(good) + 1 :]), None))
    said = f"last passed on {day(good.at)}, first failed on {day(bad.at)}"
    return Suspicion(suspicion=no_build_suspected(changed), change=said, compare="") if changed else None


def explaining_change(found: Sequence[LastingChange], failed: PastScenario) -> LastingChange | None:
    """Return the lasting change for the worse that explains a failure, or None.

    A change in the failure rate takes precedence over a change in the time of a failed objective.
    """
    mine = [one for one in found if one.branch == branch_of(failed.subject)]
    missed = {objective.name for run in failed.runs for objective in run.objectives if objective.verdict == "fail"}
    for objective in ("", *sorted(missed)):
        newest = next((one for one in mine if one.objective == objective), None)
        if newest is not None and newest.up:
            return newest
    return None
