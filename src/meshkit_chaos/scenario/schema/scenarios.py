"""The schema of ``chaos-scenarios.yaml``, version 1.

The models mirror the file, apply no defaults and reject unknown keys. Their descriptions are the source of the JSON Schema and
the reference.
"""

from typing import Annotated, ClassVar, Literal

from pydantic import BeforeValidator, Field, Tag

from meshkit_chaos.scenario.model import (
    CheckPrerequisite,
    IndicatorPrerequisite,
    Ramp,
    Repeats,
    RepeatStep,
    Rollback,
    Scenario,
    ScenarioSeverity,
    SteadyState,
    Target,
    UntilStep,
    WaitStep,
)
from meshkit_chaos.scenario.schema.checks import CheckText
from meshkit_chaos.scenario.schema.objectives import InvariantText, ObjectiveText
from meshkit_chaos.scenario.schema.workloads import WorkloadText
from meshkit_chaos.scenario.yaml.bindings import as_list_field, field_default
from meshkit_chaos.scenario.yaml.field_types import (
    TAG_PREFIX,
    BandText,
    DurationOrZero,
    Identifier,
    Line,
    ParameterText,
    PositiveDuration,
    PositiveShare,
    QueryText,
    Scalar,
    Text,
    Version,
    discriminate_by_key,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import Check, Indicator, Probe
from meshkit_chaos.slo.probe import CertificateCheck, ReadyCheck

NameList = Annotated[list[Line], Field(min_length=1)]
FileList = Annotated[
    NameList,
    BeforeValidator(lambda value: [value] if isinstance(value, str) else value, json_schema_input_type=Line | NameList),
]
PositiveCount = Annotated[int, Field(ge=1, le=1000)]


class ProbeText(CheckText):
    """A health check that runs against every member at a fixed interval, during the whole run."""

    CHECKS: ClassVar[tuple[str, ...]] = (*CheckText.CHECKS, "ready", "certificate")

    ready: Literal[True, "unverified"] | None = optional_key(
        "Send no request, and read whether Docker reports the container as healthy, or Kubernetes reports the pod as Ready. "
        "That status lags behind the member by up to several intervals of its health check. Write `unverified` if that "
        "check may only test a port: the probe can then fail a scenario, but cannot open the release gate."
    )
    certificate: Literal[True] | None = optional_key(
        "Check that a new TLS handshake returns the certificate that is in the member's file, which shows whether the member "
        "has reloaded it. The environment needs `certificates`. The default of `need` is `all`."
    )
    every: PositiveDuration | None = optional_key(
        "How often each member is probed. A `command`, `ready` or `certificate` check runs at most once per second.",
        default=field_default(Probe.every),
        examples=["100ms"],
    )
    timeout: PositiveDuration | None = optional_key(
        "How long to wait for a response before the probe counts as failed. The default is the value of `every`.",
        examples=["500ms"],
    )
    asked_from: Identifier | None = optional_key(
        "Send the probe from the network of this client, so that faults on the client's links affect it. Without this key, "
        "each member is probed from inside its own network, which network faults do not affect.",
        Probe.asked_from,
        alias="from",
        examples=["load"],
    )
    fixed_rate: bool | None = optional_key(
        "Set this to `false` to probe up to ten times as often while the indicator is bad, but at most every 50ms. Do so only "
        "if the endpoint is cheap and has no rate limit.",
        default=True,
    )
    need: Literal["any", "all", "majority"] | None = optional_key(
        "The number of members on which the probe must succeed for the indicator to be good. Omit it if `promql` reads the "
        "probe's series. For an `http` or `tcp` request that is the same for every member, such as one to a load balancer, "
        "the default is `all`.",
        default="any",
    )

    def value(self) -> Check:
        if self.ready:
            return ReadyCheck(unverified=self.ready == "unverified")
        return CertificateCheck() if self.certificate else super().value()


class IndicatorText(StrictModel):
    """A service level indicator (SLI): a PromQL query, an alert expression or a probe, with the threshold for a good value."""

    promql: QueryText | None = optional_key(
        "A PromQL query that returns one number. If the indicator has a `probe`, the query can read `probe_success`, "
        "`probe_duration_seconds` and `probe_value` (the number at the `path` of an `http` check).",
        examples=["sum(etcd_server_is_leader)"],
    )
    alert: QueryText | None = optional_key(
        "The name of an alert in the file `rules`, or else the `expr` of an alert rule, instead of `promql` and `good`. The "
        "indicator is bad when the alert fires, and good when it does not although the series that it reads are present.",
        examples=["etcd_server_has_leader == 0"],
    )
    rules: FileList | None = optional_key(
        "The Prometheus rule files or `PrometheusRule` resources with the `alert` and the recording rules that it reads: one "
        "path or a list, relative to the scenario file.",
        examples=["monitoring/alerts.yaml", ["alerts.yaml", "recording.yaml"]],
    )
    group: Line | None = optional_key("The name of the rule's group, if `rules` has several alerts of that name.")
    labels: dict[str, Line] | None = optional_key(
        "The labels that select the rule, if `rules` has several alerts of that name.", examples=[{"severity": "critical"}]
    )
    pending_for: DurationOrZero | None = optional_key(
        "How long the `alert` must return a series before it fires. This replaces the `for` of the rule.", alias="for"
    )
    keep_firing_for: DurationOrZero | None = optional_key(
        "How long the `alert` keeps firing after it no longer returns the series. This replaces the rule's value."
    )
    probe: ProbeText | None = optional_key("Measure the indicator by sending a check to each member at a fixed interval.")
    workload: Line | None = optional_key("Measure the operations of this workload, instead of using a query or a probe.")
    measure: Literal["success", "latency"] | None = optional_key(
        "What to measure of the `workload`: the share of operations that succeed, from 0 to 1, or the time of the slowest one, "
        "in seconds.",
        default="success",
    )
    good: BandText | None = optional_key(
        "The threshold: the values that count as good, such as `== 1`, `<= 0.5` or `between 1 and 3`. Put it in quotes: "
        '`">= 1"`. For probes, `need` sets the threshold. For `kind: event`, the default is `== 0` (no increase).',
        examples=["== 1", "between 1 and 3"],
    )
    kind: Literal["state", "event"] | None = optional_key(
        "With `state`, the value itself is compared with the threshold. With `event`, the query is a plain counter, and its "
        "increase is compared.",
        Indicator.kind,
    )
    missing: Literal["unknown", "skip"] | None = optional_key(
        "What to do if a series is NaN, or if a responding member stops exporting a series that it exported in the baseline. "
        "With `unknown`, the sample is unknown. With `skip`, the series is ignored, as in Prometheus.",
        Indicator.missing,
    )
    good_when_down: bool | None = optional_key(
        "Set to `true` if the indicator should stay good while every member is down, as *at most one leader* does. "
        "`calibrate` then does not report it as blind. Runs ignore this key.",
        default=False,
    )
    description: Text | None = optional_key(
        "A description of what it means for the indicator to be good. It is shown in reports.", Indicator.description
    )


class TargetText(StrictModel):
    """The members that a fault targets: the candidates, and how many of them to choose. ``{}`` means any one member."""

    names: NameList | None = optional_key(
        "Target the members with these exact names.", as_list_field(Target.names), examples=[["etcd-1"]]
    )
    role: Line | None = optional_key(
        "Target the members that have this role at the time of the injection.", Target.role, examples=["leader"]
    )
    not_role: Line | None = optional_key("Exclude the members that have this role.", Target.not_role, examples=["leader"])
    node: Line | None = optional_key(
        "Target the members on this Kubernetes node at the time of the injection.", examples=["worker-2"]
    )
    zone: Line | None = optional_key(
        "Target the members whose Kubernetes node is in this zone at the time of the injection.", examples=["eu-west-1a"]
    )
    labels: Annotated[dict[Line, Text], Field(min_length=1)] | None = optional_key(
        "Target the members whose pods have all these labels at the time of the injection.", examples=[{"app": "sentinel"}]
    )
    count: PositiveCount | None = optional_key(
        "Target this many of the matching members, chosen at random from the run's seed.", Target.count, examples=[1]
    )
    share: PositiveShare | None = optional_key(
        "Target this share of the matching members, rounded up.", Target.share, examples=["30%"]
    )
    same: bool | None = optional_key("Inside a `repeat`, target the same members in every repetition.", Target.same)
    dependency: Line | None = optional_key(
        "Target this one of the environment's `dependencies` instead of members.", Target.dependency, examples=["store"]
    )


class FaultText(StrictModel):
    """A step that injects a fault."""

    fault: Line = required_key("The fault to inject.", examples=["kill", "pause", "restart"])
    id: Identifier | None = optional_key(
        "The name of the step, which `after` and `revert` can refer to. The default is `fault-N`, where N is the step's "
        "position."
    )
    target: TargetText = required_key("The members to inject the fault into.", examples=[{"role": "leader"}, {"count": 1}])
    hold: PositiveDuration | None = optional_key(
        "Keep the fault active for this long, and then revert it. Without this key, the fault stays active until a "
        "`revert` step or the final rollback."
    )
    parameters: dict[str, ParameterText] | None = optional_key(
        "The parameters of the fault, if it has any.", alias="with", examples=[{"delay": "100ms"}]
    )
    when: WhenText | None = optional_key(
        "Wait for this condition before injecting the fault.", examples=[{"until": "one-leader", "is": "bad", "timeout": "5s"}]
    )
    ramp: RampText | None = optional_key("Change one parameter gradually while the fault is active.")
    between: WhenText | None = optional_key(
        "For a fault that targets members one at a time: wait for this condition before moving to the next member.",
        examples=[{"until": "one-leader", "timeout": "30s"}],
    )
    may_exit: Annotated[list[Identifier], Field(min_length=1)] | None = optional_key(
        "The members, dependencies or roles that may exit by themselves from this injection on, such as a leader that fences "
        "itself. `target` stands for the step's targets. Those that are down when the fault ends are started again.",
        examples=[["target"], ["leader"]],
    )


class RampText(StrictModel):
    """A ramp, which changes a parameter of an active fault in equal steps, from the injection and the value in ``with``."""

    parameter: Line = required_key("The name of the parameter to change.", examples=["delay"])
    to: Scalar = required_key("The final value of the parameter.", examples=["500ms"])
    over: PositiveDuration = required_key("The duration of the ramp.", examples=["10s"])
    steps: Annotated[int, Field(ge=1, le=100)] | None = optional_key("The number of steps in the ramp.", Ramp.steps)


class WaitText(StrictModel):
    """A step that waits for a fixed time."""

    wait: PositiveDuration = required_key("How long to wait.", examples=["2s"])
    jitter: PositiveDuration | None = optional_key(
        "Add a random delay of up to this duration, chosen from the run's seed.", WaitStep.jitter, examples=["500ms"]
    )
    id: Identifier | None = optional_key("The name of the step.")


class WhenText(StrictModel):
    """Delays the injection of a fault until an indicator is good (or, with ``is: bad``, until it is bad)."""

    until: Line = required_key("The indicator to wait for.")
    state: Literal["good", "bad"] | None = optional_key("The state of the indicator to wait for.", UntilStep.state, alias="is")
    timeout: PositiveDuration = required_key(
        "The longest time to wait. After that, the run is aborted and rolled back.", examples=["5s"]
    )
    or_go_on: bool | None = optional_key("Continue after the timeout instead of aborting the run.", UntilStep.or_go_on)


class UntilText(WhenText):
    """A step that waits until an indicator is good, or bad."""

    id: Identifier | None = optional_key("The name of the step.")


class RevertText(StrictModel):
    """A step that reverts an active fault."""

    revert: Line = required_key(
        "The `id` of the fault step to revert. If that step injected several times, the newest injection is reverted first."
    )
    id: Identifier | None = optional_key("The name of the step.")


def _wrap_mapping_in_list(value: object) -> object:
    return [value] if isinstance(value, dict) else value


class ParallelText(StrictModel):
    """A step that runs several branches in parallel. It ends when all branches have ended."""

    parallel: Annotated[list[Branch], Field(min_length=1)] = required_key(
        "The branches to run at the same time. Each is a step or a list of steps."
    )
    id: Identifier | None = optional_key("The name of the step.")


class RepeatText(StrictModel):
    """A step that repeats a list of steps."""

    repeat: PositiveCount = required_key("The number of repetitions.", examples=[5])
    steps: list[StepText] = required_key("The steps to run in each repetition, in order.")
    every: PositiveDuration | None = optional_key(
        "The interval between the starts of two repetitions. A repetition that takes longer is not interrupted. By default, "
        "each repetition starts when the previous one ends.",
        RepeatStep.every,
        examples=["5s"],
    )
    jitter: PositiveDuration | None = optional_key(
        "Delay the start of each repetition by a random time of up to this duration. The delays do not accumulate.",
        RepeatStep.jitter,
        examples=["500ms"],
    )
    id: Identifier | None = optional_key("The name of the step.")


StepText = Annotated[
    Annotated[FaultText, Tag(TAG_PREFIX + "fault")]
    | Annotated[WaitText, Tag(TAG_PREFIX + "wait")]
    | Annotated[UntilText, Tag(TAG_PREFIX + "until")]
    | Annotated[RevertText, Tag(TAG_PREFIX + "revert")]
    | Annotated[ParallelText, Tag(TAG_PREFIX + "parallel")]
    | Annotated[RepeatText, Tag(TAG_PREFIX + "repeat")],
    discriminate_by_key("fault", "wait", "until", "revert", "parallel", "repeat", what="a step"),
]
Branch = Annotated[list[StepText], Field(min_length=1), BeforeValidator(_wrap_mapping_in_list)]


class MembersNeed(StrictModel):
    """A prerequisite: the number of members that must be up before any fault is injected."""

    members: BandText = required_key("The required number of running members, as a threshold.", examples=[">= 3"])
    role: Line | None = optional_key("Count only members that have this role.", examples=["leader"])


class IndicatorNeed(StrictModel):
    """A prerequisite: an indicator that must be good before any fault is injected."""

    indicator: Line = required_key("An indicator that must be good.")
    within: PositiveDuration | None = optional_key(
        "How long to wait for the indicator to become good.", IndicatorPrerequisite.within
    )


class CheckNeed(StrictModel):
    """A prerequisite: a check that must succeed on every member before any fault is injected."""

    check: CheckText = required_key("A check that must succeed on every member.")
    name: Line | None = optional_key("The name of the check in reports. The default is `check-N`, where N is its position.")
    within: PositiveDuration | None = optional_key("How long to wait for the check to succeed.", CheckPrerequisite.within)


PrerequisiteText = Annotated[
    Annotated[MembersNeed, Tag(TAG_PREFIX + "members")]
    | Annotated[IndicatorNeed, Tag(TAG_PREFIX + "indicator")]
    | Annotated[CheckNeed, Tag(TAG_PREFIX + "check")],
    discriminate_by_key("members", "indicator", "check", what="a prerequisite"),
]


class SteadyStateText(StrictModel):
    """The steady state: indicators that must be good during the whole baseline phase. Otherwise the run cannot pass."""

    lasting: PositiveDuration = required_key(
        "The duration of the baseline, the phase before the first fault.", alias="for", examples=["2s"]
    )
    indicators: NameList = required_key("The indicators that must be good throughout the baseline.", examples=[["one-leader"]])
    within: PositiveDuration | None = optional_key(
        "How long to wait for a steady period. If set, the baseline restarts whenever an indicator is not good. By default, "
        "there is only one attempt.",
        SteadyState.within,
        examples=["30s"],
    )


class RollbackText(StrictModel):
    """The timeout for reverting all faults at the end of a run, and the indicators that must be good afterwards."""

    within: PositiveDuration | None = optional_key("The timeout for rolling back all faults.", Rollback.within)
    verify: NameList | None = optional_key(
        "Indicators that must be good after the rollback, in addition to those of `steady_state`. The state of the members is "
        "always verified.",
        examples=[["replicated"]],
    )
    may_stay_bad: NameList | None = optional_key(
        "The indicators of `steady_state`, loads and workloads that need not be good after the rollback, because the scenario "
        "ends in another state on purpose.",
        examples=[["replicated"]],
    )


class GuardRailText(StrictModel):
    """An abort condition. When it is met, the run is aborted and all faults are rolled back."""

    indicator: Line = required_key("The indicator to watch.")
    bad_for: PositiveDuration = required_key(
        "Abort the run if the indicator is continuously bad for this long, or unknown because members without an active "
        "fault do not respond.",
        examples=["20s"],
    )


class RepeatsText(StrictModel):
    """How often to run the scenario: at most ``up_to`` times. The scenario fails once ``fail_at`` runs have failed, and passes
    once so many runs have passed that this can no longer happen.
    """

    up_to: PositiveCount | None = optional_key("The maximum number of runs.", Repeats.up_to)
    fail_at: PositiveCount | None = optional_key("The number of failed runs at which the scenario fails.", Repeats.fail_at)


class BlastRadiusText(StrictModel):
    """How many members may be under a fault at the same time. The default is a minority of them, and at least one."""

    members: PositiveCount | None = optional_key("The maximum number of members.")
    share: PositiveShare | None = optional_key(
        "The maximum share of the members, rounded down. If `members` is also set, the smaller limit applies."
    )


class DefaultsText(StrictModel):
    """Default values for every scenario in the file. A key in a scenario replaces the whole default for that key."""

    owner: Line | None = optional_key("The person or team that is responsible for the scenario.", Scenario.owner)
    severity: ScenarioSeverity | None = optional_key("The severity of a failure of this scenario.", Scenario.severity)
    tags: list[Line] | None = optional_key("Tags by which scenarios can be selected.", as_list_field(Scenario.tags))
    modules: list[Line] | None = optional_key(
        "The parts of your system that the scenario tests.", as_list_field(Scenario.modules)
    )
    steady_state: SteadyStateText | None = optional_key(
        "The definition of a healthy system, which is checked before any fault is injected."
    )
    invariants: list[InvariantText] | None = optional_key(
        "Objectives for the whole run, in addition to `objectives`. An entry of `objectives` with the same id replaces one."
    )
    guard_rails: list[GuardRailText] | None = optional_key("Conditions that abort the run early and roll it back.")
    rollback: RollbackText | None = optional_key("The timeout of the rollback, and what must be true afterwards.")
    spread: DurationOrZero | None = optional_key(
        "The injection window: each run injects its first fault at a different offset in this window after the baseline, "
        "chosen from the seed. Make it at least as long as your system's longest periodic cycle, such as a lease or a "
        "refresh. The steady state must hold until the injection.",
        Scenario.spread,
        default=field_default(Scenario.spread),
        examples=["10s"],
    )
    repeats: RepeatsText | None = optional_key("How many times the scenario is run, and how many failed runs fail it.")
    blast_radius: BlastRadiusText | None = optional_key(
        "The maximum number of members that may have an active fault at the same time."
    )

    DEFAULTABLE: ClassVar[tuple[str, ...]] = (
        "owner", "severity", "tags", "modules", "steady_state", "guard_rails", "rollback", "spread", "repeats",
        "blast_radius", "invariants",
    )  # fmt: skip
    """The scenario keys that can be set under ``defaults``."""


class ScenarioText(DefaultsText):
    """A chaos experiment: the steady state, the faults to inject, and the objectives (SLOs) to meet."""

    id: Identifier = required_key(
        "The id of the scenario, used in directory names, reports and the history.", examples=["leader-killed"]
    )
    was: Identifier | None = optional_key(
        "The previous id of a renamed scenario, so that it keeps its history and its ticket.", examples=["leader-crashed"]
    )
    title: Line = required_key("The claim that the scenario tests, in one sentence.")
    description: Text | None = optional_key(
        "More information, such as where to start investigating. It is shown with each missed objective.", Scenario.description
    )
    prerequisites: list[PrerequisiteText] | None = optional_key(
        "Conditions that must be true before the run. Otherwise, the scenario is reported as not run, with the reason."
    )
    steps: list[StepText] = required_key("The steps to run, in order.")
    objectives: list[ObjectiveText] = required_key("The objectives (SLOs) that the system must meet.")
    timeout: PositiveDuration | None = optional_key(
        "The timeout of the whole run, not counting its `spread`.", Scenario.timeout
    )


class ScenariosText(StrictModel):
    """A scenario file: indicators, defaults and scenarios."""

    version: Version = required_key("The version of the file format: 1.")
    environment: Line | None = optional_key("The environment file, relative to this file.", examples=["etcd-lab.yaml"])
    defaults: DefaultsText | None = optional_key("Default settings for all scenarios in this file.")
    indicators: dict[Identifier, IndicatorText] | None = optional_key(
        "The indicators (SLIs) that scenarios can measure, by name."
    )
    workloads: dict[Identifier, WorkloadText] | None = optional_key(
        "The workloads, by name. A scenario runs those that its objectives or indicators name."
    )
    scenarios: Annotated[list[ScenarioText], Field(min_length=1)] = required_key("The scenarios (chaos experiments).")
