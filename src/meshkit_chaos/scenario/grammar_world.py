"""The schema of ``chaos-scenarios.test.yaml``, version 1: simulated behaviour and the expected verdicts.

The models mirror the file and reject unknown keys. Their descriptions are the source of the JSON Schema and the reference.
"""

from __future__ import annotations

import math
from typing import Annotated, Any, Literal

from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.environment import SimulatedMesh
from meshkit_chaos.scenario.filling import usual
from meshkit_chaos.scenario.grammar_lease import LeaseText
from meshkit_chaos.scenario.grammar_marks import BeforeValidator, Discriminator, Field, Looks, PlainValidator, Tag
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import (
    TAG_MARK,
    Identifier,
    Line,
    Span,
    SpanOrZero,
    Text,
    Version,
    key,
    needed,
    one_of_keys,
    told,
)
from meshkit_chaos.scenario.world import (
    Behind,
    Death,
    Environments,
    Exporter,
    LeverWorld,
    Mark,
    Moments,
    Outcomes,
    Verdicts,
    World,
    WorldSeries,
    WorldValue,
    WorldWindow,
)
from meshkit_chaos.slo import Duration

NEVER = "never"


def _refuse(said: str, hint: str = "") -> PydanticCustomError:
    return PydanticCustomError("quantity", "{said}", {"said": said, "hint": hint})


def _value(given: Any) -> WorldValue:
    """Parse the value of a simulated series: a number, ``NaN`` or ``absent``."""
    if isinstance(given, int | float) and not isinstance(given, bool):
        return float(given)
    if given == "NaN":
        return math.nan
    if given == "absent":
        return "absent"
    near = next((word for word in ("NaN", "absent") if isinstance(given, str) and given.lower() == word.lower()), "")
    raise _refuse(f"expected a number, NaN or absent, got {told(given)}", f"write {near}" if near else "")


def _span_or_never(given: Any) -> Duration | Literal["never"]:
    if given == NEVER:
        return "never"
    if isinstance(given, str):
        try:
            return Duration.parse(given)
        except ValueError as error:
            raise _refuse(str(error)) from None
    hint = f"write {given}s" if isinstance(given, int | float) and not isinstance(given, bool) else ""
    raise _refuse(f"expected a duration such as 3s, or never, got {told(given)}", hint)


_SPAN_OR_NEVER = {"type": "string", "pattern": r"^(never|([0-9]+(\.[0-9]+)?(ns|us|ms|s|m|h|d))+)$"}
Value = Annotated[
    WorldValue,
    PlainValidator(_value),
    Looks("value", anyOf=[{"type": "number"}, {"type": "string", "enum": ["NaN", "absent"]}]),
]
SpanOrNever = Annotated[
    Duration | Literal["never"], PlainValidator(_span_or_never), Looks("duration or never", **_SPAN_OR_NEVER)
]
Number = Annotated[float, Field(ge=0), BeforeValidator(lambda given: float(given) if type(given) is int else given)]


def _as_list(value: object) -> object:
    """Wrap a single mapping in a list, and return any other value unchanged."""
    return [value] if isinstance(value, dict) else value


class WindowText(Strict):
    """A period of virtual time."""

    begin: SpanOrZero | None = key(
        "The start of the period, relative to `after`.",
        WorldWindow.begin,
        default=usual(WorldWindow.begin),
        alias="from",
        examples=["1s"],
    )
    lasting: Span | None = key(
        "The length of the period. By default, it lasts until the end of the run.", alias="for", examples=["4s"]
    )
    after: Mark | None = key(
        "The event that times are relative to: the first injection (or the first wait, if there is no fault), the last "
        "completed revert, or the start of the run.",
        WorldWindow.mark,
    )


class MetricsWindowText(WindowText):
    """A period of virtual time in which metrics are affected."""

    names: Annotated[list[Line], Field(min_length=1)] | None = key("Apply only to these metrics. By default, all metrics.")


