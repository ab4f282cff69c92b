"""A simulated environment that follows the script (``world``) of a scenario test, for any system under test.

It starts nothing, runs no command and contacts no member: checks and roles are answered from the script. It must receive the
run's events, because the script's time windows are relative to them.
"""

import asyncio
import dataclasses
import math
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.simulated.certificates import certificate_failure
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.http import cached_response
from meshkit_chaos.environments.kinds.simulated.workload_store import MemberBehaviour
from meshkit_chaos.faults import CONDITION_NAMES, FIRST_LEVERS, Kill, LeverCall, MemberState, lever_name
from meshkit_chaos.plan import Capabilities
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, LeaderLease, MetricsSettings, SimulatedMesh
from meshkit_chaos.scenario.testing.model import (
    HealthGauge,
    LeaderGauge,
    ProbeRequirement,
    SimulatedCounter,
    SteppedGauge,
    TimeOrigin,
    World,
    WorldSeries,
    WorldValue,
    WorldWindow,
)
from meshkit_chaos.slo import Check, CheckResult, Duration, Probe, TcpCheck
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE
from meshkit_chaos.slo.promql import Labels, format_labels, label, make_labels
from meshkit_chaos.verdict.journal import events as ev

_NEVER: Final = Duration(300 * 86400 * 10**9)
_RESPONSE_TIME_S: Final = 0.001
_RETRY_STORM_FACTOR: Final = 10_000
Rows = dict[Labels, float]


