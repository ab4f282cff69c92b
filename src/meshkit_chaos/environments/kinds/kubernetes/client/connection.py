"""An authenticated connection to one API server. Credentials are renewed before they expire, and once after a 401."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from functools import cached_property
from http import HTTPStatus
from typing import Final

import httpx2

from meshkit_chaos.clock import Clock
from meshkit_chaos.environments.kinds.kubernetes.client.credentials import KubeCredential, build_tls_context, fetch_credential
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import KubeContext
from meshkit_chaos.errors import EnvironmentProblem

_TIMEOUT: Final = httpx2.Timeout(35, connect=10)
"""A webhook may take 30 s, and the server's response then identifies the slow webhook."""
_PROXY: Final = "/proxy/"
_LIMITS: Final = httpx2.Limits(max_connections=None, max_keepalive_connections=100, keepalive_expiry=30)


class ApiConnection:
    """An authenticated HTTP connection to a Kubernetes API server.

    ``locate`` loads the kubeconfig context. It is not called until the first request, so an environment whose kubeconfig is
    gone can still be opened and removed.
    """

    def __init__(self, locate: Callable[[], KubeContext], clock: Clock) -> None:
        self._locate = locate
        self._clock = clock
        self._credential: KubeCredential | None = None
        self._renewal: asyncio.Task[KubeCredential] | None = None
        self._clients: dict[tuple[bytes, str], httpx2.AsyncClient] = {}

    @cached_property
    def context(self) -> KubeContext:
        """The kubeconfig context of this connection, loaded on first use."""
        return self._locate()

    async def send(self, method: str, target: str, *, headers: Mapping[str, str], content: bytes = b"") -> httpx2.Response:
        """Send an authenticated request, and return the unread response, which the caller must close.

        Raises httpx2.HTTPError, or EnvironmentProblem if the credentials cannot be obtained.
        """
        credential = await self._valid_credential()
        response = await self._send_with_credential(credential, method, target, headers=headers, content=content)
        from_member = _PROXY in target and response.headers.get("content-type") != "application/json"
        if response.status_code != HTTPStatus.UNAUTHORIZED or from_member:
            return response
        await response.aclose()
        return await self._send_with_credential(
            await self._valid_credential(rejected=credential), method, target, headers=headers, content=content
        )

    async def _send_with_credential(
        self, credential: KubeCredential, method: str, target: str, *, headers: Mapping[str, str], content: bytes
    ) -> httpx2.Response:
        cluster, user = self.context.cluster, self.context.user
        auth_headers = [("Authorization", credential.authorization), ("Impersonate-User", user.as_user)]
        auth_headers += [("Impersonate-Group", group) for group in user.as_groups]
        client = self._client_for(credential.certificate, pod=target.partition(_PROXY)[0] if _PROXY in target else "")
        request = client.build_request(
            method,
            cluster.server.rstrip("/") + target,
            headers=[*headers.items(), *((name, value) for name, value in auth_headers if value)],
            content=content,
            extensions={"sni_hostname": cluster.tls_server_name} if cluster.tls_server_name else {},
        )
        return await client.send(request, stream=True)

    async def _valid_credential(self, rejected: KubeCredential | None = None) -> KubeCredential:
        """Return the cached credential, renewing it first if it has expired or is the ``rejected`` one."""
        credential = self._credential
        if credential is not None and credential is not rejected and self._clock.wall_ns() / 1e9 < credential.expires_at:
            return credential
        if self._renewal is None or self._renewal.done():
            self._renewal = asyncio.create_task(self._renew_credential())
        return await asyncio.shield(self._renewal)  # a plugin outlasts the scrape that first needs it

    async def _renew_credential(self) -> KubeCredential:
        self._credential = await fetch_credential(self.context, now=self._clock.wall_ns() / 1e9)
        return self._credential

    def _client_for(self, certificate: bytes, *, pod: str) -> httpx2.AsyncClient:
        """Return the cached API server HTTP client for a client certificate and the pod that requests are proxied to.

        A certificate is bound to its connections, so a renewed certificate needs new ones. Each pod has its own connections, so
        that requests to a frozen pod do not use up the idle connections of the others.
        """
        if (certificate, pod) not in self._clients:
            cluster = self.context.cluster
            try:
                self._clients[certificate, pod] = httpx2.AsyncClient(
                    verify=build_tls_context(cluster, certificate),
                    proxy=cluster.proxy_url or None,
                    trust_env=httpx2.URL(cluster.server).host not in {"localhost", "127.0.0.1", "::1"},  # as kubectl does
                    headers={"User-Agent": "meshkit-chaos"},
                    timeout=_TIMEOUT,
                    limits=_LIMITS,
                )
            except ImportError:
                raise EnvironmentProblem("a SOCKS proxy needs the package socksio", hint="pip install socksio") from None
            except (ValueError, httpx2.InvalidURL):
                hint = "check `server` and `proxy-url` in the kubeconfig, and HTTPS_PROXY"
                raise EnvironmentProblem("the address of the cluster or of its proxy is not a valid URL", hint=hint) from None
        return self._clients[certificate, pod]

    async def close(self) -> None:
        if self._renewal is not None:
            self._renewal.cancel()
            with contextlib.suppress(asyncio.CancelledError, EnvironmentProblem):
                await self._renewal
        while self._clients:
            await self._clients.popitem()[1].aclose()
