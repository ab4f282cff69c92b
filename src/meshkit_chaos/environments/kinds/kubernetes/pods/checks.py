"""Runs checks and commands against member pods, and opens ports on this machine that lead to them."""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.commands import allowlist
from meshkit_chaos.environments.commands.member import CommandRunner
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE
from meshkit_chaos.environments.commands.subprocess import CommandResult, Ledger
from meshkit_chaos.environments.kinds.kubernetes.actions.context import ActionContext
from meshkit_chaos.environments.kinds.kubernetes.injector.launcher import HelperLauncher
from meshkit_chaos.environments.kinds.kubernetes.pods.connections import (
    API_SERVER,
    ConnectOnlyConnector,
    PodConnector,
    build_pod_client,
)
from meshkit_chaos.environments.kinds.kubernetes.pods.routes import ForwardedPorts
from meshkit_chaos.environments.kinds.kubernetes.state import pin_commands
from meshkit_chaos.environments.members.checks import (
    command_result,
    not_checked,
    reconnect_unless_member,
    run_redacted_check,
)
from meshkit_chaos.environments.members.requests import address_of
from meshkit_chaos.environments.network.timeouts import pause_stopwatch, register_relay
from meshkit_chaos.environments.network.vantage_point import NetworkLocation
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import EnvironmentState, MemberSpec, ports_of
from meshkit_chaos.environments.templates import render
from meshkit_chaos.environments.workload_clients.access import ClientAccess
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration, HttpCheck, TcpCheck
from meshkit_chaos.slo.probe import ReadyCheck

_LOOPBACK: Final = "127.0.0.1"


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while chunk := await reader.read(65536):
            writer.write(chunk)
            await writer.drain()