class ScriptedEnvironment(SimulatedEnvironment):
    """A simulated environment whose members, metrics and probes follow the script (``world``) of a scenario test.

    ``probes`` are the scenario's probes. ``on_event`` must receive every journal entry of the run.
    """

    def __init__(
        self, description: EnvironmentDescription, world: World, clock: Clock, *, marker: str, probes: Sequence[Probe] = ()
    ) -> None:
        behaviour = description.simulated or SimulatedMesh()
        super().__init__(_description_for_world(description, world), clock, marker=marker)
        self._election_time = world.election or (behaviour.election if behaviour.lease or not world.lease else Duration(0))
        self.mesh.sticky = True
        self._world, self._now_ns = world, clock.monotonic_ns
        self._wall_ns = clock.wall_ns
        self._roles = tuple(description.roles)
        self._probes = tuple(probes)
        self._origin_times: dict[TimeOrigin, int] = {}
        self._fault_targets: dict[str, tuple[str, ...]] = {}
        self._reverting = False
        self._applied_deaths: set[int] = set()
        self._counters: dict[tuple[str, int, Labels], tuple[int, float]] = {}
        self._frozen: dict[tuple[int, str, int], Rows] = {}

    def on_event(self, entry: ev.Entry) -> None:
        """Process a journal entry of the run, to track when faults are injected and reverted."""
        match entry.event:
            case ev.FingerprintTaken(when="before"):  # after the first election, use the world's election time
                self.mesh.election_ns = self._election_time.ns if self._world.elects else _NEVER.ns
            case ev.PhaseEntered(phase="hold"):  # without a fault, windows count from the hold phase
                self._origin_times.setdefault("fault", entry.t)
            case ev.FaultIntended() as intent:
                if "fault" not in self._origin_times:
                    self._origin_times["fault"] = entry.t
                    self._extend_windows_by_lease(entry.t)
                self._fault_targets[intent.node] = intent.members
                self._reverting = False
            case ev.RevertIntended():
                self._reverting = True
            case ev.RevertDone(node=node):
                self._origin_times["revert"] = entry.t
                self._fault_targets.pop(node, None)
            case _:
                pass

    def _extend_windows_by_lease(self, injected_at: int) -> None:
        """Lengthen the test's scripted outages by the time that remains on the leadership lease at the first injection.

        Only outages that the script declares as dependent on the lease are changed.
        """
        self.mesh.advance(injected_at)
        remaining_ns = self.mesh.lease.expires_at() - injected_at if self.mesh.lease is not None else 0
        windows = (
            structs.replace(window, lasting=window.lasting + Duration(remaining_ns))
            if window.leased and window.lasting is not None
            else window
            for window in self._world.out_of_order
        )
        self._world = structs.replace(self._world, out_of_order=tuple(windows))

    def capabilities(self) -> Capabilities:
        """Return capabilities that allow every kind of action and fault.

        One that cannot be simulated does nothing, and the run reports no effect.
        """
        return Capabilities(
            members=tuple(self.mesh.members), levers=FIRST_LEVERS, conditions=CONDITION_NAMES, roles=self._roles
        )

    async def deploy(self) -> tuple[ev.MemberUp, ...]:
        self._origin_times["start"] = self._now_ns()
        return await super().deploy()

    async def pull(self, call: LeverCall) -> None:
        self._advance()
        match self._world.rollback if self._reverting else self._world.fault:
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
            return frozenset(name for name in self._world.roles[role] if self._is_responsive(name, now))
        return frozenset(
            name for name in self.mesh.members if self._is_responsive(name, now) and self._claims_leadership(name, now)
        )

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Return the result that the test's script specifies for a check on a member, without contacting anything."""
        return await self._simulate_check(member, check, timeout, probe=None)

    def check_for(self, probe: Probe) -> Callable[[str, Check, Duration], Awaitable[CheckResult]]:
        """Return a function that simulates one probe's check on a member, as the test's script specifies.

        It is bound to the probe's name, because the script refers to probes by name and two probes may share a check.
        """
        if probe.asked_from:
            return partial(self.check_as, probe.asked_from, probe=probe.name)
        return partial(self._simulate_check, probe=probe.name)

    async def check_as(
        self,
        client: str,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
        *,
        probe: str | None = None,
    ) -> CheckResult:
        if self._can_reach(client, member, check):
            return await self._simulate_check(member, check, timeout, probe=probe)
        await asyncio.sleep(timeout.seconds)
        return CheckResult(False, f"no response within {timeout}")

    async def _simulate_check(
        self,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
        *,
        probe: str | None,
    ) -> CheckResult:
        """Simulate a check on a member, from its state and what the test's script specifies for the named ``probe``."""
        now = self._advance()
        target = self.mesh.members[member]
        if not target.up or now < target.ready_at:
            return CheckResult(False, "connection refused")
        connect_only = isinstance(check, TcpCheck) and check.expect is None
        if not target.available and not connect_only:  # the kernel accepts for a frozen process
            await asyncio.sleep(timeout.seconds)
            return CheckResult(False, f"no response within {timeout}")
        if failure := certificate_failure(check, target.conditions):
            return failure
        if probe is not None and self._in_window(self._world.probes_fail, now, probe):
            return CheckResult(False, "as the test's `world` specifies")
        await asyncio.sleep(min(_RESPONSE_TIME_S, timeout.seconds / 2))
        series = {
            label(scripted.labels, "__name__"): scripted
            for scripted in self._world.series
            if probe is not None and scripted.probe == probe
        }
        number = self._scripted_value(series[PROBE_VALUE], member, now) if PROBE_VALUE in series else None
        value = number if isinstance(number, float) else None
        if success := series.get(PROBE_SERIES[0]):
            return CheckResult(self._probe_succeeds(member, success, now), "as the test's `world` specifies", value)
        default: ProbeRequirement = "member" if connect_only else "mesh"
        needs = self._world.probes.get(probe, default) if probe is not None else default
        if needs == "leader":
            return CheckResult(self._claims_leadership(member, now), "whether the member is the leader", value)
        if needs == "mesh" and not self._is_healthy(now):
            await asyncio.sleep(timeout.seconds)  # a write without a leader waits for one
            return CheckResult(False, f"no response within {timeout}")
        return CheckResult(True, "the check succeeds", value)

    def _behaviour_of(self, client: str, name: str) -> MemberBehaviour:
        """Return how a member treats an operation right now, with the anomalies that the test's script plants."""
        now = self._advance()
        return dataclasses.replace(
            super()._behaviour_of(client, name),
            serves=self._is_healthy(now),
            leads=self._claims_leadership(name, now),
            loses_writes=self._in_window(self._world.writes_lost, now, ""),
            stale_reads=self._in_window(self._world.stale_reads, now, ""),
            grants_twice=self._in_window(self._world.two_leaders, now, ""),
            token_repeats=self._world.token_repeats,
        )

    def _proxy_request_rate(self, now: int) -> float:
        return super()._proxy_request_rate(now) * (
            _RETRY_STORM_FACTOR if self._in_window(self._world.retry_storm, now, "") else 1
        )

    def _probe_succeeds(self, name: str, series: WorldSeries, now: int) -> bool:
        """Return whether a probe succeeds on the member ``name``, according to a metric series that the test scripts.

        The series gives the number of members on which it succeeds, leaders first. With ``by: each``, it gives each member's
        own result.
        """
        value = self._scripted_value(series, name, now)
        count = value if isinstance(value, float) else 0.0
        if series.exporter == "each":
            return count > 0
        extra_leader = self._world.probes.get(series.probe or "") == "leader" and self._in_window(
            self._world.two_leaders, now, ""
        )
        responsive = [other for other in self.mesh.members if self._is_responsive(other, now)]
        leading = self._current_leaders(now)
        responsive.sort(key=lambda other: other not in leading)
        return name in responsive[: int(count) + extra_leader]

    def scrape_targets(self) -> dict[str, str]:
        metrics = self._description.metrics
        return {name: metrics.url.replace("${member.host}", name) for name in self.mesh.members} if metrics else {}

    async def answer(self, name: str, path: str) -> httpx2.Response:
        """Return a simulated member's metrics page, whatever the path. Raises ConnectError if it cannot be scraped."""
        del path
        member = self.mesh.members.get(name)
        if member is None or not member.up:
            raise httpx2.ConnectError("connection refused")
        await member.thawed.wait()
        await asyncio.sleep(_RESPONSE_TIME_S)
        now = self._advance()
        if not self._is_responsive(name, now) or self._in_window(self._world.scrapes_fail, now, name):
            raise httpx2.ConnectError("connection refused")
        return cached_response(200, "text/plain; version=0.0.4", self._render_metrics(name, now))

    def _advance(self) -> int:
        """Advance the simulation, killing the members whose scripted crash is due, and return the current simulated time."""
        now = self._now_ns()
        for number, death in enumerate(self._world.deaths):
            since = self._origin_times.get(death.mark)
            if number not in self._applied_deaths and since is not None and now >= since + death.at.ns:
                self._applied_deaths.add(number)
                if (member := death.member or self._pick_bystander()) is not None:
                    self.mesh.change(Kill(member), now)
        self.mesh.advance(now)
        return now

    def _is_responsive(self, name: str, now: int) -> bool:
        """Return whether a member is up, not frozen, and has finished starting."""
        member = self.mesh.members[name]
        return member.available and now >= member.ready_at

    def _pick_bystander(self) -> str | None:
        """Return an available member that no fault targets, preferably not the leader, or None."""
        targeted = {member for members in self._fault_targets.values() for member in members}
        candidates = [name for name, member in self.mesh.members.items() if member.available and name not in targeted]
        return next((name for name in reversed(candidates) if name != self.mesh.leader), candidates[-1] if candidates else None)

    def _in_window(self, windows: Sequence[WorldWindow], now: int, name: str) -> bool:
        """Return whether one of these scripted periods, such as an outage, is active at ``now`` and applies to ``name``.

        ``name`` is a member, probe or metric. A period that names none applies to all.
        """
        return bool(windows) and any(
            window.contains(now, self._origin_times) for window in windows if not window.names or name in window.names
        )

    def _is_healthy(self, now: int) -> bool:
        """Return whether the simulated cluster has a working leader and no scripted outage.

        This selects between the ``good`` and ``bad`` values of the test's scripted metrics.
        """
        return not self._in_window(self._world.out_of_order, now, "") and self.mesh.lost_at is None and self.mesh.accepts_writes

    def _claims_leadership(self, name: str, now: int) -> bool:
        return name in self._current_leaders(now)

    def _current_leaders(self, now: int) -> tuple[str, ...]:
        """Return the members that claim to lead: none while the cluster is unhealthy, and two in a scripted split brain."""
        leader = self.mesh.leader
        if leader is None or not self._is_healthy(now):
            return ()
        if not self._in_window(self._world.two_leaders, now, ""):
            return (leader,)
        second = next((other for other in self.mesh.members if other != leader and self._is_responsive(other, now)), leader)
        return leader, second

    def _render_metrics(self, name: str, now: int) -> bytes:
        """Render a simulated member's Prometheus metrics page, with series frozen, missing or NaN as the test scripts."""
        rows = self._metric_values(name, now)
        for number, window in enumerate(self._world.frozen):
            self._freeze_series((number, name, self.mesh.members[name].starts), window, rows, now)
        for labels in list(rows):
            metric = label(labels, "__name__")
            if self._in_window(self._world.vanish, now, metric):
                del rows[labels]
            elif self._in_window(self._world.not_numbers, now, metric):
                rows[labels] = math.nan
        return "".join(f"{format_labels(labels)} {_format_sample_value(value)}\n" for labels, value in rows.items()).encode()

    def _freeze_series(self, key: tuple[int, str, int], window: WorldWindow, rows: Rows, now: int) -> None:
        """Simulate stale metrics: during the scripted period ``window``, reset ``rows`` to their values from before it.

        ``rows`` is changed in place. ``key`` identifies the period, the member and its process.
        """
        if not window.contains(now, self._origin_times):
            self._frozen[key] = dict(rows)
            return
        kept = self._frozen.setdefault(key, dict(rows))
        for labels in {*rows, *kept}:
            if window.names and dict(labels)["__name__"] not in window.names:
                continue
            rows.pop(labels, None)
            if labels in kept:
                rows[labels] = kept[labels]

    def _metric_values(self, name: str, now: int) -> Rows:
        """Return a simulated member's current value for each metric series.

        These are the series that the test scripts, and the built-in ones that it does not override.
        """
        scripted = {label(series.labels, "__name__") for series in self._world.series}
        rows = {
            labels: value for labels, value in self._built_in_metrics(name, now) if label(labels, "__name__") not in scripted
        }
        probes = {probe.name for probe in self._probes}
        for series in (item for item in self._world.series if item.probe not in probes):
            value = self._exported_value(series, name, now)
            if isinstance(value, float):
                rows[series.labels] = self._wall_ns() / 1e9 - value if series.age else value
        return rows

    def _built_in_metrics(self, name: str, now: int) -> Iterator[tuple[Labels, float]]:
        """Yield the labels and values of the etcd leadership metrics that every simulated member exports."""
        changes = self.mesh.changes + sum(self._has_window_ended(window, now) for window in self._world.out_of_order)
        yield make_labels("etcd_server_is_leader", {}), float(self._claims_leadership(name, now))
        yield make_labels("etcd_server_has_leader", {}), float(self._is_healthy(now))
        yield make_labels("etcd_server_leader_changes_seen_total", {}), float(changes)

    def _has_window_ended(self, window: WorldWindow, now: int) -> bool:
        """Return whether a scripted period, such as an outage, is over at the simulated time ``now``."""
        since = self._origin_times.get(window.mark)
        return since is not None and window.lasting is not None and now >= since + window.begin.ns + window.lasting.ns

    def _exported_value(self, series: WorldSeries, name: str, now: int) -> WorldValue:
        """Return the value that the member ``name`` exports for a scripted metric, or "absent" if only another does."""
        if series.exporter == "one" and name != self._exporter(now):
            return "absent"
        return self._scripted_value(series, name, now)

    def _scripted_value(self, series: WorldSeries, name: str, now: int) -> WorldValue:
        """Return the value that the test's script specifies for a metric series on the member ``name`` at ``now``."""
        match series.value:
            case HealthGauge(good=good, bad=bad):
                return good if self._is_healthy(now) else bad
            case LeaderGauge(leader=leader, others=others):
                return leader if self._claims_leadership(name, now) else others
            case SteppedGauge() as steps:
                return _step_value(steps, now, self._origin_times.get("fault"))
            case SimulatedCounter() as rates:
                return self._advance_counter(series.labels, rates, name, now)

    def _exporter(self, now: int) -> str | None:
        """Return the member that exports cluster-wide series: the first one that responds to scrapes."""
        responsive = (name for name in self.mesh.members if self._is_responsive(name, now))
        return next((name for name in responsive if not self._in_window(self._world.scrapes_fail, now, name)), None)

    def _advance_counter(self, labels: Labels, rates: SimulatedCounter, name: str, now: int) -> float:
        """Advance a member's simulated counter to ``now`` and return it. A restarted member counts from zero."""
        key = (name, self.mesh.members[name].starts, labels)
        before, total = self._counters.get(key, (now, 0.0))
        rate = rates.good if self._is_healthy(now) else rates.bad
        total += rate * (now - before) / 1e9
        self._counters[key] = (now, total)
        return total


