"""A simulated environment that behaves as the ``world`` of a scenario test specifies, for any system under test.

It starts nothing, runs no command and contacts no member: checks and roles are answered from the world. It must receive the
run's events, because the world's time windows are relative to them.
"""

from __future__ import annotations

import asyncio
import math
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.kinds.simulated.answers import response_of
from meshkit_chaos.environments.kinds.simulated.certificates import refused
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults import CONDITION_NAMES, FIRST_LEVERS, Kill, LeverCall, MemberState, lever_name
from meshkit_chaos.journal import events as ev
from meshkit_chaos.plan import Capabilities
from meshkit_chaos.promql import Labels, label, labels_of, show
from meshkit_chaos.scenario.environment import EnvironmentDescription, LeaseTerms, Metrics, SimulatedMesh
from meshkit_chaos.scenario.world import (
    Behind,
    Follows,
    Leads,
    Mark,
    Rises,
    Steps,
    World,
    WorldSeries,
    WorldValue,
    WorldWindow,
)
from meshkit_chaos.slo import Check, CheckResult, Duration, Probe, TcpCheck
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE

_NEVER: Final = Duration(300 * 86400 * 10**9)
_ANSWER_S: Final = 0.001
Rows = dict[Labels, float]


class StagedEnvironment(SimulatedEnvironment):
    """A simulated environment whose members, metrics and probes behave as a scenario test's ``world`` specifies.

    ``probes`` are the scenario's probes. ``on_event`` must receive every journal entry of the run.
    """

    def __init__(
        self, description: EnvironmentDescription, world: World, clock: Clock, *, marker: str, probes: Sequence[Probe] = ()
    ) -> None:
        behaviour = description.simulated or SimulatedMesh()
        super().__init__(_as_staged(description, world), clock, marker=marker)
        self._elects_within = world.election or (behaviour.election if behaviour.lease or not world.lease else Duration(0))
        self.mesh.sticky = True
        self._world, self._now_ns = world, clock.monotonic_ns
        self._wall_ns = clock.wall_ns
        self._roles = tuple(description.roles)
        self._probes = tuple(probes)
        self._marks: dict[Mark, int] = {}
        self._held: dict[str, tuple[str, ...]] = {}
        self._undoing = False
        self._died: set[int] = set()
        self._counted: dict[tuple[str, int, Labels], tuple[int, float]] = {}
        self._frozen: dict[tuple[int, str, int], Rows] = {}

    def told(self, entry: ev.Entry) -> None:
        """Process a journal entry of the run, to track when faults are injected and reverted."""
        match entry.event:
            case ev.FingerprintTaken(when="before"):  # after the first election, use the world's election time
                self.mesh.election_ns = self._elects_within.ns if self._world.elects else _NEVER.ns
            case ev.PhaseEntered(phase="hold"):  # without a fault, windows count from the hold phase
                self._marks.setdefault("fault", entry.t)
            case ev.FaultIntended() as intent:
                if "fault" not in self._marks:
                    self._marks["fault"] = entry.t
                    self._last_as_leased(entry.t)
                self._held[intent.node] = intent.members
                self._undoing = False
            case ev.RevertIntended():
                self._undoing = True
            case ev.RevertDone(node=node):
                self._marks["revert"] = entry.t
                self._held.pop(node, None)

    def _last_as_leased(self, struck: int) -> None:
        """Extend the world's lease-dependent outage windows by the lease time that remains at the first injection."""
        self.mesh.advance(struck)
        left = self.mesh.lease.ends() - struck if self.mesh.lease is not None else 0
        windows = (
            structs.replace(one, lasting=one.lasting + Duration(left)) if one.leased and one.lasting is not None else one
            for one in self._world.out_of_order
        )
        self._world = structs.replace(self._world, out_of_order=tuple(windows))

    def capabilities(self) -> Capabilities:
        """Return all levers and conditions. One that cannot be simulated does nothing, and the run reports no effect."""
        return Capabilities(
            members=tuple(self.mesh.members), levers=FIRST_LEVERS, conditions=CONDITION_NAMES, roles=self._roles
        )

    async def deploy(self) -> tuple[ev.MemberUp, ...]:
        self._marks["start"] = self._now_ns()
        return await super().deploy()

    async def pull(self, call: LeverCall) -> None:
        self._advance()
        match self._world.rollback if self._undoing else self._world.fault:
            case "fails":
                raise EnvironmentProblem(f"the action {lever_name(call)} failed, as the test's `world` specifies")
            case "hangs":
                await asyncio.Event().wait()
            case "works":
                await super().pull(call)
            case "lies":
                return

    async def observe(self) -> dict[str, MemberState]:
        self._advance()
        return await super().observe()

    async def holders(self, role: str) -> frozenset[str]:
        now = self._advance()
        if role not in self._roles:
            raise EnvironmentProblem(f"the environment has no role {role!r}")
        if role in self._world.roles:
            return frozenset(name for name in self._world.roles[role] if self._answers(name, now))
        return frozenset(name for name in self.mesh.members if self._answers(name, now) and self._leads(name, now))

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Return the result that the test's world specifies for a check, without contacting or running anything."""
        return await self._answered(member, check, timeout, probe=None)

    def check_for(self, probe: Probe) -> Callable[[str, Check, Duration], Awaitable[CheckResult]]:
        """Return a check function bound to a probe's name, because the world names probes and two may share a check."""
        if probe.asked_from:
            return partial(self.check_as, probe.asked_from, probe=probe.name)
        return partial(self._answered, probe=probe.name)

    async def check_as(
        self,
        client: str,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
        *,
        probe: str | None = None,
    ) -> CheckResult:
        if self._reaches(client, member, check):
            return await self._answered(member, check, timeout, probe=probe)
        await asyncio.sleep(timeout.seconds)
        return CheckResult(False, f"no response within {timeout}")

    async def _answered(
        self,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
        *,
        probe: str | None,
    ) -> CheckResult:
        """Return the result of a check on a member, from the member's state and the world's rules for ``probe``."""
        now = self._advance()
        asked = self.mesh.members[member]
        if not asked.up or now < asked.ready_at:
            return CheckResult(False, "connection refused")
        knocks = isinstance(check, TcpCheck) and check.expect is None
        if not asked.able and not knocks:  # the kernel accepts for a frozen process
            await asyncio.sleep(timeout.seconds)
            return CheckResult(False, f"no response within {timeout}")
        if refusal := refused(check, asked.under):
            return refusal
        if probe is not None and self._open(self._world.probes_fail, now, probe):
            return CheckResult(False, "as the test's `world` specifies")
        await asyncio.sleep(min(_ANSWER_S, timeout.seconds / 2))
        said = {label(one.labels, "__name__"): one for one in self._world.series if probe is not None and one.probe == probe}
        number = self._told_value(said[PROBE_VALUE], member, now) if PROBE_VALUE in said else None
        value = number if isinstance(number, float) else None
        if told := said.get(PROBE_SERIES[0]):
            return CheckResult(self._holds_on(member, told, now), "as the test's `world` specifies", value)
        usual: Behind = "member" if knocks else "mesh"
        needs = self._world.probes.get(probe, usual) if probe is not None else usual
        if needs == "leader":
            return CheckResult(self._leads(member, now), "whether the member is the leader", value)
        if needs == "mesh" and not self._in_order(now):
            await asyncio.sleep(timeout.seconds)  # a write without a leader waits for one
            return CheckResult(False, f"no response within {timeout}")
        return CheckResult(True, "the check succeeds", value)

    def _holds_on(self, name: str, series: WorldSeries, now: int) -> bool:
        """Return whether a probe succeeds on a member according to a scripted series.

        The series gives the number of members on which it succeeds, leaders first. With ``by: each``, it gives each member's
        own result.
        """
        value = self._told_value(series, name, now)
        count = value if isinstance(value, float) else 0.0
        if series.exporter == "each":
            return count > 0
        second = self._world.probes.get(series.probe or "") == "leader" and self._open(self._world.two_leaders, now, "")
        answering = [other for other in self.mesh.members if self._answers(other, now)]
        leading = self._leading(now)
        answering.sort(key=lambda other: other not in leading)
        return name in answering[: int(count) + second]

    def scrape_targets(self) -> dict[str, str]:
        metrics = self._description.metrics
        return {name: metrics.url.replace("${member.host}", name) for name in self.mesh.members} if metrics else {}

    async def answer(self, name: str, path: str) -> httpx2.Response:
        """Return a member's metrics page, whatever the path. Raises ConnectError if the member cannot be scraped."""
        del path
        member = self.mesh.members.get(name)
        if member is None or not member.up:
            raise httpx2.ConnectError("connection refused")
        await member.thawed.wait()
        await asyncio.sleep(_ANSWER_S)
        now = self._advance()
        if not self._answers(name, now) or self._open(self._world.scrapes_fail, now, name):
            raise httpx2.ConnectError("connection refused")
        return response_of(200, "text/plain; version=0.0.4", self._page(name, now))

    def _advance(self) -> int:
        """Advance the simulation, applying the world's member deaths that are due, and return the current time."""
        now = self._now_ns()
        for number, death in enumerate(self._world.deaths):
            since = self._marks.get(death.mark)
            if number not in self._died and since is not None and now >= since + death.at.ns:
                self._died.add(number)
                if (member := death.member or self._bystander()) is not None:
                    self.mesh.change(Kill(member), now)
        self.mesh.advance(now)
        return now

    def _answers(self, name: str, now: int) -> bool:
        """Return whether a member is up, not frozen, and has finished starting."""
        member = self.mesh.members[name]
        return member.able and now >= member.ready_at

    def _bystander(self) -> str | None:
        """Return an available member that no fault targets, preferably not the leader, or None."""
        held = {member for members in self._held.values() for member in members}
        able = [name for name, member in self.mesh.members.items() if member.able and name not in held]
        return next((name for name in reversed(able) if name != self.mesh.leader), able[-1] if able else None)

    def _open(self, windows: Sequence[WorldWindow], now: int, name: str) -> bool:
        """Return whether one of the world's time windows is open at ``now`` and applies to ``name``."""
        return bool(windows) and any(
            window.holds(now, self._marks) for window in windows if not window.names or name in window.names
        )

    def _in_order(self, now: int) -> bool:
        """Return whether the cluster has a working leader, which selects ``good`` or ``bad`` in the world's series."""
        return not self._open(self._world.out_of_order, now, "") and self.mesh.lost_at is None and self.mesh.serves

    def _leads(self, name: str, now: int) -> bool:
        return name in self._leading(now)

    def _leading(self, now: int) -> tuple[str, ...]:
        """Return the members that claim to lead: none while the cluster is unhealthy, and two in a split-brain window."""
        leader = self.mesh.leader
        if leader is None or not self._in_order(now):
            return ()
        if not self._open(self._world.two_leaders, now, ""):
            return (leader,)
        second = next((other for other in self.mesh.members if other != leader and self._answers(other, now)), leader)
        return leader, second

    def _page(self, name: str, now: int) -> bytes:
        """Render a member's metrics page, with the world's frozen, vanished and NaN series applied."""
        rows = self._rows(name, now)
        for number, window in enumerate(self._world.frozen):
            self._freeze((number, name, self.mesh.members[name].starts), window, rows, now)
        for labels in list(rows):
            metric = label(labels, "__name__")
            if self._open(self._world.vanish, now, metric):
                del rows[labels]
            elif self._open(self._world.not_numbers, now, metric):
                rows[labels] = math.nan
        return "".join(f"{show(labels)} {_written(value)}\n" for labels, value in rows.items()).encode()

    def _freeze(self, key: tuple[int, str, int], window: WorldWindow, rows: Rows, now: int) -> None:
        """While ``window`` is open, replace ``rows`` in place with the values that the process reported before it opened."""
        if not window.holds(now, self._marks):
            self._frozen[key] = dict(rows)
            return
        kept = self._frozen.setdefault(key, dict(rows))
        for labels in {*rows, *kept}:
            if window.names and dict(labels)["__name__"] not in window.names:
                continue
            rows.pop(labels, None)
            if labels in kept:
                rows[labels] = kept[labels]

    def _rows(self, name: str, now: int) -> Rows:
        """Return a member's current value for each series: the world's series, and built-in ones that it does not override."""
        told = {label(series.labels, "__name__") for series in self._world.series}
        rows = {labels: value for labels, value in self._built_in(name, now) if label(labels, "__name__") not in told}
        probes = {probe.name for probe in self._probes}
        for series in (one for one in self._world.series if one.probe not in probes):
            value = self._value(series, name, now)
            if isinstance(value, float):
                rows[series.labels] = self._wall_ns() / 1e9 - value if series.age else value
        return rows

    def _built_in(self, name: str, now: int) -> Iterator[tuple[Labels, float]]:
        """Yield the labels and values of the etcd leadership metrics that every simulated member exports."""
        changes = self.mesh.changes + sum(self._closed(window, now) for window in self._world.out_of_order)
        yield labels_of("etcd_server_is_leader", {}), float(self._leads(name, now))
        yield labels_of("etcd_server_has_leader", {}), float(self._in_order(now))
        yield labels_of("etcd_server_leader_changes_seen_total", {}), float(changes)

    def _closed(self, window: WorldWindow, now: int) -> bool:
        since = self._marks.get(window.mark)
        return since is not None and window.lasting is not None and now >= since + window.begin.ns + window.lasting.ns

    def _value(self, series: WorldSeries, name: str, now: int) -> WorldValue:
        """Return the value that a member exports for a series, or "absent" if only another member exports it."""
        if series.exporter == "one" and name != self._exporter(now):
            return "absent"
        return self._told_value(series, name, now)

    def _told_value(self, series: WorldSeries, name: str, now: int) -> WorldValue:
        """Return the value that the world specifies for a series on a member at ``now``."""
        match series.value:
            case Follows(good=good, bad=bad):
                return good if self._in_order(now) else bad
            case Leads(leader=leader, others=others):
                return leader if self._leads(name, now) else others
            case Steps() as told:
                return _stepped(told, now, self._marks.get("fault"))
            case Rises() as rates:
                return self._risen(series.labels, rates, name, now)

    def _exporter(self, now: int) -> str | None:
        """Return the member that exports cluster-wide series: the first one that responds to scrapes."""
        answering = (name for name in self.mesh.members if self._answers(name, now))
        return next((name for name in answering if not self._open(self._world.scrapes_fail, now, name)), None)

    def _risen(self, labels: Labels, rates: Rises, name: str, now: int) -> float:
        """Advance a member's simulated counter to ``now`` and return it. A restarted member counts from zero."""
        key = (name, self.mesh.members[name].starts, labels)
        before, counted = self._counted.get(key, (now, 0.0))
        rate = rates.good if self._in_order(now) else rates.bad
        counted += rate * (now - before) / 1e9
        self._counted[key] = (now, counted)
        return counted


