"""Run checks and commands for local members, from inside a member's network or from a client's.

Templates are filled in, and secrets are redacted from results. On loopback, all locations are the same.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import httpx2

from meshkit_chaos.environments.allowed_commands import Runner
from meshkit_chaos.environments.checks import run_secretly
from meshkit_chaos.environments.commands import Ended, Ledger
from meshkit_chaos.environments.kinds.process.certificates import MemberClients
from meshkit_chaos.environments.permission import Allowed
from meshkit_chaos.environments.reach import FROM_HERE, FromClient, FromInside, Reach
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.network.lab import Lab, Streams
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.slo import Check, CheckResult, Duration, HttpCheck


class Asking:
    """A runner of checks and commands for the local members whose data directory is ``data``.

    ``lab`` is set once the members' isolated network exists.
    """

    def __init__(
        self, description: EnvironmentDescription, data: Path, *, marker: str, secrets: Secrets, may_run: Allowed
    ) -> None:
        self.lab: Lab | None = None
        self.may_run = may_run
        self._description, self._data, self._marker, self._secrets = description, data, marker, secrets
        self._from_here = MemberClients(description, data, self.connect if description.network else None)
        self._of_clients: dict[str, MemberClients] = {}

    @property
    def client(self) -> httpx2.AsyncClient:
        """The HTTP client through which members are observed."""
        return self._from_here.seeing

    async def connect(self, host: str, port: int) -> Streams:
        """Open a TCP connection to a member's address, through the isolated network if there is one."""
        return await (FROM_HERE if self.lab is None else self.lab).connect(host, port)

    def inside(self, member: str) -> Reach:
        """Return the network location inside a member's namespace, behind all its links, or the host if there is none."""
        return FROM_HERE if self.lab is None else FromInside(self.lab, member)

    async def ask(
        self,
        member: str,
        check: Check,
        timeout: Duration,  # noqa: ASYNC109  # part of the check
        *,
        values: Mapping[str, str],
        place: str = "",
        closely: bool = True,
    ) -> CheckResult:
        """Run a check against a member, with its templates filled from ``values``.

        ``origin`` names the client from whose network the check is sent. If ``verify`` is true, the member's certificate is
        verified as a real client would.
        """
        reach, clients = self.inside(member), self._from_here
        if place and self.lab is not None:
            reach = FromClient(self.lab, place)
            clients = self._of_clients.get(place) or MemberClients(self._description, self._data, reach.connect)
            self._of_clients[place] = clients
        keep_alive = bool(place) or _asks_for_keep_alive(check)  # from a client, a handshake would add to the link's delay
        return await run_secretly(
            check,
            values=values,
            secrets=self._secrets,
            may_run=self.may_run,
            client=clients.judging(keep_alive=keep_alive) if closely else clients.seeing,
            timeout=timeout,
            marker=self._marker,
            reach=reach,
        )

    async def operate(self, spec: MemberSpec, argv: tuple[str, ...], *, what: str, within: Duration, ledger: Ledger) -> Ended:
        """Run an allowed command for a member from inside its network, tagged with the environment's marker."""
        runner = Runner.beside(
            self._description.path, secrets=self._secrets, may_run=self.may_run, reach=self.inside(spec.name)
        )
        return await runner.run_here(argv, what=what, spec=spec, marker=self._marker, within=within, ledger=ledger)

    async def close(self) -> None:
        for clients in (self._from_here, *self._of_clients.values()):
            await clients.close()


def _asks_for_keep_alive(check: Check) -> bool:
    headers = check.headers.items() if isinstance(check, HttpCheck) else ()
    return any((name.lower(), value.lower()) == ("connection", "keep-alive") for name, value in headers)
