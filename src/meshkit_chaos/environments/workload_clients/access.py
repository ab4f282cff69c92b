"""What the clients of a workload need from an environment, whatever its kind."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

import httpx2

from meshkit_chaos.environments.commands.allowlist import Allowlist
from meshkit_chaos.environments.commands.subprocess import Ledger
from meshkit_chaos.environments.network.vantage_point import NetworkLocation
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.scenario.environment.settings import TlsFiles


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientAccess:
    """The way from a workload's place in the network to the members.

    ``values`` has each member's template values, and ``location`` returns where connections to a member start. A client program
    runs in ``folder`` with the variables ``env``, and is recorded in ``ledger`` so that crash recovery can end it. If that
    program cannot use the addresses in ``values``, ``locate`` returns a member's values with its current address.

    A request load opens its own connections. ``tls`` has its certificates, and the folder of their relative paths.
    ``watch_relay`` registers any relay on the way to a host and port, and returns whether that relay passes on a close late.
    """

    values: Mapping[str, Mapping[str, str]]
    location: Callable[[str], NetworkLocation]
    http: httpx2.AsyncClient
    secrets: Secrets
    may_run: Allowlist
    folder: Path
    env: Mapping[str, str]
    ledger: Ledger
    tls: tuple[TlsFiles | None, Path]
    watch_relay: Callable[[str, int], bool] = lambda _host, _port: False
    locate: Callable[[str], Awaitable[Mapping[str, str]]] | None = None