def staged_description(description: EnvironmentDescription) -> EnvironmentDescription:
    """Return the description as a simulated, directly scraped environment with the same members, roles and interval."""
    metrics = description.metrics
    if metrics is not None:
        # A fixed port is kept, because queries match it in `instance`.
        port = re.search(r":\d+(?=/|$)", metrics.external.member_value if metrics.external else metrics.url)
        url = f"http://${{member.host}}{port[0] if port else ''}/metrics"
        metrics = Metrics(url=url, every=metrics.every, timeout=min(metrics.timeout, metrics.every), job=metrics.job)
    return structs.replace(description, kind="simulated", metrics=metrics, simulated=description.simulated or SimulatedMesh())


def lease_in_force(world: World, description: EnvironmentDescription) -> LeaseTerms | None:
    """Return the world's lease terms, or else the environment's unless the world specifies its own election behaviour."""
    usual = description.simulated.lease if description.simulated is not None else None
    return world.lease or (usual if world.election is None and world.elects else None)


def _as_staged(description: EnvironmentDescription, world: World) -> EnvironmentDescription:
    """Return the simulated description with the world's rejoin time and lease.

    The world's election time applies only after the first election.
    """
    staged = staged_description(description)
    usual = staged.simulated or SimulatedMesh()
    lease = lease_in_force(world, description)
    mesh = SimulatedMesh(election=usual.election, rejoin=world.rejoin or usual.rejoin, lease=lease)
    return structs.replace(staged, simulated=mesh)


def _stepped(told: Steps, now: int, since: int | None) -> WorldValue:
    """Return the value of a step series at ``now``, where ``since`` is the injection time, or None before it."""
    value = told.good
    for after, next_value in told.steps:
        if since is not None and now >= since + after.ns:
            value = next_value
    return value


def _written(value: float) -> str:
    return "NaN" if math.isnan(value) else repr(value)
