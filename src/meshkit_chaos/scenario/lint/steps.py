"""Lint rules for a scenario's steps, including ramps, repetitions and rolling faults."""

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import assert_never

from meshkit_chaos.faults import CATALOGUE, Fault
from meshkit_chaos.faults.builtin.upgrade import UPGRADE
from meshkit_chaos.scenario.builders.fault_parameters import value_hint
from meshkit_chaos.scenario.builders.scenarios import LocatedStep, ScenarioDraft
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import (
    MAX_STEPS,
    BlastRadius,
    FaultStep,
    ParallelStep,
    Ramp,
    RepeatStep,
    RevertStep,
    Scenario,
    Step,
    Target,
    UntilStep,
    WaitStep,
    count_expanded_steps,
)
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration


def lint_ramp(step: FaultStep, ramp: Ramp, fault: Fault, at: Location) -> None:
    """Report a ramp (a gradual change of a fault parameter) that its fault does not allow, or that changes nothing.

    ``at`` is the location of the fault step.
    """
    place = at.child("ramp")
    parameter = next((candidate for candidate in fault.parameters if candidate.name == ramp.parameter), None)
    if parameter is None:
        names = [candidate.name for candidate in fault.parameters]
        hint = at.suggest(ramp.parameter, names) or (f"valid here: {', '.join(names)}" if names else "remove `ramp`")
        message = f"the fault {fault.kind} has no parameter {ramp.parameter!r}"
        place.child("parameter").report("MC132", message, hint=hint)
    elif not parameter.has_degrees:
        message = f"the parameter '{parameter.name}' cannot be changed gradually"
        place.child("parameter").report("MC132", message, hint="ramp a duration, a share, a rate or a number")
    elif (reason := parameter.reason_against(ramp.to)) is not None:
        place.child("to").report("MC132", f"{ramp.parameter}: {reason}", hint=value_hint(parameter))
    elif ramp.parameter in step.parameters and parameter.number(ramp.to) == parameter.number(step.parameters[ramp.parameter]):
        place.child("to").report(
            "MC132",
            f"the ramp changes nothing: {ramp.parameter} starts and ends at {step.parameters[ramp.parameter]}",
            hint="choose a different final value",
        )
    if fault.momentary:
        place.report("MC132", f"{fault.kind} ends as soon as it is injected, so it cannot be ramped", hint="remove `ramp`")
    elif fault.in_turn:
        place.report("MC132", f"{fault.kind} targets members one at a time, so it cannot be ramped", hint="remove `ramp`")
    if step.hold is not None and ramp.over > step.hold:
        message = f"the ramp takes {ramp.over}, but the fault is held for only {step.hold}"
        place.child("over").report("MC132", message, hint="raise `hold`; both `hold` and the ramp start at the injection")


def lint_rolling_fault(step: FaultStep, fault: Fault, at: Location) -> None:
    """Lint a fault step that targets members one at a time: it needs a ``hold`` time, and cannot select them by role.

    Each member is reverted before the next is targeted. The members are chosen before the run, so a role could move in the
    meantime.
    """
    if not fault.momentary and step.hold is None:
        message = f"{step.fault} targets members one at a time, so it needs a `hold` after which each is reverted"
        at.report("MC125", message, hint="write hold: 3s", severity="error")
    for key, role in (("role", step.target.role), ("not_role", step.target.not_role)):
        if role is not None:
            message = (
                f"{step.fault} targets members one at a time, so it cannot select them with `{key}`: the role {role!r} can "
                "move to another member during the fault"
            )
            at.child("target", key).report("MC118", message, hint="select the targets with `names`, `count` or `share`")
    for key in step.target.placement:
        message = (
            f"{step.fault} targets members one at a time, so it cannot select them with `{key}`: its targets are chosen "
            "before the run"
        )
        at.child("target", key).report("MC118", message, hint="select the targets with `names`, `count` or `share`")


