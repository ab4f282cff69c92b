"""Reading and setting a container's CPU and memory limits in Docker's format, and parsing its statistics."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, Final, Protocol

from meshkit_chaos.faults import Condition, ConditionName, CpuLimit, MemoryLimit
from meshkit_chaos.faults.measurement_names import Figure

HostConfig = Mapping[str, Any]
_DEFAULT_PERIOD_US: Final = 100_000
_MIN_MEMORY: Final = 6 * 2**20
_UNLIMITED_MEMORY: Final = 2**60
"""Stands for no limit, because the Engine can change a memory limit but never remove one."""
_SWAP: Final = 2**20
"""A little swap. Without any, cgroup v1 counts failed allocations in a counter that the Engine does not report."""
_AT_LIMIT_RATIO: Final = 0.99


@dataclass(frozen=True, slots=True, kw_only=True)
class ResourceUsage:
    """One sample of a container's CPU and memory usage.

    ``memory`` is the total in bytes. ``working_set`` excludes idle cache, as ``docker stats`` does.
    """

    at: int
    cpu_ns: int
    throttled_periods: int
    memory: int
    working_set: int
    reclaims: int

    @classmethod
    def zero(cls) -> ResourceUsage:
        """Return the usage of a container that has not been sampled. The fields have no defaults, so ``read`` must set all."""
        return cls(**{field.name: 0 for field in fields(cls)})

    @classmethod
    def read(cls, stats: Mapping[str, Any], at: int) -> ResourceUsage:
        """Parse a container's usage from a response of Docker's ``stats`` endpoint, received at the time ``at``.

        ``reclaims`` counts failed allocations on cgroup v1, and the pages scanned because of them on cgroup v2.
        """
        cpu, memory = stats["cpu_stats"], stats["memory_stats"]
        details = memory.get("stats") or {}
        return cls(
            at=at,
            cpu_ns=cpu["cpu_usage"]["total_usage"],
            throttled_periods=cpu["throttling_data"]["throttled_periods"],
            memory=memory.get("usage", 0),
            working_set=memory.get("usage", 0) - details.get("inactive_file", 0),
            reclaims=details.get("pgscan", memory.get("failcnt", 0)),
        )


class LimitedResource(Protocol):
    """A resource, CPU or memory, whose limit can be read, changed and measured on a container."""

    settings: tuple[str, ...]
    """The fields of a container's ``HostConfig`` that hold the limit. They are recorded for the rollback."""
    depends_on_usage: bool
    """Whether ``requested`` needs the container's current usage, which takes another request to the Docker Engine."""

    def requested(self, condition: Condition, usage: ResourceUsage) -> float:
        """Return the limit that a fault's condition asks for, in the unit of ``limit``."""
        ...

    def limit(self, config: HostConfig) -> float:
        """Return this resource's limit from a Docker container's ``HostConfig``, or 0 if it has none."""
        ...

    def build_update(self, before: HostConfig, limit: float) -> dict[str, int]:
        """Return the ``HostConfig`` fields that set a limit on a container whose original settings are ``before``.

        Passing the container's original limit restores those settings.
        """
        ...

    def measure(self, limit: float, first: ResourceUsage, last: ResourceUsage) -> dict[Figure, float]:
        """Return the named measurements that show the limit's effect between two usage samples."""
        ...


def cpu_quota_us(config: HostConfig, limit: float) -> int:
    """Return a container's CPU time per period for a limit in cores, or -1 for no limit."""
    return round(limit * int(config["CpuPeriod"] or _DEFAULT_PERIOD_US)) or -1


class _Cpu:
    """A container's CPU limit, in cores. Docker accepts a limit only in the form that the container already uses."""

    settings: tuple[str, ...] = ("NanoCpus", "CpuQuota", "CpuPeriod")
    depends_on_usage = False

    def requested(self, condition: Condition, usage: ResourceUsage) -> float:
        """Return the CPU limit of a fault, in cores."""
        del usage
        assert isinstance(condition, CpuLimit)
        return condition.share

    def limit(self, config: HostConfig) -> float:
        """Return the container's CPU limit in cores, or 0 if it has none."""
        return float(config["NanoCpus"] / 1e9 or max(0, config["CpuQuota"]) / (config["CpuPeriod"] or _DEFAULT_PERIOD_US))

    def build_update(self, before: HostConfig, limit: float) -> dict[str, int]:
        """Return the Docker ``HostConfig`` fields that set a CPU limit, in the form of the original settings ``before``."""
        if before["NanoCpus"]:
            return {"NanoCpus": round(limit * 1e9)}
        return {"CpuQuota": cpu_quota_us(before, limit)}

    def measure(self, limit: float, first: ResourceUsage, last: ResourceUsage) -> dict[Figure, float]:
        """Return the CPU limit, and the CPU usage, duration and throttled periods between two samples."""
        return {
            Figure.CPU_SHARE_LIMIT: limit,
            Figure.CPU_SHARE: (last.cpu_ns - first.cpu_ns) / max(1, last.at - first.at),
            Figure.SECONDS: (last.at - first.at) / 1e9,
            Figure.THROTTLED_PERIODS: float(last.throttled_periods - first.throttled_periods),
        }


class _Memory:
    """A container's memory limit, in bytes. A container under a fault gets almost no swap."""

    settings: tuple[str, ...] = ("Memory", "MemorySwap")
    depends_on_usage = True

    def requested(self, condition: Condition, usage: ResourceUsage) -> float:
        """Return the memory limit of a fault in bytes, based on current usage and at least the Docker Engine's minimum."""
        assert isinstance(condition, MemoryLimit)
        return max(_MIN_MEMORY, round(usage.working_set * (1 + condition.growth)) + condition.more)

    def limit(self, config: HostConfig) -> float:
        """Return the container's memory limit in bytes, or 0 if it has none."""
        return float(config["Memory"] % _UNLIMITED_MEMORY)

    def build_update(self, before: HostConfig, limit: float) -> dict[str, int]:
        """Return the ``HostConfig`` fields that set this memory limit, or that restore the settings in ``before``."""
        if limit == self.limit(before):
            return {name: before[name] or _UNLIMITED_MEMORY for name in ("Memory", "MemorySwap")}
        return {"Memory": round(limit), "MemorySwap": round(limit) + _SWAP}

    def measure(self, limit: float, first: ResourceUsage, last: ResourceUsage) -> dict[Figure, float]:
        """Return the memory limit, and how often the container reached it between two samples."""
        full = last.memory >= limit * _AT_LIMIT_RATIO > 0
        return {Figure.BYTES_LIMIT: limit, Figure.LIMIT_HITS: float(last.reclaims - first.reclaims or full)}


def split_update(body: dict[str, int]) -> list[dict[str, int]]:
    """Return the updates that lead to these settings. Docker stores unlimited swap (-1), but does not apply it."""
    return [body | {"MemorySwap": _UNLIMITED_MEMORY}, body] if body.get("MemorySwap") == -1 else [body]


RESOURCES: Final[dict[ConditionName, LimitedResource]] = {"limit-cpu": _Cpu(), "limit-memory": _Memory()}
LIMIT_SETTINGS: Final = tuple(name for resource in RESOURCES.values() for name in resource.settings)
