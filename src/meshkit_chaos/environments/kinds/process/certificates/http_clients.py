"""HTTP clients for members: one that only observes them, and one that verifies them as a user's client would.

If the run issued the certificates, the observing client accepts any certificate, so that a certificate fault does not hide the
member. The verifying client reconnects for each request, because an open connection hides an expired certificate and a server
that accepts no new connections.
"""

from __future__ import annotations

from functools import cached_property
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.environments.kinds.process.certificates.store import CertificateStore
from meshkit_chaos.network.http_connection_pool import Connect
from meshkit_chaos.network.member_http_clients import member_client
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription

_NO_KEEP_ALIVE: Final = httpx2.Limits(max_connections=1000, max_keepalive_connections=0)


class MemberClients:
    """The HTTP clients for an environment's members, created on first use because certificates exist only after deployment.

    ``connect`` opens connections if members cannot be reached directly.
    """

    def __init__(self, description: EnvironmentDescription, data: Path, connect: Connect | None) -> None:
        self._description, self._connect = description, connect
        own = description.certificates if description.tls is None else None
        self._issued = CertificateStore(data, own) if own is not None else None

    @cached_property
    def seeing(self) -> httpx2.AsyncClient:
        """The HTTP client for observing members, which reuses connections and does not verify run-issued certificates."""
        if self._issued is None:
            return member_client(self._description.tls, Path(self._description.path).parent, connect=self._connect)
        return member_client(self._issued.observer_tls_files(insecure=True), Path(), connect=self._connect)

    @cached_property
    def connecting(self) -> httpx2.AsyncClient:
        """The HTTP client that verifies certificates and opens a new connection for each request."""
        if self._issued is None:
            return member_client(
                self._description.tls, Path(self._description.path).parent, connect=self._connect, limits=_NO_KEEP_ALIVE
            )
        return member_client(self._issued.observer_tls_files(), Path(), connect=self._connect, limits=_NO_KEEP_ALIVE)

    def client_for_checks(self, *, keep_alive: bool) -> httpx2.AsyncClient:
        """Return the HTTP client for a check that should see a member as a user would.

        Faults can replace issued certificates, so these are verified in a new handshake regardless of ``keep_alive``.
        """
        return self.seeing if keep_alive and self._issued is None else self.connecting

    async def close(self) -> None:
        for name in ("seeing", "connecting"):
            if name in self.__dict__:
                await self.__dict__[name].aclose()
