"""The grammar of ``chaos-gate.yaml`` and ``chaos-overrides.yaml``, version 1, as pydantic models.

The models mirror the YAML files, leave defaults unset, and reject anything outside the grammar. Their descriptions are the
source of the JSON Schemas and of the reference.
"""

import re
from datetime import UTC, datetime
from typing import Annotated, Any, Final, Literal, Self

from pydantic import Field, PlainValidator, model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.gate.policy.model import (
    Alternative,
    Baseline,
    Match,
    Mode,
    Nightly,
    Policy,
    Regression,
    Requirement,
    UntilBaseline,
)
from meshkit_chaos.scenario.yaml.bindings import as_list_field
from meshkit_chaos.scenario.yaml.field_types import (
    DurationOrZero,
    Identifier,
    Line,
    PositiveDuration,
    PositiveShare,
    Share,
    Text,
    Version,
    describe_value,
    json_schema_type,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

Whole = Annotated[int, Field(ge=1, le=1000)]
Names = Annotated[list[Line], Field(min_length=1)]
Simulated = Literal["accepted", "refused"]
Pairs = Annotated[dict[Line, Line], Field(min_length=1)]
_DAY_OR_INSTANT: Final = re.compile(r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d))?")
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def parse_instant_ns(text: str) -> int:
    """Parse a date (midnight UTC) or a time with its zone into ns since the epoch. Raises ValueError."""
    if not _DAY_OR_INSTANT.fullmatch(text):
        raise ValueError(f"{text!r} is not a valid time; expected a date such as 2026-12-01, or 2026-12-01T18:00:00Z")
    when = datetime.fromisoformat(text)
    since = (when if when.tzinfo else when.replace(tzinfo=UTC)) - _EPOCH
    return (since.days * 86_400 + since.seconds) * 10**9 + since.microseconds * 1_000


def _validate_instant(value: Any) -> int:
    if not isinstance(value, str):
        raise PydanticCustomError(
            "quantity", "{said}", {"said": f"expected a date or time, got {describe_value(value)}", "hint": ""}
        )
    try:
        return parse_instant_ns(value)
    except ValueError as error:
        raise PydanticCustomError("quantity", "{said}", {"said": str(error), "hint": ""}) from None


Instant = Annotated[
    int,
    PlainValidator(_validate_instant),
    json_schema_type("instant", type="string", pattern=r"^[0-9]{4}-[0-9]{2}-[0-9]{2}([T ].+)?$"),
]
_OBJECTIVE_OR_CAUSE = "The id of the objective, or of another cause such as `member.crashed`. Globs are not allowed."


def _require_one_key[Model: StrictModel](model: Model, *, hint: str = "") -> Model:
    *others, last = values = dict(model)
    if len(given := [key for key, value in values.items() if value is not None]) == 1:
        return model
    message = f"expected one of {', '.join(others)} and {last}, got {' and '.join(given) or 'none'}"
    raise PydanticCustomError("missing_one", "{said}", {"said": message, "hint": hint})


class AlternativeText(StrictModel):
    """The YAML keys that define the hypothetical regression for which a comparison's statistical power is reported."""

    fails: PositiveShare | None = optional_key("The failure rate of a regressed build.", Alternative.fails)
    slower: PositiveShare | None = optional_key(
        "The probability that a run of a regressed build is slower than a baseline run. 50% means no change.",
        Alternative.slower,
    )


class BaselineText(StrictModel):
    """The earlier runs that a build is compared with. Only runs of the same scenario in the same environment class (name, kind,
    size and platform of the environment) are used.
    """

    subject: Pairs = required_key(
        "The subject labels that a run must have to be part of the baseline.", examples=[{"branch": "main"}]
    )
    releases_by: Line | None = optional_key(
        "The subject label that distinguishes releases, such as `version`. Without it, all baseline runs count as one release.",
        Baseline.releases_by,
        examples=["version"],
    )
    releases: Annotated[int, Field(ge=1, le=20)] | None = optional_key(
        "The number of recent releases to compare with. The build must not be worse than any of them, so that gradual "
        "slowdowns are detected.",
        Baseline.releases,
    )
    lag: DurationOrZero | None = optional_key(
        "Exclude runs newer than this from the baseline, so that a new regression does not become its own baseline.",
        Baseline.lag,
    )
    until: Instant | None = optional_key(
        "Freeze the baseline by excluding runs at or after this time.", Baseline.until, examples=["2026-11-01"]
    )
    at_least: Annotated[int, Field(ge=2, le=60)] | None = optional_key(
        "The minimum number of runs that a release needs to serve as a baseline.", Baseline.at_least
    )


