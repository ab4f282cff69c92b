"""CPU and memory limits on containers, and the statistics that show whether they were reached.

Each fault's limit is a layer. With several layers, the strictest applies.
"""

import asyncio
import contextlib
import math
from collections.abc import Mapping
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any, Final, Protocol

from msgspec import Struct, structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.compose.engine.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.helper_containers import CPU_QUOTA, HelperContainers
from meshkit_chaos.environments.kinds.compose.undo_records import UndoRecords
from meshkit_chaos.environments.link_rules.rules import layer_key
from meshkit_chaos.environments.members.limits import ExpectedLimits
from meshkit_chaos.faults import Condition, ConditionName, CpuLimit, MemoryLimit, Reading, condition_name
from meshkit_chaos.faults.conditions import Figure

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


_MEASURE_INTERVAL_S: Final = 0.25
_NO_STATISTICS: Final = "Docker sent too few statistics; lengthen the hold, raise `share` or disable the health check"
_ADVICE_BY_ERROR: Final = {
    "current usage": "the member already needs more memory than the limit, so raise `left`",
    "less than 1ms": "the limit is too small for the service's `cpu_period`, so raise `share`",
}
_BLOCKED_UPDATE_S: Final = 1.0
_STALE_AFTER_NS: Final = 2 * 10**9


class _LimitLayer(Struct, frozen=True, kw_only=True):
    """The undo record of one fault's CPU or memory limit on a container. ``before`` holds the original settings."""

    member: str
    name: str
    lever: ConditionName
    limit: float
    before: dict[str, int]
    container: str = ""

    def applies_to(self, container: Container) -> bool:
        """Return False for a container that was redeployed from outside, whose limits are its own."""
        return self.container in {"", container.id}


