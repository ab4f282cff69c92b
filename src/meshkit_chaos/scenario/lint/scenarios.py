"""The entry point of scenario linting, and the rules that apply to a scenario as a whole.

Lint checks that valid scenarios make sense, together and in their environment. It executes nothing.
"""

from collections.abc import Mapping
from itertools import dropwhile, islice
from typing import Final, assert_never

from meshkit_chaos.faults import CATALOGUE, names_in
from meshkit_chaos.scenario.builders.indicators import AnalysedIndicator, LintContext
from meshkit_chaos.scenario.builders.scenarios import ScenarioDraft, with_probe_dependencies
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.lint.checks import lint_check
from meshkit_chaos.scenario.lint.objectives import lint_multiple_series, lint_objectives
from meshkit_chaos.scenario.lint.queries import connect_only_probes, only_checks_open_ports
from meshkit_chaos.scenario.lint.similar_names import lint_name_spellings
from meshkit_chaos.scenario.lint.steps import lint_role, lint_steps
from meshkit_chaos.scenario.lint.workloads import lint_workload_objectives, report_risk
from meshkit_chaos.scenario.model import (
    CheckPrerequisite,
    FaultStep,
    MembersPrerequisite,
    ParallelStep,
    RejectionFinder,
    RepeatStep,
    RevertStep,
    Step,
    UntilStep,
    WaitStep,
    contains_fault,
)
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration, Objective
from meshkit_chaos.slo.probe import CONNECT_ONLY_HINT, CertificateCheck

_FAULTLESS_HINT = "add a step: {fault: kill, …}; or write {stay: %s, during: hold}"


def lint_faultless_scenario(draft: ScenarioDraft) -> None:
    """In a scenario without faults, report objectives that need a fault, and the lack of any wait."""
    if not draft.scenario.quiet:
        return
    if not any(map(_takes_time, draft.scenario.steps)):
        message = f"scenario {draft.scenario.id} has neither a fault nor a wait"
        draft.at.child("steps").report(
            "MC109", message, hint="add a step: {fault: kill, …}; or {wait: 2m} to observe without faults"
        )
    for number, objective in enumerate(draft.scenario.objectives):
        if reason := _needs_fault_reason(objective):
            at = draft.at.child("objectives", number, "during" if objective.type.measures == "share" else objective.form)
            at.report(
                "MC109",
                f"{reason}, but scenario {draft.scenario.id} has no fault",
                hint=_FAULTLESS_HINT % objective.indicator if objective.on_indicator else _FAULTLESS_HINT.partition(";")[0],
            )


def _needs_fault_reason(objective: Objective) -> str:
    """Return why an objective needs a fault, or an empty string if it does not."""
    if objective.type.starts_at is not None or objective.on_proxy:
        return f"`{objective.form}` is measured from a fault"
    if objective.during in ("inject", "revert"):
        return f"`during: {objective.during}` needs a fault"
    return ""


def _takes_time(step: Step) -> bool:
    """Return whether a step, or a step nested in it, waits for some time."""
    match step:
        case WaitStep():
            return step.wait + step.jitter > Duration(0)
        case ParallelStep():
            return any(_takes_time(child) for branch in step.branches for child in branch)
        case RepeatStep():
            return step.every + step.jitter > Duration(0) or any(map(_takes_time, step.steps))
        case FaultStep() | UntilStep() | RevertStep():
            pass
        case _:
            assert_never(step)
    return isinstance(step, UntilStep)


def lint_missing_hold_phase(draft: ScenarioDraft) -> None:
    """Warn about ``during: hold`` objectives in a run without a hold phase, because they are never evaluated."""
    if draft.scenario.quiet or _may_have_hold_phase(draft):
        return
    for number, objective in enumerate(draft.scenario.objectives):
        if objective.during == "hold":
            message = (
                "the run has no hold phase, because no fault is held or followed by a wait, so this objective is never "
                "evaluated"
            )
            hint = "add a step right after the fault: {wait: …}"
            draft.at.child("objectives", number, "during").report("MC135", message, hint=hint)


def _may_have_hold_phase(draft: ScenarioDraft) -> bool:
    """Return whether a run of the scenario may have a hold phase, in which time passes after a fault was injected."""
    reverted = frozenset(placed.step.revert for placed in draft.steps if isinstance(placed.step, RevertStep))
    first, *later = dropwhile(lambda step: not contains_fault(step), draft.scenario.steps)
    return _may_hold_fault(first, reverted) or any(_may_hold_fault(step, reverted, after_fault=True) for step in later)


