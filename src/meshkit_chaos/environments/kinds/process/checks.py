"""Run checks and commands for local members, from inside a member's network or from a client's.

Templates are filled in, and secrets are redacted from results. On loopback, all locations are the same.
"""

import os
from collections.abc import Mapping
from pathlib import Path

import httpx2

from meshkit_chaos.environments.commands.allowlist import Allowlist
from meshkit_chaos.environments.commands.member import CommandRunner
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE
from meshkit_chaos.environments.commands.subprocess import CommandResult, Ledger
from meshkit_chaos.environments.kinds.process.certificates import MemberClients
from meshkit_chaos.environments.members.checks import run_redacted_check
from meshkit_chaos.environments.network.isolated.client import IsolatedNetwork, Streams
from meshkit_chaos.environments.network.vantage_point import HOST_LOCATION, ClientLocation, MemberLocation, NetworkLocation
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.environments.workload_clients.access import ClientAccess
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo import Check, CheckResult, Duration, HttpCheck


class MemberChecker:
    """A runner of checks and commands for the local members whose data directory is ``data``.

    The attribute ``lab`` is set to the members' isolated network once that exists.
    """

    def __init__(
        self, description: EnvironmentDescription, data: Path, *, marker: str, secrets: Secrets, may_run: Allowlist
    ) -> None:
        self.lab: IsolatedNetwork | None = None
        self.may_run = may_run
        self._description, self._data, self._marker, self._secrets = description, data, marker, secrets
        self._default_clients = MemberClients(description, data, self.connect if description.network else None)
        self._clients_by_origin: dict[str, MemberClients] = {}

    @property
    def client(self) -> httpx2.AsyncClient:
        """The HTTP client through which members are observed."""
        return self._default_clients.seeing

    async def connect(self, host: str, port: int) -> Streams:
        """Open a TCP connection to a member's address, through the isolated network if there is one."""
        return await (HOST_LOCATION if self.lab is None else self.lab).connect(host, port)

    def location_of(self, member: str) -> NetworkLocation:
        """Return where to connect from so that network faults do not interfere: inside the member's network namespace.

        Without an isolated network, this is the host.
        """
        return HOST_LOCATION if self.lab is None else MemberLocation(self.lab, member)

    async def run_check(
        self,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
        *,
        values: Mapping[str, str],
        origin: str = "",
        verify: bool = True,
    ) -> CheckResult:
        """Run a check against a member, with its templates filled from ``values``.

        ``origin`` names the client from whose network the check is sent. If ``verify`` is true, the member's certificate is
        verified as a real client would.
        """
        reach, clients = self._route(member, origin)
        keep_alive = bool(origin) or _wants_keep_alive(check)  # from a client, a handshake would add to the link's delay
        return await run_redacted_check(
            check,
            values=values,
            secrets=self._secrets,
            may_run=self.may_run,
            client=clients.client_for_checks(keep_alive=keep_alive) if verify else clients.seeing,
            timeout=timeout,
            marker=self._marker,
            reach=reach,
        )

    def _route(self, member: str, origin: str) -> tuple[NetworkLocation, MemberClients]:
        """Return where requests to a member start, and their HTTP clients. ``origin`` names a client, or is empty."""
        if not origin or self.lab is None:
            return self.location_of(member), self._default_clients
        reach = ClientLocation(self.lab, origin)
        if origin not in self._clients_by_origin:
            self._clients_by_origin[origin] = MemberClients(self._description, self._data, reach.connect)
        return reach, self._clients_by_origin[origin]

    def client_access(self, origin: str, values: Mapping[str, Mapping[str, str]]) -> ClientAccess:
        """Return the way to the members from the network of the client ``origin``. ``values`` are their template values."""
        return ClientAccess(
            values=values,
            location=lambda member: self._route(member, origin)[0],
            http=self._route(next(iter(values)), origin)[1].seeing,
            tls=self._default_clients.tls,
            secrets=self._secrets,
            may_run=self.may_run,
            folder=Path(self._description.path).parent,
            env={**os.environ, MARKER_VARIABLE: self._marker},
            ledger=Ledger(folder=self._data, required=True),
        )

    async def run_member_command(
        self, spec: MemberSpec, argv: tuple[str, ...], *, what: str, within: Duration, ledger: Ledger
    ) -> CommandResult:
        """Run an allowed user command for a member from inside its network namespace.

        The process is tagged with the environment's unique id, so that teardown can find it.
        """
        runner = CommandRunner.beside(
            self._description.path, secrets=self._secrets, may_run=self.may_run, reach=self.location_of(spec.name)
        )
        return await runner.run_for_member(argv, what=what, spec=spec, marker=self._marker, within=within, ledger=ledger)

    async def close(self) -> None:
        for clients in (self._default_clients, *self._clients_by_origin.values()):
            await clients.close()


def _wants_keep_alive(check: Check) -> bool:
    headers = check.headers.items() if isinstance(check, HttpCheck) else ()
    return any((name.lower(), value.lower()) == ("connection", "keep-alive") for name, value in headers)
