"""Runs that failed for another reason than a time, such as a crashed member or a check after the rollback.

The index records such a run as a failure of its objectives, together with the times that they measured. Neither an override's
``within`` nor a higher limit may excuse it, so the gate drops those times.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from itertools import chain

from msgspec import structs

from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.intermittent_fix_confirmation import results_with_offsets
from meshkit_chaos.history.data_model import PastObjective, PastRun, PastScenario
from meshkit_chaos.judge.verdict_and_finding_types import Finding

FindingsLookup = Callable[[str], Mapping[str, tuple[Finding, ...]]]
"""Returns the findings of an invocation's runs, by run id. It is empty if the records cannot be read."""


def mark_untimed_failures(evidence: Evidence, findings: FindingsLookup) -> Evidence:
    """Apply ``without_misleading_times`` to every failure whose times the gate may compare with a limit."""
    compared = {
        (one.invocation, one.scenario)
        for one in chain(
            *evidence.tested.values(),
            *map(results_with_offsets, evidence.nights.values()),
            (failure.result for failure in chain(*evidence.against.values())),
        )
    }

    def mark(result: PastScenario) -> PastScenario:
        return without_misleading_times(result, findings) if (result.invocation, result.scenario) in compared else result

    def mark_all(groups: Mapping[str, Iterable[PastScenario]]) -> dict[str, tuple[PastScenario, ...]]:
        return {name: tuple(map(mark, results)) for name, results in groups.items()}

    against = {
        name: tuple(structs.replace(one, result=mark(one.result)) for one in failures)
        for name, failures in evidence.against.items()
    }
    return structs.replace(
        evidence,
        tested=mark_all(evidence.tested),
        set_aside=mark_all(evidence.set_aside),
        trail=mark_all(evidence.trail),
        nights=mark_all(evidence.nights),
        against=against,
    )


def without_misleading_times(result: PastScenario, findings: FindingsLookup) -> PastScenario:
    """Return a failed result without the times of the objectives that would have failed however fast they were."""

    def correct(run: PastRun) -> PastRun:
        if not any(map(_failed_with_time, run.objectives)):
            return run
        failed = (one for one in findings(result.invocation).get(run.run, ()) if one.verdict == "fail")
        cause = next((one.sentence for one in failed if one.about != "objective" and not one.informational), "")
        return structs.replace(run, objectives=tuple(_correct_objective(one, cause) for one in run.objectives))

    return structs.replace(result, runs=tuple(map(correct, result.runs))) if result.verdict == "fail" else result


def _failed_with_time(objective: PastObjective) -> bool:
    return objective.verdict == "fail" and objective.hi is not None


def _correct_objective(objective: PastObjective, cause: str) -> PastObjective:
    """Drop a failed objective's time if its run has another ``cause`` of failure, or if that time met the limit."""
    in_time = objective.limit is not None and (objective.hi or 0) <= objective.limit
    if not (_failed_with_time(objective) and (cause or in_time)):
        return objective
    sentence = objective.sentence if cause in objective.sentence else f"{objective.sentence}; and {cause}"
    return structs.replace(objective, hi=None, sentence=sentence)
