"""Conversion of a validated scenario into a frozen ``Scenario``, with defaults applied and source locations kept.

Only invalid faults and fault parameters are reported here. The lint rules check everything else.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial

from msgspec import UNSET, Struct, structs

from meshkit_chaos.scenario.builders.fault_parameters import resolve_fault_parameters
from meshkit_chaos.scenario.builders.indicators import AnalysedIndicator, LintContext
from meshkit_chaos.scenario.model import (
    BlastRadius,
    CheckPrerequisite,
    FaultStep,
    GuardRail,
    IndicatorPrerequisite,
    MembersPrerequisite,
    ParallelStep,
    Prerequisite,
    Ramp,
    Repeats,
    RepeatStep,
    RevertStep,
    Rollback,
    Scenario,
    SteadyState,
    Step,
    Target,
    UntilStep,
    WaitStep,
)
from meshkit_chaos.scenario.schema.scenarios import (
    BlastRadiusText,
    CheckNeed,
    DefaultsText,
    FaultText,
    IndicatorNeed,
    MembersNeed,
    ParallelText,
    RampText,
    RepeatsText,
    RepeatText,
    RevertText,
    RollbackText,
    ScenarioText,
    SteadyStateText,
    StepText,
    UntilText,
    WaitText,
    WhenText,
)
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration

_LONGEST_FINAL_CHECK = Duration(5 * 10**9)
"""Keeps a long baseline from being repeated in full after the rollback."""


class LocatedStep(Struct, frozen=True):
    """A scenario step and its location in the YAML file."""

    step: Step
    at: Location


class ScenarioDraft(Struct, frozen=True, kw_only=True):
    """A built scenario, with the source locations that lint rules need to report problems.

    ``steps`` lists all steps in file order, including nested ones. ``uses`` lists every reference to an indicator with its
    location. ``shared`` holds the file's defaults.
    """

    scenario: Scenario
    text: ScenarioText
    at: Location
    defaults_at: Location
    steps: tuple[LocatedStep, ...]
    uses: tuple[tuple[str, Location], ...]
    shared: DefaultsText
    objectives_at: tuple[Location, ...]
    """The location of each objective. The scenario's own come first, and then its invariants."""

    def is_set(self, key: str) -> bool:
        """Return whether the scenario or the file's defaults set ``key`` explicitly, even to its default value."""
        return getattr(self.text, key) is not None or getattr(self.shared, key) is not None

    def location_of(self, key: str) -> Location:
        """Return where a scenario's YAML ``key`` is written: in the scenario itself, or in the file's defaults."""
        return _key_location(key, text=self.text, at=self.at, defaults_at=self.defaults_at)


def _key_location(key: str, *, text: ScenarioText, at: Location, defaults_at: Location) -> Location:
    """Return the location of a scenario key: in the scenario if it is set there, otherwise in the defaults."""
    own = key not in DefaultsText.DEFAULTABLE or getattr(text, key) is not None
    return (at if own else defaults_at).child(key)


def build_scenario_draft(
    text: ScenarioText,
    *,
    at: Location,
    defaults: DefaultsText,
    defaults_at: Location,
    measured: dict[str, AnalysedIndicator],
    context: LintContext,
) -> ScenarioDraft:
    """Build one scenario from its validated YAML, together with the source locations that lint needs.

    ``measured`` holds all indicators of the file. The scenario gets those that it uses, in file order.
    """
    placed: list[LocatedStep] = []
    steps = _StepBuilder(placed).build_steps(text.steps, at.child("steps"))
    scenario = _build_scenario(text, steps=steps, shared=defaults)
    place = partial(_key_location, text=text, at=at, defaults_at=defaults_at)
    own_ids = {objective.id for objective in scenario.objectives}
    listed = (defaults.invariants if text.invariants is None else text.invariants) or ()
    invariants = {number: one.value() for number, one in enumerate(listed) if one.value().id not in own_ids}
    objectives_at = (
        *(at.child("objectives", number) for number in range(len(scenario.objectives))),
        *(place("invariants").child(number) for number in invariants),
    )
    scenario = structs.replace(scenario, objectives=(*scenario.objectives, *invariants.values()))
    rollback = text.rollback or defaults.rollback or RollbackText()
    uses = tuple(_find_indicator_uses(scenario, place, placed, objectives_at))
    uses += tuple(_find_rollback_uses(rollback, place("rollback"), workloads=context.workloads))
    used = with_probe_dependencies((name for name, _ in uses), measured)
    indicators = tuple(found.indicator for name, found in measured.items() if name in used)
    complete = structs.replace(scenario, indicators=indicators)
    workloads = (context.workloads or {}).values()
    complete = structs.replace(
        complete, workloads=tuple(workload for workload in workloads if workload.name in complete.named_workloads)
    )
    return ScenarioDraft(
        scenario=_with_verified_workloads(complete, may_stay_bad=rollback.may_stay_bad or ()),
        text=text,
        at=at,
        defaults_at=defaults_at,
        steps=tuple(placed),
        uses=uses,
        shared=defaults,
        objectives_at=objectives_at,
    )


