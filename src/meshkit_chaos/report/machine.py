"""Plots of the host's load during a run: the CPU time that other processes took, and memory and disk pressure."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.journal.record import Record
from meshkit_chaos.judge.machine import TAKEN, WAITING, MachineLook, Resource, looks, shortages
from meshkit_chaos.report.model import Plot
from meshkit_chaos.slo import Band

_NOTHING: Final = 0.01
"""The share of time spent waiting below which a resource gets no plot."""


def machine_plots(record: Record) -> tuple[Plot, ...]:
    """Return plots of the host's CPU load during a run, and of memory and disk pressure if there was any.

    The result is empty if the record has no samples of the host.
    """
    seen = tuple(looks(record))
    return tuple(_plots(record, seen)) if seen else ()


def _plots(record: Record, seen: tuple[MachineLook, ...]) -> Iterator[Plot]:
    """Yield the host's CPU plot, and a plot each for memory and disk if processes waited for them."""
    yield Plot(
        indicator="machine: CPU",
        query="percentage of CPU time used by other processes or taken by the host",
        band=Band("<", 100 * TAKEN),
        points=_points(record, seen, "processor", lambda look: look.others + look.stolen),
        description="bad while this delayed the members",
    )
    waited: Resource
    for waited in ("memory", "disk"):
        if any(look.waiting.get(waited, 0.0) >= _NOTHING for look in seen):
            yield Plot(
                indicator=f"machine: {waited}",
                query=f"percentage of time in which a process waited for {waited}",
                band=Band("<", 100 * WAITING[waited]),
                points=_points(record, seen, waited, lambda look, name=waited: look.waiting.get(name, 0.0)),  # type: ignore[misc]  # bind the loop variable
                description="bad while other processes caused the waiting",
            )


def _points(
    record: Record, seen: tuple[MachineLook, ...], resource: Resource, share: Callable[[MachineLook], float]
) -> tuple[IndicatorPoint, ...]:
    """Convert host samples to plot points in percent, marked bad while the resource was in short supply."""
    short = [one for one in shortages(record) if one.resource == resource]
    return tuple(
        IndicatorPoint(
            tick=look.start,
            start=look.start,
            end=look.end,
            value=round(100 * share(look), 1),
            state="bad" if any(one.start < look.end and look.start < one.end for one in short) else "good",
        )
        for look in seen
    )
