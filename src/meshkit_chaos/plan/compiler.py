"""Compilation of scenario steps into a dependency graph, with repetitions, ramps and random choices expanded.

Everything that can be decided before the run is decided here. Nodes are listed after their predecessors. A node's id, up to the
first dot, is the id of its step.
"""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import assert_never

from msgspec import structs

from meshkit_chaos.faults import CATALOGUE, Fault
from meshkit_chaos.faults.builtin.upgrade import BY_CONTROLLER, ROLLOUT, UPGRADE, target_version
from meshkit_chaos.plan.nodes import AdjustNode, HoldNode, InjectNode, Node, RevertNode, UntilNode
from meshkit_chaos.plan.targets import candidates_of, choose_targets, requested_target_count
from meshkit_chaos.scenario.model import (
    FaultStep,
    ParallelStep,
    RepeatStep,
    RevertStep,
    Step,
    Target,
    UntilStep,
    WaitStep,
    step_of,
)
from meshkit_chaos.slo import Duration

_ZERO = Duration(0)
Predecessors = tuple[str, ...]
Workloads = tuple[tuple[str, ...], ...]


def fault_steps(steps: Iterable[Step]) -> Iterable[FaultStep]:
    """Yield every fault step, including nested ones, in file order."""
    for step in steps:
        match step:
            case FaultStep():
                yield step
            case ParallelStep():
                for branch in step.branches:
                    yield from fault_steps(branch)
            case RepeatStep():
                yield from fault_steps(step.steps)
            case WaitStep() | UntilStep() | RevertStep():
                pass
            case _:
                assert_never(step)


def compile_steps(
    steps: tuple[Step, ...], *, members: tuple[str, ...] = (), seed: int = 0, workloads: Workloads = ()
) -> tuple[Node, ...]:
    """Compile nested steps into a graph of plan nodes. A fault with a hold becomes inject, hold and revert nodes.

    ``workloads`` are the groups of members that a controller can roll out. It does a group's upgrades only if it can do all of
    them, because it would replace the pods of a partial upgrade again.
    """
    named = {name for step in fault_steps(steps) if step.fault == UPGRADE.kind for name in step.target.names}
    build = partial(_StepCompiler, members=members, seed=seed, upgraded_by_name=named, workloads=workloads)
    compiler = build()
    compiler.add_steps(steps, (), "")
    if compiler.upgraded_in_turn and workloads:
        compiler = build(upgraded_in_turn=compiler.upgraded_in_turn)
        compiler.add_steps(steps, (), "")
    return tuple(compiler.nodes)