def _with_verified_workloads(scenario: Scenario, *, may_stay_bad: Collection[str]) -> Scenario:
    """List the loads and workloads to verify after the rollback. An exception names one, or an indicator that measures it."""
    if scenario.quiet or not scenario.blocking_workloads:
        return scenario
    others = tuple(objective for objective in scenario.objectives if objective.indicator not in may_stay_bad)
    verified = (name for name in structs.replace(scenario, objectives=others).blocking_workloads if name not in may_stay_bad)
    return structs.replace(scenario, rollback=structs.replace(scenario.rollback, workloads=tuple(verified)))


def with_probe_dependencies(names: Iterable[str], measured: Mapping[str, AnalysedIndicator]) -> frozenset[str]:
    """Return the given indicator names, plus those of other indicators whose health probes their queries read.

    ``measured`` holds all indicators of the scenario file, by name.
    """
    used = frozenset(names)
    return used.union(*(measured[name].reads for name in used if name in measured))


def _build_scenario(text: ScenarioText, *, steps: tuple[Step, ...], shared: DefaultsText) -> Scenario:
    """Build a scenario without its indicators, taking unset keys from the file's defaults."""
    defaults = {key: getattr(shared, key) for key in DefaultsText.DEFAULTABLE if getattr(text, key) is None}
    text = text.model_copy(update=defaults)
    radius = text.blast_radius or BlastRadiusText()
    steady_state, rollback = _build_steady_state(text.steady_state), text.rollback or RollbackText()
    restored = (name for name in steady_state.indicators if name not in (rollback.may_stay_bad or ()))
    verified = tuple(dict.fromkeys((*(rollback.verify or ()), *restored)))
    return build_value(
        Scenario,
        text,
        id=text.id,
        title=text.title,
        prerequisites=tuple(
            _build_prerequisite(prerequisite, position) for position, prerequisite in enumerate(text.prerequisites or (), 1)
        ),
        steady_state=steady_state,
        indicators=(),
        steps=steps,
        objectives=tuple(objective.value() for objective in text.objectives),
        guard_rails=tuple(GuardRail(indicator=rail.indicator, bad_for=rail.bad_for) for rail in text.guard_rails or ()),
        rollback=build_value(Rollback, rollback, verify=verified, lasting=min(steady_state.lasting, _LONGEST_FINAL_CHECK)),
        repeats=build_value(Repeats, text.repeats or RepeatsText()),
        blast_radius=BlastRadius(members=radius.members, share=radius.share),
    )


def _build_steady_state(text: SteadyStateText | None) -> SteadyState:
    """Convert a scenario's ``steady_state`` mapping to its frozen value, which is empty if the key is missing."""
    if text is None:
        return SteadyState(indicators=(), lasting=Duration(0))
    return build_value(SteadyState, text, indicators=tuple(text.indicators), lasting=text.lasting)


def _build_prerequisite(text: MembersNeed | IndicatorNeed | CheckNeed, position: int) -> Prerequisite:
    """Build a condition that must hold before a scenario runs, from its YAML settings.

    An unnamed check is named after its ``position`` in the list.
    """
    match text:
        case MembersNeed():
            return MembersPrerequisite(up=text.members, role=text.role)
        case IndicatorNeed():
            return build_value(IndicatorPrerequisite, text, indicator=text.indicator)
        case CheckNeed():
            return build_value(CheckPrerequisite, text, name=text.name or f"check-{position}", check=text.check.value())


