"""Clocks of simulated members, and what a wrong one does to a lease: it is taken too early, or believed in for too long.

Each member compares the instants of a lease with its own clock. Without a lease nothing depends on the time of day.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshkit_chaos.faults import Impose, Lift, MovedClock

if TYPE_CHECKING:
    from meshkit_chaos.environments.kinds.simulated.mesh import Mesh, SimulatedMember


@dataclass(slots=True)
class SimulatedClock:
    """What moves it, by layer, and since when. Instants are ns of the mesh's time."""

    moved: dict[str, tuple[MovedClock, int]] = field(default_factory=dict)

    def at(self, now: int) -> int:
        """What it shows. Right, it shows the mesh's time."""
        return now + sum(round(one.ahead * 10**9 + one.gains * (now - since)) for one, since in self.moved.values())

    def change(self, call: Impose | Lift, now: int) -> int:
        """By how much it jumps. The same layer twice is the same clock."""
        before = self.at(now)
        if isinstance(call, Lift):
            self.moved.pop(call.layer, None)
        elif isinstance(call.condition, MovedClock) and self.moved.get(call.layer, (None, 0))[0] != call.condition:
            self.moved[call.layer] = (call.condition, now)
        return self.at(now) - before


def jump(member: SimulatedMember, call: Impose | Lift, now: int) -> None:
    """Whoever believes that it leads does so until an instant of its own clock."""
    by = member.clock.change(call, now)
    member.believes_until -= by if member.believes_until > now else 0


def let_early_ones_lead(mesh: Mesh, able: list[SimulatedMember], now: int) -> None:
    """A member by whose clock the lease has ended takes it. Its holder learns of that when it renews it, by its own clock."""
    lease, holder = mesh.lease, mesh.members[mesh.leader or ""]
    if lease is None or lease.since is None or not any(member.clock.moved for member in able):
        return
    early = [member for member in able if member is not holder and member.clock.at(now) >= lease.ends()]
    if early and mesh.may_lead(early[0], able):
        holder.believes_until = now + lease.since + lease.terms.renewed.ns - holder.clock.at(now)
        mesh.leader, mesh.changes = early[0].name, mesh.changes + 1
        lease.take(early[0].clock.at(now))
