"""Results that passed only because their ``repeats`` setting tolerated more failed runs than the scenario in git does."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import structs

from meshkit_chaos.gate.scenario_definition_types import ScenarioFiles
from meshkit_chaos.history.data_model import PastScenario


def with_required_tolerance(result: PastScenario, files: ScenarioFiles | None, other_ids: Iterable[str]) -> PastScenario:
    """Return the result as a failure if it has enough failed runs to fail the scenario in ``files``, and else unchanged.

    Otherwise a branch could add retries, and then clear its failed runs with one lucky run.
    """
    failed = [run for run in result.runs if run.verdict == "fail"]
    if files is None or result.verdict == "fail" or not failed:
        return result
    found = (files.find(name, file=result.context.file) for name in (result.scenario, *other_ids))
    if (defined := next(filter(None, found), None)) is None or len(failed) < defined.scenario.repeats.fail_at:
        return result
    sentence = f"{len(failed)} of {len(result.runs)} runs failed, which the required `repeats` setting does not tolerate"
    return as_failure(result, sentence)


def as_failure(result: PastScenario, sentence: str) -> PastScenario:
    """Return the result as a failure of every objective that one of its failed runs missed."""
    objectives = (one for run in result.runs if run.verdict == "fail" for one in run.objectives)
    missed = {one.name: one.verdict for one in objectives if one.verdict == "fail" and not one.informational}
    return structs.replace(result, verdict="fail", flaky=False, sentence=sentence, objectives=result.objectives | missed)