class _StepBuilder(Struct, frozen=True):
    """A builder of scenario steps that numbers them in file order, so that default ids are unique."""

    placed: list[LocatedStep]

    def build_steps(self, texts: list[StepText], at: Location) -> tuple[Step, ...]:
        """Build a list of scenario steps from their YAML settings. ``at`` is the list's location in the file."""
        return tuple(self.step(text, at.child(position)) for position, text in enumerate(texts))

    def step(self, text: StepText, at: Location) -> Step:
        """Build one scenario step from its YAML settings, and record it with its location ``at`` in the file."""
        position = len(self.placed)
        self.placed.append(
            LocatedStep(WaitStep(id="", wait=Duration(0)), at)
        )  # reserve the number while nested steps are built
        step = self.convert_step(text, at, number=position + 1)
        self.placed[position] = LocatedStep(step, at)
        return step

    def convert_step(self, text: StepText, at: Location, *, number: int) -> Step:
        """Convert a validated step into its frozen value. ``number`` is used for the default id."""
        match text:
            case FaultText():
                parameters = resolve_fault_parameters(text.fault, text.parameters or {}, at=at)
                return FaultStep(
                    id=text.id or f"fault-{number}",
                    fault=text.fault,
                    target=build_value(
                        Target,
                        text.target,
                        node=text.target.node or UNSET,
                        zone=text.target.zone or UNSET,
                        labels=text.target.labels or UNSET,
                    ),
                    hold=text.hold,
                    parameters=parameters,
                    when=_build_until_step(text.when, name="when") if text.when is not None else None,
                    ramp=_build_ramp(text.ramp) if text.ramp is not None else None,
                    between=_build_until_step(text.between, name="between") if text.between is not None else None,
                    may_exit=tuple(text.may_exit) if text.may_exit else UNSET,
                )
            case WaitText():
                return build_value(WaitStep, text, id=text.id or f"wait-{number}", wait=text.wait)
            case UntilText():
                return _build_until_step(text, name=text.id or f"until-{number}")
            case RevertText():
                return RevertStep(id=text.id or f"revert-{number}", revert=text.revert)
            case ParallelText():
                branches = tuple(
                    self.build_steps(branch, at.child("parallel", place)) for place, branch in enumerate(text.parallel)
                )
                return ParallelStep(id=text.id or f"parallel-{number}", branches=branches)
            case RepeatText():
                steps = self.build_steps(text.steps, at.child("steps"))
                return build_value(RepeatStep, text, id=text.id or f"repeat-{number}", times=text.repeat, steps=steps)


def _build_until_step(text: WhenText, *, name: str) -> UntilStep:
    """Build the step with the id ``name`` that waits until an indicator is good, or bad, from its YAML settings."""
    return build_value(UntilStep, text, id=name, until=text.until, timeout=text.timeout)


def _build_ramp(text: RampText) -> Ramp:
    """Convert a fault step's ``ramp`` mapping, which changes one fault parameter gradually, to its frozen value."""
    return build_value(Ramp, text, parameter=text.parameter, to=text.to, over=text.over)


def _find_indicator_uses(
    scenario: Scenario,
    locate: Callable[[str], Location],
    steps: list[LocatedStep],
    objectives_at: tuple[Location, ...],
) -> Iterator[tuple[str, Location]]:
    """Yield the name and location of every reference to an indicator in a scenario, apart from its rollback."""
    for number, name in enumerate(scenario.steady_state.indicators):
        yield name, locate("steady_state").child("indicators", number)
    for number, prerequisite in enumerate(scenario.prerequisites):
        if isinstance(prerequisite, IndicatorPrerequisite):
            yield prerequisite.indicator, locate("prerequisites").child(number, "indicator")
    for placed in steps:
        if isinstance(placed.step, UntilStep):
            yield placed.step.until, placed.at.child("until")
        if isinstance(placed.step, FaultStep):
            yield from ((condition.until, placed.at.child(key, "until")) for key, condition in placed.step.wait_conditions)
    for objective, at in zip(scenario.objectives, objectives_at, strict=True):
        if objective.on_indicator:
            yield objective.indicator, at.child(objective.form)
    for number, rail in enumerate(scenario.guard_rails):
        yield rail.indicator, locate("guard_rails").child(number, "indicator")


def _find_rollback_uses(
    rollback: RollbackText, at: Location, *, workloads: Collection[str] | None
) -> Iterator[tuple[str, Location]]:
    """Yield each indicator that ``rollback`` names, with its location.

    ``may_stay_bad`` can also name ``workloads``, which are None if their definitions have errors.
    """
    yield from ((name, at.child("verify", number)) for number, name in enumerate(rollback.verify or ()))
    for number, name in enumerate(rollback.may_stay_bad or ()):
        if workloads is not None and name not in workloads:
            yield name, at.child("may_stay_bad", number)