def lint_step_count(steps: tuple[Step, ...], at: Location) -> None:
    """Report a scenario that has too many steps once its repetitions and ramps are expanded."""
    if (number := count_expanded_steps(steps)) > MAX_STEPS:
        message = f"with all repetitions the run has {number} steps; expected at most {MAX_STEPS}"
        at.report("MC133", message, hint="repeat fewer times, or split the scenario", severity="error")


def lint_repeat(step: RepeatStep, min_duration: Duration, at: Location) -> None:
    """Warn about a repeat step that runs only once, or whose interval is shorter than one repetition (``min_duration``)."""
    if step.every > Duration(0) and min_duration > step.every:
        message = f"one repetition takes at least {min_duration}, but the next is due after {step.every}"
        at.child("every").report(
            "MC133", message, hint=f"write every: {min_duration} or more, or remove it", severity="warning"
        )
    if step.times == 1:
        at.child("repeat").report(
            "MC133", "`repeat: 1` has no effect", hint="write 2 or more, or list the steps directly", severity="warning"
        )


def lint_steps(draft: ScenarioDraft, environment: EnvironmentDescription | None) -> None:
    faults = [placed for placed in draft.steps if isinstance(placed.step, FaultStep)]
    _lint_duplicate_ids(draft.steps)
    places = {id(placed.step): placed.at for placed in draft.steps}
    checker = _RevertChecker(locations=places, fault_ids=[placed.step.id for placed in faults])
    checker.check_steps(draft.scenario.steps, frozenset())
    for placed in faults:
        assert isinstance(placed.step, FaultStep)
        _lint_fault(placed.step, placed.at, environment)
    lint_step_count(draft.scenario.steps, draft.at.child("steps"))
    for placed in draft.steps:
        if isinstance(placed.step, RepeatStep):
            lint_repeat(placed.step, _min_steps_duration(placed.step.steps), placed.at)
    _lint_blast_radius(draft, faults, environment)
    _lint_timeout(draft)


def _lint_duplicate_ids(steps: Iterable[LocatedStep]) -> None:
    first: dict[str, Location] = {}
    for placed in steps:
        if placed.step.id in first:
            line = first[placed.step.id].line
            message = f"two steps are called {placed.step.id!r}; the first is on line {line}"
            placed.at.child("id").report("MC110", message, hint="rename one of them")
        first.setdefault(placed.step.id, placed.at)


@dataclass(frozen=True, slots=True, kw_only=True)
class _RevertChecker:
    """A walker over scenario steps that tracks the active faults, and reports reverts of inactive ones."""

    locations: dict[int, Location]
    fault_ids: list[str]
    seen: dict[str, str] = field(default_factory=dict)

    def check_steps(self, steps: tuple[Step, ...], active: frozenset[str]) -> frozenset[str]:
        """Check the reverts in a list of steps, and return the ids of the faults that are active afterwards."""
        for step in steps:
            active = self.after(step, active)
        return active

    def after(self, step: Step, active: frozenset[str]) -> frozenset[str]:
        """Check that a scenario step reverts only ``active`` faults, and return the ids of those that are active afterwards."""
        match step:
            case FaultStep():
                self.seen[step.id] = step.fault
                stays = step.hold is None and not (step.fault in CATALOGUE and CATALOGUE[step.fault].momentary)
                return active | {step.id} if stays else active
            case RevertStep():
                if step.revert not in active:
                    self.report_invalid_revert(step, active)
                return active - {step.revert}
            case ParallelStep():
                ends = [self.check_steps(branch, active) for branch in step.branches]
                kept = frozenset.intersection(active, *ends)
                return kept.union(*(end - active for end in ends))
            case RepeatStep():
                once = self.check_steps(step.steps, active)
                # A fault that the first repetition reverted is no longer active in the second.
                return self.check_steps(step.steps, once) if step.times > 1 and once != active else once
            case WaitStep() | UntilStep():
                pass
            case _:
                assert_never(step)
        return active

    def report_invalid_revert(self, step: RevertStep, active: frozenset[str]) -> None:
        """Report a revert step that names an unknown fault, or one that is not active at that point."""
        at = self.locations[id(step)].child("revert")
        hint = f"active at this point: {', '.join(sorted(active))}" if active else "remove this step"
        if step.revert not in self.fault_ids:
            hint = at.suggest(step.revert, active) or hint
            at.report("MC102", f"`revert` does not name a fault step: {step.revert!r}", hint=hint)
            return
        why = "an earlier step or its own `hold` already reverts it" if step.revert in self.seen else "it is injected later"
        if self.seen.get(step.revert) == UPGRADE.kind:
            why, hint = "a rollback is a step of its own", "write {fault: upgrade, target: {share: 100%}, with: {to: old}}"
        at.report("MC102", f"the fault {step.revert!r} cannot be reverted at this point: {why}", hint=hint)


