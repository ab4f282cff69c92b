"""The scenarios of a calibration. Each takes all members down once, observed by all indicators of a file."""

from collections.abc import Iterator
from typing import Final, Literal

from msgspec import structs

from meshkit_chaos.plan import STEADY_STATE_TIMEOUT
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import (
    BlastRadius,
    CheckPrerequisite,
    FaultStep,
    IndicatorPrerequisite,
    ParallelStep,
    Rollback,
    Scenario,
    ScenarioFile,
    SteadyState,
    Target,
    UntilStep,
    WaitStep,
)
from meshkit_chaos.slo import Duration, Indicator, Ratio
from meshkit_chaos.slo.probe import WorkloadCheck
from meshkit_chaos.slo.promql import parse, range_windows
from meshkit_chaos.slo.workload import Workload
from meshkit_chaos.verdict.indicators import IndicatorTracker, probes_by_name

Outage = Literal["freeze", "kill"]
OUTAGES: Final[tuple[Outage, ...]] = ("freeze", "kill")

_FAULTS: Final = {"freeze": "pause", "kill": "kill"}
_ALL: Final = Ratio.parse("100%")
_NO_TIME: Final = Duration(0)
_MIN_HOLD: Final = Duration.parse("5s")
_MAX_WINDOW: Final = Duration.parse("1m")
"""The longest time by which the default outage is extended for a range window."""
_ROUNDS: Final = 4


def build_outage_scenario(
    outage: Outage, file: ScenarioFile, environment: EnvironmentDescription, *, hold: Duration
) -> Scenario:
    """Build a scenario that waits for good indicators, samples a baseline, then takes all members down for ``hold``.

    The scenario has no steady state and no guard rails: an indicator that is never good must not prevent the outage, because
    the other indicators are calibrated in the same run.
    """
    waits = [
        UntilStep(id=f"await-{indicator.name}", until=indicator.name, timeout=_warm_up_timeout(indicator, file), or_go_on=True)
        for indicator in file.indicators
    ]
    baseline = _sampling_time(file, environment)
    prerequisites = tuple(_setup_checks(file))
    return Scenario(
        id=f"calibrate-{outage}",
        title=f"Calibration: {outage} all members",
        prerequisites=prerequisites,
        steady_state=SteadyState(indicators=(), lasting=_NO_TIME),
        indicators=file.indicators,
        workloads=_measured_workloads(file),
        steps=(
            ParallelStep(id="warm-up", branches=tuple((wait,) for wait in waits)),
            WaitStep(id="baseline", wait=baseline),
            FaultStep(id=outage, fault=_FAULTS[outage], target=Target(share=_ALL), hold=hold),
        ),
        objectives=(),
        rollback=Rollback(within=max(scenario.rollback.within for scenario in file.scenarios)),
        blast_radius=BlastRadius(share=_ALL),
        timeout=max(wait.timeout for wait in waits) + baseline + hold + max(candidate.timeout for candidate in file.scenarios),
    )


def default_hold(file: ScenarioFile, environment: EnvironmentDescription) -> Duration:
    """Return how long a calibration keeps all members down by default, so that the slowest indicator can react.

    This includes the time for the range of its PromQL query to empty.
    """
    windows = [longest_window(indicator) for indicator in file.indicators if indicator.name not in file.good_when_down]
    window = min(max(windows, default=_NO_TIME), _MAX_WINDOW)
    return max(_MIN_HOLD, _sampling_time(file, environment) + window)


def longest_window(indicator: Indicator) -> Duration:
    """Return the longest range selector, such as ``[30s]``, in the indicator's PromQL query; zero if it has none."""
    return Duration(max(range_windows(parse(indicator.query)), default=0))


def _sampling_time(file: ScenarioFile, environment: EnvironmentDescription) -> Duration:
    """Return the time that the slowest source needs to complete several samples, even if every request times out."""
    probes, metrics = probes_by_name(file.indicators), environment.metrics
    sources = {source for indicator in file.indicators for source in IndicatorTracker(indicator, probes).sources}
    times = [probe.every * _ROUNDS + probe.timeout for probe in probes.values()]
    if metrics is not None and sources - probes.keys():
        times.append(metrics.every * (_ROUNDS + 1))
    return max(times, default=_NO_TIME)


def _warm_up_timeout(indicator: Indicator, file: ScenarioFile) -> Duration:
    """Return how long to wait for an indicator to become good: a default plus the longest wait in any scenario."""
    waits = [
        candidate.steady_state.within for candidate in file.scenarios if indicator.name in candidate.steady_state.indicators
    ]
    waits += [
        need.within
        for scenario in file.scenarios
        for need in scenario.prerequisites
        if isinstance(need, IndicatorPrerequisite) and need.indicator == indicator.name
    ]
    return STEADY_STATE_TIMEOUT + max(waits, default=_NO_TIME)


def _setup_checks(file: ScenarioFile) -> Iterator[CheckPrerequisite]:
    """Yield the scenarios' distinct ``check`` prerequisites, which often create what a probe reads, such as a key."""
    seen = []
    for scenario in file.scenarios:
        earlier = _NO_TIME  # in its scenario, a check starts only after the indicators before it are good
        for prerequisite in scenario.prerequisites:
            if isinstance(prerequisite, IndicatorPrerequisite):
                earlier += prerequisite.within
            elif isinstance(prerequisite, CheckPrerequisite) and prerequisite.check not in seen:
                seen.append(prerequisite.check)
                yield structs.replace(prerequisite, within=prerequisite.within + earlier)


def _measured_workloads(file: ScenarioFile) -> tuple[Workload, ...]:
    checks = (indicator.probe.check for indicator in file.indicators if indicator.probe is not None)
    measured = {check.workload for check in checks if isinstance(check, WorkloadCheck)}
    return tuple(
        {
            workload.name: workload for each in file.scenarios for workload in each.workloads if workload.name in measured
        }.values()
    )
