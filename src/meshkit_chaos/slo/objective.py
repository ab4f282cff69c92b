"""Indicators (SLIs), which are measured numbers with a threshold, and objectives (SLOs) on them."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from msgspec import UNSET, Struct, UnsetType

from meshkit_chaos.slo.probe import Probe
from meshkit_chaos.slo.quantities import Duration, Ratio
from meshkit_chaos.slo.threshold import Band

IndicatorKind = Literal["state", "event"]
Missing = Literal["unknown", "skip"]
Form = Literal["converge", "recover", "stay", "always", "consistent", "serve", "amplification"]
PhaseName = Literal["deploy", "prerequisites", "baseline", "inject", "hold", "revert", "settle", "verify", "teardown"]


PENDING_HINT: Final = (
    "hold the fault for longer, or give the indicator a shorter `for`; if the alert is meant to stay silent through a short "
    "fault, add `pending: allowed` to the objective"
)


class Indicator(Struct, frozen=True, kw_only=True):
    """A service level indicator (SLI): a PromQL query that returns one number, and its threshold.

    * ``kind``: with ``state``, each sample is good, bad or unknown. With ``event``, the query is a plain counter, and its
      increase between samples is evaluated. By default, any increase is bad.
    * ``missing``: what to do if a series is NaN, or a responding member stops exporting a series from the baseline. The sample
      is ``unknown``, or the series is ignored as in Prometheus (``skip``).
    * ``source``: what provides the query's series, either ``scrape`` or a probe's name.
    * ``alert``: the query is an alert expression. Its value is the number of returned series, and its threshold is ``== 0``.
    * ``pending_for``, ``keep_firing_for``: the alert rule's ``for`` and ``keep_firing_for``. They are never zero.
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
    pending_for: Duration | UnsetType = UNSET
    keep_firing_for: Duration | UnsetType = UNSET

    @property
    def measures(self) -> str:
        """A description of what the indicator measures, for reports: its query, or the series that its alert returns."""
        return f"series returned by the alert ({self.query})" if self.alert else self.query


@dataclass(frozen=True, slots=True, kw_only=True)
class ObjectiveType:
    """What the planner, the engine, lint and reports need to know about one type of objective.

    Code asks these fields and never compares ``Objective.form`` with a name.
    """

    measures: Literal["recovery", "share", "loss", "requests", "growth", "other"]
    """A recovery time, the share of a phase in which the indicator was bad, a workload's lost writes or requests, or other.

    Reports, the history and ``mutate`` treat ``Finding.measured`` as a recovery time, so the others must not set it. For
    ``loss`` and ``requests``, ``Objective.indicator`` names a workload. For ``growth``, it names a proxy's service.
    """
    starts_at: Literal["injection", "revert"] | None
    """The event after which the run observes the indicator for ``Objective.observed_for``; None if there is none."""
    describe: Callable[[Objective], str]
    """Returns what the objective requires, as ``plan`` prints it."""
    example: str
    """An objective on the indicator ``one-leader`` that sets every key of its type. A test runs it and writes it back."""
    invariant: bool = False
    """Whether it covers the whole run, whatever the faults are, so that all scenarios of a file can share it."""


class Objective(Struct, frozen=True, kw_only=True):
    """A service level objective (SLO): a requirement on one indicator.

    * ``converge``: the indicator must be good again at most ``within`` after the injection named ``after`` (default: the
      first), and stay good for ``settle``.
    * ``recover``: the same, measured from the revert of that injection (default: the last revert).
    * ``stay``: the indicator must be good in the phase ``during``, except for the share ``allowed``. Outages up to ``tolerate``
      are ignored (default: two sampling intervals, or zero for events).
    * ``always``: the indicator must be good from the baseline to the end, except for outages up to ``tolerate``.
    * ``consistent``: the history of the workload ``indicator`` must fit its model. Writes from ``within`` may be lost.
    * ``serve``: of the requests that the load ``indicator`` sends in the phase ``during`` (default: the whole run), at most
      ``failed_count`` or ``failed_share`` may fail, and ``percentile`` percent must succeed within ``latency``.
    * ``amplification``: after the first injection, the proxy of ``indicator`` may get ``factor`` times its earlier rate.

    With ``pending``, an alert may still be pending when a fault ends.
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
    failed_count: int | UnsetType = UNSET
    failed_share: Ratio | UnsetType = UNSET
    latency: Duration | UnsetType = UNSET
    percentile: float | UnsetType = UNSET
    factor: float | UnsetType = UNSET
    pending: Literal["allowed"] | UnsetType = UNSET

    @property
    def type(self) -> ObjectiveType:
        """The properties of this objective's type, such as what it measures."""
        return OBJECTIVE_TYPES[self.form]

    @property
    def on_workload(self) -> bool:
        """Whether ``indicator`` is the name of a workload instead of an indicator."""
        return self.type.measures in ("loss", "requests")

    @property
    def on_proxy(self) -> bool:
        """Whether ``indicator`` is the name of a member or dependency with a proxy, instead of an indicator."""
        return self.type.measures == "growth"

    @property
    def on_indicator(self) -> bool:
        return not (self.on_workload or self.on_proxy)

    @property
    def observed_for(self) -> Duration:
        """How long a run must observe the indicator after the injection or revert, to evaluate this objective.

        It is ``max(within, onset_within) + settle``, or zero for an objective without a time limit.
        """
        if self.within is None:
            return Duration(0)
        return max(self.within, self.onset_within or Duration(0)) + self.settle


