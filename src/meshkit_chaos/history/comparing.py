"""Side-by-side comparison of two sets of results, by scenario and objective.

Times are intervals, so a difference is only reported if they do not overlap, and then as a lower bound. If a side has several
runs, its slowest run is shown, with a note if the other runs made the result a pass. Runs that were marked as invalid have no
time, and their side is noted as ignored.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.history.model import PastObjective, PastScenario
from meshkit_chaos.judge.phrases import at_least
from meshkit_chaos.judge.verdict import VerdictName, worst

SET_ASIDE: Final = "ignored: a run was marked invalid"


class Side(Struct, frozen=True, kw_only=True):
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
    before: Side | None
    after: Side | None
    difference: str


def compare(before: Sequence[PastScenario], after: Sequence[PastScenario]) -> tuple[ObjectiveDifference, ...]:
    """Compare every scenario and objective of two sets of results, listing the scenarios of ``after`` first."""
    first, second = ({one.scenario: one for one in side} for side in (before, after))
    out: list[ObjectiveDifference] = []
    for name in dict.fromkeys((*second, *first)):
        old, new = first.get(name), second.get(name)
        out.append(_compared(name, "", _whole(old), _whole(new)))
        objectives = dict.fromkeys(one.name for side in (new, old) if side for run in side.runs for one in run.objectives)
        out += [_compared(name, one, _slowest(old, one), _slowest(new, one)) for one in objectives]
    return tuple(out)


def _whole(one: PastScenario | None) -> Side | None:
    """Return one side of a comparison for a whole scenario, or None if it has no result."""
    if one is None:
        return None
    return Side(verdict=one.verdict, note=SET_ASIDE if not one.counts else "simulated" if one.simulated else "")


def _slowest(past: PastScenario | None, name: str) -> Side | None:
    """Return one side of a comparison for an objective, with the time of its slowest valid run, or None."""
    told = [one for run in (past.runs if past else ()) for one in run.objectives if one.name == name]
    if past is None or not told:
        return None
    verdict = past.objectives.get(name) or worst(one.verdict for one in told)
    counting = [one for run in past.runs if not run.invalidated for one in run.objectives if one.name == name]
    slowest = max((one for one in counting if one.lo is not None), key=_reach, default=None)
    flaky = verdict == "pass" and slowest is not None and slowest.verdict != "pass"
    note = SET_ASIDE if not past.counts else f"flaky: this run did not pass ({slowest.verdict})" if flaky and slowest else ""
    return Side(verdict=verdict, lo=slowest.lo if slowest else None, hi=slowest.hi if slowest else None, note=note)


def _reach(one: PastObjective) -> tuple[bool, int]:
    """Return a sort key for an objective's time, in which a time without an end is the longest."""
    return one.hi is None, one.hi if one.hi is not None else one.lo or 0


def _compared(scenario: str, objective: str, before: Side | None, after: Side | None) -> ObjectiveDifference:
    return ObjectiveDifference(
        scenario=scenario, objective=objective, before=before, after=after, difference=_difference(before, after)
    )


def _difference(before: Side | None, after: Side | None) -> str:
    """Describe how the verdict and the time changed between two sides."""
    if before is None or after is None:
        return "" if before is after else "only on one side"
    told = [f"{before.verdict} became {after.verdict}"] if before.verdict != after.verdict else []
    if before.hi is not None and after.lo is not None and after.lo > before.hi:
        told.append(f"slower by at least {at_least(after.lo - before.hi)}")
    elif after.hi is not None and before.lo is not None and before.lo > after.hi:
        told.append(f"faster by at least {at_least(before.lo - after.hi)}")
    elif before.lo is not None and after.lo is not None:
        told.append("the times overlap")
    return ", ".join(told)