def _lint_fault(step: FaultStep, at: Location, environment: EnvironmentDescription | None) -> None:
    """Report lint problems in the YAML keys ``hold``, ``between``, ``ramp`` and ``target`` of a fault step."""
    fault = CATALOGUE.get(step.fault)
    if fault is not None and fault.momentary and step.hold is not None:
        hint = "remove `hold`; to wait, add a `wait` step"
        at.child("hold").report("MC125", f"{step.fault} ends as soon as it is injected, so `hold` only waits", hint=hint)
    if fault is not None and fault.in_turn:
        lint_rolling_fault(step, fault, at)
    elif fault is not None and step.between is not None:
        message = f"`between` waits between one target and the next, but {step.fault} affects all targets at the same time"
        at.child("between").report(
            "MC125", message, hint="remove `between`, or use `when` to wait before the fault", severity="error", of_key=True
        )
    if fault is not None and step.ramp is not None:
        lint_ramp(step, step.ramp, fault, at)
    _lint_target(step.target, at.child("target"), environment)


def _lint_target(target: Target, at: Location, environment: EnvironmentDescription | None) -> None:
    """Report a fault target whose keys conflict, or that does not exist in the environment."""
    if target.dependency is not None:
        _lint_dependency_target(target, at, environment)
        return
    if target.count is not None and target.share is not None:
        at.child("share").report("MC118", "`count` and `share` cannot be used together", hint="use only one of them")
    if target.role is not None and target.role == target.not_role:
        at.report("MC118", f"`role` and `not_role` are both {target.role!r}, so no member can match")
    if len(set(target.names)) < len(target.names):
        at.child("names").report("MC118", "a member is listed twice", hint="list each member once")
    if target.names and target.count is not None and target.count > len(set(target.names)):
        at.child("count").report(
            "MC118",
            f"`count` is {target.count}, but `names` lists only {len(set(target.names))}",
            hint="list more members, or lower `count`",
        )
    if environment is not None:
        _lint_target_in_environment(target, at, environment)


def _lint_dependency_target(target: Target, at: Location, environment: EnvironmentDescription | None) -> None:
    """Report a fault that targets a backing service (dependency) which is unknown, or that also selects members."""
    if target != Target(dependency=target.dependency):
        hint = f"write target: {{dependency: {target.dependency}}}"
        at.report("MC118", "`dependency` cannot be combined with keys that select members", hint=hint)
    if environment is not None and target.dependency not in (known := environment.dependency_names):
        hint = at.suggest(target.dependency or "", known) or f"dependencies: {', '.join(known) or 'none'}"
        at.child("dependency").report("MC118", f"{environment.name} has no dependency {target.dependency!r}", hint=hint)


