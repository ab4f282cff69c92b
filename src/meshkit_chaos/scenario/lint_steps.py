"""Lint rules for scenario steps: valid faults and targets, matching reverts, the blast radius and the timeout."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.scenario.build import Draft, Placed
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.lint_sequences import lint_in_turn, lint_number, lint_ramp, lint_repeat
from meshkit_chaos.scenario.model import (
    BlastRadius,
    FaultStep,
    ParallelStep,
    RepeatStep,
    RevertStep,
    Scenario,
    Step,
    Target,
    WaitStep,
)
from meshkit_chaos.slo import Duration


def lint_steps(draft: Draft, environment: EnvironmentDescription | None) -> None:
    """Run all lint rules on a scenario's steps."""
    faults = [placed for placed in draft.steps if isinstance(placed.step, FaultStep)]
    _lint_ids(draft.steps)
    places = {id(placed.step): placed.at for placed in draft.steps}
    held = _Held(places=places, fault_ids=[placed.step.id for placed in faults])
    held.sequence(draft.scenario.steps, frozenset())
    for placed in faults:
        assert isinstance(placed.step, FaultStep)
        _lint_fault(placed.step, placed.at, environment)
    lint_number(draft.scenario.steps, draft.at.below("steps"))
    for placed in draft.steps:
        if isinstance(placed.step, RepeatStep):
            lint_repeat(placed.step, _lasting(placed.step.steps), placed.at)
    _lint_blast_radius(draft, faults, environment)
    _lint_timeout(draft)


def _lint_ids(steps: Iterable[Placed]) -> None:
    first: dict[str, At] = {}
    for placed in steps:
        if placed.step.id in first:
            line = first[placed.step.id].line
            message = f"two steps are called {placed.step.id!r}; the first is on line {line}"
            placed.at.below("id").say("MC110", message, hint="rename one of them")
        first.setdefault(placed.step.id, placed.at)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Held:
    """A walker over scenario steps that tracks the active faults, and reports reverts of inactive ones."""

    places: dict[int, At]
    fault_ids: list[str]
    seen: set[str] = field(default_factory=set)

    def sequence(self, steps: tuple[Step, ...], held: frozenset[str]) -> frozenset[str]:
        """Check the reverts in a list of steps, and return the ids of the faults that are active afterwards."""
        for step in steps:
            held = self.after(step, held)
        return held

    def after(self, step: Step, held: frozenset[str]) -> frozenset[str]:
        """Check the reverts in one step, and return the ids of the faults that are active afterwards."""
        match step:
            case FaultStep():
                self.seen.add(step.id)
                stays = step.hold is None and not (step.fault in CATALOGUE and CATALOGUE[step.fault].momentary)
                return held | {step.id} if stays else held
            case RevertStep():
                if step.revert not in held:
                    self.say(step, held)
                return held - {step.revert}
            case ParallelStep():
                ends = [self.sequence(branch, held) for branch in step.branches]
                kept = frozenset.intersection(held, *ends)
                return kept.union(*(end - held for end in ends))
            case RepeatStep():
                once = self.sequence(step.steps, held)
                # A fault that the first repetition reverted is no longer active in the second.
                return self.sequence(step.steps, once) if step.times > 1 and once != held else once
        return held

    def say(self, step: RevertStep, held: frozenset[str]) -> None:
        """Report a revert step that names an unknown fault, or one that is not active at that point."""
        at = self.places[id(step)].below("revert")
        hint = f"active at this point: {', '.join(sorted(held))}" if held else "remove this step"
        if step.revert not in self.fault_ids:
            hint = at.meant(step.revert, held) or hint
            at.say("MC102", f"`revert` does not name a fault step: {step.revert!r}", hint=hint)
            return
        why = "an earlier step or its own `hold` already reverts it" if step.revert in self.seen else "it is injected later"
        at.say("MC102", f"the fault {step.revert!r} cannot be reverted at this point: {why}", hint=hint)


def _lint_fault(step: FaultStep, at: At, environment: EnvironmentDescription | None) -> None:
    """Report problems in a fault step's ``hold``, ``between``, ``ramp`` and ``target``."""
    fault = CATALOGUE.get(step.fault)
    if fault is not None and fault.momentary and step.hold is not None:
        hint = "remove `hold`; to wait, add a `wait` step"
        at.below("hold").say("MC125", f"{step.fault} ends as soon as it is injected, so `hold` only waits", hint=hint)
    if fault is not None and fault.in_turn:
        lint_in_turn(step, fault, at)
    elif fault is not None and step.between is not None:
        message = f"`between` waits between one target and the next, but {step.fault} affects all targets at the same time"
        at.below("between").say(
            "MC125", message, hint="remove `between`, or use `when` to wait before the fault", severity="error", of_key=True
        )
    if fault is not None and step.ramp is not None:
        lint_ramp(step, step.ramp, fault, at)
    _lint_target(step.target, at.below("target"), environment)


