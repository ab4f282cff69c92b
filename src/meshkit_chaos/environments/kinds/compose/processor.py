"""Little time on the processor for a container: a quota set through the Engine, and what the container truly got under it."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import Final

from msgspec import Struct

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.compose.containers import Container, ProjectContainers
from meshkit_chaos.environments.kinds.compose.link_rules import layer_key
from meshkit_chaos.environments.kinds.compose.notes import UndoNotes
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import Reading

_USUAL_PERIOD_US: Final = 100_000
_MEASURE_EVERY_S: Final = 0.25
_NO_QUOTA: Final = -1


class _Usage(Struct, frozen=True, kw_only=True):
    at: int = 0
    used_ns: int = 0
    held_back: int = 0


class _Limit(Struct, frozen=True, kw_only=True):
    """``before``: the share that the container had of its own; 0 for no limit."""

    member: str
    layer: str
    share: float
    before: float


class CpuQuotas:
    """A quota is part of a container's settings, and outlives its restart. Every method raises EnvironmentProblem."""

    def __init__(self, containers: ProjectContainers, folder: Path) -> None:
        self._containers, self._engine = containers, containers.engine
        self._notes = UndoNotes(folder / "cpu", _Limit)
        self._meters: dict[str, asyncio.Task[None]] = {}
        self._usage: dict[str, tuple[_Usage, _Usage]] = {}

    async def impose(self, member: str, layer: str, share: float) -> None:
        container = await self._containers.needed(member)
        before = next((limit.before for limit in self._of(member)), _share(container))
        self._notes.write(layer_key(member, layer), _Limit(member=member, layer=layer, share=share, before=before))
        await self._set(container, before, *(one.share for one in self._of(member)))
        self._usage.pop(member, None)
        if member not in self._meters or self._meters[member].done():
            self._meters[member] = asyncio.create_task(self._measure(member, container))

    async def lift(self, member: str, layer: str) -> None:
        limits = self._of(member)
        if limits and (container := await self._containers.find(member)) is not None:
            await self._set(container, limits[0].before, *(one.share for one in limits if one.layer != layer))
        self._notes.forget(layer_key(member, layer))

    def seen(self, member: str, container: Container) -> dict[str, Reading]:
        """By layer. A limit that no note tells of is there under its own figure, and so part of the fingerprint."""
        limits, share = self._of(member), _share(container)
        if not limits:
            return {f"a limit of {share:g} processors": Reading(lever="limit-cpu")} if share else {}
        first, last = self._usage.get(member, (_Usage(), _Usage()))
        figures = {
            "share at most": share or 1.0,
            "share": (last.used_ns - first.used_ns) / max(1, last.at - first.at),
            "seconds": (last.at - first.at) / 1e9,
            "times held back": float(last.held_back - first.held_back),
            "processes outside": 0.0,
        }
        return {limit.layer: Reading(lever="limit-cpu", figures=figures) for limit in limits}

    async def close(self) -> None:
        for meter in self._meters.values():
            meter.cancel()
        await asyncio.gather(*self._meters.values(), return_exceptions=True)

    def _of(self, member: str) -> list[_Limit]:
        return [limit for limit in self._notes.all().values() if limit.member == member]

    async def _set(self, container: Container, *shares: float) -> None:
        """The strictest one. The Engine takes a limit only in the form that the container already has."""
        share, config = min(filter(None, shares), default=0.0), container.facts["HostConfig"]
        quota = round(share * (config["CpuPeriod"] or _USUAL_PERIOD_US)) or _NO_QUOTA
        body = {"NanoCpus": round(share * 1e9)} if config["NanoCpus"] else {"CpuQuota": quota}
        await self._engine.call("POST", f"{container.path}/update", body=body)

    async def _measure(self, member: str, container: Container) -> None:
        """Keep the first and the last usage under the limit. In the background: older Engines answer only once a second."""
        while self._of(member):
            with contextlib.suppress(EnvironmentProblem):
                stats = await self._engine.get(f"{container.path}/stats", stream=0, **{"one-shot": 1})
                if stats and (used_ns := stats["cpu_stats"]["cpu_usage"]["total_usage"]):
                    held_back = stats["cpu_stats"]["throttling_data"]["throttled_periods"]
                    now = _Usage(at=SystemClock().monotonic_ns(), used_ns=used_ns, held_back=held_back)
                    first, last = self._usage.get(member, (now, now))
                    self._usage[member] = (first if used_ns >= last.used_ns else now, now)  # a restart counts from nought
            await asyncio.sleep(_MEASURE_EVERY_S)


def _share(container: Container) -> float:
    config = container.facts["HostConfig"]
    return float(config["NanoCpus"] / 1e9 or max(0, config["CpuQuota"]) / (config["CpuPeriod"] or _USUAL_PERIOD_US))
