"""The simulated mesh of ``demo --history``, whose members also report a binary and write logs."""

from collections import defaultdict
from pathlib import Path
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.authoring.demo_history.simulated_nights import Night, describe_binary
from meshkit_chaos.base.clock import Clock, format_iso
from meshkit_chaos.environments.kinds.simulated.scripted import ScriptedEnvironment
from meshkit_chaos.environments.members.logs import LOGS
from meshkit_chaos.environments.sampling.coordinator import unique_probes
from meshkit_chaos.faults import LeverCall, lever_name
from meshkit_chaos.plan import Plan
from meshkit_chaos.scenario.testing.model import World
from meshkit_chaos.verdict.journal.events import LogCollected, MemberUp, ProblemNoted

_ACTION_LINES: Final = {
    "kill": ("", "ERROR connection to {member} reset by peer"),
    "stop": ("INFO received SIGTERM, shutting down", "INFO {member} left the mesh"),
    "start": ("INFO starting mesh {night.version} ({night.commit:.7})", "INFO {member} joined the mesh"),
    "pause": ("", "WARN no heartbeat from {member}"),
    "resume": ("WARN the process was stalled", "INFO {member} sends heartbeats again"),
}
"""What an action's target logs, and what its peers log."""
_RECOVERY_WORK: Final = {
    "gossip": "membership update",
    "leadership": "leader election",
    "rebalancer": "shard rebalancing",
    "replication": "replica catch-up",
    "shards": "shard handover",
}
"""What the members call their recovery, by the scenario's first module."""


class NightlyMesh(ScriptedEnvironment):
    """The mesh in one run. Its members log the actions on them, and each change in the health that they report."""

    def __init__(self, plan: Plan, world: World, night: Night, clock: Clock, *, marker: str) -> None:
        super().__init__(plan.environment, world, clock, marker=marker, probes=unique_probes(plan.scenario.indicators))
        self._night = night
        self._work = _RECOVERY_WORK[plan.scenario.modules[0]]
        self._lines: dict[str, list[str]] = defaultdict(list)
        self._unhealthy_since: dict[str, int] = {}
        self._leaders: set[str] = set()

    async def deploy(self) -> tuple[MemberUp, ...]:
        for name in self.mesh.members:
            self._log(name, _ACTION_LINES["start"][0].format(night=self._night))
        # Each member's own `binary_digest` is kept, because it marks the results as simulated.
        return tuple(structs.replace(member, executable=describe_binary(self._night)) for member in await super().deploy())

    async def pull(self, call: LeverCall) -> None:
        own_line, peer_line = _ACTION_LINES[lever_name(call)]
        for name, member in self.mesh.members.items():
            if name == call.member:
                self._log(name, own_line.format(night=self._night))
                self._unhealthy_since.pop(name, None)
                self._leaders.discard(name)
            elif member.available:
                self._log(name, peer_line.format(member=call.member))
        await super().pull(call)

    async def answer(self, name: str, path: str) -> httpx2.Response:
        try:
            response = await super().answer(name, path)
        except httpx2.ConnectError:
            if self._is_responsive(name, self._now_ns()):
                self._log(name, "ERROR the metrics listener dropped a connection")
            raise
        self._log_health(name, self._now_ns())
        return response

    def _log_health(self, name: str, now: int) -> None:
        if not self._is_healthy(now):
            if name not in self._unhealthy_since:
                self._unhealthy_since[name] = now
                # The first election belongs to the start, and is no recovery.
                self._log(name, f"WARN {self._work} started" if self.mesh.changes else "INFO waiting for a leader")
        elif (since := self._unhealthy_since.pop(name, None)) is not None:
            self._log(name, f"INFO healthy after {(now - since) / 1e9:.2f} s, the leader is {self.mesh.leader}")
        if self._claims_leadership(name, now) and name not in self._leaders:
            self._leaders.add(name)
            self._log(name, f"INFO became leader in term {self.mesh.changes}")

    def _log(self, name: str, line: str) -> None:
        if line:
            self._lines[name].append(f"{format_iso(self._wall_ns())} {line}\n")

    async def write_logs(self, run_folder: Path) -> list[LogCollected | ProblemNoted]:
        """Write each member's log into a run's directory, and return the events that list the files."""
        collected: list[LogCollected | ProblemNoted] = []
        for name, lines in self._lines.items():
            path = f"{LOGS}/{name}/{name}.log"
            (run_folder / path).parent.mkdir(parents=True)
            size = (run_folder / path).write_bytes("".join(lines).encode())
            collected.append(LogCollected(member=name, path=path, bytes=size, truncated=False))
        return collected
