"""The frozen model of a scenario file, and facts that follow from it, such as its number of steps."""

from collections.abc import Callable, Iterable, Sequence
from typing import Final, Literal, assert_never

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.faults import ParameterValue
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo import Band, Check, Duration, Indicator, Objective, Ratio
from meshkit_chaos.slo.probe import WorkloadCheck
from meshkit_chaos.slo.workload import Workload

ScenarioSeverity = Literal["low", "medium", "high", "critical"]


class Target(Struct, frozen=True, kw_only=True):
    """The members that a fault targets: candidates by ``names``, ``role`` and ``not_role``, and how many to choose.

    Without ``count`` or ``share``, it selects all named members or role holders, or one member if no names or role are set. A
    share is rounded up, and the plan's seed makes the choice. With ``same``, a repeated step targets the same members each
    time. ``dependency`` targets a service instead of members, and excludes the other fields. ``node``, ``zone`` and ``labels``
    narrow the candidates as ``role`` does.
    """

    names: tuple[str, ...] = ()
    role: str | None = None
    not_role: str | None = None
    count: int | None = None
    share: Ratio | None = None
    same: bool = False
    dependency: str | None = None
    node: str | UnsetType = UNSET  # not None, which would change the digests of recorded plans
    zone: str | UnsetType = UNSET
    labels: dict[str, str] | UnsetType = UNSET

    @property
    def placement(self) -> dict[str, str]:
        """Those of the keys ``node``, ``zone`` and ``labels`` that are set, with their values as text."""
        labels = ",".join(f"{key}={value}" for key, value in sorted((self.labels or {}).items()))
        return {key: value for key, value in (("node", self.node), ("zone", self.zone), ("labels", labels)) if value}

    @property
    def matches_at_injection(self) -> bool:
        """Whether the target selects by role or placement, so that the number of matches is unknown before the run."""
        return self.role is not None or bool(self.placement)


class Ramp(Struct, frozen=True, kw_only=True):
    """A gradual change of one parameter of an active fault to the value ``to``, in equal steps."""

    parameter: str
    to: ParameterValue
    over: Duration
    steps: int = 10


STEP_TARGET: Final = "target"
"""The word in ``may_exit`` that stands for the step's own targets."""


class FaultStep(Struct, frozen=True, kw_only=True, tag_field="step", tag="fault"):
    """A step that injects a fault, once the optional ``when`` condition is met.

    With ``hold``, the fault is reverted after that time. Otherwise it stays active until a revert step or the rollback. A
    ``ramp`` starts at the injection. If members are targeted one at a time, ``between`` is the condition to wait for before
    each next member. ``may_exit`` names the members and roles that may exit by themselves once the fault is injected.
    """

    id: str
    fault: str
    target: Target
    hold: Duration | None = None
    parameters: dict[str, ParameterValue] = {}
    when: UntilStep | None = None
    ramp: Ramp | None = None
    between: UntilStep | None = None
    may_exit: tuple[str, ...] | UnsetType = UNSET  # not (), which would change the digests of recorded plans

    @property
    def wait_conditions(self) -> tuple[tuple[str, UntilStep], ...]:
        """The indicator states that the step waits for, each with its YAML key.

        ``when`` is awaited before the injection, and ``between`` before each further member. Unset keys are left out.
        """
        return tuple(
            (name, condition) for name, condition in (("when", self.when), ("between", self.between)) if condition is not None
        )


class WaitStep(Struct, frozen=True, kw_only=True, tag_field="step", tag="wait"):
    """A step that waits for ``wait``, plus a seeded random time of up to ``jitter``."""

    id: str
    wait: Duration
    jitter: Duration = Duration(0)


class UntilStep(Struct, frozen=True, kw_only=True, tag_field="step", tag="until"):
    """A step that waits until an indicator is good, or bad. A timeout aborts the run unless ``or_go_on`` is set."""

    id: str
    until: str
    timeout: Duration
    or_go_on: bool = False
    state: Literal["good", "bad"] = "good"


class RevertStep(Struct, frozen=True, kw_only=True, tag_field="step", tag="revert"):
    """A step that reverts every active injection of an earlier fault step, newest first."""

    id: str
    revert: str


class ParallelStep(Struct, frozen=True, kw_only=True, tag_field="step", tag="parallel"):
    """A step that runs branches in parallel, and ends when all of them have ended."""

    id: str
    branches: tuple[tuple[Step, ...], ...]


class RepeatStep(Struct, frozen=True, kw_only=True, tag_field="step", tag="repeat"):
    """A step that repeats its steps at the interval ``every``, or back to back if they take longer.

    Each repetition is delayed by a seeded random time of up to ``jitter``. The delays do not accumulate.
    """

    id: str
    times: int
    steps: tuple[Step, ...]
    every: Duration = Duration(0)
    jitter: Duration = Duration(0)


Step = FaultStep | WaitStep | UntilStep | RevertStep | ParallelStep | RepeatStep