def _may_hold_fault(step: Step, reverted: frozenset[str], *, after_fault: bool = False) -> bool:
    """Return whether a scenario step may let time pass after a fault was injected, which gives the run a hold phase.

    ``reverted`` holds the ids of the faults that a revert step names. ``after_fault`` means that an earlier step injected a
    fault.
    """
    match step:
        case FaultStep():
            fault = CATALOGUE.get(step.fault)
            if fault is None or fault.in_turn or step.hold is not None or step.ramp is not None:
                return True
            return (after_fault and step.when is not None) or not (fault.momentary or step.id in reverted)
        case ParallelStep():
            return any(_may_hold_fault(child, reverted, after_fault=True) for branch in step.branches for child in branch)
        case RepeatStep():
            pauses = step.every > Duration(0) or step.jitter > Duration(0)
            return pauses or any(_may_hold_fault(child, reverted, after_fault=True) for child in step.steps)
        case WaitStep() | UntilStep() | RevertStep():
            pass
        case _:
            assert_never(step)
    return not isinstance(step, RevertStep)


_STALLING_LEVERS: Final = frozenset({"pause", "limit-cpu", "limit-io"})
"""Actions that stall a process but leave its listening socket open."""


def lint_connect_only(draft: ScenarioDraft) -> None:
    """Warn about a scenario that only connects, and about objectives that do so while a fault freezes or slows a member.

    Objectives that cover only the time before or after such a fault are exempt.
    """
    scenario = draft.scenario
    if only_checks_open_ports(scenario):
        message = f"{scenario.id} only checks whether a port is open, so its pass cannot open the release gate"
        draft.at.child("objectives").report("MC142", message, hint=CONNECT_ONLY_HINT, severity="warning")
    steps = (placed.step for placed in draft.steps if isinstance(placed.step, FaultStep))
    fault = next((step.fault for step in steps if _stalls_a_member(step)), None)
    if fault is None:
        return
    indicators = {indicator.name: indicator for indicator in scenario.indicators}
    for number, objective in enumerate(scenario.objectives):
        indicator = indicators.get(objective.indicator)
        if indicator is None or objective.during in ("baseline", "settle"):
            continue
        if probes := connect_only_probes(indicator, scenario.indicators):
            message = (
                f"the probe {probes[0]!r} only opens a TCP connection, which the kernel still accepts during the {fault} fault"
            )
            draft.objectives_at[number].child(objective.form).report(
                "MC142", message, hint=CONNECT_ONLY_HINT, severity="warning"
            )


def _stalls_a_member(step: FaultStep) -> bool:
    """Return whether a fault step freezes or slows a member while its listening socket stays open."""
    fault = CATALOGUE.get(step.fault)
    return fault is not None and step.target.dependency is None and not _STALLING_LEVERS.isdisjoint(fault.pulls)


def lint_unchecked_reload(draft: ScenarioDraft) -> None:
    """Warn about a rotated certificate if the scenario would also pass when the member never reloads it."""
    probes = (indicator.probe for indicator in draft.scenario.indicators if indicator.probe is not None)
    if any(isinstance(probe.check, CertificateCheck) for probe in probes):
        return
    for placed in draft.steps:
        step = placed.step
        if isinstance(step, FaultStep) and step.fault == "certificate-rotated" and not step.parameters.get("restart"):
            placed.at.child("fault").report(
                "MC160",
                "no objective checks that the member serves the new certificate",
                hint="add the indicator `reloaded: {probe: {certificate: true}}`, and an objective such as "
                "{stay: reloaded, during: hold, tolerate: 2s}",
            )


_LINK_CUTTING_FAULTS: Final = frozenset({"partition", "port-blocked"})


