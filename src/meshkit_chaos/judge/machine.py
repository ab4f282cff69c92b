"""Finds the periods in which the machine was short of CPU, memory or disk I/O during a run.

Resources that the members or their faults used do not count as a shortage: a system that needs more than the machine has is
responsible for that. A record without machine metrics has no shortages.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Final, Literal

from meshkit_chaos.faults import CATALOGUE, LeverName
from meshkit_chaos.journal.machine_series import DISK, HELD_UP, MACHINE, MEMORY, PROCESSOR, UNTHROTTLED, WAITED
from meshkit_chaos.journal.record import Record, fault_windows
from meshkit_chaos.promql.series import Series, label

Resource = Literal["processor", "memory", "disk"]

STOLEN: Final = 0.10
"""The share of CPU steal time that affects a service that responds within milliseconds."""
TAKEN: Final = 0.25
"""The share of CPU time used by other processes from which they may cause a shortage."""
CARRIED: Final = 0.5
"""The total share of CPU time above which the members cannot expect to be scheduled at once."""
HELD: Final = 0.25
"""The share of time that a member must wait for a CPU to respond late."""
IDLE: Final = 0.10
"""The share of idle CPU time above which there is no shortage, if the members' waiting time is not measured."""
SCARCE: Final = 0.10
"""The share of free or reclaimable memory below which memory is scarce."""
WAITING: Final[Mapping[Resource, float]] = {"processor": 0.2, "memory": 0.1, "disk": 0.5}
"""The share of time that processes must wait for each resource for it to count as short."""
_WAITS_CAUSED: Final[Mapping[LeverName, tuple[Resource, ...]]] = {
    "limit-cpu": ("processor",),
    "limit-memory": ("memory", "disk"),
    "limit-io": ("disk",),
    "fill-disk": ("disk",),
}
"""The resources that a limited member waits for, by lever.

The kernel counts that like any other wait, and reclaimed pages are read from disk again.
"""
_BACKLOG_NS: Final = 10**9
"""How long a member may still work off its backlog after a limit is lifted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineLook:
    """The machine's resource usage between two samples, as shares of its CPU time or of the elapsed time.

    ``own``: the CPU share of the members, or None if unknown. ``others``: that of all other processes. ``waiting``: the share
    of time in which processes waited, for each resource that the kernel reports.
    """

    start: int
    end: int
    cores: float
    stolen: float
    others: float
    own: float | None
    idle: float
    waiting: Mapping[str, float]
    held_up: float | None
    """The share of time in which a member's threads, summed up, were runnable but not running; None if not measured."""
    theirs: Mapping[str, bool]
    """For memory and disk: whether the members used less than half. For memory, hardly any must be left as well."""
    unthrottled_held_up: float = 0.0
    """Like ``cpu_wait``, for the members without a CPU limit; 0 if that was not recorded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shortage:
    """A period in which the machine was short of a resource that other programs used."""

    resource: Resource
    start: int
    end: int
    reason: str


def shortages(record: Record) -> tuple[Shortage, ...]:
    """Return the machine's resource shortages during a run, with consecutive intervals merged."""
    return record.once("shortages", lambda: tuple(_joined(record)))


def _joined(record: Record) -> Iterator[Shortage]:
    """Yield the shortages of each resource, merging consecutive measuring intervals."""
    found: dict[Resource, Shortage] = {}
    for look in looks(record):
        for resource, reason in _short_of(look, limited=_limited(record, look)):
            last = found.get(resource)
            if last is not None and last.end == look.start:
                found[resource] = Shortage(resource=resource, start=last.start, end=look.end, reason=last.reason)
                continue
            if last is not None:
                yield last
            found[resource] = Shortage(resource=resource, start=look.start, end=look.end, reason=reason)
    yield from found.values()


def _limited(record: Record, look: MachineLook) -> frozenset[Resource]:
    """Return the resources that a fault made members wait for during a measuring interval."""
    return frozenset(
        resource
        for window in fault_windows(record)
        if window.fault in CATALOGUE and window.intended < look.end
        if window.reverted is None or look.start < window.reverted + _BACKLOG_NS
        for lever in CATALOGUE[window.fault].pulls
        for resource in _WAITS_CAUSED.get(lever, ())
    )


