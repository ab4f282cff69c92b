"""The model of a simulated cluster: which members are up, their clocks, and who holds the leadership lease.

Members elect a leader like a Raft group, or by a lease. The model changes only when it is given the current time.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.environments.kinds.simulated.certificates import can_communicate
from meshkit_chaos.environments.kinds.simulated.links import SimulatedLinks
from meshkit_chaos.environments.kinds.simulated.resources import Effect, can_write, effect_of_condition
from meshkit_chaos.faults import (
    Condition,
    Impose,
    Join,
    Kill,
    Leave,
    LeverCall,
    Lift,
    MovedClock,
    Pause,
    Resume,
    Shape,
    Start,
    Stop,
    Unshape,
)
from meshkit_chaos.scenario.environment.model import LeaderLease, NamedLeverDescription

# The clocks of simulated members, and how a wrong clock makes a lease be taken too early or held too long.
#
# Each member compares lease times with its own clock. Without a lease, nothing depends on the time of day.


@dataclass(slots=True)
class SimulatedClock:
    """The clock of a simulated member.

    ``shifts`` holds each active clock fault, by id, with its start in simulated ns.
    """

    shifts: dict[str, tuple[MovedClock, int]] = field(default_factory=dict)

    def at(self, now: int) -> int:
        """Return the time that this clock shows at the simulated time ``now``."""
        return now + sum(round(shift.ahead * 10**9 + shift.gains * (now - since)) for shift, since in self.shifts.values())

    def change(self, call: Impose | Lift, now: int) -> int:
        """Apply (``Impose``) or revert (``Lift``) a clock fault, and return by how many ns the simulated clock jumps.

        Applying the same fault again changes nothing.
        """
        before = self.at(now)
        if isinstance(call, Lift):
            self.shifts.pop(call.layer, None)
        elif isinstance(call.condition, MovedClock) and self.shifts.get(call.layer, (None, 0))[0] != call.condition:
            self.shifts[call.layer] = (call.condition, now)
        return self.at(now) - before


# The leadership lease of a simulated cluster. A lost leader is not replaced until its lease expires.
#
# All times are monotonic ns.


@dataclass(slots=True)
class SimulatedLease:
    """The single leadership lease of a simulated cluster.

    ``since`` is when it was last taken or renewed, or None while it is free. ``unreachable`` means that its holder could not
    renew it at the last update.
    """

    terms: LeaderLease
    since: int | None = None
    unreachable: bool = False

    def take(self, now: int) -> None:
        self.since = now

    def release(self) -> None:
        """Release the leadership lease, as a graceful stop does, so that the next leader need not wait."""
        self.since = None

    def update(self, now: int, *, late: bool, can_renew: bool) -> None:
        """Update the simulated leadership lease for a holder that leads at ``now``, renewing it if ``can_renew``.

        ``late`` means that the holder missed its scheduled renewals, so it renews now instead of on schedule.
        """
        if can_renew:
            self.renew(now, late=late or self.unreachable)
        self.unreachable = not can_renew

    def is_valid(self, now: int) -> bool:
        return now < self.expires_at()

    def renew(self, now: int, *, late: bool) -> None:
        """Apply the renewals of the simulated leadership lease that are due by ``now``.

        ``late`` means that the holder could not renew in between, so it renews now instead of on schedule.
        """
        if self.since is None:
            self.since = now
        elif now >= self.since + self.terms.renewed.ns:
            self.since = now if late else now - (now - self.since) % self.terms.renewed.ns

    def expires_at(self) -> int:
        """Return the time at which the leadership lease expires, from which another member may lead."""
        return self.since + self.terms.lasting.ns if self.since is not None else 0


_STALE_LEADER_NS: Final = 150 * 10**6  # how long a resumed leader still believes that it leads


@dataclass(slots=True)
class SimulatedMember:
    """The state of one simulated member.

    ``stalled`` means that it does not respond although it is neither down nor paused. ``stepped_down`` means that other members
    are preferred as leader.
    """

    name: str
    number: int
    up: bool = False
    paused: bool = False
    listed: bool = True
    starts: int = 0
    ready_at: int = 0
    led_when_frozen: bool = False
    believes_until: int = 0
    thawed: asyncio.Event = field(default_factory=asyncio.Event)
    conditions: dict[str, Condition] = field(default_factory=dict)
    clock: SimulatedClock = field(default_factory=SimulatedClock)
    stalled: bool = False
    stepped_down: bool = False

    @property
    def available(self) -> bool:
        """Whether the member can take part in the cluster: it is up, not paused or stalled, and can write."""
        return self.up and not self.paused and not self.stalled and can_write(self.conditions.values())


@dataclass(slots=True)
class Mesh:
    """The state machine of a simulated cluster. Times are monotonic ns, and it advances only when given the time.

    With ``sticky``, a lost leader that recovers must be elected like any other member, and the election time counts from when a
    majority is available. ``services`` are the cluster's dependencies, which take no part in elections.
    """

    members: dict[str, SimulatedMember]
    election_ns: int
    rejoin_ns: int
    leader: str | None = None
    changes: int = 0
    lost_at: int | None = None
    sticky: bool = False
    links: SimulatedLinks = field(default_factory=SimulatedLinks)
    lease: SimulatedLease | None = None
    services: dict[str, SimulatedMember] = field(default_factory=dict)
    levers: Mapping[str, NamedLeverDescription] = field(default_factory=dict)
    _now: int = field(default=0)

    def advance(self, now: int) -> None:
        """Advance the simulated cluster to the time ``now``, applying the elections and lease renewals that are due."""
        self._now = now
        available = [member for member in self.members.values() if member.available and member.ready_at <= now]
        if self._keeps_leadership(available) and not (self.sticky and self.lost_at is not None):
            if self.lease is not None and self.leader is not None:
                leader = self.members[self.leader]
                self.lease.update(
                    leader.clock.at(now), late=self.lost_at is not None, can_renew=self.may_lead(leader, available)
                )
                _take_lease_if_clock_ahead(self, available, now)
            self.lost_at = None
            return
        candidates = sorted(available, key=lambda member: member.stepped_down)
        electable = next((member for member in candidates if self.may_lead(member, available)), None)
        if self.lost_at is None:
            self.lost_at = now
        if self.lease is not None and self.lease.terms.store and not self._holds_store_lease(self.leader):
            self.leader = None  # a leader that cannot renew steps down at expiry
        if electable is None:
            if self.leader is not None and (self.sticky or now >= self._replacement_time(self.lost_at, now)):
                self.leader = None
            if self.leader is None:
                self.lost_at = now  # an election can only begin with a majority
            return
        if now >= self._replacement_time(self.lost_at, electable.clock.at(now)):
            self.leader, self.changes, self.lost_at = electable.name, self.changes + 1, None
            if self.lease is not None:
                self.lease.take(electable.clock.at(now))

    def _replacement_time(self, lost_at: int, clock_now: int) -> int:
        """Return the simulated time at which a new leader is elected, after the old one was lost at ``lost_at``.

        A leadership lease must first expire according to the candidate's clock, which currently shows ``clock_now``.
        """
        lease_expiry = (
            self.lease.expires_at() - clock_now + self._now if self.lease is not None and self.lease.since is not None else 0
        )
        return max(lost_at, lease_expiry) + self.election_ns

    def _keeps_leadership(self, available: list[SimulatedMember]) -> bool:
        """Return whether the simulated cluster's current leader can go on leading.

        A valid leadership lease counts even while the data store that holds it is unreachable.
        """
        leader = self.members[self.leader] if self.leader is not None else None
        return (
            leader is not None
            and leader.available
            and (self._holds_store_lease(leader.name) or self.may_lead(leader, available))
        )

    def _holds_store_lease(self, leader: str | None) -> bool:
        """Return whether the leadership lease is kept in an external data store and is still valid by the leader's clock."""
        leader_time = self.members[leader].clock.at(self._now) if leader is not None else self._now
        return self.lease is not None and bool(self.lease.terms.store) and self.lease.is_valid(leader_time)

    def may_lead(self, member: SimulatedMember, available: list[SimulatedMember]) -> bool:
        """Return whether a simulated member could be elected leader or renew its leadership lease now.

        It must reach the data store that holds the lease or, without one, a majority of the members.
        """
        if self.lease is None or not (store := self.lease.terms.store):
            return self._has_majority(member, available)
        return self.services[store].available and self.links.are_connected(member.name, store, self._now)

    def _has_majority(self, member: SimulatedMember, available: list[SimulatedMember]) -> bool:
        """Return whether a member can communicate with a majority of the cluster, counting itself if it is available."""
        reachable = len(available)
        if self.links.layers:
            reachable = sum(self.links.are_connected(member.name, other.name, self._now) for other in available)
        if any(other.conditions for other in available):
            reachable -= sum(not can_communicate(member.conditions, other.conditions) for other in available)
        return 2 * reachable > sum(other.listed for other in self.members.values())

    @property
    def everyone(self) -> dict[str, SimulatedMember]:
        """All members and dependencies, by name."""
        return {**self.members, **self.services}

    def change(self, call: LeverCall, now: int) -> None:
        """Apply an action, such as kill, pause or a network fault, to the simulated cluster at the time ``now``."""
        self.advance(now)
        if isinstance(call, Shape | Unshape):
            self.links.change(call, now)
            self.advance(now)
            return
        member = self.everyone[call.member]
        match call:
            case Kill() | Stop() | Leave():
                if self.lease is not None and member.available and self.leader == member.name and not isinstance(call, Kill):
                    self.lease.release()
                member.listed = member.listed and not isinstance(call, Leave)
                member.up = member.paused = False
                member.thawed.set()
            case Start() | Join():
                member.listed = member.listed or isinstance(call, Join)
                if not member.up:
                    if self.lease is not None and self.leader == member.name:
                        self.leader = None  # a restarted member forgets its lease
                    member.up, member.starts, member.ready_at = True, member.starts + 1, now + self.rejoin_ns
                    member.thawed.set()
            case Pause() if member.available:
                member.paused, member.led_when_frozen = True, self.leader == member.name
                member.thawed.clear()
            case Resume() if member.paused:
                member.paused = False
                if member.led_when_frozen and self.leader != member.name:
                    member.believes_until = now + _STALE_LEADER_NS
                member.thawed.set()
            case Impose() | Lift():
                _change_condition(self, member, call, now)
            case _:
                pass  # idempotent: already in that state
        self.advance(now)

    @property
    def accepts_writes(self) -> bool:
        """Whether a write would succeed: the leader is available, and its lease or a majority lets it lead."""
        return self._keeps_leadership([member for member in self.members.values() if member.available])

    def is_leader(self, name: str) -> bool:
        member = self.members[name]
        return self.leader == name or self._now < member.believes_until


