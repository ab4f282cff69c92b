"""Re-evaluates a recorded run with a different limit, without storing the result.

Raises UsageError if the run does not have the objective, or if the objective has no limit. The verdict is marked as a what-if,
so neither a history nor the gate accepts it.
"""

from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.model import Finding, VerdictName
from meshkit_chaos.verdict.results import Results

MAX_LIMIT: Final = 366 * 24 * 3600 * 10**9
"""The largest accepted limit, in nanoseconds: one year."""


class WhatIfAnswer(Struct, frozen=True, kw_only=True):
    """The result of re-evaluating a run with a different limit for one objective.

    ``verdict`` is the verdict of the whole run with that limit, and ``recorded`` is the run's actual verdict. ``finding`` is
    the objective's new finding.
    """

    run: str
    scenario: str
    objective: str
    within: str
    what_if: bool
    verdict: VerdictName
    recorded: VerdictName
    finding: Finding


def evaluate_what_if(results: Results, run: str, *, objective: str, within: Duration) -> WhatIfAnswer | None:
    """Re-evaluate a run with the limit ``within`` for one objective, or return None if the run left no record.

    Raises UsageError if the objective does not exist or has no limit.
    """
    pairs = zip(results.records, results.verdict.runs, strict=True)
    found = next(((record, verdict) for record, verdict in pairs if verdict.run == run), None)
    if found is None:
        return None
    record, recorded = found
    if record is None or record.started is None:
        return None
    scenario = record.started.plan.scenario
    chosen = next((one for one in scenario.objectives if one.id == objective), None)
    if chosen is None or chosen.within is None:
        timed = ", ".join(one.id for one in scenario.objectives if one.within is not None) or "none"
        raise UsageError(
            "the requested objective does not exist in this run, or has no recovery time limit", hint=f"available: {timed}"
        )
    changed = structs.replace(chosen, within=within)
    objectives = tuple(changed if one.id == objective else one for one in scenario.objectives)
    verdict = judge(record, scenario=structs.replace(scenario, objectives=objectives))
    return WhatIfAnswer(
        run=run,
        scenario=scenario.id,
        objective=objective,
        within=str(within),
        what_if=verdict.what_if,
        verdict=verdict.verdict,
        recorded=recorded.verdict,
        finding=next(one for one in verdict.findings if one.about == "objective" and one.id == objective),
    )
