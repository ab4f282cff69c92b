"""The YAML schema of a scenario's ``objectives`` (SLOs) and ``invariants``."""

from typing import Annotated, Final, Literal, cast

from msgspec import UNSET
from pydantic import Field, Tag, model_validator
from pydantic_core import PydanticCustomError

from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.field_types import (
    TAG_PREFIX,
    CountOrShare,
    DurationOrZero,
    Identifier,
    Line,
    PositiveDuration,
    Share,
    discriminate_by_key,
    optional_key,
    required_key,
)
from meshkit_chaos.scenario.yaml.strict_model import StrictModel
from meshkit_chaos.slo import Duration, Form, Objective, Ratio

ObservedPhase = Literal["baseline", "inject", "hold", "revert", "settle", "verify"]
_PERCENTILE: Final = 99


_PENDING_DOC: Final = (
    "Write `allowed` if the point is that an alert stays silent through a fault that is shorter than its `for`. Otherwise an "
    "alert that is still pending when a fault ends makes the objective inconclusive."
)


class _RecoveryTimeText(StrictModel):
    """The YAML keys that ``converge`` and ``recover`` share: the objectives (SLOs) that limit a recovery time."""

    within: PositiveDuration = required_key("The longest time that the indicator may take to recover.", examples=["5s"])
    id: Identifier | None = optional_key(
        "The name of the objective, which must be unique in the scenario. The default combines the objective's type and "
        "its indicator."
    )
    settle: DurationOrZero | None = optional_key(
        "How long the indicator must stay good before it counts as recovered.", Objective.settle
    )
    after: Line | None = optional_key(
        "The `id` of the fault step that the time is measured from. `converge` evaluates each repetition of that step. The "
        "default is the first fault for `converge`, and the last for `recover`.",
        Objective.after,
    )
    onset_within: PositiveDuration | None = optional_key(
        "The longest time that the fault may take to make the indicator bad. The indicator is observed for at least this long.",
        Objective.onset_within,
    )
    pending: Literal["allowed"] | None = optional_key(_PENDING_DOC, cast(Literal["allowed"], Objective.pending))
    disturbance: Literal["required", "optional"] | None = optional_key(
        "Whether the fault must make the indicator bad. With `required`, an indicator that stays good cannot pass, because "
        "it may not detect the fault at all. With `optional`, staying good counts as a pass.",
        Objective.disturbance,
    )
    flaps: Literal["counted", "allowed"] | None = optional_key(
        "How to treat an indicator that goes bad again after recovering. With `counted`, the time runs until the last "
        "recovery. With `allowed`, it ends at the first recovery.",
        Objective.flaps,
    )
    informational: bool | None = optional_key(
        "Measure and report the objective, but do not let it affect the verdict.", Objective.informational
    )

    def _build_objective(self, form: Form, indicator: str) -> Objective:
        """Build a recovery time objective (SLO) on an indicator. ``form`` is its type, ``converge`` or ``recover``."""
        return build_value(
            Objective, self, id=self.id or f"{form}-{indicator}", form=form, indicator=indicator, within=self.within
        )


class ConvergeText(_RecoveryTimeText):
    """An SLO: the indicator must recover within a time limit after the injection, even if the fault is still active."""

    converge: Line = required_key("The indicator that must recover after the injection.", examples=["one-leader"])

    def value(self) -> Objective:
        """Convert these YAML settings to a frozen objective (SLO) on the recovery time after an injection."""
        return self._build_objective("converge", self.converge)


class RecoverText(_RecoveryTimeText):
    """An SLO: the indicator must recover within a time limit after the fault is reverted."""

    recover: Line = required_key("The indicator that must recover after the revert.", examples=["one-leader"])

    def value(self) -> Objective:
        """Convert these YAML settings to a frozen objective (SLO) on the recovery time after a revert."""
        return self._build_objective("recover", self.recover)


class StayText(StrictModel):
    """An SLO: the indicator must stay good during a phase of the run."""

    stay: Line = required_key("The indicator that must stay good.", examples=["writes"])
    during: ObservedPhase = required_key(
        "The phase in which the indicator must stay good. `hold` is the time during which a fault is active or, in a "
        "scenario without faults, its waits.",
        examples=["baseline"],
    )
    id: Identifier | None = optional_key(
        "The name of the objective, which must be unique in the scenario. The default combines the objective's type and "
        "its indicator."
    )
    allowed: Share | None = optional_key(
        "The share of the phase during which the indicator may be bad.", Objective.allowed, examples=["1%"]
    )
    tolerate: DurationOrZero | None = optional_key(
        "Ignore outages up to this length. The default is two sampling intervals, or zero for an `event` indicator.",
        Objective.tolerate,
    )
    pending: Literal["allowed"] | None = optional_key(_PENDING_DOC, cast(Literal["allowed"], Objective.pending))
    informational: bool | None = optional_key(
        "Measure and report the objective, but do not let it affect the verdict.", Objective.informational
    )

    def value(self) -> Objective:
        """Convert these YAML settings to a frozen objective (SLO) that an indicator stays good during a phase."""
        return build_value(
            Objective, self, id=self.id or f"stay-{self.stay}", form="stay", indicator=self.stay, during=self.during
        )