def _lint_target(target: Target, at: At, environment: EnvironmentDescription | None) -> None:
    """Report a fault target whose keys conflict, or that does not exist in the environment."""
    if target.dependency is not None:
        _lint_dependency(target, at, environment)
        return
    if target.count is not None and target.share is not None:
        at.below("share").say("MC118", "`count` and `share` cannot be used together", hint="use only one of them")
    if target.role is not None and target.role == target.not_role:
        at.say("MC118", f"`role` and `not_role` are both {target.role!r}, so no member can match")
    if len(set(target.names)) < len(target.names):
        at.below("names").say("MC118", "a member is listed twice", hint="list each member once")
    if target.names and target.count is not None and target.count > len(set(target.names)):
        at.below("count").say(
            "MC118",
            f"`count` is {target.count}, but `names` lists only {len(set(target.names))}",
            hint="list more members, or lower `count`",
        )
    if environment is not None:
        _lint_target_there(target, at, environment)


def _lint_dependency(target: Target, at: At, environment: EnvironmentDescription | None) -> None:
    """Report a dependency target that is unknown, or is combined with keys that select members."""
    if target != Target(dependency=target.dependency):
        hint = f"write target: {{dependency: {target.dependency}}}"
        at.say("MC118", "`dependency` cannot be combined with keys that select members", hint=hint)
    if environment is not None and target.dependency not in (known := environment.services):
        hint = at.meant(target.dependency or "", known) or f"dependencies: {', '.join(known) or 'none'}"
        at.below("dependency").say("MC118", f"{environment.name} has no dependency {target.dependency!r}", hint=hint)


def _lint_target_there(target: Target, at: At, environment: EnvironmentDescription) -> None:
    """Report target members and roles that the environment does not have, and a count above its size."""
    members = [member.name for member in environment.members]
    for number, name in enumerate(target.names):
        if name not in members:
            hint = at.meant(name, members) or f"members: {', '.join(members[:8])}"
            at.below("names", number).say("MC118", f"{environment.name} has no member {name!r}", hint=hint)
    if target.count is not None and target.count > len(members):
        at.below("count").say("MC118", f"`count` is {target.count}, but {environment.name} has only {len(members)} members")
    for key, role in (("role", target.role), ("not_role", target.not_role)):
        if role is not None:
            lint_role(role, at.below(key), environment)


def lint_role(role: str, at: At, environment: EnvironmentDescription) -> None:
    """Report a role that the environment does not define."""
    if role not in environment.roles:
        hint = at.meant(role, environment.roles) or f"roles: {', '.join(environment.roles) or 'none'}"
        at.say("MC118", f"{environment.name} has no role {role!r}", hint=hint)


