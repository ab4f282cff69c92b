"""Parses the cgroup counters that ``meter.sh`` prints, and computes a container's usage between two samples.

A pod's cgroup is limited to the sum of its containers' limits. With one container both limits are equal, and the kernel may
count a hit on either cgroup, so the counts of both are added. Ephemeral containers share the pod's limit, and can reach it too.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

_UPTIME: Final = re.compile(r"\d+\.\d+(?= )")
_COUNTER: Final = re.compile(r"(\S+)/([\w.]+):(?:([a-z_]+) )?(\d+)")
_POD_CGROUP: Final = "."
_MEMORY_HIT_COUNTERS: Final = ("max", "memory.failcnt", "memory.memsw.failcnt")
_CPU_PERIOD_S: Final = 0.1
"""The kubelet's default ``cpuCFSQuotaPeriod``."""


@dataclass(frozen=True, slots=True)
class CgroupSample:
    """One sample of a pod's cgroup counters, for cgroup v1 or v2.

    ``at`` is the node's uptime in seconds. ``groups`` holds the counters of each cgroup.
    """

    at: float
    groups: Mapping[str, Mapping[str, int]]

    @classmethod
    def parse(cls, line: str) -> CgroupSample | None:
        """Parse a line of ``meter.sh`` output. Return None if the line is not a sample."""
        if (uptime := _UPTIME.match(line)) is None:
            return None
        groups: dict[str, dict[str, int]] = {}
        for group, file, key, value in _COUNTER.findall(line):
            if "conmon" not in group:  # the cgroup of CRI-O's monitor also has the container's id in its name
                groups.setdefault(group, {})[key or file] = int(value)
        return cls(float(uptime[0]), groups)

    def counters_of(self, container_id: str) -> Mapping[str, int]:
        """Return a container's counters. Empty if it has no cgroup, such as between a crash and the restart."""
        return next((counters for name, counters in self.groups.items() if container_id and container_id in name), {})

    def cpu_seconds(self, container_id: str) -> float:
        """Return the total CPU time that a container has used, in seconds."""
        return _cpu_seconds(self.counters_of(container_id))

    def working_set(self, container_id: str) -> int:
        """Return a container's memory use in bytes without idle cache, as metrics-server reports it."""
        return self.memory_usage(container_id) - self.counters_of(container_id).get("inactive_file", 0)

    def memory_usage(self, container_id: str) -> int:
        """Return a container's memory use in bytes, including the page cache."""
        counters = self.counters_of(container_id)
        return counters.get("memory.current", counters.get("memory.usage_in_bytes", 0))

    def memory_hits_since(self, first: CgroupSample, container_id: str) -> int:
        """Return how many allocations of a container have reached its limit since the ``first`` sample."""
        return sum(group.get(key, 0) for group in self._increases(first, container_id) for key in _MEMORY_HIT_COUNTERS)

    def throttled_periods_since(self, first: CgroupSample, container_id: str, *, limit: float) -> int:
        """Return in how many periods since the ``first`` sample a container reached its ``limit``, which is in CPUs.

        The pod's count is reduced by the number of periods in which its other containers could have used half of the quota.
        """
        own, pod = self._increases(first, container_id)
        others_s = max(0.0, _cpu_seconds(pod) - _cpu_seconds(own))
        by_others = int(others_s / (limit * _CPU_PERIOD_S / 2)) if limit else 0
        return own.get("nr_throttled", 0) + max(0, pod.get("nr_throttled", 0) - by_others)

    def _increases(self, first: CgroupSample, container_id: str) -> list[dict[str, int]]:
        """Return how much the counters of a container, and of its pod, have grown since the ``first`` sample."""
        pairs = (
            (first.counters_of(container_id), self.counters_of(container_id)),
            (first.groups.get(_POD_CGROUP, {}), self.groups.get(_POD_CGROUP, {})),
        )
        return [{key: max(0, value - before.get(key, 0)) for key, value in after.items()} for before, after in pairs]


def _cpu_seconds(counters: Mapping[str, int]) -> float:
    return counters.get("cpuacct.usage", counters.get("usage_usec", 0) * 1000) / 1e9