def _short_of(look: MachineLook, *, limited: frozenset[Resource]) -> Iterator[tuple[Resource, str]]:
    """Yield each resource that was short during a measuring interval, with the reason.

    Waiting for a ``limited`` resource is the fault's effect, and does not count.
    """
    if look.stolen >= STOLEN:
        yield "processor", f"the host took away {look.stolen:.0%} of the CPU time (steal time)"
    elif look.own is not None and look.others >= max(TAKEN, look.own) and _held_up(look, limited):
        yield "processor", f"other processes used {look.others:.0%} of the CPU time, and the members {look.own:.0%}"
    if look.own is None:
        return
    if "memory" not in limited and look.theirs.get("memory") and _waited(look, "memory"):
        yield (
            "memory",
            f"processes waited for memory {look.waiting['memory']:.0%} of the time, and other programs held most of it",
        )
    if "disk" not in limited and look.theirs.get("disk") and _waited(look, "disk"):
        yield "disk", f"processes waited for a disk {look.waiting['disk']:.0%} of the time, and other programs used it most"


def too_many(record: Record) -> str:
    """Describe how the members themselves overloaded the CPU and how many fit, or return an empty string."""
    busy = [look for look in looks(record) if look.own is not None and look.idle <= IDLE and look.own > look.others]
    held_up = [look for look in busy if _held_up(look, _limited(record, look))]
    members = len(record.started.plan.capabilities.members) if record.started is not None else 0
    if not held_up or not members:
        return ""
    own = max(look.own or 0.0 for look in held_up)
    carried = max(1, int(members * CARRIED / own))
    return (
        f"the members themselves used {own:.0%} of the machine's CPU time and slowed each other down; the machine can handle "
        f"about {carried} of the {members}"
    )


def _held_up(look: MachineLook, limited: frozenset[Resource]) -> bool:
    """Return whether the members waited too long for a CPU. A busy machine alone need not delay them."""
    if "processor" in limited:
        return look.unthrottled_held_up >= HELD
    if look.held_up is None:
        return look.idle <= IDLE and _waited(look, "processor")
    return look.held_up >= HELD


def _waited(look: MachineLook, resource: Resource) -> bool:
    """Return whether processes waited for a resource for too much of the time.

    If the kernel does not report CPU pressure, it is assumed, so that the lack of idle time decides.
    """
    usual = 1.0 if resource == "processor" else 0.0
    return look.waiting.get(resource, usual) >= WAITING[resource]


def looks(record: Record) -> Iterator[MachineLook]:
    """Yield the machine's resource usage for each interval between two of its samples."""
    series = {
        (metric, label(one.labels, "of") or label(one.labels, "for")): _values(one)
        for metric in (PROCESSOR, WAITED, HELD_UP, MEMORY, DISK)
        for one in record.samples.named(metric)
    }
    ticks = [one.tick for one in record.samples.rounds_of(MACHINE)]
    for start, end in pairwise(ticks):

        def rise(metric: str, of: str, start: int = start, end: int = end) -> float | None:
            values = series.get((metric, of), {})
            return values[end] - values[start] if start in values and end in values else None

        used, nobody, host = (rise(PROCESSOR, of) for of in ("all", "nobody", "host"))
        if used is None or nobody is None or host is None or used + nobody + host <= 0:
            continue
        own, whole, elapsed = rise(PROCESSOR, "members"), used + nobody + host, (end - start) / 10**9
        held_up = rise(HELD_UP, "processor")
        waits = {name: rise(WAITED, name) for name in WAITING}
        memory = {of: series.get((MEMORY, of), {}).get(end) for of in ("all", "members", "nobody")}
        yield MachineLook(
            start=start,
            end=end,
            cores=whole / elapsed,
            stolen=host / whole,
            others=max(0.0, used - (own or 0.0)) / whole,
            own=None if own is None else own / whole,
            idle=nobody / whole,
            waiting={name: waited / elapsed for name, waited in waits.items() if waited is not None},
            held_up=None if held_up is None else held_up / elapsed,
            unthrottled_held_up=(rise(HELD_UP, UNTHROTTLED) or 0.0) / elapsed,
            theirs={
                "memory": _less_than_half(memory["members"], memory["all"]) and _scarce(memory["nobody"], memory["all"]),
                "disk": _less_than_half(rise(DISK, "members"), rise(DISK, "all")),
            },
        )


def _values(series: Series) -> dict[int, float]:
    """Return a series as a mapping from time to value, without NaN values such as staleness markers."""
    return {time: value for time, value in zip(series.times, series.values, strict=True) if not math.isnan(value)}


def _scarce(free: float | None, used: float | None) -> bool:
    """Return whether little memory is free. Occasional waits for memory also occur on machines that have plenty."""
    return free is not None and used is not None and free < SCARCE * (free + used)


def _less_than_half(own: float | None, whole: float | None) -> bool:
    return own is not None and whole is not None and own < whole / 2
