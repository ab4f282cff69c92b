"""Conversion of a validated scenario into a frozen ``Scenario``, with defaults applied and source locations kept.

Only invalid faults and fault parameters are reported here. The lint rules check everything else.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial

from msgspec import Struct, structs

from meshkit_chaos.scenario.build_indicators import MeasuredIndicator
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar import (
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
from meshkit_chaos.scenario.parameters import fault_parameters
from meshkit_chaos.slo import Duration


class Placed(Struct, frozen=True):
    """A scenario step and its location in the YAML file."""

    step: Step
    at: At


class Draft(Struct, frozen=True, kw_only=True):
    """A built scenario, with the source locations that lint rules need to report problems.

    ``steps`` lists all steps in file order, including nested ones. ``uses`` lists every reference to an indicator with its
    location. ``shared`` holds the file's defaults.
    """

    scenario: Scenario
    text: ScenarioText
    at: At
    defaults_at: At
    steps: tuple[Placed, ...]
    uses: tuple[tuple[str, At], ...]
    shared: DefaultsText

    def says(self, key: str) -> bool:
        """Return whether the scenario or the file's defaults set ``key`` explicitly, even to its default value."""
        return getattr(self.text, key) is not None or getattr(self.shared, key) is not None

    def place(self, key: str) -> At:
        """Return where ``key`` is written: in the scenario, or in the file's defaults."""
        return _place(key, text=self.text, at=self.at, defaults_at=self.defaults_at)


def _place(key: str, *, text: ScenarioText, at: At, defaults_at: At) -> At:
    """Return the location of a scenario key: in the scenario if it is set there, otherwise in the defaults."""
    own = key not in DefaultsText.DEFAULTABLE or getattr(text, key) is not None
    return (at if own else defaults_at).below(key)


def built_scenario(
    text: ScenarioText, *, at: At, shared: DefaultsText, defaults_at: At, measured: dict[str, MeasuredIndicator]
) -> Draft:
    """Build one scenario, including the indicators that it uses in file order."""
    placed: list[Placed] = []
    steps = _Steps(placed).sequence(text.steps, at.below("steps"))
    scenario = _scenario(text, steps=steps, shared=shared)
    place = partial(_place, text=text, at=at, defaults_at=defaults_at)
    uses = tuple(_indicator_uses(scenario, place, placed))
    used = with_probes_read((name for name, _ in uses), measured)
    indicators = tuple(found.indicator for name, found in measured.items() if name in used)
    complete = structs.replace(scenario, indicators=indicators)
    return Draft(scenario=complete, text=text, at=at, defaults_at=defaults_at, steps=tuple(placed), uses=uses, shared=shared)


def with_probes_read(names: Iterable[str], measured: Mapping[str, MeasuredIndicator]) -> frozenset[str]:
    """Return the indicator names, plus the names of the indicators whose probes their queries read."""
    used = frozenset(names)
    return used.union(*(measured[name].reads for name in used if name in measured))


def _scenario(text: ScenarioText, *, steps: tuple[Step, ...], shared: DefaultsText) -> Scenario:
    """Build a scenario without its indicators, taking unset keys from the file's defaults."""
    defaults = {key: getattr(shared, key) for key in DefaultsText.DEFAULTABLE if getattr(text, key) is None}
    text = text.model_copy(update=defaults)
    radius = text.blast_radius or BlastRadiusText()
    return filled(
        Scenario,
        text,
        id=text.id,
        title=text.title,
        prerequisites=tuple(_prerequisite(need, position) for position, need in enumerate(text.prerequisites or (), 1)),
        steady_state=_steady_state(text.steady_state),
        indicators=(),
        steps=steps,
        objectives=tuple(objective.value() for objective in text.objectives),
        guard_rails=tuple(GuardRail(indicator=rail.indicator, bad_for=rail.bad_for) for rail in text.guard_rails or ()),
        rollback=filled(Rollback, text.rollback or RollbackText()),
        repeats=filled(Repeats, text.repeats or RepeatsText()),
        blast_radius=BlastRadius(members=radius.members, share=radius.share),
    )


