"""The YAML schema of a scenario's ``objectives`` (SLOs) and ``invariants``."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Tag

from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.field_types import (
    TAG_PREFIX,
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
from meshkit_chaos.slo import Duration, Form, Objective

ObservedPhase = Literal["baseline", "inject", "hold", "revert", "settle", "verify"]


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
    informational: bool | None = optional_key(
        "Measure and report the objective, but do not let it affect the verdict.", Objective.informational
    )

    def value(self) -> Objective:
        """Convert these YAML settings to a frozen objective (SLO) that an indicator stays good during a phase."""
        return build_value(
            Objective, self, id=self.id or f"stay-{self.stay}", form="stay", indicator=self.stay, during=self.during
        )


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
    | Annotated[ConsistentText, Tag(TAG_PREFIX + "consistent")],
    discriminate_by_key("converge", "recover", "stay", "always", "consistent", what="an objective"),
]
