"""The data of a simulated system, and the client through which workloads read and write it."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.slo.workload import ModelName, Reply, Request, WorkloadModel

_RESPONSE_TIME_S: Final = 0.001
_DECLINED: Final = Reply("fail", declined=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberBehaviour:
    """How a simulated member treats an operation right now. ``serves``: it has a working leader to pass the operation to."""

    up: bool
    responsive: bool
    serves: bool
    leads: bool
    loses_writes: bool = False
    stale_reads: bool = False
    grants_twice: bool = False
    token_repeats: bool = False


@dataclass(slots=True)
class WorkloadStore:
    """A correct store of sets, registers, queues and locks, unless a member's behaviour plants an anomaly."""

    values: dict[str, list[int]] = field(default_factory=dict)
    holders: dict[str, set[str]] = field(default_factory=dict)
    tokens: dict[str, int] = field(default_factory=dict)
    last_token: int = 0

    def apply(self, model: ModelName, member: str, request: Request, behaviour: MemberBehaviour) -> Reply:
        """Execute an operation at once."""
        if model == "lock":
            return self._apply_to_lock(member, request, behaviour)
        values = self.values.setdefault(request.key, [])
        if request.value is not None:
            old, new = request.value if isinstance(request.value, tuple) else (None, request.value)
            if old is not None and values[-1:] != [old]:
                return _DECLINED
            values += [] if behaviour.loses_writes else [new]
            return Reply("ok")
        if model == "register":
            return Reply("ok", next(reversed(values[:-1] if behaviour.stale_reads else values), None))
        if request.f == "dequeue":
            return Reply("ok", values.pop(0) if values else None)
        return Reply("ok", list(values) if model == "set" or request.f == "read" else self.values.pop(request.key))

    def _apply_to_lock(self, member: str, request: Request, behaviour: MemberBehaviour) -> Reply:
        holders = self.holders.setdefault(request.key, set())
        if request.f == "release":
            holders.discard(request.client)
            return Reply("ok")
        if request.f == "claim" and not behaviour.leads:
            self.tokens.pop(member, None)
            return _DECLINED
        if request.f == "acquire" and holders and not behaviour.grants_twice:
            return _DECLINED
        holders.add(request.client)
        replaced = not behaviour.grants_twice and self.tokens.get(member) != self.last_token
        if request.f == "acquire" or member not in self.tokens or replaced:
            self.last_token = self.tokens[member] = self.last_token + 1
        return Reply("ok", 1 if behaviour.token_repeats else self.tokens[member])


@dataclass(frozen=True, slots=True)
class SimulatedClient:
    """A workload client of a simulated system. It ignores the workload's requests and program."""

    store: WorkloadStore
    model: WorkloadModel
    behaviour_of: Callable[[str], MemberBehaviour]

    async def prepare(self) -> None:
        """Do nothing: there is no program to start."""

    async def send(self, member: str, request: Request) -> Reply:
        """Execute the operation, refuse it if the member is down, or wait for the timeout if it is frozen."""
        await asyncio.sleep(_RESPONSE_TIME_S)
        behaviour = self.behaviour_of(member)
        if not behaviour.up:
            return Reply("fail", error="connection refused")
        if not behaviour.responsive:
            await asyncio.Event().wait()
        if not behaviour.serves and request.f != "claim":
            return Reply("fail", error="there is no leader")
        return Reply("ok") if self.model == "requests" else self.store.apply(self.model, member, request, behaviour)

    async def close(self) -> None:
        """Do nothing: there is no connection."""