class MembersWindowText(WindowText):
    """A period of virtual time in which members are affected."""

    members: Annotated[list[Line], Field(min_length=1)] | None = key("Apply only to these members. By default, all members.")


class ProbesWindowText(WindowText):
    """A period of virtual time in which probes are affected."""

    probes: Annotated[list[Line], Field(min_length=1)] | None = key(
        "Apply only to the probes of these indicators. By default, all probes."
    )


Windows = Annotated[
    list[WindowText], Field(min_length=1), BeforeValidator(_as_list, json_schema_input_type=WindowText | list[WindowText])
]
MetricsWindows = Annotated[
    list[MetricsWindowText],
    Field(min_length=1),
    BeforeValidator(_as_list, json_schema_input_type=MetricsWindowText | list[MetricsWindowText]),
]
MembersWindows = Annotated[
    list[MembersWindowText],
    Field(min_length=1),
    BeforeValidator(_as_list, json_schema_input_type=MembersWindowText | list[MembersWindowText]),
]
ProbesWindows = Annotated[
    list[ProbesWindowText],
    Field(min_length=1),
    BeforeValidator(_as_list, json_schema_input_type=ProbesWindowText | list[ProbesWindowText]),
]


class DeathText(Strict):
    """A member crash that is not caused by an injected fault."""

    at: SpanOrZero = needed("When the member exits, relative to `after`.", examples=["2s"])
    member: Line | None = key(
        "The member that exits. The default is the last member that is not the leader and has no active fault."
    )
    after: Mark | None = key(
        "The event that times are relative to: the first injection (or the first wait, if there is no fault), the last "
        "completed revert, or the start of the run.",
        Death.mark,
    )


Deaths = Annotated[
    list[DeathText], Field(min_length=1), BeforeValidator(_as_list, json_schema_input_type=DeathText | list[DeathText])
]


class FollowsText(Strict):
    """A simulated series that has one value while the system is healthy, and another while it is not."""

    good: Value = needed("The value of the series while the simulated system is healthy.", examples=[1])
    bad: Value = needed("The value of the series while the simulated system has no leader or is `out of order`.", examples=[0])
    by: Exporter | None = key(
        "Which members export the series: `one` running member, or `each` running member.", WorldSeries.exporter
    )
    age: bool | None = key("Export a Unix timestamp instead, and treat the values as its age in seconds.", WorldSeries.age)


class LeadsText(Strict):
    """A simulated series that identifies the leader. Every member exports it."""

    leader: Value = needed("The value of the series on a member that claims to be the leader.", examples=[1])
    others: Value = needed("The value of the series on the other members.", examples=[0])


class StepsText(Strict):
    """A simulated series that is defined as a list of steps."""

    good: Value = needed("The value of the series until the first step.", examples=[1])
    steps: Annotated[dict[SpanOrZero, Value], Field(min_length=1)] = needed(
        "The values that the series changes to, keyed by the time since the first injection.", examples=[{"0s": 0, "3s": 1}]
    )
    by: Exporter | None = key(
        "Which members export the series: `one` running member, or `each` running member.", WorldSeries.exporter
    )


class RatesText(Strict):
    """The increase of a simulated counter per second."""

    good: Number = needed("The increase per second while the simulated system is healthy.", examples=[0])
    bad: Number = needed("The increase per second while the simulated system is unhealthy.", examples=[50])


class RisesText(Strict):
    """A counter."""

    rises: RatesText = needed(
        "Make the series a counter that increases at these rates per second.", examples=[{"good": 0, "bad": 50}]
    )
    by: Exporter | None = key(
        "Which members export the series: `one` running member, or `each` running member.", WorldSeries.exporter
    )


def _series_form(value: Any) -> str | None:
    """Return the union tag for a simulated series, based on its keys, or None if it is not a mapping."""
    if not isinstance(value, dict):
        return None
    found = next((name for name in ("steps", "rises", "leader") if name in value), None)
    return TAG_MARK + (found or "bad")


