"""Lint rules for objectives (SLOs): each must be measurable, and able to both pass and fail."""

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.builders.indicators import AnalysedIndicator
from meshkit_chaos.scenario.builders.scenarios import ScenarioDraft
from meshkit_chaos.scenario.model import FaultStep, injections_evaluated_by
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration, Indicator, Objective
from meshkit_chaos.slo.objective import PENDING_HINT

_MIN_LIMIT_TO_RANGE_RATIO: Final = 4
_MIN_SAMPLES_PER_LIMIT: Final = 2
_MAX_SAMPLES_PER_RANGE: Final = 10


def lint_objectives(draft: ScenarioDraft, measured: Mapping[str, AnalysedIndicator]) -> None:
    """Report missing, duplicate, unmeasurable and ineffective objectives (SLOs) of a scenario.

    ``measured`` holds the indicators of the scenario file, by name.
    """
    objectives = draft.scenario.objectives[: len(draft.text.objectives)]  # invariants do not show that a fault was noticed
    at = draft.at.child("objectives")
    if not objectives:
        at.report(
            "MC108", f"scenario {draft.scenario.id} has no objectives", hint="add an objective: {converge: …, within: 5s}"
        )
    elif all(objective.informational for objective in objectives):
        at.report(
            "MC108",
            "every objective is informational, so the scenario can have no verdict",
            hint="remove `informational` from one of them",
        )
    else:
        deciding = [objective for objective in objectives if not objective.informational]
        _lint_fault_coverage(deciding, at, faultless=draft.scenario.quiet)
    _lint_duplicate_ids(draft.scenario.objectives, draft.objectives_at)
    faults = [placed.step.id for placed in draft.steps if isinstance(placed.step, FaultStep)]
    _lint_holds(draft, faults)
    for objective, place in zip(draft.scenario.objectives, draft.objectives_at, strict=True):
        _lint_after(objective, faults, place)
        _lint_tolerance(objective, draft.scenario.steady_state.lasting, place)
        if objective.on_indicator and (found := measured.get(objective.indicator)) is not None:
            _lint_measurable(objective, found, place)
            _lint_pending(objective, found.indicator, draft, place)


def _lint_fault_coverage(deciding: list[Objective], at: Location, *, faultless: bool) -> None:
    """Report a scenario whose objectives cover only the time before the fault, or can all pass without detecting it.

    ``deciding`` holds the objectives that affect the verdict. ``faultless`` means that the scenario injects no fault.
    """
    if faultless:
        if all(objective.during == "baseline" for objective in deciding):
            message = "the verdict depends only on objectives for the baseline phase, so the rest of the run is not evaluated"
            at.report("MC108", message, hint=f"write {{stay: {deciding[0].indicator}, during: hold}}")
    elif all(objective.during == "baseline" for objective in deciding):
        message = (
            "the verdict depends only on objectives for the baseline phase, so the scenario passes whatever the fault does"
        )
        at.report("MC108", message, hint="add an objective that covers the fault: {converge: …, within: 5s}")
    elif all(objective.disturbance == "optional" or objective.during == "baseline" for objective in deciding):
        message = "every objective that decides the verdict can pass without detecting the fault"
        hint = (
            "remove `disturbance: optional` from one of them, so that an indicator that cannot detect the fault does not pass"
        )
        at.report("MC105", message, hint=hint, severity="warning")


def _lint_tolerance(objective: Objective, baseline: Duration, at: Location) -> None:
    """Report an objective that cannot fail: it allows 100% bad time, or tolerates an outage of the whole baseline.

    ``baseline`` is the length of the phase before the first fault.
    """
    if objective.allowed.value >= 1:
        at.child("allowed").report(
            "MC105",
            f"the indicator may be bad {objective.allowed} of the time, so this objective cannot fail",
            hint="use a smaller share",
        )
    if objective.during == "baseline" and objective.tolerate is not None and objective.tolerate >= baseline:
        message = (
            f"outages of {objective.tolerate} are tolerated and the baseline lasts {baseline}, so this objective cannot fail"
        )
        at.child("tolerate").report("MC105", message, hint=f"write less than {baseline}")


def _lint_duplicate_ids(objectives: tuple[Objective, ...], places: tuple[Location, ...]) -> None:
    first: dict[str, int] = {}
    for number, objective in enumerate(objectives):
        if objective.id in first:
            line = places[first[objective.id]].line
            message = f"two objectives are called {objective.id!r}; the first is on line {line}"
            places[number].report("MC110", message, hint="give one of them an `id`")
        first.setdefault(objective.id, number)


def _lint_after(objective: Objective, faults: list[str], at: Location) -> None:
    """Report an objective whose ``after`` key, the step that its time is measured from, is not one of the ``faults``."""
    if objective.after is not None and objective.after not in faults:
        known = f"fault steps: {', '.join(faults)}" if faults else "the scenario has no fault step"
        hint = at.suggest(objective.after, faults) or known
        at.child("after").report("MC102", f"`after` does not name a fault step: {objective.after!r}", hint=hint)


