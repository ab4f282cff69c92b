"""Plots of the host's load during a run: the CPU time that other processes took, and memory and disk pressure."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.judge.machine_load import (
    OTHERS_CPU_THRESHOLD,
    PRESSURE_THRESHOLDS,
    MachineUsage,
    Resource,
    find_shortages,
    machine_usage,
)
from meshkit_chaos.report.report_data import Plot
from meshkit_chaos.run_journal.completed_run_data import Record
from meshkit_chaos.slo import Band

_MIN_WAIT_SHARE: Final = 0.01
"""The share of time spent waiting below which a resource gets no plot."""


def machine_plots(record: Record) -> tuple[Plot, ...]:
    """Return plots of the host's CPU load during a run, and of memory and disk pressure if there was any.

    The result is empty if the record has no samples of the host.
    """
    samples = tuple(machine_usage(record))
    return tuple(_build_plots(record, samples)) if samples else ()


def _build_plots(record: Record, samples: tuple[MachineUsage, ...]) -> Iterator[Plot]:
    """Yield the host's CPU plot, and a plot each for memory and disk if processes waited for them."""
    yield Plot(
        indicator="machine: CPU",
        query="percentage of CPU time used by other processes or taken by the host",
        band=Band("<", 100 * OTHERS_CPU_THRESHOLD),
        points=_build_points(record, samples, "processor", lambda sample: sample.others + sample.stolen),
        description="bad while this left too little for the members",
    )
    resource: Resource
    for resource in ("memory", "disk"):
        if any(sample.waiting.get(resource, 0.0) >= _MIN_WAIT_SHARE for sample in samples):
            yield Plot(
                indicator=f"machine: {resource}",
                query=f"percentage of time in which a process waited for {resource}",
                band=Band("<", 100 * PRESSURE_THRESHOLDS[resource]),
                points=_build_points(record, samples, resource, lambda sample, name=resource: sample.waiting.get(name, 0.0)),  # type: ignore[misc]  # bind the loop variable
                description="bad while other processes caused the waiting",
            )


def _build_points(
    record: Record, samples: tuple[MachineUsage, ...], resource: Resource, share: Callable[[MachineUsage], float]
) -> tuple[IndicatorPoint, ...]:
    """Convert samples of the host's load to plot points in percent, which are bad while ``resource`` was in short supply.

    ``share`` extracts the fraction to plot from a sample.
    """
    periods = [one for one in find_shortages(record) if one.resource == resource]
    return tuple(
        IndicatorPoint(
            tick=sample.start,
            start=sample.start,
            end=sample.end,
            value=round(100 * share(sample), 1),
            state="bad" if any(period.start < sample.end and sample.start < period.end for period in periods) else "good",
        )
        for sample in samples
    )