class RegressionText(StrictModel):
    """How a build is compared with earlier releases. The comparison uses exact statistical tests, so the false alarm rate is at
    most ``false_alarms``.
    """

    false_alarms: PositiveShare | None = optional_key(
        "The maximum false alarm rate for each objective of an unchanged scenario, provided that the test environment does "
        "not drift.",
        Regression.false_alarms,
    )
    effect: Share | None = optional_key(
        "The smallest slowdown of the median recovery time that counts as a regression, even if a smaller one is "
        "statistically significant.",
        Regression.effect,
    )
    dead_band: Share | None = optional_key(
        "The smallest increase in the failure rate that counts as a regression.", Regression.dead_band
    )
    minimum_failures: Whole | None = optional_key(
        "The smallest number of failures that counts as a regression.", Regression.minimum_failures
    )
    alternative: AlternativeText | None = optional_key(
        "The size of the regression for which the statistical power is reported."
    )
    baseline: BaselineText = required_key("The earlier runs to compare the build with.")
    until_baseline: UntilBaseline | None = optional_key(
        "What to do while the history has too few baseline runs: check only the objectives' own limits, or keep the gate "
        "closed.",
        Regression.until_baseline,
    )


class NightlyText(StrictModel):
    """The schedule of the nightly run. A missing nightly run closes the gate."""

    cron: Line | None = optional_key(
        "The schedule of the nightly run, as a cron expression with five fields. Required unless there is a project file, "
        "whose `schedule` is the default.",
        examples=["0 2 * * *"],
    )
    timezone: Line | None = optional_key("The time zone of the schedule.", Nightly.timezone, examples=["Europe/Berlin"])
    grace: PositiveDuration | None = optional_key("How late the nightly run may start.", Nightly.grace)
    subject: Pairs | None = optional_key(
        "The subject labels that an invocation must have to count as the nightly run.",
        Nightly.subject,
        examples=[{"trigger": "nightly"}],
    )
    clusters: Names | None = optional_key(
        "Expect a nightly run from each of these clusters. Without this key, a run from any cluster is enough.",
        examples=[["eu-1", "us-1"]],
    )


class FailuresText(StrictModel):
    """How often a scenario may fail across recent builds. This catches scenarios that fail only in some nightly runs."""

    at_most: Annotated[int, Field(ge=0, le=1000)] = required_key(
        "The maximum number of nights on which the scenario may have failed.", examples=[1]
    )
    nights: Whole = required_key("The number of recent nights to look at. A night lasts from noon to noon, UTC.", examples=[10])


class RequirementText(StrictModel):
    """The scenarios that a release must pass. A scenario is selected if it matches all the filters that you set. A scenario
    that ``scenarios`` lists by its exact id is required even if it does not match the other filters.
    """

    id: Identifier = required_key("The name of the requirement.", examples=["leadership"])
    scenarios: Names | None = optional_key(
        "Require the scenarios with these ids or globs.",
        as_list_field(Requirement.scenarios),
        examples=[["leader-killed", "shard-*"]],
    )
    tags: Names | None = optional_key(
        "Require the scenarios that have any of these tags.", as_list_field(Requirement.tags), examples=[["release"]]
    )
    modules: Names | None = optional_key(
        "Require the scenarios that cover any of these modules.", as_list_field(Requirement.modules), examples=[["leadership"]]
    )
    severity: Literal["low", "medium", "high", "critical"] | None = optional_key(
        "Require the scenarios of this severity or higher."
    )
    objectives: Names | None = optional_key(
        "Require only these objectives. Each selected scenario must have all of them. By default, all objectives are required.",
        as_list_field(Requirement.objectives),
    )
    at_least: Whole | None = optional_key(
        "The minimum number of scenarios that the requirement must select.", Requirement.at_least
    )
    environment_class: Line | None = optional_key(
        "Count only results from this environment class. A glob is allowed.", examples=["etcd-lab-*"]
    )
    clusters: Names | None = optional_key(
        "Require a separate pass from each of these clusters, instead of from those of the project file. "
        "Runs name their cluster with `--subject cluster=NAME`.",
        examples=[["eu-1", "us-1"]],
    )
    fresh: PositiveDuration | None = optional_key("The maximum age of a result.")
    runs: Whole | None = optional_key("The number of runs of each scenario that must have passed.")
    mode: Mode | None = optional_key(
        "Whether the requirement can block a release. In `shadow` mode, it is only reported, and neither closes nor opens "
        "the gate."
    )
    regression: Literal["on", "off"] | None = optional_key(
        "Whether to also compare the results with earlier releases. This is off by default."
    )
    simulated: Simulated | None = optional_key("Whether results from a simulated environment count.")
    failures: FailuresText | None = optional_key(
        "Limit how often a scenario may have failed in recent nightly runs on the build's branch.",
        examples=[{"at_most": 1, "nights": 10}],
    )