def _steady_state(text: SteadyStateText | None) -> SteadyState:
    if text is None:
        return SteadyState(indicators=(), lasting=Duration(0))
    return filled(SteadyState, text, indicators=tuple(text.indicators), lasting=text.lasting)


def _prerequisite(need: MembersNeed | IndicatorNeed | CheckNeed, position: int) -> Prerequisite:
    """Build a prerequisite. An unnamed check is named after its ``position`` in the list."""
    match need:
        case MembersNeed():
            return MembersPrerequisite(up=need.members, role=need.role)
        case IndicatorNeed():
            return filled(IndicatorPrerequisite, need, indicator=need.indicator)
        case CheckNeed():
            return filled(CheckPrerequisite, need, name=need.name or f"check-{position}", check=need.check.value())


class _Steps(Struct, frozen=True):
    """A builder of scenario steps that numbers them in file order, so that default ids are unique."""

    placed: list[Placed]

    def sequence(self, texts: list[StepText], at: At) -> tuple[Step, ...]:
        return tuple(self.step(text, at.below(position)) for position, text in enumerate(texts))

    def step(self, text: StepText, at: At) -> Step:
        """Build one step, and record it with its location."""
        position = len(self.placed)
        self.placed.append(Placed(WaitStep(id="", wait=Duration(0)), at))  # reserve the number while nested steps are built
        step = self.built(text, at, number=position + 1)
        self.placed[position] = Placed(step, at)
        return step

    def built(self, text: StepText, at: At, *, number: int) -> Step:
        """Convert a validated step into its frozen value. ``number`` is used for the default id."""
        match text:
            case FaultText():
                parameters = fault_parameters(text.fault, text.parameters or {}, at=at)
                return FaultStep(
                    id=text.id or f"fault-{number}",
                    fault=text.fault,
                    target=filled(Target, text.target),
                    hold=text.hold,
                    parameters=parameters,
                    when=_until(text.when, name="when") if text.when is not None else None,
                    ramp=_ramp(text.ramp) if text.ramp is not None else None,
                    between=_until(text.between, name="between") if text.between is not None else None,
                )
            case WaitText():
                return filled(WaitStep, text, id=text.id or f"wait-{number}", wait=text.wait)
            case UntilText():
                return _until(text, name=text.id or f"until-{number}")
            case RevertText():
                return RevertStep(id=text.id or f"revert-{number}", revert=text.revert)
            case ParallelText():
                branches = tuple(
                    self.sequence(branch, at.below("parallel", place)) for place, branch in enumerate(text.parallel)
                )
                return ParallelStep(id=text.id or f"parallel-{number}", branches=branches)
            case RepeatText():
                steps = self.sequence(text.steps, at.below("steps"))
                return filled(RepeatStep, text, id=text.id or f"repeat-{number}", times=text.repeat, steps=steps)


def _until(text: WhenText, *, name: str) -> UntilStep:
    return filled(UntilStep, text, id=name, until=text.until, timeout=text.timeout)


def _ramp(text: RampText) -> Ramp:
    return filled(Ramp, text, parameter=text.parameter, to=text.to, over=text.over)


def _indicator_uses(scenario: Scenario, place: Callable[[str], At], steps: list[Placed]) -> Iterator[tuple[str, At]]:
    """Yield the name and location of every reference to an indicator in a scenario."""
    for number, name in enumerate(scenario.steady_state.indicators):
        yield name, place("steady_state").below("indicators", number)
    for number, need in enumerate(scenario.prerequisites):
        if isinstance(need, IndicatorPrerequisite):
            yield need.indicator, place("prerequisites").below(number, "indicator")
    for placed in steps:
        if isinstance(placed.step, UntilStep):
            yield placed.step.until, placed.at.below("until")
        if isinstance(placed.step, FaultStep):
            yield from ((one.until, placed.at.below(key, "until")) for key, one in placed.step.waits_for)
    for number, objective in enumerate(scenario.objectives):
        yield objective.indicator, place("objectives").below(number, objective.form)
    for number, rail in enumerate(scenario.guard_rails):
        yield rail.indicator, place("guard_rails").below(number, "indicator")
    for number, name in enumerate(scenario.rollback.verify):
        yield name, place("rollback").below("verify", number)