class ContainerLimits:
    """Applies, measures and removes the CPU and memory limits that faults put on Docker containers.

    Every method raises EnvironmentProblem. A limit is part of a container's settings, so it survives a restart.
    """

    def __init__(self, containers: ProjectContainers, folder: Path, image: str) -> None:
        self._quota_helpers = HelperContainers(containers, image, CPU_QUOTA)
        self._containers, self._engine = containers, containers.engine
        self._undo_records = UndoRecords(folder / "limits", _LimitLayer)
        self._meters: dict[str, asyncio.Task[None]] = {}
        self._usage: dict[tuple[str, ConditionName], tuple[ResourceUsage, ResourceUsage]] = {}
        self._killed: set[tuple[str, ConditionName]] = set()
        self._expected = ExpectedLimits()
        self.changed_outside: set[tuple[str, float]] = set()

    def note_oom_kill(self, member: str) -> None:
        """Record that a member reached its memory limit. A quick restart resets the counters that would show that."""
        self._killed.add((member, "limit-memory"))

    async def impose(self, member: str, layer: str, condition: Condition) -> None:
        """Apply a CPU or memory limit to a member's container, and start measuring the member's usage.

        ``layer`` is the id of the fault injection, under which the limit can be removed again.
        """
        container, lever = await self._containers.require(member), condition_name(condition)
        usage = await self._fetch_usage(container) if RESOURCES[lever].depends_on_usage else None
        limit = RESOURCES[lever].requested(condition, usage or ResourceUsage.zero())
        current = _read_settings(container)
        before = next((one.before for one in self._layers(member) if one.lever == lever and one.applies_to(container)), current)
        self._undo_records.write(
            layer_key(member, layer),
            _LimitLayer(member=member, name=layer, lever=lever, limit=limit, before=before, container=container.id),
        )
        self._killed.discard((member, lever))
        changed = await self._apply_strictest(member, lever)
        if lever == "limit-cpu":
            self._containers.throttled[container.id] = Container(
                {**container.facts, "HostConfig": container.facts["HostConfig"] | changed}
            )
        self._usage.pop((member, lever), None)
        if usage is not None:
            self._usage[member, lever] = (usage, usage)
        if member not in self._meters or self._meters[member].done():
            self._meters[member] = asyncio.create_task(self._track_usage(member))

    async def lift(self, member: str, layer: str, lever: ConditionName) -> None:
        """Remove one fault's CPU or memory limit from a member, and apply the strictest limit that remains.

        ``layer`` is the id of the fault injection. ``lever`` is ``limit-cpu`` or ``limit-memory``.
        """
        await self._apply_strictest(member, lever, without=layer)
        self._undo_records.delete(layer_key(member, layer))
        self._usage.pop((member, lever), None)  # usage under this layer proves nothing about the others
        self._killed.discard((member, lever))

    def seen(self, member: str, container: Container) -> dict[str, Reading]:
        """Return the measured effect of each CPU or memory limit on a member's container, by the id of its fault.

        A limit that no recorded fault explains is listed under its value, so that the comparison of the member's state before
        and after a run includes it.
        """
        readings: dict[str, Reading] = {}
        for lever, resource in RESOURCES.items():
            first, last = self._usage.get((member, lever), (ResourceUsage.zero(), ResourceUsage.zero()))
            limit = resource.limit(container.facts["HostConfig"])
            layers = [layer.name for layer in self._layers(member) if layer.lever == lever and layer.applies_to(container)]
            if layers and not self._expected.admit((container.id, lever), limit):
                self.changed_outside.add((member, limit))
                layers = []
            figures = resource.measure(limit, first, last) | {Figure.PROCESSES_OUTSIDE: float(not limit)}
            if (member, lever) in self._killed:
                figures[Figure.LIMIT_HITS] = max(1.0, figures[Figure.LIMIT_HITS])
            unmeasured = _NO_STATISTICS if lever == "limit-cpu" and _lacks_statistics(first, last) else ""
            readings |= dict.fromkeys(layers, Reading.of(lever, figures, unmeasured=unmeasured))
            if limit and not layers:
                readings[f"{lever} {limit:.12g}"] = Reading(lever=lever)
        return readings

    async def reapply(self, member: str) -> None:
        """Apply the active CPU and memory limits of faults to a member's container after it was recreated."""
        for layer in self._layers(member):
            container = await self._containers.require(member)
            self._undo_records.write(layer_key(member, layer.name), structs.replace(layer, container=container.id))
        for lever in {layer.lever for layer in self._layers(member)}:
            await self._apply_strictest(member, lever)

    async def close(self) -> None:
        for meter in self._meters.values():
            meter.cancel()
        await asyncio.gather(*self._meters.values(), return_exceptions=True)

    def _layers(self, member: str) -> list[_LimitLayer]:
        """Return the undo records of the CPU and memory limits that faults have put on a member."""
        return [layer for layer in self._undo_records.all().values() if layer.member == member]

    async def _apply_strictest(self, member: str, lever: ConditionName, *, without: str = "") -> dict[str, int]:
        """Set a container's CPU or memory limit to the strictest of its original limit and those of the active faults.

        ``lever`` is ``limit-cpu`` or ``limit-memory``. ``without`` is the id of a fault to ignore, because it is being removed.
        Returns the new settings.
        """
        layers, resource = [layer for layer in self._layers(member) if layer.lever == lever], RESOURCES[lever]
        if not layers or (container := (await self._containers.listed()).get(member)) is None:
            return {}
        if not (layers := [layer for layer in layers if layer.applies_to(container)]):
            return {}
        before = await self._adopt_raised_limit(container, layers)
        limits = [resource.limit(before), *(layer.limit for layer in layers if layer.name != without)]
        limit = min(filter(None, limits), default=0)
        body = resource.build_update(before, limit)
        self._expected.announce((container.id, lever), resource.limit({**before, **body}), original=limits[0])
        update = asyncio.create_task(self._update(container, body))
        try:
            await asyncio.wait([update], timeout=_BLOCKED_UPDATE_S)
            if without and lever == "limit-cpu" and not update.done():
                # The Engine locks a container while its health check starts, which can take minutes under this very limit.
                with contextlib.suppress(EnvironmentProblem):
                    await self._quota_helpers.run_once(container.id, str(cpu_quota_us(before, limit)))
            await update
        finally:
            update.cancel()
        if lever == "limit-cpu" and len(limits) == 1:
            self._containers.throttled.pop(container.id, None)
        return body

    async def _adopt_raised_limit(self, container: Container, layers: list[_LimitLayer]) -> dict[str, int]:
        """Return the settings to restore. A limit that the owner has raised above the original one replaces it."""
        before, lever, current = layers[0].before, layers[0].lever, None
        if original := RESOURCES[lever].limit(before):
            with contextlib.suppress(TimeoutError):  # a container that is locked by its throttling still has the fault's limit
                async with asyncio.timeout(_BLOCKED_UPDATE_S if lever == "limit-cpu" else None):
                    current = await self._containers.find_by_id(container.id)
        if current is not None and (RESOURCES[lever].limit(_read_settings(current)) or math.inf) > original:
            before = _read_settings(current)
            for layer in layers:
                self._undo_records.write(layer_key(layer.member, layer.name), structs.replace(layer, before=before))
        return before

    async def _update(self, container: Container, settings: dict[str, int]) -> None:
        for body in split_update(settings):
            try:
                await self._engine.request("POST", f"{container.path}/update", body=body)
            except EnvironmentProblem as error:
                advice = "".join(f"{text}: " for words, text in _ADVICE_BY_ERROR.items() if words in error.message)
                if not advice:
                    raise
                raise EnvironmentProblem(advice + error.message) from error

    async def _fetch_usage(self, container: Container) -> ResourceUsage:
        stats = await self._engine.get(f"{container.path}/stats", stream=0, **{"one-shot": 1})
        if not stats or not (usage := ResourceUsage.read(stats, SystemClock().monotonic_ns())).cpu_ns:
            raise EnvironmentProblem(
                f"Docker has no statistics for the container {container.id[:12]}, because it is not running"
            )
        return usage

    async def _track_usage(self, member: str) -> None:
        """Keep recording a member's first and latest CPU and memory usage while a fault limits it.

        This runs in the background, because older Docker Engines respond only once per second.
        """
        while self._layers(member):
            with contextlib.suppress(EnvironmentProblem):
                usage = await self._fetch_usage(await self._containers.require(member))
                for lever in {layer.lever for layer in self._layers(member)}:
                    first, last = self._usage.get((member, lever), (usage, usage))
                    self._usage[member, lever] = (
                        first if usage.cpu_ns >= last.cpu_ns else usage,
                        usage,
                    )  # a restart counts from 0
            await asyncio.sleep(_MEASURE_INTERVAL_S)


def _lacks_statistics(first: ResourceUsage, last: ResourceUsage) -> bool:
    """Return whether throttling may have gone unseen. The Engine sends no statistics while a throttled health check starts."""
    stale = SystemClock().monotonic_ns() - last.at > _STALE_AFTER_NS
    return first.at == last.at or (stale and first.throttled_periods == last.throttled_periods)


def _read_settings(container: Container) -> dict[str, int]:
    return {name: container.facts["HostConfig"][name] or 0 for name in LIMIT_SETTINGS}  # null means no limit
