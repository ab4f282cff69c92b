"""The schema of ``chaos-scenarios.test.yaml``, version 1: simulated behaviour and the expected verdicts.

The models mirror the file and reject unknown keys. Their descriptions are the source of the JSON Schema and the reference.
"""

import math
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Discriminator, Field, PlainValidator, Tag
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment.model import SimulatedMesh
from meshkit_chaos.scenario.schema.lease import LeaseText
from meshkit_chaos.scenario.testing.model import (
    ExpectedEnvironmentState,
    ExpectedOutcome,
    ExpectedVerdict,
    Exporter,
    LeverBehaviour,
    OffsetQuantifier,
    ProbeRequirement,
    SimulatedCrash,
    TimeOrigin,
    World,
    WorldSeries,
    WorldValue,
    WorldWindow,
)
from meshkit_chaos.scenario.yaml.bindings import field_default
from meshkit_chaos.scenario.yaml.field_types import (
    TAG_PREFIX,
    DurationOrZero,
    Identifier,
    Line,
    PositiveDuration,
    Text,
    Version,
    describe_value,
    discriminate_by_key,
    json_schema_type,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import Duration

NEVER = "never"


def _validation_error(message: str, hint: str = "") -> PydanticCustomError:
    return PydanticCustomError("quantity", "{said}", {"said": message, "hint": hint})


def _parse_series_value(value: Any) -> WorldValue:
    """Parse the YAML value of a simulated metric series: a number, ``NaN``, or ``absent`` (not exported)."""
    if isinstance(value, int | float) and not isinstance(value, bool):
        return float(value)
    if value == "NaN":
        return math.nan
    if value == "absent":
        return "absent"
    near = next((word for word in ("NaN", "absent") if isinstance(value, str) and value.lower() == word.lower()), "")
    raise _validation_error(f"expected a number, NaN or absent, got {describe_value(value)}", f"write {near}" if near else "")


def _parse_duration_or_never(value: Any) -> Duration | Literal["never"]:
    """Parse a YAML value that is a duration such as ``3s``, or the word ``never``. Raises PydanticCustomError."""
    if value == NEVER:
        return "never"
    if isinstance(value, str):
        try:
            return Duration.parse(value)
        except ValueError as error:
            raise _validation_error(str(error)) from None
    hint = f"write {value}s" if isinstance(value, int | float) and not isinstance(value, bool) else ""
    raise _validation_error(f"expected a duration such as 3s, or never, got {describe_value(value)}", hint)


_DURATION_OR_NEVER_SCHEMA = {"type": "string", "pattern": r"^(never|([0-9]+(\.[0-9]+)?(ns|us|ms|s|m|h|d))+)$"}
SeriesValue = Annotated[
    WorldValue,
    PlainValidator(_parse_series_value),
    json_schema_type("value", anyOf=[{"type": "number"}, {"type": "string", "enum": ["NaN", "absent"]}]),
]
DurationOrNever = Annotated[
    Duration | Literal["never"],
    PlainValidator(_parse_duration_or_never),
    json_schema_type("duration or never", **_DURATION_OR_NEVER_SCHEMA),
]
NonNegativeNumber = Annotated[float, Field(ge=0), BeforeValidator(lambda given: float(given) if type(given) is int else given)]


def _wrap_mapping_in_list(value: object) -> object:
    return [value] if isinstance(value, dict) else value


class WindowText(StrictModel):
    """A period of virtual time in a scenario test, in which the simulated system misbehaves."""

    begin: DurationOrZero | None = optional_key(
        "The start of the period, relative to `after`.",
        WorldWindow.begin,
        default=field_default(WorldWindow.begin),
        alias="from",
        examples=["1s"],
    )
    lasting: PositiveDuration | None = optional_key(
        "The length of the period. By default, it lasts until the end of the run.", alias="for", examples=["4s"]
    )
    after: TimeOrigin | None = optional_key(
        "The event that times are relative to: the first injection (or the first wait, if there is no fault), the last "
        "completed revert, or the start of the run.",
        WorldWindow.mark,
    )


class MetricsWindowText(WindowText):
    """A period of virtual time in a scenario test, in which simulated metrics vanish, freeze or are NaN."""

    names: Annotated[list[Line], Field(min_length=1)] | None = optional_key(
        "Apply only to these metrics. By default, all metrics."
    )


class MembersWindowText(WindowText):
    """A period of virtual time in a scenario test, in which simulated members do not respond to scrapes."""

    members: Annotated[list[Line], Field(min_length=1)] | None = optional_key(
        "Apply only to these members. By default, all members."
    )


class ProbesWindowText(WindowText):
    """A period of virtual time in a scenario test, in which health probes of the simulated system fail."""

    probes: Annotated[list[Line], Field(min_length=1)] | None = optional_key(
        "Apply only to the probes of these indicators. By default, all probes."
    )


Windows = Annotated[
    list[WindowText],
    Field(min_length=1),
    BeforeValidator(_wrap_mapping_in_list, json_schema_input_type=WindowText | list[WindowText]),
]
MetricsWindows = Annotated[
    list[MetricsWindowText],
    Field(min_length=1),
    BeforeValidator(_wrap_mapping_in_list, json_schema_input_type=MetricsWindowText | list[MetricsWindowText]),
]
MembersWindows = Annotated[
    list[MembersWindowText],
    Field(min_length=1),
    BeforeValidator(_wrap_mapping_in_list, json_schema_input_type=MembersWindowText | list[MembersWindowText]),
]
ProbesWindows = Annotated[
    list[ProbesWindowText],
    Field(min_length=1),
    BeforeValidator(_wrap_mapping_in_list, json_schema_input_type=ProbesWindowText | list[ProbesWindowText]),
]


class DeathText(StrictModel):
    """A crash of a simulated member in a scenario test, which no injected fault causes."""

    at: DurationOrZero = required_key("When the member exits, relative to `after`.", examples=["2s"])
    member: Line | None = optional_key(
        "The member that exits. The default is the last member that is not the leader and has no active fault."
    )
    after: TimeOrigin | None = optional_key(
        "The event that times are relative to: the first injection (or the first wait, if there is no fault), the last "
        "completed revert, or the start of the run.",
        SimulatedCrash.mark,
    )


Deaths = Annotated[
    list[DeathText],
    Field(min_length=1),
    BeforeValidator(_wrap_mapping_in_list, json_schema_input_type=DeathText | list[DeathText]),
]


class FollowsText(StrictModel):
    """A simulated metric series that has one value while the system is healthy, and another while it is not."""

    good: SeriesValue = required_key("The value of the series while the simulated system is healthy.", examples=[1])
    bad: SeriesValue = required_key(
        "The value of the series while the simulated system has no leader or is `out of order`.", examples=[0]
    )
    by: Exporter | None = optional_key(
        "Which members export the series: `one` running member, or `each` running member.", WorldSeries.exporter
    )
    age: bool | None = optional_key(
        "Export a Unix timestamp instead, and treat the values as its age in seconds.", WorldSeries.age
    )


class LeadsText(StrictModel):
    """A simulated metric series that has one value on the leader, and another on all other members."""

    leader: SeriesValue = required_key("The value of the series on a member that claims to be the leader.", examples=[1])
    others: SeriesValue = required_key("The value of the series on the other members.", examples=[0])


class StepsText(StrictModel):
    """A simulated metric series that changes to given values at given times after the first injection."""

    good: SeriesValue = required_key("The value of the series until the first step.", examples=[1])
    steps: Annotated[dict[DurationOrZero, SeriesValue], Field(min_length=1)] = required_key(
        "The values that the series changes to, keyed by the time since the first injection.", examples=[{"0s": 0, "3s": 1}]
    )
    by: Exporter | None = optional_key(
        "Which members export the series: `one` running member, or `each` running member.", WorldSeries.exporter
    )


class RatesText(StrictModel):
    """How much a simulated counter metric increases per second, while the system is healthy and while it is not."""

    good: NonNegativeNumber = required_key("The increase per second while the simulated system is healthy.", examples=[0])
    bad: NonNegativeNumber = required_key("The increase per second while the simulated system is unhealthy.", examples=[50])


class RisesText(StrictModel):
    """A simulated counter metric, whose rate of increase depends on whether the system is healthy."""

    rises: RatesText = required_key(
        "Make the series a counter that increases at these rates per second.", examples=[{"good": 0, "bad": 50}]
    )
    by: Exporter | None = optional_key(
        "Which members export the series: `one` running member, or `each` running member.", WorldSeries.exporter
    )


def _series_union_tag(value: Any) -> str | None:
    """Return the pydantic union tag for a simulated metric series from its YAML keys, or None if it is no mapping."""
    if not isinstance(value, dict):
        return None
    found = next((name for name in ("steps", "rises", "leader") if name in value), None)
    return TAG_PREFIX + (found or "bad")


_SERIES_ERROR = "a simulated series is a mapping with the keys {good, bad}, {good, steps}, {leader, others} or {rises}"
SeriesText = Annotated[
    Annotated[FollowsText, Tag(TAG_PREFIX + "bad")]
    | Annotated[StepsText, Tag(TAG_PREFIX + "steps")]
    | Annotated[LeadsText, Tag(TAG_PREFIX + "leader")]
    | Annotated[RisesText, Tag(TAG_PREFIX + "rises")],
    Discriminator(_series_union_tag, custom_error_type="union", custom_error_message=_SERIES_ERROR),
]


class WorldText(StrictModel):
    """The behaviour of the simulated system. Omitted keys keep their healthy defaults, so ``{}`` is a healthy system."""

    leader_back_after: DurationOrNever | None = optional_key(
        "How long the simulated system takes to elect a new leader, provided that a majority of the members is up.",
        default=field_default(SimulatedMesh.election),
        alias="leader back after",
        examples=["3s", NEVER],
    )
    lease: LeaseText | None = optional_key(
        "Simulate leadership by a lease. After the leader crashes, there is no leader until its lease expires, plus `leader "
        "back after` (zero by default). The outage therefore depends on the injection offset.",
        examples=[{"for": "8s", "renewed": "5s"}],
    )
    members_back_after: PositiveDuration | None = optional_key(
        "How long a restarted member takes to rejoin.", default=field_default(SimulatedMesh.rejoin), alias="members back after"
    )
    out_of_order: Windows | None = optional_key(
        "Periods in which there is no leader and no write is accepted, regardless of the fault. Use several periods to "
        "simulate flapping.",
        alias="out of order",
        examples=[{"from": "0s", "for": "3s"}],
    )
    two_leaders: Windows | None = optional_key(
        "Periods in which a second member also claims to be the leader, and a workload's lock is granted to every client.",
        alias="two leaders",
        examples=[{"from": "1s", "for": "2s"}],
    )
    writes_lost: Windows | None = optional_key(
        "Periods in which a workload's writes are acknowledged, but not stored.",
        alias="writes are lost",
        examples=[{"from": "0s", "for": "1s"}],
    )
    stale_reads: Windows | None = optional_key(
        "Periods in which a workload's reads of a register return its previous value.",
        alias="reads are stale",
        examples=[{"from": "5s", "for": "1s"}],
    )
    retry_storm: Windows | None = optional_key(
        "Periods in which every proxy gets 10,000 times its usual requests.",
        alias="retry storm",
        examples=[{"from": "0s", "for": "2s"}],
    )
    token_repeats: bool | None = optional_key(
        "Give every holder of a workload's lock the same fencing token.", World.token_repeats, alias="token repeats"
    )
    metrics_vanish: MetricsWindows | None = optional_key(
        "Periods in which metrics are not exported.", alias="metrics vanish", examples=[{"from": "1s", "for": "4s"}]
    )
    metrics_are_nan: MetricsWindows | None = optional_key(
        "Periods in which metrics are NaN.", alias="metrics are NaN", examples=[{"from": "1s", "for": "4s"}]
    )
    metrics_freeze: MetricsWindows | None = optional_key(
        "Periods in which metrics keep their previous values.", alias="metrics freeze", examples=[{"from": "0s"}]
    )
    scrapes_fail: MembersWindows | None = optional_key(
        "Periods in which members do not respond to scrapes.", alias="scrapes fail", examples=[{"from": "1s", "for": "1s"}]
    )
    probes_fail: ProbesWindows | None = optional_key(
        "Periods in which probes fail immediately.", alias="probes fail", examples=[{"from": "0s", "for": "2s"}]
    )
    member_dies: Deaths | None = optional_key("Make a member exit by itself.", alias="member dies", examples=[{"at": "2s"}])
    fault: LeverBehaviour | None = optional_key(
        "How the actions of an injection behave: they work, fail, report success without doing anything, or hang.",
        World.fault,
    )
    rollback: LeverBehaviour | None = optional_key("How the actions of a revert behave.", World.rollback)
    roles: dict[Identifier, list[Line]] | None = optional_key(
        "The members that have each role. By default, the leader has every role. A fault that targets one of these roles "
        "leaves the system without a leader for `leader back after`.",
        examples=[{"replica": ["node-2", "node-3"]}],
    )
    probes: dict[Line, ProbeRequirement] | None = optional_key(
        "What each probe needs to succeed: a healthy system (`mesh`, as for a write), only a running `member` (as for a "
        "health check), or that the member is the `leader` (as for a role check). The default is `mesh`.",
        examples=[{"health": "member"}],
    )
    series: dict[Line, SeriesText] | None = optional_key(
        "Series that the members export in addition to the built-in ones, keyed by a selector with the name and labels. "
        '`probe_success{probe="NAME"}` sets the number of members on which a probe succeeds, and '
        '`probe_value{probe="NAME"}` the number that they return.',
        examples=[{"my_shards_owned": {"good": 12, "bad": 9}}],
    )


def _wrap_string_in_list(value: object) -> object:
    return [value] if isinstance(value, str) else value


Lines = Annotated[
    list[Line], Field(min_length=1), BeforeValidator(_wrap_string_in_list, json_schema_input_type=Line | list[Line])
]


class ExpectedText(StrictModel):
    """The result that a scenario test expects, such as the verdict of the run. Set at least one key."""

    verdict: ExpectedVerdict | None = optional_key("The expected verdict of the run.", examples=["fail"])
    objective: Lines | None = optional_key(
        "The objective, or list of objectives, that must also have this verdict. Use it to check the reason as well as the "
        "result.",
        examples=["converge-one-leader"],
    )
    objectives: dict[Line, ExpectedVerdict] | None = optional_key(
        "The expected verdicts of objectives, by id.", examples=[{"converge-one-leader": "pass"}]
    )
    environment: ExpectedEnvironmentState | None = optional_key(
        "The expected state of the environment after the run.", examples=["dirty"]
    )
    outcome: ExpectedOutcome | None = optional_key("The expected outcome: whether the run completes.")
    says: Text | None = optional_key(
        "A phrase that one of the findings must contain. Messages can be reworded in later versions, so prefer `objective` "
        "where possible.",
        examples=["did not take effect"],
    )
    moments: OffsetQuantifier | None = optional_key(
        "With a simulated `lease`: whether the expected result must occur at `all` injection offsets in the lease cycle, or "
        "at `some`.",
        default="all",
    )


def _expand_verdict_shorthand(value: Any) -> Any:
    """Expand ``expect: pass`` to ``expect: {verdict: pass}``."""
    return {"verdict": value} if isinstance(value, str) else value


Expect = Annotated[
    ExpectedText, BeforeValidator(_expand_verdict_shorthand, json_schema_input_type=ExpectedVerdict | ExpectedText)
]


class WorldTestText(StrictModel):
    """A test that runs a scenario against a simulated system."""

    world: WorldText = required_key("How the simulated system behaves in this test.", examples=[{"leader back after": "3s"}])
    expect: Expect = required_key("The expected result: a verdict, or a mapping with more details.", examples=["pass"])
    scenario: Line | None = optional_key(
        "The id of the scenario to test. By default, every scenario in the file.", examples=["leader-killed"]
    )
    name: Line | None = optional_key("The name of the test in results. The default is generated from the scenario and `world`.")


class RecordTestText(StrictModel):
    """A test that evaluates a recorded run against the current thresholds."""

    record: Line = required_key(
        "The directory of a recorded run, relative to this file.", examples=["chaos-results/night/runs/leader-killed/001"]
    )
    expect: Expect = required_key("The expected result: a verdict, or a mapping with more details.", examples=["fail"])
    scenario: Line | None = optional_key("The id of the scenario to test. The default is the scenario that was recorded.")
    name: Line | None = optional_key(
        "The name of the test in results. The default is generated from the scenario and `record`."
    )


TestText = Annotated[
    Annotated[WorldTestText, Tag(TAG_PREFIX + "world")] | Annotated[RecordTestText, Tag(TAG_PREFIX + "record")],
    discriminate_by_key("world", "record", what="a test"),
]


class TestsText(StrictModel):
    """A scenario test file: the tests, and the settings that they share."""

    __test__ = False  # stop pytest from collecting this class

    version: Version = required_key("The version of the file format: 1.")
    scenarios: Line = required_key("The scenario file, relative to this file.", examples=["chaos-scenarios.yaml"])
    environment: Line | None = optional_key(
        "The environment file that provides the simulated members and roles, relative to this file. The default is the one "
        "named in the scenario file."
    )
    series: dict[Line, SeriesText] | None = optional_key(
        "Series that the members export in every test. A test's own series with the same name and labels replaces one of "
        "these.",
        examples=[{"my_shards_owned": {"good": 12, "bad": 9}}],
    )
    roles: dict[Identifier, list[Line]] | None = optional_key("The members that have each role, in every test.")
    probes: dict[Line, ProbeRequirement] | None = optional_key("What each probe needs to succeed, in every test.")
    tests: Annotated[list[TestText], Field(min_length=1)] = required_key("The tests.")
