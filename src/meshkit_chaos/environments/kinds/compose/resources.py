"""Processor and memory in the Engine's words: how a container's limit is read and set, and what its statistics tell. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Protocol

from meshkit_chaos.faults import ConditionName, MemoryLimit
from meshkit_chaos.faults.figures import Figure

HostConfig = Mapping[str, Any]
_USUAL_PERIOD_US: Final = 100_000
_LEAST_MEMORY: Final = 6 * 2**20
_ENDLESS_MEMORY: Final = 2**60
"""The Engine changes a limit of memory, and never takes one away."""
_SWAP: Final = 2**20
"""Without any, control groups of version 1 count refusals where the Engine does not look."""
_AT_THE_LIMIT: Final = 0.99


@dataclass(frozen=True, slots=True, kw_only=True)
class ResourceUsage:
    """One look at a container. ``memory``: bytes in all; ``needed``: without idle cache, as ``docker stats`` has it."""

    at: int = 0
    cpu_ns: int = 0
    held_back: int = 0
    memory: int = 0
    needed: int = 0
    reclaims: int = 0

    @classmethod
    def read(cls, stats: Mapping[str, Any], at: int) -> ResourceUsage:
        """Control groups of version 1 count refusals of memory, those of version 2 the pages searched because of them."""
        cpu, memory = stats["cpu_stats"], stats["memory_stats"]
        details = memory.get("stats") or {}
        return cls(
            at=at,
            cpu_ns=cpu["cpu_usage"]["total_usage"],
            held_back=cpu["throttling_data"]["throttled_periods"],
            memory=memory.get("usage", 0),
            needed=memory.get("usage", 0) - details.get("inactive_file", 0),
            reclaims=details.get("pgscan", memory.get("failcnt", 0)),
        )


class LimitedResource(Protocol):
    def limit(self, config: HostConfig) -> float:
        """0 for none."""
        ...

    def update(self, before: HostConfig, limit: float) -> dict[str, int]:
        """What sets a limit on a container that had these settings; with its own limit, what restores them."""
        ...

    def figures(self, limit: float, first: ResourceUsage, last: ResourceUsage) -> dict[Figure, float]:
        """What faults ask about the time between two looks."""
        ...


class _Processor:
    """In processors. The Engine takes a limit only in the form that the container already has."""

    def limit(self, config: HostConfig) -> float:
        return float(config["NanoCpus"] / 1e9 or max(0, config["CpuQuota"]) / (config["CpuPeriod"] or _USUAL_PERIOD_US))

    def update(self, before: HostConfig, limit: float) -> dict[str, int]:
        if before["NanoCpus"]:
            return {"NanoCpus": round(limit * 1e9)}
        return {"CpuQuota": round(limit * (before["CpuPeriod"] or _USUAL_PERIOD_US)) or -1}

    def figures(self, limit: float, first: ResourceUsage, last: ResourceUsage) -> dict[Figure, float]:
        return {
            Figure.CPU_SHARE_LIMIT: limit,
            Figure.CPU_SHARE: (last.cpu_ns - first.cpu_ns) / max(1, last.at - first.at),
            Figure.SECONDS: (last.at - first.at) / 1e9,
            Figure.THROTTLED_PERIODS: float(last.held_back - first.held_back),
        }


class _Memory:
    """In bytes. Under a fault there is next to no swap."""

    def limit(self, config: HostConfig) -> float:
        return float(config["Memory"] % _ENDLESS_MEMORY)

    def update(self, before: HostConfig, limit: float) -> dict[str, int]:
        if limit == self.limit(before):
            return {name: before[name] if before[name] > 0 else _ENDLESS_MEMORY for name in ("Memory", "MemorySwap")}
        return {"Memory": round(limit), "MemorySwap": round(limit) + _SWAP}

    def figures(self, limit: float, first: ResourceUsage, last: ResourceUsage) -> dict[Figure, float]:
        full = last.memory >= limit * _AT_THE_LIMIT > 0
        return {Figure.BYTES_LIMIT: limit, Figure.LIMIT_HITS: float(last.reclaims - first.reclaims or full)}


def memory_limit(condition: MemoryLimit, usage: ResourceUsage) -> float:
    """In bytes, and no less than the Engine allows."""
    return max(_LEAST_MEMORY, round(usage.needed * (1 + condition.growth)) + condition.more)


RESOURCES: Final[dict[ConditionName, LimitedResource]] = {"limit-cpu": _Processor(), "limit-memory": _Memory()}
LIMIT_SETTINGS: Final = ("NanoCpus", "CpuQuota", "CpuPeriod", "Memory", "MemorySwap")
"""All that they read of a container's ``HostConfig``."""