def _lint_target_in_environment(target: Target, at: Location, environment: EnvironmentDescription) -> None:
    """Report a fault's target that names unknown members or roles, or more members than the environment has."""
    members = [member.name for member in environment.members]
    for number, name in enumerate(target.names):
        if name not in members:
            hint = at.suggest(name, members) or f"members: {', '.join(members[:8])}"
            if any(dependency.name == name for dependency in environment.dependencies):
                hint = f"write `target: {{dependency: {name}}}`"
            elif any(client.name == name for client in environment.clients):
                hint = f"{name} is a client, which no fault can target; list it under `dependencies` instead"
            at.child("names", number).report("MC118", f"{environment.name} has no member {name!r}", hint=hint)
    if target.count is not None and target.count > len(members):
        at.child("count").report("MC118", f"`count` is {target.count}, but {environment.name} has only {len(members)} members")
    for key, role in (("role", target.role), ("not_role", target.not_role)):
        if role is not None:
            lint_role(role, at.child(key), environment)


def lint_role(role: str, at: Location, environment: EnvironmentDescription) -> None:
    """Report a member role, such as ``leader``, that the environment does not define."""
    if role not in environment.roles:
        hint = at.suggest(role, environment.roles) or f"roles: {', '.join(environment.roles) or 'none'}"
        at.report("MC118", f"{environment.name} has no role {role!r}", hint=hint)


