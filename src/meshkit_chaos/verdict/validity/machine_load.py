"""Find the periods in which the test machine was short of a resource, and the finding that describes its load.

Resources that the members or their faults used do not count as a shortage: a system that needs more than the machine has is
responsible for that. A record without machine metrics has no shortages.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Final, Literal

from meshkit_chaos.base.formatting import format_duration, format_list
from meshkit_chaos.faults import CATALOGUE, LeverName
from meshkit_chaos.slo.promql.storage import Series, label
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, fault_windows, find_slow_gateway_periods, phase_spans
from meshkit_chaos.verdict.journal.samples import (
    CPU_SECONDS,
    DISK_BYTES,
    MACHINE,
    MEMBER_WAIT_SECONDS,
    MEMORY_BYTES,
    PRESSURE_SECONDS,
    UNTHROTTLED,
)
from meshkit_chaos.verdict.model import Finding

Resource = Literal["processor", "memory", "disk"]

RESOURCE_NAMES: Final[Mapping[Resource, str]] = {"processor": "CPU", "memory": "memory", "disk": "disk I/O"}
BUSY_HINT: Final = "run again when the machine is less busy, with fewer --jobs, or on a larger machine"
STEAL_THRESHOLD: Final = 0.10
"""The share of CPU steal time that affects a service that responds within milliseconds."""
OTHERS_CPU_THRESHOLD: Final = 0.25
"""The share of CPU time used by other processes from which they may cause a shortage."""
SUSTAINABLE_CPU_SHARE: Final = 0.5
"""The total share of CPU time above which the members cannot expect to be scheduled at once."""
CPU_WAIT_THRESHOLD: Final = 0.25
"""The share of time that a member must wait for a CPU to respond late."""
IDLE_THRESHOLD: Final = 0.10
"""The share of idle CPU time up to which the CPUs count as fully used."""
LOW_MEMORY_THRESHOLD: Final = 0.10
"""The share of free or reclaimable memory below which memory is scarce."""
PRESSURE_THRESHOLDS: Final[Mapping[Resource, float]] = {"memory": 0.1, "disk": 0.5}
"""The share of time that processes must wait for each resource for it to count as short."""
_WAITS_CAUSED: Final[Mapping[LeverName, tuple[Resource, ...]]] = {
    "limit-cpu": ("processor",),
    "limit-memory": ("memory", "disk"),
    "limit-io": ("disk",),
    "fill-disk": ("disk",),
}
"""The resources that a member waits for while a fault limits it, by the name of the fault's action (lever).

The kernel counts that like any other wait, and reclaimed pages are read from disk again.
"""
_BACKLOG_NS: Final = 10**9
"""How long a member may still work off its backlog after a limit is lifted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineUsage:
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
    cpu_wait: float | None
    """The share of time in which a member's threads, summed up, were runnable but not running; None if not measured."""
    used_by_others: Mapping[str, bool]
    """For memory and disk: whether the members used less than half. For memory, hardly any must be left as well."""
    unthrottled_cpu_wait: float = 0.0
    """Like ``cpu_wait``, for the members without a CPU limit; 0 if that was not recorded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shortage:
    """A measuring interval in which other programs used up a resource, and for how many ns members can have waited for it."""

    resource: Resource
    start: int
    end: int
    wait: int
    reason: str


def find_shortages(record: Record) -> tuple[Shortage, ...]:
    """Return the machine's resource shortages during a run. The result is cached."""
    return record.cached(
        "shortages",
        lambda: tuple(
            Shortage(
                resource=resource, start=use.start, end=use.end, wait=round(min(share, 1) * (use.end - use.start)), reason=why
            )
            for use in machine_usage(record)
            for resource, share, why in _detect_shortages(use, limited=_limited_resources(record, use))
        ),
    )