def _lint_holds(draft: ScenarioDraft, faults: list[str]) -> None:
    """Warn about each fault that is reverted before the limit of a ``converge`` objective that evaluates it."""
    objectives, limits = draft.scenario.objectives, dict.fromkeys(faults, Duration(0))
    for objective in objectives:
        if objective.type.starts_at == "injection" and objective.within is not None and not objective.informational:
            for fault in injections_evaluated_by(objective, objectives, faults):
                limits[fault] = max(limits[fault], objective.within)
    for placed in draft.steps:
        step = placed.step
        if not isinstance(step, FaultStep) or step.hold is None or step.fault not in CATALOGUE:
            continue
        if CATALOGUE[step.fault].lasts and step.hold < limits[step.id]:
            message = f"the hold of {step.hold} is shorter than the `converge` limit of {limits[step.id]}"
            hint = f"write more than {limits[step.id]}, or use `recover` if the outage is expected to last until the revert"
            placed.at.child("hold").report("MC148", f"{message}, so the revert may end the outage", hint=hint)
        if "proxy-fault" in CATALOGUE[step.fault].pulls and "delay" in step.parameters and step.ramp is None:
            _lint_delay(Duration.parse(str(step.parameters["delay"])), step.hold, placed.at.child("hold"))


def _lint_delay(delay: Duration, hold: Duration, at: Location) -> None:
    if hold <= delay:
        message = (
            f"the hold of {hold} ends before a delay of {delay} is over, so the run is invalid unless a caller gives up first"
        )
        at.report("MC148", message, hint=f"write more than {delay}, or use connection-hang for a wait until the revert")


def _lint_pending(objective: Objective, indicator: Indicator, draft: ScenarioDraft, at: Location) -> None:
    """Warn about an alert whose ``for`` outlasts every fault, and reject ``pending`` where nothing can be pending."""
    if objective.pending and not indicator.alert:
        message = f"`pending` applies only to alerts, and {indicator.name} is not one"
        at.child("pending").report("MC014", message, hint="remove `pending`", of_key=True)
    if not indicator.pending_for or objective.pending or objective.informational or objective.during == "baseline":
        return
    holds = [placed.step.hold for placed in draft.steps if isinstance(placed.step, FaultStep)]
    if holds and all(hold is not None and hold <= indicator.pending_for for hold in holds):
        message = f"{indicator.name} fires only after {indicator.pending_for}, and no fault is held for longer than that"
        at.child(objective.form).report("MC105", message, hint=PENDING_HINT, severity="warning")


def _lint_measurable(objective: Objective, measured: AnalysedIndicator, at: Location) -> None:
    """Report an objective that the indicator's sampling interval or query range is too coarse to measure."""
    limit, min_limit = objective.within, measured.every * _MIN_SAMPLES_PER_LIMIT
    if limit is not None and limit < min_limit:
        message = f"a limit of {limit} is shorter than two sampling intervals of {measured.every}, so it cannot be measured"
        at.child("within").report("MC107", message, hint=f"write at least {min_limit}")
    if measured.facts is None:
        return
    window = Duration(measured.facts.longest_window_ns)
    if limit is not None and window.ns * _MIN_LIMIT_TO_RANGE_RATIO > limit.ns:
        message = (
            f"this query cannot detect a recovery faster than its range of {window}, which is more than a quarter of the "
            f"objective's limit of {limit}"
        )
        hint = f"use a range of at most {Duration(limit.ns // _MIN_LIMIT_TO_RANGE_RATIO)}"
        at.child("within").report("MC106", message, hint=hint)
    zero_tolerance = objective.tolerate == Duration(0) and objective.allowed.value == 0  # outage length is irrelevant
    if limit is None and not zero_tolerance and window > measured.every * _MAX_SAMPLES_PER_RANGE:
        message = f"the query's range of {window} makes a short outage appear as long as the range"
        at.child(objective.form).report("MC106", message, hint="use a shorter range", severity="warning")


def lint_multiple_series(draft: ScenarioDraft, measured: Mapping[str, AnalysedIndicator], warned: set[str]) -> None:
    """Warn about each indicator of a scenario whose query may return several series instead of one number.

    ``measured`` holds the file's indicators. ``warned`` collects the names that were checked, so that only an indicator's first
    use gets the warning.
    """
    for name, at in draft.uses:
        found = measured.get(name)
        if found is None or found.facts is None or name in warned:
            continue
        warned.add(name)
        if not found.facts.single and found.indicator.kind == "state" and not found.indicator.alert:
            message = f"{name}: the query may return several series, which makes its value unknown"
            at.report("MC115", message, hint=f"aggregate it: sum({found.indicator.query})")