class MembersPrerequisite(Struct, frozen=True, kw_only=True, tag_field="needs", tag="members"):
    """A prerequisite on the number of members that are up and not paused, optionally only those with a role."""

    up: Band
    role: str | None = None


class IndicatorPrerequisite(Struct, frozen=True, kw_only=True, tag_field="needs", tag="indicator"):
    """A prerequisite that an indicator becomes good in the time ``within``."""

    indicator: str
    within: Duration = Duration(10 * 10**9)


class CheckPrerequisite(Struct, frozen=True, kw_only=True, tag_field="needs", tag="check"):
    """A prerequisite that a check succeeds on every member in the time ``within``."""

    name: str
    check: Check
    within: Duration = Duration(10 * 10**9)


Prerequisite = MembersPrerequisite | IndicatorPrerequisite | CheckPrerequisite


class SteadyState(Struct, frozen=True, kw_only=True):
    """The healthy state: indicators that must be good throughout the baseline, whose length is ``lasting``.

    ``within`` is how long to wait for such a period. Zero allows only one attempt.
    """

    indicators: tuple[str, ...]
    lasting: Duration
    within: Duration = Duration(0)


class GuardRail(Struct, frozen=True, kw_only=True):
    """An abort condition: the run is rolled back if the indicator is bad or unobservable throughout ``bad_for``."""

    indicator: str
    bad_for: Duration


class Rollback(Struct, frozen=True, kw_only=True):
    """The settings for reverting all faults at the end of a run: a timeout, and indicators that must be good afterwards.

    ``verify`` includes the steady state's indicators, except those that may stay bad. The members' state is always verified.
    ``lasting``: how long the indicators must have been good. If it is unset, one good sample is enough. ``workloads``: the
    loads and workloads that must work again; unset if no blocking objective names one, and in plans older than that rule.
    """

    within: Duration = Duration(30 * 10**9)
    verify: tuple[str, ...] = ()
    lasting: Duration | UnsetType = UNSET
    workloads: tuple[str, ...] | UnsetType = UNSET


class Repeats(Struct, frozen=True, kw_only=True):
    """How often to run a scenario: at most ``up_to`` times.

    It fails as soon as ``fail_at`` runs have failed, and passes as soon as ``up_to - fail_at + 1`` runs have passed.
    """

    up_to: int = 1
    fail_at: int = 1


class BlastRadius(Struct, frozen=True, kw_only=True):
    """The most members that may be under a fault at once, as a number or a share. The smaller limit applies."""

    members: int | None = None
    share: Ratio | None = None


class Scenario(Struct, frozen=True, kw_only=True):
    """A chaos experiment: the steady state, the faults to inject, the objectives and the abort conditions.

    ``spread`` is the injection window after the baseline. Each run injects its first fault at a different offset in it.
    """

    id: str
    title: str
    description: str = ""
    tags: tuple[str, ...] = ()
    owner: str = ""
    severity: ScenarioSeverity = "medium"
    modules: tuple[str, ...] = ()
    prerequisites: tuple[Prerequisite, ...] = ()
    steady_state: SteadyState
    indicators: tuple[Indicator, ...]
    steps: tuple[Step, ...]
    objectives: tuple[Objective, ...]
    guard_rails: tuple[GuardRail, ...] = ()
    rollback: Rollback = Rollback()
    repeats: Repeats = Repeats()
    blast_radius: BlastRadius = BlastRadius()
    timeout: Duration = Duration.parse("5m")
    spread: Duration = Duration(0)
    workloads: tuple[Workload, ...] = ()

    @property
    def named_workloads(self) -> frozenset[str]:
        """The names of the workloads that the scenario's objectives and indicators refer to."""
        measured = self._measured_workloads.values()
        return frozenset((*measured, *(objective.indicator for objective in self.objectives if objective.on_workload)))

    @property
    def blocking_workloads(self) -> tuple[str, ...]:
        """The names of the loads and workloads that a blocking objective names, itself or through its indicator."""
        measured = self._measured_workloads
        blocking = (objective for objective in self.objectives if not objective.informational)
        named = {
            objective.indicator if objective.on_workload else measured.get(objective.indicator)
            for objective in blocking
            if objective.on_workload or objective.on_indicator
        }
        return tuple(workload.name for workload in self.workloads if workload.name in named)

    @property
    def verified_workloads(self) -> tuple[str, ...]:
        """The names of the loads and workloads that must work again after the rollback."""
        return tuple(name for name in self.blocking_workloads if name in (self.rollback.workloads or ()))

    @property
    def verified_indicators(self) -> tuple[str, ...]:
        """The names of the indicators that must be good after the rollback, including those that hold a load's limit."""
        measured, loads = self._measured_workloads, {workload.name for workload in self.workloads if workload.load}
        blocking = (
            objective.indicator for objective in self.objectives if objective.on_indicator and not objective.informational
        )
        on_loads = (name for name in blocking if measured.get(name) in loads.intersection(self.verified_workloads))
        return tuple(dict.fromkeys((*self.rollback.verify, *on_loads)))

    @property
    def _measured_workloads(self) -> dict[str, str]:
        checks = ((indicator.name, indicator.probe.check) for indicator in self.indicators if indicator.probe is not None)
        return {name: check.workload for name, check in checks if isinstance(check, WorkloadCheck)}

    @property
    def quiet(self) -> bool:
        """Whether the scenario has no step that injects a fault, so that the system is only observed."""
        return not any(map(contains_fault, self.steps))

    def indicator(self, name: str) -> Indicator:
        return next(indicator for indicator in self.indicators if indicator.name == name)


