"""A simulated environment in virtual time: a public fake for demos, scenario tests and plug-in authors.

Members elect a leader like a Raft group seen from outside. A lost leader is replaced after the election time if a majority is
available, and without a majority the leader steps down. Members serve HTTP like etcd (metrics, health, status, put), so the
same YAML files work for both. Levers can be made to misbehave, to test that callers notice.
"""

import asyncio
from collections.abc import Mapping
from functools import partial
from itertools import count
from typing import Final, Literal

import httpx2
from msgspec import UNSET

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.simulated.certificates import certificate_failure
from meshkit_chaos.environments.kinds.simulated.cluster import Mesh, SimulatedLease, SimulatedMember
from meshkit_chaos.environments.kinds.simulated.http import PUT_PATH, SimulatedHttpClient, build_response
from meshkit_chaos.environments.kinds.simulated.links import check_port_name
from meshkit_chaos.environments.kinds.simulated.resources import request_delay_s, simulated_readings, write_delay_s
from meshkit_chaos.environments.kinds.simulated.workload_store import MemberBehaviour, SimulatedClient, WorkloadStore
from meshkit_chaos.environments.members.checks import run_check
from meshkit_chaos.environments.protocol import RequestFilters, WorkloadClient
from meshkit_chaos.environments.secrets.resolution import secret_reference
from meshkit_chaos.environments.templates import render, render_check
from meshkit_chaos.faults import (
    CONDITION_NAMES,
    FIRST_LEVERS,
    Join,
    Kill,
    LeverCall,
    LeverName,
    Membership,
    MemberState,
    PacketCounts,
    Shape,
    Start,
    Unshape,
    lever_name,
)
from meshkit_chaos.faults.actions import EndRollout, RollOut, Stop
from meshkit_chaos.plan import Capabilities
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, SimulatedMesh
from meshkit_chaos.scenario.environment.settings import certificate_templates, proxy_templates
from meshkit_chaos.scenario.lint.template_names import address_templates
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration, TcpCheck
from meshkit_chaos.slo.probe import BuiltInCheck, may_be_load_balanced
from meshkit_chaos.slo.workload import Workload
from meshkit_chaos.verdict.journal.events import MemberUp, RequestsCounted, SelectedRequests
from meshkit_chaos.verdict.journal.executables import SIMULATED

_RESPONSE_TIME_S: Final = 0.001
_REQUEST_TIMEOUT_S: Final = 5.0
_PROXY_REQUESTS_PER_SECOND: Final = 100.0


Misbehaviour = Literal["raises", "lies", "hangs"]
"""How a simulated action misbehaves: it raises, reports success without doing anything, or never returns."""