def was_busy(record: Record) -> bool:
    """Return whether the machine was short of a resource, or the runner or gateway stalled, during the experiment."""
    spans = [span for span in phase_spans(record) if span.phase not in ("deploy", "teardown")]
    periods = [(one.start, one.end) for one in find_shortages(record)] + find_slow_gateway_periods(record)
    periods += [(stall.since, entry.t) for entry, stall in record.of(ev.RunnerStalled)]
    return any(start < span.end and end > span.start for start, end in periods for span in spans)


def _limited_resources(record: Record, usage: MachineUsage) -> frozenset[Resource]:
    """Return the resources that an injected fault, such as a CPU limit, made members wait for during an interval."""
    return frozenset(
        resource
        for window in fault_windows(record)
        if window.fault in CATALOGUE and window.intended < usage.end
        if window.reverted is None or usage.start < window.reverted + _BACKLOG_NS
        for lever in CATALOGUE[window.fault].pulls
        for resource in _WAITS_CAUSED.get(lever, ())
    )


def _detect_shortages(usage: MachineUsage, *, limited: frozenset[Resource]) -> Iterator[tuple[Resource, float, str]]:
    """Yield each resource that was short during a measuring interval, the share of it that a member can have waited, and why.

    Waiting for a ``limited`` resource is the fault's effect, and does not count.
    """
    if usage.stolen >= STEAL_THRESHOLD:  # all of it may have been taken from one CPU
        yield "processor", usage.stolen * usage.cores, f"the host took away {usage.stolen:.0%} of the CPU time (steal time)"
    if usage.own is None:
        return
    wait = _cpu_wait(usage, limited)
    if usage.others >= max(OTHERS_CPU_THRESHOLD, usage.own) and (wait >= CPU_WAIT_THRESHOLD or usage.idle <= IDLE_THRESHOLD):
        yield "processor", wait, f"other processes used {usage.others:.0%} of the CPU time, and the members {usage.own:.0%}"
    resource: Resource
    for resource in ("memory", "disk"):
        wait = usage.waiting.get(resource, 0.0)
        if resource not in limited and usage.used_by_others.get(resource) and wait >= PRESSURE_THRESHOLDS[resource]:
            yield resource, wait, f"processes waited for {resource} {wait:.0%} of the time, and other programs used most of it"


def describe_member_overload(record: Record) -> str:
    """Describe how the members themselves overloaded the CPU and how many fit, or return an empty string."""
    busy = [
        usage
        for usage in machine_usage(record)
        if usage.own is not None and usage.idle <= IDLE_THRESHOLD and usage.own > usage.others
    ]
    delayed = [usage for usage in busy if _cpu_wait(usage, _limited_resources(record, usage)) >= CPU_WAIT_THRESHOLD]
    members = len(record.started.plan.capabilities.members) if record.started is not None else 0
    if not delayed or not members:
        return ""
    own = max(usage.own or 0.0 for usage in delayed)
    capacity = max(1, int(members * SUSTAINABLE_CPU_SHARE / own))
    return (
        f"the members themselves used {own:.0%} of the machine's CPU time and slowed each other down; the machine can handle "
        f"about {capacity} of the {members}"
    )


def _cpu_wait(usage: MachineUsage, limited: frozenset[Resource]) -> float:
    """Return the share of time in which a member can have waited for a CPU. A busy machine alone need not delay it."""
    if "processor" in limited:
        return usage.unthrottled_cpu_wait
    if usage.cpu_wait is None:
        return usage.waiting.get("processor", 1.0) if usage.idle <= IDLE_THRESHOLD else 0.0
    return usage.cpu_wait