def known_blast_limit(radius: BlastRadius, members: int | None) -> int | None:
    """Return how many members may be under a fault at once, or None if that depends on an unknown member count."""
    limits = [] if radius.members is None else [radius.members]
    if radius.share is not None and members is not None:
        limits.append(math.floor(radius.share.value * members + 1e-9))
    if limits or radius.share is not None or members is None:
        return min(limits, default=None)
    return max(1, (members - 1) // 2)


def min_target_count(target: Target, members: int | None) -> int:
    """Return the fewest members that a fault's target selects, before it is known which members have which role.

    ``members`` is the number of members, if it is known. A target that is a dependency counts as zero.
    """
    if target.dependency is not None:
        return 0
    if target.count is not None:
        return target.count
    candidates = len(set(target.names)) or members
    if target.share is not None and not target.matches_at_injection and candidates is not None:
        return math.ceil(target.share.value * candidates - 1e-9)
    return 1 if target.matches_at_injection or not target.names else len(set(target.names))


def min_simultaneous_targets(step: FaultStep, members: int | None) -> int:
    """Return the fewest members that a fault step affects at the same time."""
    in_turn = step.fault in CATALOGUE and CATALOGUE[step.fault].in_turn and step.target.dependency is None
    return 1 if in_turn else min_target_count(step.target, members)


def _lint_blast_radius(draft: ScenarioDraft, faults: list[LocatedStep], environment: EnvironmentDescription | None) -> None:
    """Report a fault that exceeds the blast radius, and warn if overlapping faults might exceed it."""
    members = len(environment.members) if environment is not None else None
    limit = known_blast_limit(draft.scenario.blast_radius, members)
    if limit is None:
        return
    peak, exceeded = 0, False
    for placed in faults:
        assert isinstance(placed.step, FaultStep)
        count = min_simultaneous_targets(placed.step, members)
        if count > limit:
            exceeded = True
            hint = f"write blast_radius: {{members: {count}}} in the scenario, or target fewer members"
            message = f"this fault targets {count} members, but the blast radius is {limit}"
            placed.at.child("target").report("MC111", message, hint=hint)
    peak = max_simultaneous_targets(draft.scenario.steps, members)
    if peak > limit and not exceeded:
        message = f"up to {peak} members may have active faults at the same time, but the blast radius is {limit}"
        draft.at.child("steps").report("MC111", message, hint="overlap fewer faults, or raise blast_radius", severity="warning")


def max_simultaneous_targets(steps: tuple[Step, ...], members: int | None) -> int:
    """Return the most members that may be under faults at once, if random choices never overlap.

    A member that is named twice counts once.
    """
    named: set[str] = set()

    def count_unnamed(step: FaultStep) -> int:
        """Return how many members a fault step targets without naming them, and collect the names that it does list."""
        named.update(step.target.names)
        return 0 if step.target.names else min_simultaneous_targets(step, members)

    unnamed = _peak_target_count(steps, {}, count_unnamed)
    peak = min(_peak_target_count(steps, {}, lambda step: min_simultaneous_targets(step, members)), unnamed + len(named))
    return peak if members is None else min(peak, members)


def _peak_target_count(steps: tuple[Step, ...], active: dict[str, int], count_targets: Callable[[FaultStep], int]) -> int:
    """Return the highest number of targets that are under faults at once during the steps.

    ``active`` maps each active fault step to its target count, and is updated in place.
    """
    peak = sum(active.values())
    for step in steps:
        match step:
            case FaultStep():
                count = count_targets(step)
                peak = max(peak, sum(active.values()) + count)
                if step.hold is None and not (step.fault in CATALOGUE and CATALOGUE[step.fault].momentary):
                    active[step.id] = count
            case RevertStep():
                active.pop(step.revert, None)
            case ParallelStep():
                before = dict(active)
                base = sum(before.values())
                peaks = [
                    _peak_target_count(branch, active, count_targets) - base
                    for branch in _isolate_branches(step, active, before)
                ]
                peak = max(peak, base + sum(max(0, more) for more in peaks))
            case RepeatStep():
                before_it, once = sum(active.values()), _peak_target_count(step.steps, active, count_targets)
                added = sum(active.values()) - before_it  # each repetition adds as many as the first
                peak = max(peak, once, once + added * (step.times - 1))
                active[step.id] = added * (step.times - 1)
            case WaitStep() | UntilStep():
                pass
            case _:
                assert_never(step)
    return peak


def _isolate_branches(step: ParallelStep, active: dict[str, int], before: dict[str, int]) -> Iterable[tuple[Step, ...]]:
    """Yield each branch of a parallel step, so that the caller can count its faults independently of the others.

    ``active`` maps the active faults to their target counts. It is reset to ``before`` for each branch, and in the end holds
    the faults that any branch left active.
    """
    merged: dict[str, int] = {}
    for branch in step.branches:
        active.clear()
        active.update(before)
        yield branch
        merged.update(active)
    active.clear()
    active.update(merged)


def _lint_timeout(draft: ScenarioDraft) -> None:
    """Report a steady-state timeout or a scenario timeout that is too short to ever be met."""
    scenario = draft.scenario
    steady = scenario.steady_state
    if steady.within.ns and steady.within < steady.lasting:
        message = (
            f"the steady state must last {steady.lasting} (`for`), but the run waits only {steady.within} for it (`within`)"
        )
        draft.location_of("steady_state").child("within").report("MC124", message, hint=f"write more than {steady.lasting}")
    minimum = min_run_duration(scenario)
    if minimum > scenario.timeout:
        message = f"the run takes at least {minimum}, but its timeout is {scenario.timeout}"
        own = draft.text.timeout is not None
        place = draft.at.child("timeout") if own else draft.at.child("id")
        place.report("MC124", message, hint="raise `timeout`, or shorten the holds and waits")


def min_run_duration(scenario: Scenario) -> Duration:
    """Return the shortest time that a run can take: its baseline, holds, waits and observation."""
    observation = max(
        (objective.observed_for for objective in scenario.objectives if objective.type.starts_at == "revert"),
        default=Duration(0),
    )
    return scenario.steady_state.lasting + _min_steps_duration(scenario.steps) + observation


def _min_steps_duration(steps: tuple[Step, ...]) -> Duration:
    """Return the shortest time that the steps can take, counting holds, ramps and waits."""
    total = Duration(0)
    for step in steps:
        match step:
            case FaultStep():
                total += step.hold or (step.ramp.over if step.ramp is not None else Duration(0))
            case WaitStep():
                total += step.wait
            case RepeatStep():
                once = _min_steps_duration(step.steps)
                total += once + max(once, step.every) * (step.times - 1)
            case ParallelStep():
                total += max((_min_steps_duration(branch) for branch in step.branches), default=Duration(0))
            case UntilStep() | RevertStep():
                pass
            case _:
                assert_never(step)
    return total