def _describe_converge(objective: Objective) -> str:
    """Describe in words a ``converge`` objective, which limits the recovery time after a fault is injected."""
    return (
        f"{objective.indicator} recovers within {objective.within} of {objective.after or 'the first injection'}, and stays "
        f"good for {objective.settle}"
    )


def _describe_recover(objective: Objective) -> str:
    """Describe in words a ``recover`` objective, which limits the recovery time after a fault is reverted."""
    revert = f"the revert of {objective.after}" if objective.after else "the revert"
    return f"{objective.indicator} recovers within {objective.within} of {revert}, and stays good for {objective.settle}"


def _describe_stay(objective: Objective) -> str:
    """Describe in words a ``stay`` objective, which requires an indicator to stay good during a phase of the run."""
    budget = f"may be bad for {objective.allowed} of the time"
    if objective.tolerate and objective.tolerate.ns:
        budget += f", not counting outages of up to {objective.tolerate}"
    return f"{objective.indicator} stays good during {objective.during} ({budget})"


def _describe_always(objective: Objective) -> str:
    exception = f", except for up to {objective.tolerate} at a time" if objective.tolerate and objective.tolerate.ns else ""
    return f"{objective.indicator} is good from the baseline to the end of the run{exception}"


def _describe_consistent(objective: Objective) -> str:
    exception = f", except that {objective.within} of writes may be lost" if objective.within and objective.within.ns else ""
    return f"the history of the workload {objective.indicator} has no anomaly{exception}"


def _describe_serve(objective: Objective) -> str:
    failed = objective.failed_share or objective.failed_count
    limits = [] if failed is UNSET else [f"at most {failed} fail" if failed else "none fails"]
    limits += [f"{objective.percentile:g}% succeed within {objective.latency}"] if objective.percentile else []
    return f"of the requests of {objective.indicator} during {objective.during or 'the run'}, {' and '.join(limits)}"


def _describe_amplification(objective: Objective) -> str:
    return f"in no second does {objective.indicator} get more than {objective.factor:g} times the requests of the baseline"


_RECOVERY_KEYS: Final = (
    "within: 5s, settle: 2s, after: leader-dies, onset_within: 4s, disturbance: optional, flaps: allowed, pending: allowed"
)
OBJECTIVE_TYPES: Final[Mapping[Form, ObjectiveType]] = {
    "converge": ObjectiveType(
        measures="recovery",
        starts_at="injection",
        describe=_describe_converge,
        example=f"{{converge: one-leader, {_RECOVERY_KEYS}}}",
    ),
    "recover": ObjectiveType(
        measures="recovery",
        starts_at="revert",
        describe=_describe_recover,
        example=f"{{recover: one-leader, {_RECOVERY_KEYS}}}",
    ),
    "stay": ObjectiveType(
        measures="share",
        starts_at=None,
        describe=_describe_stay,
        example="{stay: one-leader, during: hold, allowed: 1%, tolerate: 1s, pending: allowed}",
    ),
    "always": ObjectiveType(
        measures="share",
        starts_at=None,
        describe=_describe_always,
        example="{always: one-leader, tolerate: 1s, pending: allowed}",
        invariant=True,
    ),
    "consistent": ObjectiveType(
        measures="loss",
        starts_at=None,
        describe=_describe_consistent,
        example="{consistent: numbers, lose: 1s}",
        invariant=True,
    ),
    "serve": ObjectiveType(
        measures="requests",
        starts_at=None,
        describe=_describe_serve,
        example="{serve: traffic, during: hold, failed: 1%, latency: 300ms, percentile: 95}",
    ),
    "amplification": ObjectiveType(
        measures="growth", starts_at=None, describe=_describe_amplification, example="{amplification: api, at_most: 2}"
    ),
}
