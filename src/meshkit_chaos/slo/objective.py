"""Indicators (a number over time and the band in which it is good) and objectives (what is demanded of one)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.slo.band import Band
from meshkit_chaos.slo.probe import Probe
from meshkit_chaos.slo.quantities import Duration, Ratio

IndicatorKind = Literal["state", "event"]
Missing = Literal["unknown", "skip"]
Form = Literal["converge", "recover", "stay"]
PhaseName = Literal["deploy", "prerequisites", "baseline", "inject", "hold", "revert", "settle", "verify", "teardown"]


class Indicator(Struct, frozen=True, kw_only=True):
    """A PromQL query whose value is one number, and its band.

    ``kind`` ``state``: instants are good, bad or unknown. ``event``: the query is a plain counter selector; spans between
    rounds are classified by its increase (more than none is bad unless ``band`` says otherwise).
    ``missing``: what a series makes of a round that is not a number, or that a member which answers exported in the baseline
    and exports no more: the round is ``unknown``, or the series is left out as Prometheus does (``skip``).
    ``source`` names what fills the series that the query reads: ``scrape`` or a probe's name.
    ``alert``: the query is an alert expression. Its value is the number of series that it returns, and its band is ``== 0``.
    """

    name: str
    query: str
    band: Band
    kind: IndicatorKind = "state"
    source: str = "scrape"
    probe: Probe | None = None
    description: str = ""
    missing: Missing = "unknown"
    alert: bool = False

    @property
    def measures(self) -> str:
        """What the value is, for reports."""
        return f"series returned by the alert ({self.query})" if self.alert else self.query


@dataclass(frozen=True, slots=True, kw_only=True)
class ObjectiveType:
    """What the planner, the engine, lint and reports need to know about one type of objective.

    Code asks these fields and never compares ``Objective.form`` with a name, so a new type cannot be mistaken for another one.
    """

    measures: Literal["time", "share"]
    """A recovery time, or the share of a phase in which the indicator was bad."""
    starts_at: Literal["injection", "revert"] | None
    """The event from which the time is measured; None for a share."""
    describe: Callable[[Objective], str]
    """Returns what the objective requires, as ``plan`` prints it."""
    example: str
    """An objective on the indicator ``one-leader``. A test lints it, runs it and writes it back."""


class Objective(Struct, frozen=True, kw_only=True):
    """What is demanded of one indicator.

    ``converge``: back in the band within ``within`` of the injection named ``after`` (default: the first), then good for
    ``settle``.
    ``recover``: the same, counted from the revert of that injection (default: the last revert).
    ``stay``: in the band during phase ``during``; ``allowed`` is the share of time it may be out, and bad stretches no
    longer than ``tolerate`` (default two rounds, of events none) do not count.
    """

    id: str
    form: Form
    indicator: str
    within: Duration | None = None
    settle: Duration = Duration(10**9)
    onset_within: Duration | None = None
    after: str | None = None
    disturbance: Literal["required", "optional"] = "required"
    flaps: Literal["counted", "allowed"] = "counted"
    during: PhaseName | None = None
    allowed: Ratio = Ratio(0)
    tolerate: Duration | None = None
    informational: bool = False

    @property
    def type(self) -> ObjectiveType:
        return OBJECTIVE_TYPES[self.form]

    @property
    def observed_for(self) -> Duration:
        """How long after its instant the indicator must be watched: ``max(within, onset_within) + settle``."""
        if self.within is None:
            return Duration(0)
        return max(self.within, self.onset_within or Duration(0)) + self.settle


def _describe_converge(objective: Objective) -> str:
    return (
        f"{objective.indicator} recovers within {objective.within} of {objective.after or 'the first injection'}, and stays "
        f"good for {objective.settle}"
    )


def _describe_recover(objective: Objective) -> str:
    revert = f"the revert of {objective.after}" if objective.after else "the revert"
    return f"{objective.indicator} recovers within {objective.within} of {revert}, and stays good for {objective.settle}"


def _describe_stay(objective: Objective) -> str:
    return f"{objective.indicator} stays good during {objective.during} (may be bad for {objective.allowed} of the time)"


OBJECTIVE_TYPES: Final[Mapping[Form, ObjectiveType]] = {
    "converge": ObjectiveType(
        measures="time", starts_at="injection", describe=_describe_converge, example="{converge: one-leader, within: 5s}"
    ),
    "recover": ObjectiveType(
        measures="time", starts_at="revert", describe=_describe_recover, example="{recover: one-leader, within: 5s}"
    ),
    "stay": ObjectiveType(
        measures="share", starts_at=None, describe=_describe_stay, example="{stay: one-leader, during: hold}"
    ),
}
