"""Evaluation of a build's less strict runs with the objectives that the gate requires.

Such a run is no pass, but its samples may show a failure. Without this step, a branch could widen a threshold, or drop an
objective or make it informational, and then clear that failure with one lucky run of the required scenario.
"""

from collections.abc import Iterator, Mapping

from msgspec import structs

from meshkit_chaos.gate.decision.strictness import fault_steps, has_gentler_steps
from meshkit_chaos.history.model import PastRun, PastScenario
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Indicator, Objective
from meshkit_chaos.verdict.model import Verdict
lazy from meshkit_chaos.history.importing.values import past_objectives


def find_stricter_scenario(required: Scenario, actual: Scenario, used: EnvironmentDescription | None) -> Scenario | None:
    """Return the scenario ``actual`` with the required objectives that its runs measured but did not enforce, if there are any.

    A run with harsher faults shows nothing about the required objectives.
    """
    measured = {one.name: found for one in required.indicators if (found := _find_recorded_indicator(one, actual))}
    objectives = tuple(_find_unenforced_objectives(required, actual, measured))
    if not objectives or has_gentler_steps(required, than=actual, ran_in=used):
        return None
    indicators = {one.name: one for one in (*actual.indicators, *measured.values())}
    return structs.replace(actual, objectives=objectives, indicators=tuple(indicators.values()), repeats=required.repeats)


def with_missed_objectives(result: PastScenario, verdicts: Mapping[str, Verdict]) -> PastScenario:
    """Add the failures among the ``verdicts`` of a result's runs under the stricter scenario."""
    return structs.replace(result, runs=tuple(_add_failures(run, verdicts.get(run.run)) for run in result.runs))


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

    An objective that differs only in its id and time limit is left to ``with_lower_limits``.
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

    known = {one.indicator for one in run.objectives if one.verdict == "fail" and not one.informational}
    missed = {one.id for one in verdict.findings if one.verdict == "fail" and one.indicator not in known}
    added = {
        one.name: structs.replace(one, sentence=f"{one.sentence}, in a run of a less strict version of the scenario")
        for one in past_objectives(verdict)
        if one.name in missed and one.verdict == "fail"
    }
    kept = (one for one in run.objectives if one.name not in added)
    return structs.replace(run, verdict="fail", objectives=(*kept, *added.values())) if added else run