def seeded_jitter(limit: Duration, *, seed: int, node: str) -> Duration:
    """Return a random duration up to ``limit``, in whole milliseconds, that depends only on the seed and node."""
    number = int.from_bytes(hashlib.sha256(f"{seed}/{node}/jitter".encode()).digest()[:8], "big")
    return Duration(number * (limit.ns // 10**6 + 1) // 2**64 * 10**6)


def _ordered_union(first: Predecessors, second: Predecessors) -> Predecessors:
    """Merge two tuples of node ids in order, without duplicates."""
    return tuple(dict.fromkeys((*first, *second)))


@dataclass(slots=True, kw_only=True)
class _StepCompiler:
    """A builder of plan nodes from scenario steps.

    Its methods take the ids of the preceding nodes as ``after``, and return the ids that the next step must follow. ``suffix``
    identifies the repetition (``.2``, or ``.2.1`` if nested), and is part of every node id.
    """

    members: tuple[str, ...]
    seed: int
    upgraded_by_name: set[str]
    workloads: Workloads
    upgraded_in_turn: set[str] = field(default_factory=set)
    upgraded: set[str] = field(default_factory=set)
    nodes: list[Node] = field(default_factory=list)

    def add_steps(self, steps: tuple[Step, ...], after: Predecessors, suffix: str) -> Predecessors:
        """Add the nodes of steps that run in sequence, and return the ids of the last nodes."""
        for step in steps:
            after = self.step(step, after, suffix)
        return after

    def step(self, step: Step, after: Predecessors, suffix: str) -> Predecessors:
        """Add the nodes of one step, and return the ids of its last nodes."""
        match step:
            case FaultStep():
                return self._add_fault_step(step, after, suffix)
            case WaitStep():
                duration = step.wait + seeded_jitter(step.jitter, seed=self.seed, node=step.id + suffix)
                return self._add_hold(step.id + suffix, after, duration)
            case UntilStep():
                return self._add_until(step, step.id + suffix, after)
            case RevertStep():
                return self._add_reverts(step, after, suffix)
            case ParallelStep():
                ends = [self.add_steps(branch, after, suffix) for branch in step.branches]
                return tuple(dict.fromkeys(name for end in ends for name in end))
            case RepeatStep():
                return self._add_repeat(step, after, suffix)

    def _add_repeat(self, step: RepeatStep, after: Predecessors, suffix: str) -> Predecessors:
        """Add the nodes of every repetition, including waits for the interval and jitter."""
        due: Predecessors = ()
        for number in range(1, step.times + 1):
            repetition = f"{suffix}.{number}"
            after, due = _ordered_union(after, due), ()
            if step.every > _ZERO and number < step.times:
                due = self._add_hold(f"{step.id}{repetition}.every", after, step.every)
            jitter = seeded_jitter(step.jitter, seed=self.seed, node=step.id + repetition)
            if jitter > _ZERO:
                after = self._add_hold(f"{step.id}{repetition}.jitter", after, jitter)
            after = self.add_steps(step.steps, after, repetition)
        return after

    def _add_fault_step(self, step: FaultStep, after: Predecessors, suffix: str) -> Predecessors:
        """Add the plan nodes of a fault step, and return the ids of the last ones.

        They wait for the step's ``when`` condition, then inject the fault once, or into one member after another for a rolling
        fault.
        """
        if step.when is not None:
            after = self._add_until(step.when, f"{step.id}{suffix}.when", after)
        fault = CATALOGUE.get(step.fault)
        if fault is None or not fault.in_turn:
            return self._add_injection(step, fault, step.id + suffix, after)
        pause = Duration.parse(str(fault.completed(step.parameters).get("pause", _ZERO)))
        for number, turn in enumerate(self._split_into_turns(step), start=1):
            if number > 1 and pause > _ZERO:
                after = self._add_hold(f"{step.id}{suffix}.{number}.pause", after, pause)
            if number > 1 and step.between is not None:
                after = self._add_until(step.between, f"{step.id}{suffix}.{number}.between", after)
            after = self._add_injection(turn, fault, f"{step.id}{suffix}.{number}", after)
        return after

    def _split_into_turns(self, step: FaultStep) -> list[FaultStep]:
        """Return one step for each target, or for each workload whose controller replaces its members."""
        order = self._rolling_order(step)
        whole = [group for group in self.workloads if set(order).issuperset(group) and step.between is None]
        if step.fault == UPGRADE.kind and "drain" not in step.parameters:
            whole = [group for group in whole if self.upgraded_in_turn.isdisjoint(group)]
        elif step.fault != ROLLOUT.kind:
            whole = []
        turns = dict.fromkeys(next((group for group in whole if member in group), (member,)) for member in order)
        if step.fault == UPGRADE.kind:
            self.upgraded_in_turn.update(names[0] for names in turns if names not in whole)
        return [
            structs.replace(
                step, target=Target(names=names), parameters={**step.parameters, **(BY_CONTROLLER if names in whole else {})}
            )
            for names in turns
        ]

    def _rolling_order(self, step: FaultStep) -> tuple[str, ...]:
        """Return the members that a fault targets one at a time, chosen and ordered by the seed."""
        candidates = candidates_of(step.target, members=self.members, roles={})
        if step.fault == UPGRADE.kind:
            chosen = self._choose_upgrade_targets(step, candidates)
        else:
            count = requested_target_count(step.target, len(candidates))
            chosen = choose_targets(candidates, count=count, seed=self.seed, node=step.id)
        return tuple(
            sorted(chosen, key=lambda member: hashlib.sha256(f"{self.seed}/{step.id}/{member}/turn".encode()).digest())
        )

    def _choose_upgrade_targets(self, step: FaultStep, candidates: tuple[str, ...]) -> tuple[str, ...]:
        """Choose among the members that run the other version, and leave those that a step names until last.

        If too few are left, all candidates are returned, so that the feasibility check finds one that cannot move.
        """
        movable = tuple(
            candidate for candidate in candidates if (candidate in self.upgraded) == (target_version(step.parameters) == "old")
        )
        count = requested_target_count(step.target, len(movable))
        if not 0 < count <= len(movable):
            return candidates
        chosen: tuple[str, ...] = ()
        for named in (False, True):
            group = tuple(one for one in movable if (one in self.upgraded_by_name) == named)
            chosen += choose_targets(group, count=count - len(chosen), seed=self.seed, node=step.id)
        self.upgraded.symmetric_difference_update(chosen)
        return chosen

    def _add_injection(self, step: FaultStep, fault: Fault | None, name: str, after: Predecessors) -> Predecessors:
        """Add the plan nodes that inject one fault, ramp its intensity, keep it active and revert it. Return the last ids."""
        self.nodes.append(InjectNode(id=name, after=after, step=step, deadline=_ZERO))
        ramped = self._add_ramp(step, fault, name)
        last: Predecessors = ramped or (name,)
        if step.hold is not None:
            last = _ordered_union(self._add_hold(f"{name}.hold", (name,), step.hold), ramped)
        elif fault is None or fault.lasts:
            return last
        self.nodes.append(RevertNode(id=f"{name}.revert", after=last, injection=name))
        return (f"{name}.revert",)

    def _add_ramp(self, step: FaultStep, fault: Fault | None, name: str) -> Predecessors:
        """Add the plan nodes that gradually change a parameter of the injection ``name``: a wait and a change per step.

        Return the last node's id, or nothing if the step has no ramp.
        """
        ramp = step.ramp
        parameter = (
            next((candidate for candidate in fault.parameters if ramp and candidate.name == ramp.parameter), None)
            if fault
            else None
        )
        if ramp is None or fault is None or parameter is None:
            return ()
        last: Predecessors = (name,)
        given = fault.completed(step.parameters)
        for number in range(1, ramp.steps + 1):
            duration = Duration(ramp.over.ns * number // ramp.steps - ramp.over.ns * (number - 1) // ramp.steps)
            last = self._add_hold(f"{name}.ramp.{number}.wait", last, duration)
            value = parameter.between(given[ramp.parameter], ramp.to, number / ramp.steps)
            changed = structs.replace(step, parameters={**given, ramp.parameter: value})
            self.nodes.append(AdjustNode(id=f"{name}.ramp.{number}", after=last, injection=name, step=changed))
            last = (f"{name}.ramp.{number}",)
        return self._add_hold(f"{name}.ramp.end", last, duration)  # the revert must not follow the final value at once

    def _add_reverts(self, step: RevertStep, after: Predecessors, suffix: str) -> Predecessors:
        """Add revert nodes, newest first, for the named step's injections in this repetition, or else for all of them."""
        injections = [node.id for node in self.nodes if isinstance(node, InjectNode) and step_of(node.id) == step.revert]
        prefix = step.revert + suffix
        selected = (
            [name for name in injections if name == prefix or name.startswith(prefix + ".")] or injections or [step.revert]
        )
        for place, injection in enumerate(reversed(selected), start=1):
            name = step.id + suffix if len(selected) == 1 else f"{step.id}{suffix}.{place}"
            known = tuple(node.id for node in self.nodes if node.id == injection)
            ramped = tuple(node.id for node in self.nodes if isinstance(node, AdjustNode) and node.injection == injection)[-1:]
            self.nodes.append(RevertNode(id=name, after=_ordered_union(after, known + ramped), injection=injection))
            after = (name,)
        return after

    def _add_hold(self, name: str, after: Predecessors, duration: Duration) -> Predecessors:
        """Add a node that waits for a fixed time, and return its id."""
        self.nodes.append(HoldNode(id=name, after=after, lasting=duration))
        return (name,)

    def _add_until(self, step: UntilStep, name: str, after: Predecessors) -> Predecessors:
        """Add a node that waits for an indicator, and return its id."""
        node = UntilNode(
            id=name, after=after, indicator=step.until, timeout=step.timeout, or_go_on=step.or_go_on, state=step.state
        )
        self.nodes.append(node)
        return (name,)