def lint_undetectable_client_faults(draft: ScenarioDraft, environment: EnvironmentDescription | None) -> None:
    """Report a fault that cuts off only clients if no objective can detect it.

    By default, probes run inside each member's own network, so they stay good while clients are cut off.
    """
    evaluated = {objective.indicator for objective in draft.scenario.objectives}
    indicators = [indicator for indicator in draft.scenario.indicators if indicator.name in evaluated]
    if any(workload.asked_from for workload in draft.scenario.workloads):
        return
    has_load = any(workload.load for workload in draft.scenario.workloads if workload.name in evaluated)
    if not (indicators or has_load) or any(
        candidate.source == "scrape" or (candidate.probe is not None and candidate.probe.asked_from) for candidate in indicators
    ):
        return
    clients = {client.name for client in environment.clients} if environment is not None else set()
    for placed in draft.steps:
        step = placed.step
        if (
            isinstance(step, FaultStep)
            and step.fault in _LINK_CUTTING_FAULTS
            and (key := _client_only_parameter(step, clients))
        ):
            message = (
                "this fault cuts off only clients, but every probe runs inside a member's own network, so no objective can "
                "detect the fault"
            )
            hint = "probe from a client of the environment: probe: {…, from: NAME}" + "; a workload takes `from` too" * has_load
            report_risk(
                placed.at.child("with", key), "MC138", message, hint=hint, risk="unseen-outage", environment=environment
            )


def _client_only_parameter(step: FaultStep, clients: set[str]) -> str:
    """Return the network fault's parameter (``peers`` or ``links``) that limits it to links with client programs.

    The result is empty if the fault also cuts other links.
    """
    if "peers" in step.parameters:
        return "peers" if set(names_in(str(step.parameters["peers"]))) <= clients else ""
    return "links" if step.parameters.get("links") == "clients" else ""


_REQUIRED_BASELINE_SAMPLES: Final = 2
_MIN_BASELINE_INTERVALS: Final = _REQUIRED_BASELINE_SAMPLES + 1
"""The baseline starts in the middle of an interval, so it needs one extra to contain two complete samples."""


def lint_baseline(
    draft: ScenarioDraft, measured: Mapping[str, AnalysedIndicator], environment: EnvironmentDescription | None
) -> None:
    """Warn if the baseline, the phase before the first fault, is too short for two samples of an indicator.

    Each steady-state indicator needs two samples, or the run is invalid. ``measured`` holds the file's indicators.
    """
    steady = draft.scenario.steady_state
    known = [measured[name] for name in steady.indicators if name in measured]
    if environment is not None and environment.metrics is not None and environment.metrics.external is not None:
        known = [
            analysed for analysed in known if analysed.indicator.source != "scrape"
        ]  # the run waits for an external server
    slowest = max(known, key=lambda analysed: analysed.every, default=None)
    if slowest is None or steady.lasting >= slowest.every * _MIN_BASELINE_INTERVALS:
        return
    message = (
        f"{slowest.indicator.name} is sampled every {slowest.every}, so a baseline of {steady.lasting} may contain fewer than "
        f"the {_REQUIRED_BASELINE_SAMPLES} samples that it needs, which makes the run invalid"
    )
    minimum: Duration = slowest.every * _MIN_BASELINE_INTERVALS
    draft.location_of("steady_state").child("for").report(
        "MC107", message, hint=f"write at least {minimum}", severity="warning"
    )


def lint_scenarios(
    drafts: list[ScenarioDraft],
    *,
    measured: Mapping[str, AnalysedIndicator],
    broken: frozenset[str] | None,
    context: LintContext,
) -> None:
    """Run all lint rules on the scenarios of a file.

    ``broken`` names the indicators that failed validation, or is None if their names are unknown.
    """
    warned: set[str] = set()
    names = dict.fromkeys([*measured, *sorted(broken or ())])
    first: dict[str, ScenarioDraft] = {}
    for draft in drafts:
        if broken is not None:
            _lint_indicator_references(draft, names)
        _lint_scenario_settings(draft, first)
        _lint_prerequisites(draft, context)
        lint_baseline(draft, measured, context.environment)
        lint_objectives(draft, measured)
        lint_workload_objectives(draft, context)
        lint_missing_hold_phase(draft)
        lint_faultless_scenario(draft)
        lint_undetectable_client_faults(draft, context.environment)
        lint_connect_only(draft)
        lint_unchecked_reload(draft)
        lint_multiple_series(draft, measured, warned)
        lint_steps(draft, context.environment)
    lint_name_spellings(drafts)
    _lint_renamed(drafts)


def _lint_indicator_references(draft: ScenarioDraft, names: Mapping[str, None]) -> None:
    for name, at in draft.uses:
        if name not in names:
            hint = at.suggest(name, names) or f"known: {', '.join(islice(names, 8)) or 'none'}"
            at.report("MC101", f"unknown indicator {name!r}", hint=hint)