def blast_limit(radius: BlastRadius, members: int | None) -> int | None:
    """Return how many members may be under a fault at once, or None if that depends on an unknown member count."""
    limits = [] if radius.members is None else [radius.members]
    if radius.share is not None and members is not None:
        limits.append(math.floor(radius.share.value * members + 1e-9))
    if limits or radius.share is not None or members is None:
        return min(limits, default=None)
    return max(1, (members - 1) // 2)


def least_count(target: Target, members: int | None) -> int:
    """Return the fewest members that a target selects, before roles are known. A dependency counts as zero."""
    if target.dependency is not None:
        return 0
    if target.count is not None:
        return target.count
    candidates = len(set(target.names)) or members
    if target.share is not None and target.role is None and candidates is not None:
        return math.ceil(target.share.value * candidates - 1e-9)
    return 1 if target.role is not None or not target.names else len(set(target.names))


def at_once(step: FaultStep, members: int | None) -> int:
    """Return the fewest members that a fault step affects at the same time."""
    in_turn = step.fault in CATALOGUE and CATALOGUE[step.fault].in_turn and step.target.dependency is None
    return 1 if in_turn else least_count(step.target, members)


def _lint_blast_radius(draft: Draft, faults: list[Placed], environment: EnvironmentDescription | None) -> None:
    """Report a fault that exceeds the blast radius, and warn if overlapping faults might exceed it."""
    members = len(environment.members) if environment is not None else None
    limit = blast_limit(draft.scenario.blast_radius, members)
    if limit is None:
        return
    most, over = 0, False
    for placed in faults:
        assert isinstance(placed.step, FaultStep)
        count = at_once(placed.step, members)
        if count > limit:
            over = True
            hint = f"write blast_radius: {{members: {count}}} in the scenario, or target fewer members"
            message = f"this fault targets {count} members, but the blast radius is {limit}"
            placed.at.below("target").say("MC111", message, hint=hint)
    most = most_at_once(draft.scenario.steps, members)
    if most > limit and not over:
        message = f"up to {most} members may have active faults at the same time, but the blast radius is {limit}"
        draft.at.below("steps").say("MC111", message, hint="overlap fewer faults, or raise blast_radius", severity="warning")


def most_at_once(steps: tuple[Step, ...], members: int | None) -> int:
    """Return the most members that may be under faults at once, if random choices never overlap.

    A member that is named twice counts once.
    """
    named: set[str] = set()

    def drawn(step: FaultStep) -> int:
        """Return the step's number of unnamed targets, and collect the targets that it names."""
        named.update(step.target.names)
        return 0 if step.target.names else at_once(step, members)

    besides = _peak(steps, {}, drawn)
    most = min(_peak(steps, {}, lambda step: at_once(step, members)), besides + len(named))
    return most if members is None else min(most, members)


def _peak(steps: tuple[Step, ...], held: dict[str, int], counted: Callable[[FaultStep], int]) -> int:
    """Return the highest number of targets that are under faults at once during the steps.

    ``active`` maps each active fault step to its target count, and is updated in place.
    """
    peak = sum(held.values())
    for step in steps:
        match step:
            case FaultStep():
                count = counted(step)
                peak = max(peak, sum(held.values()) + count)
                if step.hold is None and not (step.fault in CATALOGUE and CATALOGUE[step.fault].momentary):
                    held[step.id] = count
            case RevertStep():
                held.pop(step.revert, None)
            case ParallelStep():
                before = dict(held)
                base = sum(before.values())
                peaks = [_peak(branch, held, counted) - base for branch in _separately(step, held, before)]
                peak = max(peak, base + sum(max(0, more) for more in peaks))
            case RepeatStep():
                before_it, once = sum(held.values()), _peak(step.steps, held, counted)
                left = sum(held.values()) - before_it  # each repetition adds as many as the first
                peak = max(peak, once, once + left * (step.times - 1))
                held[step.id] = left * (step.times - 1)
    return peak


def _separately(step: ParallelStep, held: dict[str, int], before: dict[str, int]) -> Iterable[tuple[Step, ...]]:
    """Yield each parallel branch with ``active`` reset to ``before``, then merge what all branches left active."""
    left: dict[str, int] = {}
    for branch in step.branches:
        held.clear()
        held.update(before)
        yield branch
        left.update(held)
    held.clear()
    held.update(left)


def _lint_timeout(draft: Draft) -> None:
    """Report a steady-state timeout or a scenario timeout that is too short to ever be met."""
    scenario = draft.scenario
    steady = scenario.steady_state
    if steady.within.ns and steady.within < steady.lasting:
        message = (
            f"the steady state must last {steady.lasting} (`for`), but the run waits only {steady.within} for it (`within`)"
        )
        draft.place("steady_state").below("within").say("MC124", message, hint=f"write more than {steady.lasting}")
    least = least_duration(scenario)
    if least > scenario.timeout:
        message = f"the run takes at least {least}, but its timeout is {scenario.timeout}"
        own = draft.text.timeout is not None
        place = draft.at.below("timeout") if own else draft.at.below("id")
        place.say("MC124", message, hint="raise `timeout`, or shorten the holds and waits")


def least_duration(scenario: Scenario) -> Duration:
    """Return the shortest time that a run can take: its baseline, holds, waits and observation."""
    watched = max(
        (found.observed_for for found in scenario.objectives if found.type.starts_at == "revert"), default=Duration(0)
    )
    return scenario.steady_state.lasting + _lasting(scenario.steps) + watched


def _lasting(steps: tuple[Step, ...]) -> Duration:
    """Return the shortest time that the steps can take, counting holds, ramps and waits."""
    total = Duration(0)
    for step in steps:
        match step:
            case FaultStep():
                total += step.hold or (step.ramp.over if step.ramp is not None else Duration(0))
            case WaitStep():
                total += step.wait
            case RepeatStep():
                once = _lasting(step.steps)
                total += once + max(once, step.every) * (step.times - 1)
            case ParallelStep():
                total += max((_lasting(branch) for branch in step.branches), default=Duration(0))
    return total
