"""The input data of the reports: verdicts, and each run's record and indicator time series."""

from dataclasses import dataclass
from typing import Protocol

from msgspec.structs import replace

from meshkit_chaos.slo import Band, Goodness, Indicator
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import InvocationVerdict, Verdict
from meshkit_chaos.verdict.series import series_of


class PointLike(Protocol):
    """One sample of an indicator, as plots need it. All times are in nanoseconds."""

    @property
    def tick(self) -> int:
        """The time at which the sample was due."""
        ...

    @property
    def start(self) -> int:
        """The time at which the sample was requested."""
        ...

    @property
    def end(self) -> int:
        """The time at which the sample's response arrived."""
        ...

    @property
    def value(self) -> float | None:
        """The indicator's value in this sample, or None if it has none."""
        ...

    @property
    def state(self) -> Goodness:
        """Whether the sample is good, bad or unknown."""
        ...

    @property
    def reason(self) -> str:
        """The explanation of why the sample is unknown or bad."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Plot:
    """The data for plotting one indicator over a run: its query, its threshold and its samples, oldest first."""

    indicator: str
    query: str
    band: Band
    points: tuple[PointLike, ...]
    description: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunReport:
    """The data for reporting one run: its verdict, its record, and a plot of each indicator."""

    verdict: Verdict
    record: Record
    plots: tuple[Plot, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class InvocationReport:
    """The data for reporting a whole invocation.

    ``file``: the path of the scenario file, as the user gave it. ``recover``: the command that restores a dirty environment.
    ``target_options``: the arguments that select the environment and allow what the run did.
    """

    invocation: InvocationVerdict
    runs: tuple[RunReport, ...] = ()
    file: str = "chaos-scenarios.yaml"
    target_options: tuple[str, ...] = ()
    recover: str = "meshkit-chaos recover"


def run_duration_s(record: Record) -> float:
    """Return how long a run took in seconds, from its first to its last recorded event."""
    if not record.entries:
        return 0.0
    return (record.entries[-1].t - record.entries[0].t) / 1e9


def run_durations(runs: tuple[RunReport, ...]) -> dict[str, float]:
    """Return each run's duration in seconds, by run id."""
    return {run.verdict.run: run_duration_s(run.record) for run in runs}


def build_run_report(record: Record, verdict: Verdict) -> RunReport:
    """Combine a run's verdict and record with the time series of its indicators, as the evaluator reads them."""
    started = record.started
    indicators = started.plan.scenario.indicators if started else ()
    plots = tuple(
        Plot(
            indicator=indicator.name,
            query=indicator.measures,
            band=indicator.band,
            points=_align_for_plot(series_of(record, indicator), indicator),
            description=indicator.description,
        )
        for indicator in indicators
    )
    return RunReport(verdict=verdict, record=record, plots=plots)


def _align_for_plot(points: tuple[IndicatorPoint, ...], indicator: Indicator) -> tuple[IndicatorPoint, ...]:
    """Move each sample of a non-state indicator, such as a counter, to the start of the interval that it measures.

    A point is drawn from its tick onwards, but a counter's change happened before the tick.
    """
    if indicator.kind == "state":
        return points
    return tuple(replace(point, tick=point.requested) for point in points)
