"""Checks that a system works and has its data after its first version was restored.

The old version may start on converted data, and become ready without being able to use it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Final

from meshkit_chaos.clock import Clock
from meshkit_chaos.indicators import JournalFacts
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.live_indicators import LiveIndicators
from meshkit_chaos.run.sample_collection import FLUSH_EVERY_S, RunSampler, SampleCollector, SampleSink
from meshkit_chaos.run.workload_runner import WorkloadRunner
from meshkit_chaos.slo.probe import WorkloadCheck
from meshkit_chaos.text_formatting import format_count

_READ_INTERVAL_S: Final = 1.0


def _ignore(*_: object) -> None:
    """Discard a sample or event, because no objective may measure the restoration."""


async def find_bad_indicators(
    plan: Plan, make_sampler: Callable[[], RunSampler], facts: JournalFacts, clock: Clock, *, indicators: Iterable[str]
) -> list[str]:
    """Describe the ``indicators`` that have not become good when the rollback's time limit expires."""
    scenario = plan.scenario
    of_workloads = {
        indicator.name
        for indicator in scenario.indicators
        if indicator.probe and isinstance(indicator.probe.check, WorkloadCheck)
    }
    names = [name for name in indicators if name not in of_workloads]  # the workloads have ended
    collector = SampleCollector(
        make_sampler,
        lambda sampler: LiveIndicators(
            scenario, sampler.recorder, facts, on_trip=_ignore, on_change=_ignore, lag=plan.sample_lag
        ),
        SampleSink(record=_ignore, keep=lambda _: "", on_unwritable=_ignore, on_error=_ignore),
        flush_every_s=FLUSH_EVERY_S,
    )
    collector.start()
    try:
        live, now = collector.live_indicators, clock.monotonic_ns()
        results = await asyncio.gather(
            *(live.wait_for_state(name, "good", after=now, within=scenario.rollback.within) for name in names)
        )
        # An indicator that refers to the baseline has no value here.
        return [
            detail
            for name, (is_good, detail) in zip(names, results, strict=True)
            if not is_good and live.last(name).state == "bad"
        ]
    finally:
        await collector.stop()


async def find_lost_values(
    plan: Plan, workloads: WorkloadRunner, stored: Mapping[str, set[Hashable]], clock: Clock
) -> tuple[list[str], list[str]]:
    """Describe the ``stored`` values of the workloads that no member returns within the rollback's time limit.

    Return the losses, and separately the workloads whose last read no member answered, because their values may still exist.
    """
    until, missing, found = clock.monotonic_ns() + plan.scenario.rollback.within.ns, dict(stored), dict[str, set[Hashable]]()
    while any(missing.values()) and clock.monotonic_ns() < until:
        await asyncio.sleep(_READ_INTERVAL_S)
        found = await workloads.read_stored_values()
        missing = {name: values - found.get(name, set()) for name, values in missing.items()}
    counts = {name: format_count(len(values), "value") for name, values in missing.items() if values}
    return (
        [f"lacks at least {count} of the workload {name}" for name, count in counts.items() if name in found],
        [f"answers no read of the workload {name}" for name in counts if name not in found],
    )
