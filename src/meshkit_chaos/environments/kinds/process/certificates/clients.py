"""How members are asked over HTTP: by whoever only wants to see them, and by whoever judges them as a client would.

Where the run issued their certificates, the first believes any, so that a fault of certificates does not hide the member; the
second believes what clients believe, and connects anew each time, for an open connection hides what is wrong by now.
"""

from __future__ import annotations

from functools import cached_property
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.environments.kinds.process.certificates.issued import Issued
from meshkit_chaos.network.clients import member_client
from meshkit_chaos.network.http_transport import Connect
from meshkit_chaos.scenario.environment import EnvironmentDescription

_ANEW: Final = httpx2.Limits(max_connections=1000, max_keepalive_connections=0)


class MemberClients:
    """Made when they are first needed: certificates are there once the mesh is deployed. ``connect``: where not as usual."""

    def __init__(self, description: EnvironmentDescription, data: Path, connect: Connect | None) -> None:
        self._description, self._connect = description, connect
        own = description.certificates if description.tls is None else None
        self._issued = Issued(data, own) if own is not None else None

    @cached_property
    def seeing(self) -> httpx2.AsyncClient:
        if self._issued is None:
            return member_client(self._description.tls, Path(self._description.path).parent, connect=self._connect)
        return member_client(self._issued.tls(insecure=True), Path(), connect=self._connect)

    @cached_property
    def judging(self) -> httpx2.AsyncClient:
        if self._issued is None:
            return self.seeing
        return member_client(self._issued.tls(), Path(), connect=self._connect, limits=_ANEW)

    async def close(self) -> None:
        for name in ("seeing", "judging"):
            if name in self.__dict__:
                await self.__dict__[name].aclose()
