"""Lint rules for objectives (SLOs): each must be measurable, and able to both pass and fail."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.scenario.build import Draft
from meshkit_chaos.scenario.build_indicators import MeasuredIndicator
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.slo import Duration, Objective

_SHARE_OF_LIMIT: Final = 4
_ROUNDS: Final = 2
_BLURRED_ROUNDS: Final = 10


def lint_objectives(draft: Draft, measured: Mapping[str, MeasuredIndicator]) -> None:
    """Report missing, duplicate, unmeasurable and ineffective objectives of a scenario."""
    objectives = draft.scenario.objectives
    at = draft.at.below("objectives")
    if not objectives:
        at.say("MC108", f"scenario {draft.scenario.id} has no objectives", hint="add an objective: {converge: …, within: 5s}")
    elif all(objective.informational for objective in objectives):
        at.say(
            "MC108",
            "every objective is informational, so the scenario can have no verdict",
            hint="remove `informational` from one of them",
        )
    else:
        counting = [objective for objective in objectives if not objective.informational]
        _lint_blind(counting, at, quiet=draft.scenario.quiet)
    _lint_ids(objectives, at)
    faults = [placed.step.id for placed in draft.steps if isinstance(placed.step, FaultStep)]
    for number, objective in enumerate(objectives):
        place = at.below(number)
        _lint_after(objective, faults, place)
        _lint_share(objective, draft.scenario.steady_state.lasting, place)
        if (found := measured.get(objective.indicator)) is not None:
            _lint_visible(objective, found, place)


def _lint_blind(counting: list[Objective], at: At, *, quiet: bool) -> None:
    """Report if the objectives that decide the verdict cover only the baseline, or need not detect the fault."""
    if quiet:
        if all(objective.during == "baseline" for objective in counting):
            message = "the verdict depends only on objectives for the baseline phase, so the rest of the run is not evaluated"
            at.say("MC108", message, hint=f"write {{stay: {counting[0].indicator}, during: hold}}")
    elif all(objective.during == "baseline" for objective in counting):
        message = (
            "the verdict depends only on objectives for the baseline phase, so the scenario passes whatever the fault does"
        )
        at.say("MC108", message, hint="add an objective that covers the fault: {converge: …, within: 5s}")
    elif all(objective.disturbance == "optional" for objective in counting if objective.type.measures == "time") and not any(
        objective.type.measures == "share" and objective.during != "baseline" for objective in counting
    ):
        message = "every objective that decides the verdict can pass without detecting the fault"
        hint = (
            "remove `disturbance: optional` from one of them, so that an indicator that cannot detect the fault does not pass"
        )
        at.say("MC105", message, hint=hint, severity="warning")


def _lint_share(objective: Objective, steady: Duration, at: At) -> None:
    """Report an objective that cannot fail, because it allows 100% bad time or tolerates the whole baseline."""
    if objective.allowed.value >= 1:
        at.below("allowed").say(
            "MC105",
            f"the indicator may be bad {objective.allowed} of the time, so this objective cannot fail",
            hint="use a smaller share",
        )
    if objective.during == "baseline" and objective.tolerate is not None and objective.tolerate >= steady:
        message = (
            f"outages of {objective.tolerate} are tolerated and the baseline lasts {steady}, so this objective cannot fail"
        )
        at.below("tolerate").say("MC105", message, hint=f"write less than {steady}")


def _lint_ids(objectives: tuple[Objective, ...], at: At) -> None:
    first: dict[str, int] = {}
    for number, objective in enumerate(objectives):
        if objective.id in first:
            line = at.below(first[objective.id]).line
            message = f"two objectives are called {objective.id!r}; the first is on line {line}"
            at.below(number).say("MC110", message, hint="give one of them an `id`")
        first.setdefault(objective.id, number)


def _lint_after(objective: Objective, faults: list[str], at: At) -> None:
    """Report an objective whose ``after`` key does not name a fault step."""
    if objective.after is not None and objective.after not in faults:
        known = f"fault steps: {', '.join(faults)}" if faults else "the scenario has no fault step"
        hint = at.meant(objective.after, faults) or known
        at.below("after").say("MC102", f"`after` does not name a fault step: {objective.after!r}", hint=hint)


def _lint_visible(objective: Objective, measured: MeasuredIndicator, at: At) -> None:
    """Report an objective that the indicator's sampling interval or query range is too coarse to measure."""
    limit, two_rounds = objective.within, measured.every * _ROUNDS
    if limit is not None and limit < two_rounds:
        message = f"a limit of {limit} is shorter than two sampling intervals of {measured.every}, so it cannot be measured"
        at.below("within").say("MC107", message, hint=f"write at least {two_rounds}")
    if measured.facts is None:
        return
    window = Duration(measured.facts.longest_window_ns)
    if limit is not None and window.ns * _SHARE_OF_LIMIT > limit.ns:
        message = (
            f"this query cannot detect a recovery faster than its range of {window}, which is more than a quarter of the "
            f"objective's limit of {limit}"
        )
        hint = f"use a range of at most {Duration(limit.ns // _SHARE_OF_LIMIT)}"
        at.below("within").say("MC106", message, hint=hint)
    never = objective.tolerate == Duration(0) and objective.allowed.value == 0  # outage length is irrelevant
    if limit is None and not never and window > measured.every * _BLURRED_ROUNDS:
        message = f"the query's range of {window} makes a short outage appear as long as the range"
        at.below(objective.form).say("MC106", message, hint="use a shorter range", severity="warning")


def lint_single(draft: Draft, measured: Mapping[str, MeasuredIndicator], told: set[str]) -> None:
    """Warn, at its first use, about an indicator whose query may return several series. Updates ``warned``."""
    for name, at in draft.uses:
        found = measured.get(name)
        if found is None or found.facts is None or name in told:
            continue
        told.add(name)
        if not found.facts.single and found.indicator.kind == "state" and not found.indicator.alert:
            message = f"{name}: the query may return several series, which makes its value unknown"
            at.say("MC115", message, hint=f"aggregate it: sum({found.indicator.query})")