def _lint_scenario_settings(draft: ScenarioDraft, first_by_id: dict[str, ScenarioDraft]) -> None:
    """Report a duplicate scenario id, a missing steady state, and ineffective ``repeats`` settings."""
    scenario = draft.scenario
    same = first_by_id.setdefault(scenario.id, draft)
    if same is not draft:
        message = f"two scenarios are called {scenario.id!r}; the first is on line {same.at.child('id').line}"
        draft.at.child("id").report("MC110", message, hint="rename one of them")
    if not scenario.steady_state.indicators and not scenario.quiet:
        hint = "add steady_state: {for: 2s, indicators: […]}, here or under `defaults:`"
        draft.at.child("id").report("MC120", f"scenario {scenario.id} has no steady state", hint=hint)
    if scenario.repeats.fail_at > scenario.repeats.up_to:
        message = (
            f"the scenario can never fail: it needs {scenario.repeats.fail_at} failed runs, but runs at most "
            f"{scenario.repeats.up_to} times"
        )
        draft.location_of("repeats").report("MC123", message, hint=f"write up_to: {scenario.repeats.fail_at} or more")
    elif scenario.repeats.up_to > 1 and not draft.is_set("spread") and _has_fault_step(draft):
        message = (
            f"all {scenario.repeats.up_to} runs inject the fault at the same time after the baseline, so they may all hit the "
            "same point of a periodic activity, such as lease renewal"
        )
        draft.location_of("repeats").report(
            "MC136",
            message,
            hint="write spread: 10s, or your system's longest period, to vary the injection time; 0s keeps it fixed",
        )


def _has_fault_step(draft: ScenarioDraft) -> bool:
    """Return whether any step of the scenario, including nested ones, injects a fault."""
    return any(isinstance(placed.step, FaultStep) for placed in draft.steps)


def _lint_renamed(drafts: list[ScenarioDraft]) -> None:
    """Report a renamed scenario whose previous id (``was``) another scenario uses or claims.

    Two scenarios cannot share a run history.
    """
    line_by_id = {draft.scenario.id: draft.at.child("id").line for draft in drafts}
    for draft in drafts:
        if (was := draft.text.was) is None:
            continue
        if was in line_by_id:
            message = (
                f"`was` says that this scenario was renamed from {was!r}, but another scenario uses that id on line "
                f"{line_by_id[was]}; two scenarios cannot share past results"
            )
            draft.at.child("was").report("MC110", message, hint="remove `was` here, or change the id in the other scenario")
        line_by_id.setdefault(was, draft.at.child("was").line)


def _lint_prerequisites(draft: ScenarioDraft, context: LintContext) -> None:
    """Report prerequisites with an invalid check, an unknown role or an impossible member count."""
    for number, prerequisite in enumerate(draft.scenario.prerequisites):
        at = draft.at.child("prerequisites", number)
        if isinstance(prerequisite, CheckPrerequisite):
            lint_check(prerequisite.check, at=at.child("check"), known=context.known_templates)
        elif isinstance(prerequisite, MembersPrerequisite) and context.environment is not None:
            members = len(context.environment.members)
            if all(prerequisite.up.assess(float(count)) == "bad" for count in range(members + 1)):
                message = f"{context.environment.name} has {members} members, so this can never be true"
                at.child("members").report("MC105", message, hint=f'write ">= {members}"')
            if prerequisite.role is not None:
                lint_role(prerequisite.role, at.child("role"), context.environment)


def lint_plans(drafts: list[ScenarioDraft], environment: EnvironmentDescription, find_rejections: RejectionFinder) -> None:
    """Report each reason why the planner would reject a scenario, at the step that causes it."""
    for draft in drafts:
        places = {placed.step.id: placed.at for placed in draft.steps}
        for rejection in find_rejections(draft.scenario, environment):
            step = places.get(rejection.step.partition(".")[0])  # a repeated step has several plan nodes
            place = draft.at.child("id") if step is None else step.child(rejection.key)
            hint = rejection.hint or "change the scenario, or choose another environment"
            place.report("MC134", f"this cannot run in {environment.name}: {rejection.reason}", hint=hint)


def lint_unused_indicators(drafts: list[ScenarioDraft], measured: Mapping[str, AnalysedIndicator], *, at: Location) -> None:
    used = with_probe_dependencies((name for draft in drafts for name, _ in draft.uses), measured)
    for name in measured:
        if name not in used:
            at.child(name).report("MC114", f"no scenario uses the indicator {name!r}", hint="use it, or delete it", of_key=True)
