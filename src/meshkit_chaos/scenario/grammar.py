"""The schema of ``chaos-scenarios.yaml``, version 1.

The models mirror the file, apply no defaults and reject unknown keys. Their descriptions are the source of the JSON Schema and
the reference.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Literal

from meshkit_chaos.scenario.filling import listed, usual
from meshkit_chaos.scenario.grammar_checks import CheckText
from meshkit_chaos.scenario.grammar_marks import BeforeValidator, Field, Tag
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_objectives import ObjectiveText
from meshkit_chaos.scenario.grammar_values import (
    TAG_MARK,
    BandText,
    Identifier,
    Line,
    ParameterText,
    QueryText,
    Scalar,
    SomeShare,
    Span,
    SpanOrZero,
    Text,
    Version,
    key,
    needed,
    one_of_keys,
)
from meshkit_chaos.scenario.model import (
    CheckPrerequisite,
    Importance,
    IndicatorPrerequisite,
    Ramp,
    Repeats,
    RepeatStep,
    Rollback,
    Scenario,
    SteadyState,
    Target,
    UntilStep,
    WaitStep,
)
from meshkit_chaos.slo import Indicator, Probe

Names = Annotated[list[Line], Field(min_length=1)]
Whole = Annotated[int, Field(ge=1, le=1000)]


class ProbeText(CheckText):
    """A health check that runs against every member at a fixed interval, during the whole run."""

    every: Span | None = key(
        "How often each member is probed. While the indicator is bad, probes run up to ten times as often, but at most every "
        "50ms, unless a query reads a range of the probe's series. A command check runs at most once per second.",
        default=usual(Probe.every),
        examples=["100ms"],
    )
    timeout: Span | None = key(
        "How long to wait for a response before the probe counts as failed. The default is the value of `every`.",
        examples=["500ms"],
    )
    asked_from: Identifier | None = key(
        "Send the probe from the network of this client, so that faults on the client's links affect it. Without this key, "
        "each member is probed from inside its own network, which network faults do not affect.",
        Probe.asked_from,
        alias="from",
        examples=["load"],
    )
    need: Literal["any", "all", "majority"] | None = key(
        "The number of members on which the probe must succeed for the indicator to be good. Omit it if `promql` reads the "
        "probe's series.",
        default="any",
    )


class IndicatorText(Strict):
    """A service level indicator (SLI): a PromQL query, an alert expression or a probe, with the threshold for a good value."""

    promql: QueryText | None = key(
        "A PromQL query that returns one number. If the indicator has a `probe`, the query can read `probe_success`, "
        "`probe_duration_seconds` and `probe_value` (the number at the `path` of an `http` check).",
        examples=["sum(etcd_server_is_leader)"],
    )
    alert: QueryText | None = key(
        "The `expr` of a Prometheus alert rule, unchanged, instead of `promql` and `good`. The indicator is bad when the "
        "expression returns anything, and good when it returns nothing although the series that it reads are present.",
        examples=["etcd_server_has_leader == 0"],
    )
    probe: ProbeText | None = key("Measure the indicator by sending a check to each member at a fixed interval.")
    good: BandText | None = key(
        "The threshold: the values that count as good, such as `== 1`, `<= 0.5` or `between 1 and 3`. Put it in quotes: "
        '`">= 1"`. For probes, `need` sets the threshold. For `kind: event`, the default is `== 0` (no increase).',
        examples=["== 1", "between 1 and 3"],
    )
    kind: Literal["state", "event"] | None = key(
        "With `state`, the value itself is compared with the threshold. With `event`, the query is a plain counter, and its "
        "increase is compared.",
        Indicator.kind,
    )
    missing: Literal["unknown", "skip"] | None = key(
        "What to do if a series is NaN, or if a responding member stops exporting a series that it exported in the baseline. "
        "With `unknown`, the sample is unknown. With `skip`, the series is ignored, as in Prometheus.",
        Indicator.missing,
    )
    good_when_down: bool | None = key(
        "Set to `true` if the indicator should stay good while every member is down, as *at most one leader* does. "
        "`calibrate` then does not report it as blind. Runs ignore this key.",
        default=False,
    )
    description: Text | None = key(
        "A description of what it means for the indicator to be good. It is shown in reports.", Indicator.description
    )


class TargetText(Strict):
    """The members that a fault targets: the candidates, and how many of them to choose. ``{}`` means any one member."""

    names: Names | None = key("Target the members with these exact names.", listed(Target.names), examples=[["etcd-1"]])
    role: Line | None = key(
        "Target the members that have this role at the time of the injection.", Target.role, examples=["leader"]
    )
    not_role: Line | None = key("Exclude the members that have this role.", Target.not_role, examples=["leader"])
    count: Whole | None = key(
        "Target this many of the matching members, chosen at random from the run's seed.", Target.count, examples=[1]
    )
    share: SomeShare | None = key("Target this share of the matching members, rounded up.", Target.share, examples=["30%"])
    same: bool | None = key("Inside a `repeat`, target the same members in every repetition.", Target.same)
    dependency: Line | None = key(
        "Target this one of the environment's `dependencies` instead of members.", Target.dependency, examples=["store"]
    )


class FaultText(Strict):
    """A step that injects a fault."""

    fault: Line = needed("The fault to inject.", examples=["kill", "pause", "restart"])
    id: Identifier | None = key(
        "The name of the step, which `after` and `revert` can refer to. The default is `fault-N`, where N is the step's "
        "position."
    )
    target: TargetText = needed("The members to inject the fault into.", examples=[{"role": "leader"}, {"count": 1}])
    hold: Span | None = key(
        "Keep the fault active for this long, and then revert it. Without this key, the fault stays active until a "
        "`revert` step or the final rollback."
    )
    parameters: dict[str, ParameterText] | None = key(
        "The parameters of the fault, if it has any.", alias="with", examples=[{"delay": "100ms"}]
    )
    when: WhenText | None = key(
        "Wait for this condition before injecting the fault.", examples=[{"until": "one-leader", "is": "bad", "timeout": "5s"}]
    )
    ramp: RampText | None = key("Change one parameter gradually while the fault is active.")
    between: WhenText | None = key(
        "For a fault that targets members one at a time: wait for this condition before moving to the next member.",
        examples=[{"until": "one-leader", "timeout": "30s"}],
    )


class RampText(Strict):
    """Changes a parameter of an active fault in equal steps. The ramp starts at the injection, from the value in ``with``."""

    parameter: Line = needed("The name of the parameter to change.", examples=["delay"])
    to: Scalar = needed("The final value of the parameter.", examples=["500ms"])
    over: Span = needed("The duration of the ramp.", examples=["10s"])
    steps: Annotated[int, Field(ge=1, le=100)] | None = key("The number of steps in the ramp.", Ramp.steps)


class WaitText(Strict):
    """A step that waits for a fixed time."""

    wait: Span = needed("How long to wait.", examples=["2s"])
    jitter: Span | None = key(
        "Add a random delay of up to this duration, chosen from the run's seed.", WaitStep.jitter, examples=["500ms"]
    )
    id: Identifier | None = key("The name of the step.")


class WhenText(Strict):
    """Delays the injection of a fault until an indicator is good (or, with ``is: bad``, until it is bad)."""

    until: Line = needed("The indicator to wait for.")
    state: Literal["good", "bad"] | None = key("The state of the indicator to wait for.", UntilStep.state, alias="is")
    timeout: Span = needed("The longest time to wait. After that, the run is aborted and rolled back.", examples=["5s"])
    or_go_on: bool | None = key("Continue after the timeout instead of aborting the run.", UntilStep.or_go_on)


class UntilText(WhenText):
    """A step that waits until an indicator is good, or bad."""

    id: Identifier | None = key("The name of the step.")


class RevertText(Strict):
    """A step that reverts an active fault."""

    revert: Line = needed(
        "The `id` of the fault step to revert. If that step injected several times, the newest injection is reverted first."
    )
    id: Identifier | None = key("The name of the step.")


def _as_list(value: object) -> object:
    """Wrap a single mapping in a list, and return any other value unchanged."""
    return [value] if isinstance(value, dict) else value


class ParallelText(Strict):
    """A step that runs several branches in parallel. It ends when all branches have ended."""

    parallel: Annotated[list[Branch], Field(min_length=1)] = needed(
        "The branches to run at the same time. Each is a step or a list of steps."
    )
    id: Identifier | None = key("The name of the step.")


class RepeatText(Strict):
    """A step that repeats a list of steps."""

    repeat: Whole = needed("The number of repetitions.", examples=[5])
    steps: list[StepText] = needed("The steps to run in each repetition, in order.")
    every: Span | None = key(
        "The interval between the starts of two repetitions. A repetition that takes longer is not interrupted. By default, "
        "each repetition starts when the previous one ends.",
        RepeatStep.every,
        examples=["5s"],
    )
    jitter: Span | None = key(
        "Delay the start of each repetition by a random time of up to this duration. The delays do not accumulate.",
        RepeatStep.jitter,
        examples=["500ms"],
    )
    id: Identifier | None = key("The name of the step.")


StepText = Annotated[
    Annotated[FaultText, Tag(TAG_MARK + "fault")]
    | Annotated[WaitText, Tag(TAG_MARK + "wait")]
    | Annotated[UntilText, Tag(TAG_MARK + "until")]
    | Annotated[RevertText, Tag(TAG_MARK + "revert")]
    | Annotated[ParallelText, Tag(TAG_MARK + "parallel")]
    | Annotated[RepeatText, Tag(TAG_MARK + "repeat")],
    one_of_keys("fault", "wait", "until", "revert", "parallel", "repeat", what="a step"),
]
Branch = Annotated[list[StepText], Field(min_length=1), BeforeValidator(_as_list)]


class MembersNeed(Strict):
    """A prerequisite: the number of members that must be up before any fault is injected."""

    members: BandText = needed("The required number of running members, as a threshold.", examples=[">= 3"])
    role: Line | None = key("Count only members that have this role.", examples=["leader"])


class IndicatorNeed(Strict):
    """A prerequisite: an indicator that must be good before any fault is injected."""

    indicator: Line = needed("An indicator that must be good.")
    within: Span | None = key("How long to wait for the indicator to become good.", IndicatorPrerequisite.within)


class CheckNeed(Strict):
    """A prerequisite: a check that must succeed on every member before any fault is injected."""

    check: CheckText = needed("A check that must succeed on every member.")
    name: Line | None = key("The name of the check in reports. The default is `check-N`, where N is its position.")
    within: Span | None = key("How long to wait for the check to succeed.", CheckPrerequisite.within)


NeedText = Annotated[
    Annotated[MembersNeed, Tag(TAG_MARK + "members")]
    | Annotated[IndicatorNeed, Tag(TAG_MARK + "indicator")]
    | Annotated[CheckNeed, Tag(TAG_MARK + "check")],
    one_of_keys("members", "indicator", "check", what="a prerequisite"),
]


class SteadyStateText(Strict):
    """The steady state: indicators that must be good during the whole baseline phase. Otherwise the run cannot pass."""

    lasting: Span = needed("The duration of the baseline, the phase before the first fault.", alias="for", examples=["2s"])
    indicators: Names = needed("The indicators that must be good throughout the baseline.", examples=[["one-leader"]])
    within: Span | None = key(
        "How long to wait for a steady period. If set, the baseline restarts whenever an indicator is not good. By default, "
        "there is only one attempt.",
        SteadyState.within,
        examples=["30s"],
    )


class RollbackText(Strict):
    """The conditions that must hold after all faults have been reverted."""

    within: Span | None = key("The timeout for rolling back all faults.", Rollback.within)
    verify: Names | None = key(
        "Indicators that must be good after the rollback. The state of the members is always verified.", listed(Rollback.verify)
    )


class GuardRailText(Strict):
    """An abort condition. When it is met, the run is aborted and all faults are rolled back."""

    indicator: Line = needed("The indicator to watch.")
    bad_for: Span = needed(
        "Abort the run if the indicator is continuously bad for this long, or unknown because members without an active "
        "fault do not respond.",
        examples=["20s"],
    )


class RepeatsText(Strict):
    """How often to run the scenario: at most ``up_to`` times. The scenario fails once ``fail_at`` runs have failed, and passes
    once so many runs have passed that this can no longer happen.
    """

    up_to: Whole | None = key("The maximum number of runs.", Repeats.up_to)
    fail_at: Whole | None = key("The number of failed runs at which the scenario fails.", Repeats.fail_at)


class BlastRadiusText(Strict):
    """How many members may be under a fault at the same time. The default is a minority of them, and at least one."""

    members: Whole | None = key("The maximum number of members.")
    share: SomeShare | None = key(
        "The maximum share of the members, rounded down. If `members` is also set, the smaller limit applies."
    )


class DefaultsText(Strict):
    """Default values for every scenario in the file. A key in a scenario replaces the whole default for that key."""

    owner: Line | None = key("The person or team that is responsible for the scenario.", Scenario.owner)
    severity: Importance | None = key("The severity of a failure of this scenario.", Scenario.severity)
    tags: list[Line] | None = key("Tags by which scenarios can be selected.", listed(Scenario.tags))
    modules: list[Line] | None = key("The parts of your system that the scenario tests.", listed(Scenario.modules))
    steady_state: SteadyStateText | None = key(
        "The definition of a healthy system, which is checked before any fault is injected."
    )
    guard_rails: list[GuardRailText] | None = key("Conditions that abort the run early and roll it back.")
    rollback: RollbackText | None = key("The timeout of the rollback, and what must be true afterwards.")
    spread: SpanOrZero | None = key(
        "The injection window: each run injects its first fault at a different offset in this window after the baseline, "
        "chosen from the seed. Make it at least as long as your system's longest periodic cycle, such as a lease or a "
        "refresh. The steady state must hold until the injection.",
        Scenario.spread,
        default=usual(Scenario.spread),
        examples=["10s"],
    )
    repeats: RepeatsText | None = key("How many times the scenario is run, and how many failed runs fail it.")
    blast_radius: BlastRadiusText | None = key("The maximum number of members that may have an active fault at the same time.")

    DEFAULTABLE: ClassVar[tuple[str, ...]] = (
        "owner", "severity", "tags", "modules", "steady_state", "guard_rails", "rollback", "spread", "repeats",
        "blast_radius",
    )  # fmt: skip
    """The scenario keys that can be set under ``defaults``."""


class ScenarioText(DefaultsText):
    """A chaos experiment: the steady state, the faults to inject, and the objectives (SLOs) to meet."""

    id: Identifier = needed(
        "The id of the scenario, used in directory names, reports and the history.", examples=["leader-killed"]
    )
    was: Identifier | None = key(
        "The previous id of a renamed scenario, so that it keeps its history and its ticket.", examples=["leader-crashed"]
    )
    title: Line = needed("The claim that the scenario tests, in one sentence.")
    description: Text | None = key(
        "More information, such as where to start investigating. It is shown with each missed objective.", Scenario.description
    )
    prerequisites: list[NeedText] | None = key(
        "Conditions that must be true before the run. Otherwise, the scenario is reported as not run, with the reason."
    )
    steps: list[StepText] = needed("The steps to run, in order.")
    objectives: list[ObjectiveText] = needed("The objectives (SLOs) that the system must meet.")
    timeout: Span | None = key("The timeout of the whole run, not counting its `spread`.", Scenario.timeout)


class ScenariosText(Strict):
    """A scenario file: indicators, defaults and scenarios."""

    version: Version = needed("The version of the file format: 1.")
    environment: Line | None = key("The environment file, relative to this file.", examples=["etcd-lab.yaml"])
    defaults: DefaultsText | None = key("Default settings for all scenarios in this file.")
    indicators: dict[Identifier, IndicatorText] | None = key("The indicators (SLIs) that scenarios can measure, by name.")
    scenarios: Annotated[list[ScenarioText], Field(min_length=1)] = needed("The scenarios (chaos experiments).")