def simulated_description(description: EnvironmentDescription) -> EnvironmentDescription:
    """Return the description as a simulated, directly scraped environment with the same members, roles and interval."""
    metrics = description.metrics
    if metrics is not None:
        # A fixed port is kept, because queries match it in `instance`.
        port = re.search(r":\d+(?=/|$)", metrics.external.member_value if metrics.external else metrics.url)
        url = f"http://${{member.host}}{port[0] if port else ''}/metrics"
        metrics = MetricsSettings(url=url, every=metrics.every, timeout=min(metrics.timeout, metrics.every), job=metrics.job)
    return structs.replace(description, kind="simulated", metrics=metrics, simulated=description.simulated or SimulatedMesh())


def effective_lease(world: World, description: EnvironmentDescription) -> LeaderLease | None:
    """Return the leadership lease settings that a scenario test simulates, or None if it uses no lease.

    The test's script (``world``) takes precedence. The environment's lease applies unless the script specifies its own election
    behaviour.
    """
    default = description.simulated.lease if description.simulated is not None else None
    return world.lease or (default if world.election is None and world.elects else None)


def _description_for_world(description: EnvironmentDescription, world: World) -> EnvironmentDescription:
    """Return a simulated copy of an environment's description, with the rejoin time and lease from a test's script.

    The script's election time is not included, because it applies only after the first election.
    """
    simulated = simulated_description(description)
    default = simulated.simulated or SimulatedMesh()
    lease = effective_lease(world, description)
    mesh = SimulatedMesh(election=default.election, rejoin=world.rejoin or default.rejoin, lease=lease)
    return structs.replace(simulated, simulated=mesh)


def _step_value(steps: SteppedGauge, now: int, since: int | None) -> WorldValue:
    """Return the value at ``now`` of a scripted gauge that changes in steps after the fault is injected.

    ``since`` is the injection time, or None before the injection.
    """
    value = steps.good
    for after, next_value in steps.steps:
        if since is not None and now >= since + after.ns:
            value = next_value
    return value


def _format_sample_value(value: float) -> str:
    return "NaN" if math.isnan(value) else repr(value)