class LocalPorts:
    """Forwards local ports to members' current pods, as ``kubectl port-forward`` does."""

    def __init__(self, reach: NetworkLocation) -> None:
        self._reach = reach
        self._servers: dict[tuple[str, int], asyncio.Server] = {}
        self._starting = asyncio.Lock()

    async def locate(self, spec: MemberSpec) -> dict[str, str]:
        """Return a member's template values, with a local address."""
        host, values = spec.values["member.host"], spec.values | {"member.host": _LOOPBACK}
        async with self._starting:
            for name, port in ports_of(spec).items():
                if (host, port) not in self._servers:
                    self._servers[host, port] = await asyncio.start_server(partial(self._relay, host, port), _LOOPBACK, 0)
                values[f"member.port.{name}"] = str(self._servers[host, port].sockets[0].getsockname()[1])
        return values

    async def _relay(self, host: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await self._reach.connect(host, port)
            await asyncio.gather(_copy(reader, far_writer), _copy(far_reader, writer))

    def close(self) -> None:
        for server in self._servers.values():
            server.close()


class PodChecker:
    """Runs checks and local commands for members that are pods. ``may_run`` holds the commands that the user allowed."""

    def __init__(
        self, state: EnvironmentState, scope: ActionContext, launcher: HelperLauncher, *, secrets: Secrets, folder: Path
    ) -> None:
        self._document, self._pods, self._secrets, self._folder = state.description.path, scope.pods, secrets, folder
        self._specs = {spec.name: spec for spec in state.members}
        hosts = {spec.values["member.host"]: spec.name for spec in state.members}
        self.reach = PodConnector(scope, launcher, hosts=hosts)
        self.reach.forwarded_ports = self.forwarded_ports = ForwardedPorts(folder)
        self._scope, self._description = scope, state.description
        self.client = build_pod_client(self.reach, state.description.tls, Path(self._document).parent)
        self.may_run = allowlist.NO_COMMANDS
        self._local_ports = LocalPorts(self.reach)
        # The proxy reports a broken connection like a refused one, but a workload must know whether its write was sent.
        self._workload_client = self.reach.build_tcp_client(state.description.tls, Path(self._document).parent)
        self._marker, self._connection = state.marker, scope.api.connection
        self._has_own_kubeconfig = "KUBECONFIG" in state.description.env

    async def choose_routes(self, checks: Iterable[Check]) -> list[str]:
        """With ``reach: auto``, use a port-forward for these checks' ports if the proxy is blocked, and describe each port."""
        hosts: defaultdict[int, set[str]] = defaultdict(set)
        ready = {spec.values["member.host"].lower() for name, spec in self._specs.items() if self._is_ready(name)}
        for check in (one for one in checks if isinstance(one, HttpCheck) and self._scope.mesh.reach == "auto"):
            for spec in self._specs.values():
                with contextlib.suppress(EnvironmentProblem, ValueError, httpx2.InvalidURL):  # it may be for other members
                    host, port = (render(part, spec.values).lower() for part in address_of(check, self._description))
                    url = f"{'https' if check.url.startswith('https:') else 'http'}://{host}:{port}/"
                    if host in ready and self.reach.can_proxy(httpx2.Request(check.method, url, headers=check.headers)):
                        hosts[int(port)].add(host)
        by_tunnel = partial(self._workload_client.send, stream=True)
        choose = partial(self.forwarded_ports.choose, by_proxy=self.reach.send_by_proxy, by_tunnel=by_tunnel)
        return [note for port in sorted(hosts) if (note := await choose(port, sorted(hosts[port])))]

    def _is_ready(self, member: str) -> bool:
        return (pod := self._pods.last.get(member)) is not None and pod.ready and not pod.terminating

    def workload_access(self) -> ClientAccess:
        """Return the way from a workload's clients to the members."""
        return ClientAccess(
            values={name: spec.values for name, spec in self._specs.items() if spec.is_mesh_member},
            location=lambda _: self.reach,
            locate=lambda member: self._local_ports.locate(self._specs[member]),
            http=self._workload_client,
            tls=(self._description.tls, Path(self._document).parent),
            watch_relay=self.reach.watch_relay,
            secrets=self._secrets,
            may_run=self.may_run,
            folder=Path(self._document).parent,
            env={MARKER_VARIABLE: self._marker},
            ledger=Ledger(folder=self._folder, required=True),
        )

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Run a check against a member's pod."""
        if isinstance(check, ReadyCheck):
            return await self._read_readiness(member)
        if isinstance(check, CommandCheck):
            if any("${member.pod}" in word for word in check.argv):  # the path that `kubectl exec` takes
                register_relay(API_SERVER, self._pods.fetch_workload)
            try:
                result = await self._run_command(
                    member, check.argv, what=f"the check {check.argv[0]!r} of {member}", within=timeout
                )
            except (EnvironmentProblem, CannotRun) as error:
                return CheckResult(False, error.message)
            return command_result(check.argv[0], result.status, result.tail)
        return await run_redacted_check(
            reconnect_unless_member(check),
            values=self._template_values(member),
            secrets=self._secrets,
            may_run=allowlist.NO_COMMANDS,
            client=self.client,
            timeout=timeout,
            reach=ConnectOnlyConnector(self.reach, timeout)
            if isinstance(check, TcpCheck) and check.expect is None
            else self.reach,
        )

    async def _read_readiness(self, member: str) -> CheckResult:
        """Return whether a member's pod is Ready. The result is unknown if the API server does not respond."""
        try:
            with pause_stopwatch(API_SERVER):
                pod = await self._pods.fetch_pod(member)
        except EnvironmentProblem as error:
            return not_checked(error.message)
        if pod is None or pod.held:
            return CheckResult(False, "the fault keeps it down" if pod else "it has no pod")
        return CheckResult(True, "Ready") if pod.ready and pod.all_ready else CheckResult(False, pod.not_ready_reason)

    async def run_member_command(
        self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool
    ) -> CommandResult:
        """Run a user-defined command for a member on this machine, after refreshing the list of pods."""
        await self._pods.fetch_pods()
        return await self._run_command(
            member, argv, what=what, within=within, ledger=Ledger(folder=self._folder, required=not undoes)
        )

    async def _run_command(
        self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, ledger: Ledger | None = None
    ) -> CommandResult:
        """Run a local command with a member's template values and environment variables."""
        runner = CommandRunner.beside(self._document, secrets=self._secrets, may_run=self.may_run)
        env = {name: self._secrets.reveal(text) for name, text in self._specs[member].env.items()}
        env |= {} if self._has_own_kubeconfig else pin_commands(self._connection.context, self._folder)
        return await runner.run(argv, what=what, values=self._template_values(member), env=env, within=within, ledger=ledger)

    def _template_values(self, member: str) -> dict[str, str]:
        """Return the values for a member's ``${...}`` placeholders, including the name of its current pod."""
        pod = self._pods.addressed(member)
        return {**self._specs[member].values, "member.pod": pod.name if pod is not None else member}

    async def close(self) -> None:
        self._local_ports.close()
        await self._workload_client.aclose()
        await self.client.aclose()
        await self.reach.close()
