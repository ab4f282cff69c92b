"""Evaluation of a build's less strict runs with the objectives that the gate requires.

Such a run is no pass, but its samples may show a failure. Without this step, a branch could widen a threshold, or drop an
objective or make it informational, and then clear that failure with one lucky run of the required scenario.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import structs

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.hidden_failure_detection import AttributedFailure, invalidated_failures
from meshkit_chaos.gate.known_failures import without_known_failures
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources, find_required_version
from meshkit_chaos.gate.scenario_strictness import fault_steps, find_relaxations, has_gentler_steps
from meshkit_chaos.gate.tolerated_failures import as_failure
from meshkit_chaos.history.data_model import PastRun, PastScenario
from meshkit_chaos.judge.verdict_and_finding_types import Verdict
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Indicator, Objective


def reevaluate_weaker_runs(
    evidence: Evidence, policy: Policy, subject: Subject, sources: ScenarioSources, *, branch: str
) -> Evidence:
    """Turn the build's results into failures where their records miss an objective that ``branch`` requires."""
    by_settings: dict[tuple[str, str, str], Scenario | None] = {}

    def reevaluate(result: PastScenario) -> PastScenario:
        if not result.runs:
            return result
        key = (result.scenario, result.context.file, result.context.settings or result.invocation)
        if key not in by_settings:
            by_settings[key] = _find_stricter_version(result, evidence, sources, branch)
        if (stricter := by_settings[key]) is None:
            return result
        verdicts = sources.reevaluated(result.invocation, stricter)
        runs = tuple(_add_failures(run, verdicts.get(run.run)) for run in result.runs)
        return without_known_failures(_with_runs(result, runs, stricter), policy)

    against = dict(evidence.against)
    for name, results in evidence.set_aside.items():
        if failures := tuple(invalidated_failures(reevaluate(one) for one in results if one.verdict != "fail")):
            against[name] = (*against.get(name, ()), *failures)
    for result in map(reevaluate, filter(subject.ran_beside_others, evidence.sharing)):
        if result.verdict == "fail":
            failure = AttributedFailure(result=result, why="it failed beside other programs")
            against[result.scenario] = (*against.get(result.scenario, ()), failure)
    tested = {name: tuple(map(reevaluate, results)) for name, results in evidence.tested.items()}
    return structs.replace(evidence, tested=tested, against=against)


def _find_stricter_version(result: PastScenario, evidence: Evidence, sources: ScenarioSources, branch: str) -> Scenario | None:
    """Return the scenario that ran, with the required objectives that it did not enforce, or None if there are none.

    A run with harsher faults or another number of members shows nothing about the required objectives.
    """
    ran = sources.recorded(result.invocation) if evidence.files is not None else None
    if ran is None or (actual := ran.scenarios.get(result.scenario)) is None:
        return None
    name = evidence.stands_for.get(result.scenario, result.scenario)
    if (committed := find_required_version(sources, ran, result.scenario, name, branch)) is None:
        return None
    required, used = committed.scenario, ran.environments.get(result.scenario)
    if not find_relaxations(required, actual) or has_gentler_steps(required, than=actual, ran_in=used):
        return None
    if committed.environment and used and len(committed.environment.members) != len(used.members):
        return None
    measured = {one.name: found for one in required.indicators if (found := _find_recorded_indicator(one, actual))}
    if not (objectives := tuple(_find_unenforced_objectives(required, actual, measured))):
        return None
    indicators = {one.name: one for one in (*actual.indicators, *measured.values())}
    return structs.replace(actual, objectives=objectives, indicators=tuple(indicators.values()), repeats=required.repeats)


def _find_recorded_indicator(required: Indicator, actual: Scenario) -> Indicator | None:
    """Return the run's indicator that measures the same thing, perhaps under another name, with the required threshold."""
    for used in sorted(actual.indicators, key=lambda one: (one.name != required.name, one.band != required.band)):
        query = required.query.replace(f'probe="{required.name}"', f'probe="{used.name}"')
        renamed = structs.replace(required, name=used.name, query=query, description=used.description)
        if required.probe and used.probe:  # neither another interval nor a longer timeout can cause a miss
            timeout = max(required.probe.timeout, used.probe.timeout)
            probe = structs.replace(required.probe, name=used.probe.name, every=used.probe.every, timeout=timeout)
            renamed = structs.replace(renamed, source=used.source, probe=probe)
        if structs.replace(renamed, band=used.band, missing=used.missing) == used:
            return renamed
    return None


def _find_unenforced_objectives(required: Scenario, actual: Scenario, measured: dict[str, Indicator]) -> Iterator[Objective]:
    """Yield the required objectives that a run measured but did not enforce, with the run's names for indicators and steps.

    An objective that differs only in its id and time limit is left to ``relaxed_scenarios``.
    """
    step_ids = {one.id: other.id for one, other in zip(fault_steps(required.steps), fault_steps(actual.steps), strict=False)}
    names = {name: one.name for name, one in measured.items()}
    names |= {one.name: one.name for one in required.workloads if one in actual.workloads}
    shortened = has_gentler_steps(actual, than=required)  # the same outage is a larger share of a shorter fault
    for wanted in required.objectives:
        if wanted.informational or wanted.indicator not in names or (shortened and wanted.allowed.value):
            continue
        same_threshold = wanted.indicator not in measured or measured[wanted.indicator] in actual.indicators
        candidates = [one for one in actual.objectives if one.id == wanted.id] or actual.objectives
        versions = (structs.replace(one, id=wanted.id, within=one.within and wanted.within) for one in candidates)
        if not (same_threshold and wanted in versions):
            yield structs.replace(
                wanted, indicator=names[wanted.indicator], after=step_ids.get(wanted.after or "", wanted.after)
            )


def _add_failures(run: PastRun, verdict: Verdict | None) -> PastRun:
    """Add the objectives that failed in the new evaluation, unless the run already failed on the same indicator."""
    if verdict is None or verdict.verdict != "fail":
        return run
    from meshkit_chaos.history.result_to_stored_values import past_objectives  # noqa: PLC0415  # start-up time

    known = {one.indicator for one in run.objectives if one.verdict == "fail" and not one.informational}
    missed = {one.id for one in verdict.findings if one.verdict == "fail" and one.indicator not in known}
    added = {
        one.name: structs.replace(one, sentence=f"{one.sentence}, in a run of a less strict version of the scenario")
        for one in past_objectives(verdict)
        if one.name in missed and one.verdict == "fail"
    }
    kept = (one for one in run.objectives if one.name not in added)
    return structs.replace(run, verdict="fail", objectives=(*kept, *added.values())) if added else run


def _with_runs(result: PastScenario, runs: tuple[PastRun, ...], required: Scenario) -> PastScenario:
    """Return a failed result with these runs, or the original result if too few of them failed."""
    failed = [run for run in runs if run.verdict == "fail"]
    if runs == result.runs or len(failed) < required.repeats.fail_at:
        return result
    return as_failure(structs.replace(result, runs=runs), "its samples miss a required objective")