ScenarioFilter = Callable[[Scenario], bool]


def contains_fault(step: Step) -> bool:
    """Return whether a step is a fault step or contains one."""
    match step:
        case ParallelStep():
            return any(contains_fault(child) for branch in step.branches for child in branch)
        case RepeatStep():
            return any(map(contains_fault, step.steps))
        case FaultStep() | WaitStep() | UntilStep() | RevertStep():
            pass
        case _:
            assert_never(step)
    return isinstance(step, FaultStep)


class ScenarioFile(Struct, frozen=True, kw_only=True):
    """The frozen contents of a scenario file.

    ``environment`` is the path as written in the file, and ``digest`` is the hash of the file's bytes. ``was`` maps a renamed
    scenario's id to its previous id; it is kept outside the scenario, because a rename does not change what runs.
    ``indicators`` includes unused ones. ``good_when_down`` names those that ``calibrate`` expects to stay good.
    """

    path: str
    digest: str
    environment: str | None
    scenarios: tuple[Scenario, ...]
    was: dict[str, str] = {}
    indicators: tuple[Indicator, ...] = ()
    good_when_down: tuple[str, ...] = ()
    rule_files: tuple[str, ...] = ()


# Assignment of a run's injections to the ``converge`` objectives that evaluate them, so that none is missed.
#
# Lint, the runner and the evaluator all use this, so they agree on how long each injection is observed.


def step_of(node: str) -> str:
    """Return the id of the step that a plan node belongs to."""
    return node.partition(".")[0]


def injections_evaluated_by(objective: Objective, objectives: Sequence[Objective], injected: Sequence[str]) -> tuple[str, ...]:
    """Return the injections after which a ``converge`` (recovery time) objective is evaluated.

    ``injected`` holds the run's injections in order. The objective gets those of its own step. An injection that no objective
    on the same indicator names belongs to the objective of the nearest earlier step.
    """
    others = [other for other in objectives if other.indicator == objective.indicator and other.type.measures == "recovery"]
    named = {other.after for other in others if other.after is not None}
    owners = {_reference_step(other, injected) for other in others if other.type.starts_at == "injection"}
    own = _reference_step(objective, injected)
    owner: str | None = None
    counted = []
    for node in injected:
        step = step_of(node)
        if step in owners:
            owner = step
        if step == own or (owner == own and owner is not None and step not in named):
            counted.append(node)
    return tuple(counted)


def _reference_step(objective: Objective, injected: Sequence[str]) -> str | None:
    """Return the step that an objective is measured from: its ``after``, or else the first injected step."""
    if objective.after is not None:
        return objective.after
    return step_of(injected[0]) if injected else None


class PlanRejection(Struct, frozen=True, kw_only=True):
    """A reason why a scenario cannot run in an environment.

    ``step`` and ``key`` identify the step and the key that cause it. Both are empty if it concerns the whole scenario.
    """

    reason: str
    step: str = ""
    key: str = ""
    hint: str = ""

    def __str__(self) -> str:
        """Format the reason why the scenario cannot run, with the step that causes it and the hint."""
        suffix = f" ({self.hint})" if self.hint else ""
        return f"step {self.step}: {self.reason}{suffix}" if self.step else f"{self.reason}{suffix}"


RejectionFinder = Callable[[Scenario, EnvironmentDescription], Iterable[PlanRejection]]
"""A function that finds every reason why a scenario cannot run in an environment, from their files alone."""


MAX_STEPS: Final = 2000
"""A longer plan would be possible, but too long for anyone to read."""


def count_expanded_steps(steps: tuple[Step, ...]) -> int:
    """Count a scenario's steps once its repetitions and gradual parameter changes (ramps) are expanded.

    A fault that targets members one at a time counts once.
    """
    total = 0
    for step in steps:
        match step:
            case RepeatStep():
                total += step.times * (1 + count_expanded_steps(step.steps))
            case ParallelStep():
                total += sum(count_expanded_steps(branch) for branch in step.branches)
            case FaultStep(ramp=Ramp(steps=ramp_steps)):
                total += 1 + ramp_steps
            case FaultStep() | WaitStep() | UntilStep() | RevertStep():
                total += 1
            case _:
                assert_never(step)
    return total
