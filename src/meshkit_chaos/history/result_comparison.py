"""Side-by-side comparison of two sets of results, by scenario and objective.

Times are intervals, so a difference is only reported if they do not overlap, and then as a lower bound. If a side has several
runs, its slowest run is shown, with a note if the other runs made the result a pass. Runs that were marked as invalid have no
time, and their side is noted as ignored.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.history.data_model import PastObjective, PastScenario
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName, worst_verdict
from meshkit_chaos.text_formatting import format_lower_bound

INVALIDATED_NOTE: Final = "ignored: a run was marked invalid"


class ComparisonSide(Struct, frozen=True, kw_only=True):
    """One side of a comparison: the verdict and time of an objective, or only the verdict of a scenario.

    ``note`` is a caveat, such as that the result is flaky or simulated.
    """

    verdict: VerdictName
    lo: int | None = None
    hi: int | None = None
    note: str = ""


class ObjectiveDifference(Struct, frozen=True, kw_only=True):
    """The difference between two results in one objective, or in the whole scenario if ``objective`` is empty.

    A missing side is None. ``difference`` is a description, and empty if there is no difference.
    """

    scenario: str
    objective: str
    before: ComparisonSide | None
    after: ComparisonSide | None
    difference: str


def compare_results(before: Sequence[PastScenario], after: Sequence[PastScenario]) -> tuple[ObjectiveDifference, ...]:
    """Compare every scenario and objective of two sets of results, listing the scenarios of ``after`` first."""
    first, second = ({one.scenario: one for one in side} for side in (before, after))
    out: list[ObjectiveDifference] = []
    for name in dict.fromkeys((*second, *first)):
        old, new = first.get(name), second.get(name)
        out.append(_compare_sides(name, "", _scenario_side(old), _scenario_side(new)))
        objectives = dict.fromkeys(one.name for side in (new, old) if side for run in side.runs for one in run.objectives)
        out += [_compare_sides(name, one, _objective_side(old, one), _objective_side(new, one)) for one in objectives]
    return tuple(out)


def _scenario_side(result: PastScenario | None) -> ComparisonSide | None:
    """Return a scenario's verdict as the "before" or "after" side of a comparison of results, or None without a result."""
    if result is None:
        return None
    return ComparisonSide(
        verdict=result.verdict, note=INVALIDATED_NOTE if not result.counts else "simulated" if result.simulated else ""
    )


def _objective_side(result: PastScenario | None, name: str) -> ComparisonSide | None:
    """Return an objective's verdict and slowest recovery time as the "before" or "after" side of a comparison.

    Runs that were marked as invalid give no time. Returns None if the result lacks the objective.
    """
    outcomes = [one for run in (result.runs if result else ()) for one in run.objectives if one.name == name]
    if result is None or not outcomes:
        return None
    verdict = result.objectives.get(name) or worst_verdict(one.verdict for one in outcomes)
    valid = [one for run in result.runs if not run.invalidated for one in run.objectives if one.name == name]
    slowest = max((one for one in valid if one.lo is not None), key=_time_sort_key, default=None)
    flaky = verdict == "pass" and slowest is not None and slowest.verdict != "pass"
    note = (
        INVALIDATED_NOTE
        if not result.counts
        else f"flaky: this run did not pass ({slowest.verdict})"
        if flaky and slowest
        else ""
    )
    return ComparisonSide(verdict=verdict, lo=slowest.lo if slowest else None, hi=slowest.hi if slowest else None, note=note)


def _time_sort_key(objective: PastObjective) -> tuple[bool, int]:
    """Return a sort key for an objective's time, in which a time without an end is the longest."""
    return objective.hi is None, objective.hi if objective.hi is not None else objective.lo or 0


def _compare_sides(
    scenario: str, objective: str, before: ComparisonSide | None, after: ComparisonSide | None
) -> ObjectiveDifference:
    """Build the row that compares one objective, or a whole scenario, between an earlier and a later result."""
    return ObjectiveDifference(
        scenario=scenario, objective=objective, before=before, after=after, difference=_describe_difference(before, after)
    )


def _describe_difference(before: ComparisonSide | None, after: ComparisonSide | None) -> str:
    """Describe how the verdict and the recovery time changed between an earlier and a later result."""
    if before is None or after is None:
        return "" if before is after else "only on one side"
    parts = [f"{before.verdict} became {after.verdict}"] if before.verdict != after.verdict else []
    if before.hi is not None and after.lo is not None and after.lo > before.hi:
        parts.append(f"slower by at least {format_lower_bound(after.lo - before.hi)}")
    elif after.hi is not None and before.lo is not None and before.lo > after.hi:
        parts.append(f"faster by at least {format_lower_bound(before.lo - after.hi)}")
    elif before.lo is not None and after.lo is not None:
        parts.append("the times overlap")
    return ", ".join(parts)