class ServeText(StrictModel):
    """An SLO on a request load: it limits the failed requests, a latency percentile, or both. By default, none may fail."""

    serve: Line = required_key("The workload whose requests are evaluated. Its model must be `requests`.", examples=["traffic"])
    failed: CountOrShare | None = optional_key(
        "The number or the share of requests that may fail. The default is 0, unless `latency` is set.", examples=["1%", 3]
    )
    latency: PositiveDuration | None = optional_key(
        "The time within which `percentile` percent of the requests must succeed. A failed request counts as too slow.",
        examples=["300ms"],
    )
    percentile: Annotated[float, Field(ge=1, le=100)] | None = optional_key(
        "The percentile that `latency` limits.", default=_PERCENTILE, examples=[99.9]
    )
    during: ObservedPhase | None = optional_key(
        "Evaluate only the requests that are sent in this phase, and for `hold` also those that are in progress when it "
        "starts. The default is the run from the baseline to its end.",
        examples=["hold"],
    )
    id: Identifier | None = optional_key(
        "The name of the objective, which must be unique in the scenario. The default combines the objective's type and "
        "its workload."
    )
    informational: bool | None = optional_key(
        "Measure and report the objective, but do not let it affect the verdict.", Objective.informational
    )

    @model_validator(mode="after")
    def _require_latency(self) -> ServeText:
        if self.percentile is not None and self.latency is None:
            said = {"said": "'percentile' needs 'latency'", "hint": "add a limit, such as `latency: 300ms`"}
            raise PydanticCustomError("missing_one", "{said}", said)
        return self

    def value(self) -> Objective:
        failed = 0 if self.failed is None and self.latency is None else self.failed
        return build_value(
            Objective,
            self,
            id=self.id or f"serve-{self.serve}",
            form="serve",
            indicator=self.serve,
            during=self.during,
            failed_count=failed if isinstance(failed, int) else UNSET,
            failed_share=failed if isinstance(failed, Ratio) else UNSET,
            latency=self.latency or UNSET,
            percentile=float(self.percentile or _PERCENTILE) if self.latency else UNSET,
        )


class AmplificationText(StrictModel):
    """An SLO on retry storms: it limits how much the rate of requests to a proxy grows during and after each fault."""

    amplification: Identifier = required_key("The dependency or member whose proxy counts the requests.", examples=["api"])
    at_most: Annotated[float, Field(ge=1, le=1000)] = required_key(
        "The highest rate in any second from the first fault on, as a multiple of the rate in the baseline. If the faults have "
        "filters, only the requests that they select are counted.",
        examples=[2],
    )
    id: Identifier | None = optional_key(
        "The name of the objective, which must be unique in the scenario. The default combines the objective's type and "
        "its dependency or member."
    )
    informational: bool | None = optional_key(
        "Measure and report the objective, but do not let it affect the verdict.", Objective.informational
    )

    def value(self) -> Objective:
        name, service = self.id or f"amplification-{self.amplification}", self.amplification
        return build_value(Objective, self, id=name, form="amplification", indicator=service, factor=float(self.at_most))


class _InvariantText(StrictModel):
    """The YAML keys that the objectives for a whole run share."""

    id: Identifier | None = optional_key(
        "The name of the objective, which must be unique in the scenario. The default combines the objective's type and "
        "its indicator or workload."
    )
    informational: bool | None = optional_key(
        "Measure and report the objective, but do not let it affect the verdict.", Objective.informational
    )


class AlwaysText(_InvariantText):
    """An invariant: the indicator must be good from the baseline to the end of the run."""

    always: Line = required_key("The indicator that must always be good.", examples=["at-most-one-leader"])
    tolerate: DurationOrZero | None = optional_key(
        "Ignore violations up to this length, for a system that allows a brief overlap by design.", default="0s"
    )
    pending: Literal["allowed"] | None = optional_key(_PENDING_DOC, cast(Literal["allowed"], Objective.pending))

    def value(self) -> Objective:
        name, tolerate = self.id or f"always-{self.always}", self.tolerate or Duration(0)
        return build_value(Objective, self, id=name, form="always", indicator=self.always, tolerate=tolerate)


class ConsistentText(_InvariantText):
    """An invariant: the history of a workload's operations must have no anomaly, such as a lost write or a stale read."""

    consistent: Line = required_key("The workload whose history is checked.", examples=["numbers"])
    lose: DurationOrZero | None = optional_key(
        "Allow the loss of acknowledged writes, if all lost ones were sent within a period of this length. Only for the models "
        "`set` and `queue`.",
        default="0s",
        examples=["11s"],
    )

    def value(self) -> Objective:
        name, within = self.id or f"consistent-{self.consistent}", self.lose or Duration(0)
        return build_value(Objective, self, id=name, form="consistent", indicator=self.consistent, within=within)


InvariantText = Annotated[
    Annotated[AlwaysText, Tag(TAG_PREFIX + "always")] | Annotated[ConsistentText, Tag(TAG_PREFIX + "consistent")],
    discriminate_by_key("always", "consistent", what="an invariant"),
]
ObjectiveText = Annotated[
    Annotated[ConvergeText, Tag(TAG_PREFIX + "converge")]
    | Annotated[RecoverText, Tag(TAG_PREFIX + "recover")]
    | Annotated[StayText, Tag(TAG_PREFIX + "stay")]
    | Annotated[AlwaysText, Tag(TAG_PREFIX + "always")]
    | Annotated[ConsistentText, Tag(TAG_PREFIX + "consistent")]
    | Annotated[ServeText, Tag(TAG_PREFIX + "serve")]
    | Annotated[AmplificationText, Tag(TAG_PREFIX + "amplification")],
    discriminate_by_key("converge", "recover", "stay", "always", "consistent", "serve", "amplification", what="an objective"),
]
