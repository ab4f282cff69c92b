"""What conditions do to a member of the simulated mesh, beside being there: it answers nobody, is replaced, or steps down."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Literal

from meshkit_chaos.environments.kinds.simulated.clocks import jump
from meshkit_chaos.environments.kinds.simulated.conditions import kills
from meshkit_chaos.faults import Condition, DiskFill, Impose, Lift, MemoryLimit, NamedLever, ProcessHit
from meshkit_chaos.scenario.environment import NamedLeverDescription

if TYPE_CHECKING:
    from meshkit_chaos.environments.kinds.simulated.mesh import Mesh, SimulatedMember

Felt = Literal["nothing", "unavailable", "restarted", "killed", "new-leader"]


def felt(condition: Condition, levers: Mapping[str, NamedLeverDescription]) -> Felt:
    """``levers``: the operator's own, which say it themselves. What is killed beside its keeper comes back."""
    match condition:
        case ProcessHit(act="pause"):
            return "unavailable"
        case ProcessHit():
            return "restarted"
        case MemoryLimit() | DiskFill() if kills(condition):
            return "killed"
        case NamedLever(name=name) if name in levers:
            return levers[name].simulated
        case _:
            return "nothing"


def change(mesh: Mesh, member: SimulatedMember, call: Impose | Lift, now: int) -> None:
    """Put a member under a condition, or take it back. The same layer twice is felt once."""
    jump(member, call, now)
    if isinstance(call, Lift):
        member.under.pop(call.layer, None)
    else:
        again = member.under.get(call.layer) == call.condition
        member.under[call.layer] = call.condition
        if not again:
            _strike(mesh, member, felt(call.condition, mesh.levers), now)
    member.stalled = any(felt(condition, mesh.levers) == "unavailable" for condition in member.under.values())
    if member.stalled:
        member.thawed.clear()
    elif not member.paused:
        member.thawed.set()


def _strike(mesh: Mesh, member: SimulatedMember, what: Felt, now: int) -> None:
    if what == "killed":
        member.up = False
    if what == "restarted" and member.up:
        member.up = False
        mesh.advance(now)
        member.up, member.ready_at = True, now + mesh.rejoin_ns
    if what == "new-leader" and mesh.leader == member.name:
        for other in mesh.members.values():
            other.stepped_down = other is member
        if mesh.lease is not None:
            mesh.lease.give_back()
        mesh.leader, mesh.lost_at = None, now
