"""The grammar of ``objectives:`` in a scenario: what is demanded of an indicator."""

from __future__ import annotations

from typing import Annotated, Literal

from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.grammar_marks import Tag
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import TAG_MARK, Identifier, Line, Share, Span, SpanOrZero, key, needed, one_of_keys
from meshkit_chaos.slo import Form, Objective

ObservedPhase = Literal["baseline", "inject", "hold", "revert", "settle", "verify"]


class _Returning(Strict):
    within: Span = needed("The limit.", examples=["5s"])
    id: Identifier | None = key("The objective's name, unique in the scenario. By default the form and the indicator.")
    settle: SpanOrZero | None = key("How long the indicator must then stay good.", Objective.settle)
    after: Line | None = key(
        "The `id` of the fault's step that counts; `converge` judges each of its repetitions. By default the first fault "
        "(converge), the last (recover).",
        Objective.after,
    )
    onset_within: Span | None = key(
        "How late the disturbance may begin; the indicator is watched at least that long.", Objective.onset_within
    )
    disturbance: Literal["required", "optional"] | None = key(
        "`required`: a fault that the indicator never saw proves nothing. `optional`: staying good is as good as recovering.",
        Objective.disturbance,
    )
    flaps: Literal["counted", "allowed"] | None = key(
        "`counted`: the last bad instant decides. `allowed`: the first stretch of good ones does.", Objective.flaps
    )
    informational: bool | None = key("Measured and kept, never judged.", Objective.informational)

    def _returning(self, form: Form, indicator: str) -> Objective:
        return filled(Objective, self, id=self.id or f"{form}-{indicator}", form=form, indicator=indicator, within=self.within)


class ConvergeText(_Returning):
    """The indicator is back in its band soon enough after the injection, while the fault may still be held."""

    converge: Line = needed("The indicator.", examples=["one-leader"])

    def value(self) -> Objective:
        return self._returning("converge", self.converge)


class RecoverText(_Returning):
    """The indicator is back in its band soon enough after the fault was reverted."""

    recover: Line = needed("The indicator.", examples=["one-leader"])

    def value(self) -> Objective:
        return self._returning("recover", self.recover)


class StayText(Strict):
    """The indicator stays in its band during a phase."""

    stay: Line = needed("The indicator.", examples=["writes"])
    during: ObservedPhase = needed(
        "The phase. `hold`: only while a fault is held; in a scenario without a fault, its waits.", examples=["baseline"]
    )
    id: Identifier | None = key("The objective's name, unique in the scenario. By default the form and the indicator.")
    allowed: Share | None = key("The share of the phase that it may be out of its band.", Objective.allowed, examples=["1%"])
    tolerate: SpanOrZero | None = key(
        "Bad stretches no longer than this do not count. By default two rounds, and of an `event` indicator none.",
        Objective.tolerate,
    )
    informational: bool | None = key("Measured and kept, never judged.", Objective.informational)

    def value(self) -> Objective:
        return filled(Objective, self, id=self.id or f"stay-{self.stay}", form="stay", indicator=self.stay, during=self.during)


ObjectiveText = Annotated[
    Annotated[ConvergeText, Tag(TAG_MARK + "converge")]
    | Annotated[RecoverText, Tag(TAG_MARK + "recover")]
    | Annotated[StayText, Tag(TAG_MARK + "stay")],
    one_of_keys("converge", "recover", "stay", what="an objective"),
]