class SimulatedEnvironment:
    """An environment whose cluster is simulated in virtual time. ``clock`` is the clock of the virtual-time loop.

    ``misbehaviour`` makes actions such as kill fail, hang or do nothing, for tests.
    """

    def __init__(
        self,
        description: EnvironmentDescription,
        clock: Clock,
        *,
        marker: str,
        overrides: Mapping[str, str] | None = None,
        misbehaviour: Mapping[LeverName, Misbehaviour] | None = None,
    ) -> None:
        self.marker = marker
        self._misbehaviour = misbehaviour or {}
        self.data_folder = ""
        self._description = description
        self._clock = clock
        self._clients = tuple(client.name for client in description.clients if not client.once)
        behaviour = description.simulated or SimulatedMesh()
        names = [member.name for member in description.members]
        self.mesh = Mesh(
            members={name: SimulatedMember(name, number) for number, name in enumerate(names, start=1)},
            election_ns=behaviour.election.ns,
            rejoin_ns=behaviour.rejoin.ns,
            lease=SimulatedLease(behaviour.lease) if behaviour.lease is not None else None,
            levers=description.named_levers,
            services={
                name: SimulatedMember(name, number)
                for number, name in enumerate(description.dependency_names, start=len(names) + 1)
            },
        )
        self._values = {
            member.name: self._template_values(member.name, member.ports, overrides or {}) for member in description.members
        }
        self._client = SimulatedHttpClient(self.answer)
        self._store = WorkloadStore()
        self._proxy_requests, self._counted_at = 0.0, clock.monotonic_ns()

    def _template_values(self, name: str, ports: tuple[str, ...], overrides: Mapping[str, str]) -> dict[str, str]:
        variables = {f"var.{key}": text for key, text in {**self._description.vars, **overrides}.items()}
        variables |= {
            f"secret.{key}": secret_reference(key) for key in self._description.secrets
        }  # the real values are never needed
        member_values = {"member.name": name, "member.index": str(self.mesh.members[name].number)}
        member_values |= certificate_templates(self._description.certificates, "/nowhere")
        numbers = {f"member.port.{port}": str(2379 + index) for index, port in enumerate(ports)}
        for other in self._description.others:
            variables |= address_templates(other, other.name, dict(zip(other.ports, map(str, count(2379)), strict=False)))
        for service in self._description.all_proxies:
            variables |= proxy_templates(service, service, 2379)
        return {
            **variables,
            **member_values,
            **numbers,
            "member.host": name,
            "member.dir": "/nowhere",
            "environment.dir": "/nowhere",
        }

    def capabilities(self) -> Capabilities:
        return Capabilities(
            members=tuple(self.mesh.members),
            levers=FIRST_LEVERS,
            conditions=CONDITION_NAMES,
            roles=tuple(self._description.roles),
        )

    async def deploy(self) -> tuple[MemberUp, ...]:
        now = self._clock.monotonic_ns()
        for name in (*self.mesh.services, *self.mesh.members):
            self.mesh.change(Start(name), now)
        await asyncio.sleep(self.mesh.rejoin_ns / 1e9)
        return await self.members()

    async def members(self) -> tuple[MemberUp, ...]:
        return tuple(
            MemberUp(name=name, pid=0, binary="simulated", binary_digest=SIMULATED, configuration_digest=SIMULATED, metrics=url)
            for name, url in self.scrape_targets().items()
        )

    async def pull(self, call: LeverCall) -> None:
        is_client_link = isinstance(call, Shape | Unshape) and call.member in self._clients
        if call.member not in self.mesh.everyone and not is_client_link:
            raise EnvironmentProblem(f"there is no member {call.member!r}")
        if lever_name(call) == "drain-node":
            raise EnvironmentProblem("a simulated environment has no nodes to drain")
        match self._misbehaviour.get(lever_name(call)):
            case "raises":
                raise EnvironmentProblem(f"the action {lever_name(call)} failed")
            case "hangs":
                await asyncio.Event().wait()
            case "lies":
                return
            case _:
                pass
        if not isinstance(call, EndRollout):  # a simulated rollout replaces one member at a time
            self.mesh.change(Stop(call.member) if isinstance(call, RollOut) else call, self._clock.monotonic_ns())
        if isinstance(call, Start | Join):
            await asyncio.sleep(self.mesh.rejoin_ns / 1e9)

    async def observe(self) -> dict[str, MemberState]:
        """Return the state of every simulated member and client. Clients are always up, and can only have network faults."""
        now = self._clock.monotonic_ns()
        clients = {
            name: MemberState(
                up=True, paused=False, layers=self.mesh.links.active_layers(name, now), counts=self._packet_counts(name, now)
            )
            for name in self._clients
        }
        return {name: self._member_state(member) for name, member in self.mesh.everyone.items()} | clients

    def _packet_counts(self, name: str, now: int) -> dict[str, PacketCounts]:
        """Return the simulated packet counts of each network fault on a member's outgoing traffic, by fault id."""
        return self.mesh.links.counts(name, now, self._is_up)

    def _is_up(self, name: str) -> bool:
        return name in self._clients or (name in (everyone := self.mesh.everyone) and everyone[name].up)

    def _member_state(self, member: SimulatedMember) -> MemberState:
        now = self._clock.monotonic_ns()
        layers = self.mesh.links.active_layers(member.name, now)
        counts = self._packet_counts(member.name, now)
        membership: Membership = "" if member.name in self.mesh.services else "in" if member.listed else "out"
        if not member.up:
            return MemberState(
                up=False,
                paused=False,
                layers=layers,
                counts=counts,
                membership=membership,
                conditions=simulated_readings(member.conditions),
            )
        return MemberState(
            up=True,
            paused=member.paused,
            identity=f"{member.name}@{member.starts}",
            binary_digest=SIMULATED,
            configuration_digest=SIMULATED,
            layers=layers,
            counts=counts,
            membership=membership,
            conditions=simulated_readings(member.conditions),
        )

    async def holders(self, role: str) -> frozenset[str]:
        check = self._description.roles.get(role)
        if check is None:
            raise EnvironmentProblem(f"environment {self._description.name} has no role {role!r}")
        names = list(self.mesh.members)
        results = await asyncio.gather(*(self._run_check(name, check, Duration(500 * 10**6)) for name in names))
        return frozenset(name for name, result in zip(names, results, strict=True) if result.ok)

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Run a check against a simulated member, as a client that opens a new connection would."""
        return certificate_failure(check, self.mesh.members[member].conditions) or await self._run_check(member, check, timeout)

    async def _run_check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Run a check against a simulated member, ignoring certificate faults.

        Only HTTP checks and plain TCP connects are supported. Commands are never run.
        """
        if isinstance(check, CommandCheck):
            return CheckResult(False, "a simulated environment cannot run commands")
        if isinstance(check, BuiltInCheck):
            return CheckResult(self.mesh.members[member].available, "simulated")
        if isinstance(check, TcpCheck):
            if check.expect is not None:
                return CheckResult(False, "a simulated environment supports only HTTP")
            return CheckResult(self.mesh.members[member].up, "simulated")
        return await run_check(render_check(check, self._values[member]), client=self._client, timeout=timeout)

    async def check_as(self, client: str, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # as above
        """Run a check from a client's location. It times out if the link to the member drops all packets."""
        if not self._can_reach(client, member, check):
            await asyncio.sleep(timeout.seconds)
            return CheckResult(False, f"no response within {timeout}")
        return await self.check(member, check, timeout)

    def open_workload_client(self, workload: Workload) -> WorkloadClient:
        """Return a client of the simulated system's data."""
        behaviour_of = partial(self._behaviour_of, workload.asked_from)
        if workload.load and may_be_load_balanced(workload.load.destination):
            behaviour_of = partial(self._behaviour_behind_balancer, workload.asked_from)
        return SimulatedClient(self._store, workload.model, behaviour_of)

    def _behaviour_behind_balancer(self, client: str, name: str) -> MemberBehaviour:
        """Return how a perfect load balancer treats a request: like any member that responds."""
        behaviours = (self._behaviour_of(client, member.name) for member in self._description.members)
        return next((one for one in behaviours if one.up and one.responsive), None) or self._behaviour_of(client, name)

    def _behaviour_of(self, client: str, name: str) -> MemberBehaviour:
        """Return how a member treats an operation from the network of ``client`` right now."""
        now, member = self._clock.monotonic_ns(), self.mesh.members[name]
        self.mesh.advance(now)
        reachable = not client or self.mesh.links.are_connected(client, name, now)
        return MemberBehaviour(
            up=member.up,
            responsive=member.available and reachable,
            serves=self.mesh.accepts_writes,
            leads=self.mesh.leader == name,
        )

    def _can_reach(self, client: str, member: str, check: Check) -> bool:
        """Return whether packets pass between a client and the port of a member that a check uses."""
        return self.mesh.links.are_connected(client, member, self._clock.monotonic_ns(), port=check_port_name(check))

    async def count_requests(self, filters: RequestFilters | None = None) -> list[RequestsCounted]:
        now = self._clock.monotonic_ns()
        self._proxy_requests += self._proxy_request_rate(now) * (now - self._counted_at) / 1e9
        self._counted_at, requests = now, round(self._proxy_requests)
        return [
            RequestsCounted(
                service=service,
                at=now,
                requests=requests,
                closed_ns=0,
                selected=tuple(SelectedRequests(selection, requests) for selection in (filters or {}).get(service, ()))
                or UNSET,
            )
            for service in self._description.all_proxies
        ]

    def _proxy_request_rate(self, now: int) -> float:
        del now
        return _PROXY_REQUESTS_PER_SECOND

    def scrape_targets(self) -> dict[str, str]:
        metrics = self._description.metrics
        return {name: render(metrics.url, values) for name, values in self._values.items()} if metrics else {}

    def client(self) -> httpx2.AsyncClient:
        return self._client

    async def teardown(self) -> tuple[str, ...]:
        for name in self.mesh.everyone:
            self.mesh.change(Kill(name), self._clock.monotonic_ns())
        return ()

    async def close(self) -> None:
        await self._client.aclose()

    async def answer(self, name: str, path: str) -> httpx2.Response:
        """Return a simulated member's HTTP response for a path. Raises ConnectError if it is down, and waits while paused."""
        member = self.mesh.members.get(name)
        if member is None or not member.up:
            raise httpx2.ConnectError("connection refused")
        await member.thawed.wait()
        await asyncio.sleep(_RESPONSE_TIME_S + request_delay_s(member.conditions.values()))
        if path == PUT_PATH and self.mesh.leader is not None:
            await asyncio.sleep(write_delay_s(self.mesh.members[self.mesh.leader].conditions.values()))
        self.mesh.advance(self._clock.monotonic_ns())
        if path == PUT_PATH and not self.mesh.accepts_writes:
            await asyncio.sleep(_REQUEST_TIMEOUT_S)  # a write without a leader waits for one
        return build_response(self.mesh, member, path)