class IntermittentText(StrictModel):
    """The bounds of a known failure that occurs only in some runs. Set at least one key. Beyond any bound, it blocks."""

    within: PositiveDuration | None = optional_key(
        "The longest recovery time, or period of lost writes, that a run may have.", examples=["9s"]
    )
    anomalies: Whole | None = optional_key("The most anomalies that the consistency check of a run may find.", examples=[2])
    failing_nights: Annotated[int, Field(ge=1, le=9)] | None = optional_key(
        "On how many of the last ten nights the objective may have failed.", examples=[3]
    )

    @model_validator(mode="after")
    def _check_keys(self) -> Self:
        return self if any(dict(self).values()) else _require_one_key(self, hint="for example, intermittent: {within: 9s}")


class KnownFailureText(StrictModel):
    """One objective of one scenario that is known to fail. It blocks no release, but the rest of the scenario still does."""

    scenario: Identifier = required_key("The id of the scenario. Globs are not allowed.", examples=["clock-behind"])
    objective: Line = required_key(_OBJECTIVE_OR_CAUSE, examples=["consistent-lease", "rollback.all-alive"])
    reason: Line = required_key("Why the failure is accepted. Decisions quote it.", examples=["two leaders for 7 s"])
    intermittent: IntermittentText | None = optional_key(
        "The bounds of a failure that occurs only in some runs. Without them, the entry lapses once the objective has passed "
        "on an ancestor of the build.",
        examples=[{"anomalies": 2}],
    )


class GateText(StrictModel):
    """The gate policy: the evidence that a build needs before it may be released."""

    version: Version = required_key("The version of the file format.", examples=[1])
    match: Match | None = optional_key(
        "How results are matched to the build: by the digests of the deployed binaries, or by the commit.",
        Policy.match,
    )
    mode: Mode | None = optional_key("The default `mode` of requirements.", Requirement.mode)
    environment_class: Line | None = optional_key(
        "The default `environment_class` of requirements. It also applies to `exercised_within`. Without it, results from "
        "any class count.",
        Policy.environment_class,
    )
    fresh: PositiveDuration | None = optional_key(
        "The default maximum age of a result, for requirements without `fresh`.", Requirement.fresh
    )
    runs: Whole | None = optional_key(
        "The default number of runs that must have passed, for requirements without `runs`.", Requirement.runs
    )
    simulated: Simulated | None = optional_key(
        "The default `simulated` setting of requirements. It also applies to `exercised_within`. Simulated results are no "
        "evidence about a real build, so use `accepted` only to try the gate out.",
        default="refused",
    )
    branches: Names | None = optional_key(
        "Protected branches, as names or globs. Only these branches and the branch that the policy is read from may set "
        "limits and grant overrides. Without this key, a branch named `release/*` or `release-*` keeps the limits that "
        "applied where it forked.",
        as_list_field(Policy.branches),
        examples=[["main", "release/*"]],
    )
    files: Names | None = optional_key(
        "The scenario files that requirements select from, as paths or globs relative to the root of the repository. By "
        "default, all scenario files.",
        as_list_field(Policy.files),
        examples=[["chaos/*.yaml"]],
    )
    failures: FailuresText | None = optional_key(
        "The default limit on failures in recent nightly runs, for requirements without `failures`."
    )
    requirements: Annotated[list[RequirementText], Field(min_length=1)] = required_key(
        "The requirements that a build must meet to be released."
    )
    known_failures: list[KnownFailureText] | None = optional_key(
        "Objectives that do not block a release until they pass, or within bounds. A decision names what it ignored."
    )
    regression: RegressionText | None = optional_key("How a build is compared with earlier releases.")
    nightly: NightlyText | None = optional_key(
        "The schedule of the nightly run. The gate closes if a scheduled run is missing."
    )
    exercised_within: dict[Line, PositiveDuration] | None = optional_key(
        "For each module, the longest time allowed since it was last tested with a fault, in any release.",
        Policy.exercised_within,
        examples=[{"leadership": "40d"}],
    )