def _take_lease_if_clock_ahead(mesh: Mesh, available: list[SimulatedMember], now: int) -> None:
    """Let a simulated member whose clock runs ahead take over the leadership lease, which it sees as expired.

    The previous holder still believes that it leads until its next renewal, by its own clock.
    """
    lease, holder = mesh.lease, mesh.members[mesh.leader or ""]
    if lease is None or lease.since is None or not any(member.clock.shifts for member in available):
        return
    early = [member for member in available if member is not holder and member.clock.at(now) >= lease.expires_at()]
    if early and mesh.may_lead(early[0], available):
        holder.believes_until = now + lease.since + lease.terms.renewed.ns - holder.clock.at(now)
        mesh.leader, mesh.changes = early[0].name, mesh.changes + 1
        lease.take(early[0].clock.at(now))


def _change_condition(mesh: Mesh, member: SimulatedMember, call: Impose | Lift, now: int) -> None:
    """Apply (``Impose``) or revert (``Lift``) a fault, such as a resource limit or clock shift, on a simulated member.

    Applying the same fault twice has its effect only once.
    """
    _shift_clock(member, call, now)
    if isinstance(call, Lift):
        member.conditions.pop(call.layer, None)
    else:
        already_applied = member.conditions.get(call.layer) == call.condition
        member.conditions[call.layer] = call.condition
        if not already_applied:
            _apply_effect(mesh, member, effect_of_condition(call.condition, mesh.levers), now)
    member.stalled = any(
        effect_of_condition(condition, mesh.levers) == "unavailable" for condition in member.conditions.values()
    )
    if member.stalled:
        member.thawed.clear()
    elif not member.paused:
        member.thawed.set()


def _apply_effect(mesh: Mesh, member: SimulatedMember, effect: Effect, now: int) -> None:
    """Apply the immediate effect of a fault to a simulated member: kill it, restart it, or make it give up leadership."""
    if effect == "killed":
        member.up = False
    if effect == "restarted" and member.up:
        member.up = False
        mesh.advance(now)
        member.up, member.ready_at = True, now + mesh.rejoin_ns
    if effect == "new-leader" and mesh.leader == member.name:
        for other in mesh.members.values():
            other.stepped_down = other is member
        if mesh.lease is not None:
            mesh.lease.release()
        mesh.leader, mesh.lost_at = None, now


def _shift_clock(member: SimulatedMember, call: Impose | Lift, now: int) -> None:
    """Apply or revert a clock fault on a simulated member.

    A former leader goes by its own clock, so the time at which it stops believing that it leads moves with the change.
    """
    jump_ns = member.clock.change(call, now)
    member.believes_until -= jump_ns if member.believes_until > now else 0