_SERIES_SAID = "a simulated series is a mapping with the keys {good, bad}, {good, steps}, {leader, others} or {rises}"
SeriesText = Annotated[
    Annotated[FollowsText, Tag(TAG_MARK + "bad")]
    | Annotated[StepsText, Tag(TAG_MARK + "steps")]
    | Annotated[LeadsText, Tag(TAG_MARK + "leader")]
    | Annotated[RisesText, Tag(TAG_MARK + "rises")],
    Discriminator(_series_form, custom_error_type="union", custom_error_message=_SERIES_SAID),
]


class WorldText(Strict):
    """The behaviour of the simulated system. Omitted keys keep their healthy defaults, so ``{}`` is a healthy system."""

    leader_back_after: SpanOrNever | None = key(
        "How long the simulated system takes to elect a new leader, provided that a majority of the members is up.",
        default=usual(SimulatedMesh.election),
        alias="leader back after",
        examples=["3s", NEVER],
    )
    lease: LeaseText | None = key(
        "Simulate leadership by a lease. After the leader crashes, there is no leader until its lease expires, plus `leader "
        "back after` (zero by default). The outage therefore depends on the injection offset.",
        examples=[{"for": "8s", "renewed": "5s"}],
    )
    members_back_after: Span | None = key(
        "How long a restarted member takes to rejoin.", default=usual(SimulatedMesh.rejoin), alias="members back after"
    )
    out_of_order: Windows | None = key(
        "Periods in which there is no leader and no write is accepted, regardless of the fault. Use several periods to "
        "simulate flapping.",
        alias="out of order",
        examples=[{"from": "0s", "for": "3s"}],
    )
    two_leaders: Windows | None = key(
        "Periods in which a second member also claims to be the leader.",
        alias="two leaders",
        examples=[{"from": "1s", "for": "2s"}],
    )
    metrics_vanish: MetricsWindows | None = key(
        "Periods in which metrics are not exported.", alias="metrics vanish", examples=[{"from": "1s", "for": "4s"}]
    )
    metrics_are_nan: MetricsWindows | None = key(
        "Periods in which metrics are NaN.", alias="metrics are NaN", examples=[{"from": "1s", "for": "4s"}]
    )
    metrics_freeze: MetricsWindows | None = key(
        "Periods in which metrics keep their previous values.", alias="metrics freeze", examples=[{"from": "0s"}]
    )
    scrapes_fail: MembersWindows | None = key(
        "Periods in which members do not respond to scrapes.", alias="scrapes fail", examples=[{"from": "1s", "for": "1s"}]
    )
    probes_fail: ProbesWindows | None = key(
        "Periods in which probes fail immediately.", alias="probes fail", examples=[{"from": "0s", "for": "2s"}]
    )
    member_dies: Deaths | None = key("Make a member exit by itself.", alias="member dies", examples=[{"at": "2s"}])
    fault: LeverWorld | None = key(
        "How the actions of an injection behave: they work, fail, report success without doing anything, or hang.",
        World.fault,
    )
    rollback: LeverWorld | None = key("How the actions of a revert behave.", World.rollback)
    roles: dict[Identifier, list[Line]] | None = key(
        "The members that have each role. By default, the leader has every role. A fault that targets one of these roles "
        "leaves the system without a leader for `leader back after`.",
        examples=[{"replica": ["node-2", "node-3"]}],
    )
    probes: dict[Line, Behind] | None = key(
        "What each probe needs to succeed: a healthy system (`mesh`, as for a write), only a running `member` (as for a "
        "health check), or that the member is the `leader` (as for a role check). The default is `mesh`.",
        examples=[{"health": "member"}],
    )
    series: dict[Line, SeriesText] | None = key(
        "Series that the members export in addition to the built-in ones, keyed by a selector with the name and labels. "
        '`probe_success{probe="NAME"}` sets the number of members on which a probe succeeds, and '
        '`probe_value{probe="NAME"}` the number that they return.',
        examples=[{"my_shards_owned": {"good": 12, "bad": 9}}],
    )