class AcceptedText(StrictModel):
    """The worst result that a gate override accepts: a recovery time, or failed runs or nights. Set exactly one key."""

    within: PositiveDuration | None = optional_key(
        "Accept a recovery time of up to this duration. Every run must have a measured time.", examples=["9s"]
    )
    failing_runs: Whole | None = optional_key("Accept up to this many runs in which the objective failed.", examples=[1])
    failing_nights: Whole | None = optional_key(
        "Accept up to this many recent nights with a failure. The build's own failures need another override.", examples=[1]
    )

    @model_validator(mode="after")
    def _check_keys(self) -> Self:
        return _require_one_key(self, hint="for example, accept: {within: 9s}")


class ProofText(StrictModel):
    """The evidence of who approved the override. Set exactly one key."""

    review: Line | None = optional_key(
        "The merged pull request that records the approval.", examples=["https://forge.example/mesh/pull/7"]
    )
    environment: Line | None = optional_key(
        "The protected CI environment and pipeline run in which the override was approved.", examples=["production, run 4711"]
    )
    signature: Text | None = optional_key("The approver's SSH signature of the output of `gate override --statement`.")

    @model_validator(mode="after")
    def _check_keys(self) -> Self:
        return _require_one_key(self)


class OverrideText(StrictModel):
    """An approved exception, which lets a build through the gate despite one finding."""

    id: Identifier = required_key("The id of the override, which must be unique in the file.", examples=["slow-leader-1-4-2"])
    subject: Pairs = required_key(
        "The build that the override applies to: `commit` or `digest`, and optionally more subject labels.",
        examples=[{"commit": "9fceb02d"}],
    )
    scenario: Line = required_key("The id of the scenario. Globs are not allowed.", examples=["leader-killed"])
    objective: Line = required_key(_OBJECTIVE_OR_CAUSE, examples=["converge-one-leader"])
    accept: AcceptedText = required_key("The worst result that the override accepts.", examples=[{"within": "9s"}])
    reason: Line = required_key(
        "Why the build may be released despite the failure.", examples=["the new lease is slower on two cores; fixed in 1.4.3"]
    )
    ticket: Line = required_key("The ticket that tracks the fix.", examples=["MESH-123"])
    author: Line = required_key("The person who requests the override.", examples=["ann"])
    approver: Line = required_key("The person who approves the override. This must not be the author.", examples=["bo"])
    second_approver: Line | None = optional_key(
        "A third person, required from the second renewal of an override.", examples=["cy"]
    )
    created: Instant = required_key("When the override was created.", examples=["2026-11-24"])
    expires: Instant = required_key("When the override expires, at most 90 days after `created`.", examples=["2026-12-01"])
    proof: ProofText | None = optional_key(
        "Evidence of the approver's identity. Without it, the gate relies on branch protection."
    )


class RevokedText(StrictModel):
    """A revocation, which ends a gate override immediately. It does not need a second person's approval."""

    id: Identifier = required_key("The id of the override to revoke.", examples=["slow-leader-1-4-2"])
    by: Line = required_key("The person who revokes the override.", examples=["bo"])
    reason: Line = required_key("Why.", examples=["9 s lose writes, see MESH-130"])


class VoidedText(StrictModel):
    """A run that something outside the system spoiled. It counts for no build, and starts no series of passes."""

    run: Annotated[str, Field(pattern="^[0-9A-HJKMNP-TV-Z]{26}$")] = required_key(
        "The id of the run, of a whole invocation, or of an announcement whose results are lost.",
        examples=["01KDVDNA00DECB4G9W1MCZ50J3"],
    )
    reason: Line = required_key("What spoiled the run.", examples=["another job held the port"])
    author: Line = required_key("The person who voids the run.", examples=["ann"])
    approver: Line = required_key("The person who approves that. This must not be the author.", examples=["bo"])


class OverridesText(StrictModel):
    """Exceptions from the gate, reviewed like code and read from the protected branch. Entries are added, not removed."""

    version: Version = required_key("The version of the file format.", examples=[1])
    overrides: list[OverrideText] = required_key(
        "The overrides. Each one lets one build be released although it missed one objective."
    )
    revoked: list[RevokedText] | None = optional_key("Overrides that were revoked before they expired.")
    voided: list[VoidedText] | None = optional_key("Runs that were spoiled, and count for no build.")