def machine_usage(record: Record) -> Iterator[MachineUsage]:
    """Yield the machine's resource usage for each interval between two of its samples."""
    series = {
        (metric, label(one.labels, "of") or label(one.labels, "for")): _values_by_time(one)
        for metric in (CPU_SECONDS, PRESSURE_SECONDS, MEMBER_WAIT_SECONDS, MEMORY_BYTES, DISK_BYTES)
        for one in record.samples.named(metric)
    }
    ticks = [one.tick for one in record.samples.rounds_of(MACHINE)]
    for start, end in pairwise(ticks):

        def rise(metric: str, of: str, start: int = start, end: int = end) -> float | None:
            values = series.get((metric, of), {})
            return values[end] - values[start] if start in values and end in values else None

        used, idle, stolen = (rise(CPU_SECONDS, of) for of in ("all", "nobody", "host"))
        if used is None or idle is None or stolen is None or used + idle + stolen <= 0:
            continue
        own, total, elapsed = rise(CPU_SECONDS, "members"), used + idle + stolen, (end - start) / 10**9
        cpu_wait = rise(MEMBER_WAIT_SECONDS, "processor")
        waits = {name: rise(PRESSURE_SECONDS, name) for name in RESOURCE_NAMES}
        memory = {of: series.get((MEMORY_BYTES, of), {}).get(end) for of in ("all", "members", "nobody")}
        yield MachineUsage(
            start=start,
            end=end,
            cores=total / elapsed,
            stolen=stolen / total,
            others=max(0.0, used - (own or 0.0)) / total,
            own=None if own is None else own / total,
            idle=idle / total,
            waiting={name: waited / elapsed for name, waited in waits.items() if waited is not None},
            cpu_wait=None if cpu_wait is None else cpu_wait / elapsed,
            unthrottled_cpu_wait=(rise(MEMBER_WAIT_SECONDS, UNTHROTTLED) or 0.0) / elapsed,
            used_by_others={
                "memory": _is_less_than_half(memory["members"], memory["all"])
                and _is_memory_scarce(memory["nobody"], memory["all"]),
                "disk": _is_less_than_half(rise(DISK_BYTES, "members"), rise(DISK_BYTES, "all")),
            },
        )


def _values_by_time(series: Series) -> dict[int, float]:
    """Return a series as a mapping from time to value, without NaN values such as staleness markers."""
    return {time: value for time, value in zip(series.times, series.values, strict=True) if not math.isnan(value)}


def _is_memory_scarce(free: float | None, used: float | None) -> bool:
    """Return whether little memory is free. Occasional waits for memory also occur on machines that have plenty."""
    return free is not None and used is not None and free < LOW_MEMORY_THRESHOLD * (free + used)


def _is_less_than_half(part: float | None, total: float | None) -> bool:
    return part is not None and total is not None and part < total / 2


MACHINE_RESOURCES_ID: Final = "machine-had-enough"


def judge_machine_resources(record: Record) -> Iterator[Finding]:
    """Yield a finding on the machine's shortages and the runner's stalls, or nothing if neither was recorded."""
    rounds, overload = record.samples.rounds_of(MACHINE), describe_member_overload(record)
    sentence = format_list(filter(None, (*_describe_trouble(record), overload)))
    if not sentence and rounds:
        unreported = format_list(f"{what} ({why})" for what, why in rounds[-1].failed.items())
        sentence = "the machine had enough CPU, memory and disk"
        sentence += f", as far as could be measured; it does not report {unreported}" if unreported else ""
    if sentence:
        hint = BUSY_HINT if overload or was_busy(record) else ""
        yield Finding(about="assumption", id=MACHINE_RESOURCES_ID, verdict="pass", sentence=sentence, hint=hint)


def _describe_trouble(record: Record) -> Iterator[str]:
    for resource, name in RESOURCE_NAMES.items():
        if shortages := [one for one in find_shortages(record) if one.resource == resource]:
            total = format_duration(sum(shortage.end - shortage.start for shortage in shortages))
            yield f"the machine was short of {name} for {total} ({max(shortages, key=lambda one: one.wait).reason})"
    if stalls := [entry.t - stall.since for entry, stall in record.of(ev.RunnerStalled)]:
        yield f"the runner was stalled for {format_duration(sum(stalls))}"