def _as_lines(value: object) -> object:
    """Wrap a single string in a list, and return any other value unchanged."""
    return [value] if isinstance(value, str) else value


Lines = Annotated[list[Line], Field(min_length=1), BeforeValidator(_as_lines, json_schema_input_type=Line | list[Line])]


class ExpectedText(Strict):
    """The expected result of the test. Set at least one key."""

    verdict: Verdicts | None = key("The expected verdict of the run.", examples=["fail"])
    objective: Lines | None = key(
        "The objective, or list of objectives, that must also have this verdict. Use it to check the reason as well as the "
        "result.",
        examples=["converge-one-leader"],
    )
    objectives: dict[Line, Verdicts] | None = key(
        "The expected verdicts of objectives, by id.", examples=[{"converge-one-leader": "pass"}]
    )
    environment: Environments | None = key("The expected state of the environment after the run.", examples=["dirty"])
    outcome: Outcomes | None = key("The expected outcome: whether the run completes.")
    says: Text | None = key(
        "A phrase that one of the findings must contain. Messages can be reworded in later versions, so prefer `objective` "
        "where possible.",
        examples=["did not take effect"],
    )
    moments: Moments | None = key(
        "With a simulated `lease`: whether the expected result must occur at `all` injection offsets in the lease cycle, or "
        "at `some`.",
        default="all",
    )


def _expected(value: Any) -> Any:
    """Expand ``expect: pass`` to ``expect: {verdict: pass}``."""
    return {"verdict": value} if isinstance(value, str) else value


Expect = Annotated[ExpectedText, BeforeValidator(_expected, json_schema_input_type=Verdicts | ExpectedText)]


class WorldTestText(Strict):
    """A test that runs a scenario against a simulated system."""

    world: WorldText = needed("How the simulated system behaves in this test.", examples=[{"leader back after": "3s"}])
    expect: Expect = needed("The expected result: a verdict, or a mapping with more details.", examples=["pass"])
    scenario: Line | None = key(
        "The id of the scenario to test. By default, every scenario in the file.", examples=["leader-killed"]
    )
    name: Line | None = key("The name of the test in results. The default is generated from the scenario and `world`.")


class RecordTestText(Strict):
    """A test that evaluates a recorded run against the current thresholds."""

    record: Line = needed(
        "The directory of a recorded run, relative to this file.", examples=["chaos-results/night/runs/leader-killed/001"]
    )
    expect: Expect = needed("The expected result: a verdict, or a mapping with more details.", examples=["fail"])
    scenario: Line | None = key("The id of the scenario to test. The default is the scenario that was recorded.")
    name: Line | None = key("The name of the test in results. The default is generated from the scenario and `record`.")


TestText = Annotated[
    Annotated[WorldTestText, Tag(TAG_MARK + "world")] | Annotated[RecordTestText, Tag(TAG_MARK + "record")],
    one_of_keys("world", "record", what="a test"),
]


class TestsText(Strict):
    """A scenario test file: the tests, and the settings that they share."""

    __test__ = False  # stop pytest from collecting this class

    version: Version = needed("The version of the file format: 1.")
    scenarios: Line = needed("The scenario file, relative to this file.", examples=["chaos-scenarios.yaml"])
    environment: Line | None = key(
        "The environment file that provides the simulated members and roles, relative to this file. The default is the one "
        "named in the scenario file."
    )
    series: dict[Line, SeriesText] | None = key(
        "Series that the members export in every test. A test's own series with the same name and labels replaces one of "
        "these.",
        examples=[{"my_shards_owned": {"good": 12, "bad": 9}}],
    )
    roles: dict[Identifier, list[Line]] | None = key("The members that have each role, in every test.")
    probes: dict[Line, Behind] | None = key("What each probe needs to succeed, in every test.")
    tests: Annotated[list[TestText], Field(min_length=1)] = needed("The tests.")
