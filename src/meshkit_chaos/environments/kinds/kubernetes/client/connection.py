"""An authenticated connection to one API server, and the credentials that it renews.

Raises EnvironmentProblem, because credentials are also renewed in the middle of a run.
"""

import asyncio
import base64
import contextlib
import json
import math
import os
import ssl
import sys
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property, lru_cache
from http import HTTPStatus
from pathlib import Path
from typing import Final

import httpx2
import msgspec

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.encodings import plain_utf8
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.tls import create_tls_context
from meshkit_chaos.environments.commands.processes import memfd_create
from meshkit_chaos.environments.commands.tools import capture_output
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import ClusterEntry, ExecPlugin, KubeContext
from meshkit_chaos.environments.network.proxies import ProxyAwareClient

_REREAD_AFTER_S: Final = 60
"""The kubelet rotates a pod's token long before it expires."""
_RENEW_EARLY_S: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class KubeCredential:
    """An Authorization header, a client certificate or both, for the API server.

    ``certificate`` is a PEM chain with its key. ``expires_at`` is in Unix seconds.
    """

    authorization: str = field(default="", repr=False)
    certificate: bytes = field(default=b"", repr=False)
    expires_at: float = math.inf


class _ExecCredentialStatus(msgspec.Struct, rename="camel"):
    token: str = ""
    client_certificate_data: str = ""
    client_key_data: str = ""
    expiration_timestamp: datetime | None = None


class _ExecCredential(msgspec.Struct):
    status: _ExecCredentialStatus


async def fetch_credential(context: KubeContext, *, now: float) -> KubeCredential:
    """Load the user's credential with kubectl's precedence: a token file, then a token, then an exec plugin."""
    user = context.user
    chain = _read_data_or_file(user.client_certificate_data, user.client_certificate, "client certificate")
    certificate = chain and b"\n".join((chain, _read_data_or_file(user.client_key_data, user.client_key, "client key")))
    if user.token_file:
        token = plain_utf8(_read_data_or_file("", user.token_file, "token")).decode(errors="replace")
        return KubeCredential(authorization=_bearer_header(token), certificate=certificate, expires_at=now + _REREAD_AFTER_S)
    if user.username:
        basic = base64.b64encode(f"{user.username}:{user.password}".encode()).decode()
        return KubeCredential(authorization=f"Basic {basic}", certificate=certificate)
    if user.token or certificate or user.plugin is None:
        return KubeCredential(authorization=_bearer_header(user.token), certificate=certificate)
    issued = await _run_exec_plugin(user.plugin, context.cluster)
    expiry = issued.expiration_timestamp.timestamp() if issued.expiration_timestamp else math.inf
    return KubeCredential(
        authorization=_bearer_header(issued.token),
        certificate=f"{issued.client_certificate_data}\n{issued.client_key_data}".strip().encode(),
        expires_at=expiry if expiry - now <= _RENEW_EARLY_S else expiry - _RENEW_EARLY_S,  # a plugin may return the same one
    )


def _bearer_header(token: str) -> str:
    token = token.strip()
    if not (token.isascii() and token.isprintable()):  # the HTTP library's error would quote the token
        raise EnvironmentProblem("the kubeconfig's token contains a line break or another invalid character")
    return f"Bearer {token}" if token else ""


async def _run_exec_plugin(plugin: ExecPlugin, cluster: ClusterEntry) -> _ExecCredentialStatus:
    """Run a kubeconfig's credential plugin, and return the token or certificate that it issues."""
    label = f"the kubeconfig's plugin {plugin.command!r}"
    if plugin.interactive_mode == "Always":
        raise EnvironmentProblem(
            f"{label} needs a terminal, which is not available during a rollback",
            hint="set `interactiveMode: IfAvailable` for the plugin in the kubeconfig",
        )
    spec: dict[str, object] = {"interactive": False}
    if plugin.provide_cluster_info:
        authority = base64.b64encode(_read_ca_certificate(cluster)).decode()
        cluster_info = msgspec.structs.replace(cluster, certificate_authority="", certificate_authority_data=authority)
        spec["cluster"] = msgspec.to_builtins(cluster_info)
    variables = {variable.name: variable.value for variable in plugin.env}
    variables["KUBERNETES_EXEC_INFO"] = json.dumps({"apiVersion": plugin.api_version, "kind": "ExecCredential", "spec": spec})
    output = await capture_output(
        (plugin.command, *plugin.args), what=label, env=os.environ | variables, install_hint=plugin.install_hint
    )
    try:
        issued = msgspec.json.decode(output, type=_ExecCredential).status
    except msgspec.MsgspecError as error:
        raise EnvironmentProblem(f"{label} printed no ExecCredential: {error}") from None
    if not (issued.token or issued.client_certificate_data):
        raise EnvironmentProblem(f"{label} returned neither a token nor a certificate", hint="log in to your cloud again")
    return issued


@lru_cache(maxsize=4)
def build_tls_context(cluster: ClusterEntry, certificate: bytes) -> ssl.SSLContext:
    """Build a TLS context that trusts the cluster's CA and presents the client certificate, if there is one."""
    try:
        tls = create_tls_context(ca_text=_read_ca_certificate(cluster).decode())
        if cluster.insecure_skip_tls_verify:
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        if certificate:
            _load_client_certificate(tls, certificate)
    except (ssl.SSLError, ValueError) as error:
        raise EnvironmentProblem(
            f"the kubeconfig's certificates cannot be used: {error}", hint="they must be in PEM format"
        ) from None
    return tls


def _load_client_certificate(tls: ssl.SSLContext, certificate: bytes) -> None:
    """Load a certificate with its key. ``ssl`` reads only files, and only Linux can keep such a file off the disk."""
    in_memory = sys.platform == "linux"
    with os.fdopen(memfd_create("client-key"), "wb") if in_memory else tempfile.NamedTemporaryFile() as file:
        file.write(certificate)
        file.flush()
        tls.load_cert_chain(f"/proc/self/fd/{file.fileno()}" if in_memory else file.name, password="")


def _read_ca_certificate(cluster: ClusterEntry) -> bytes:
    return _read_data_or_file(cluster.certificate_authority_data, cluster.certificate_authority, "certificate authority")


def _read_data_or_file(data: str, path: str, label: str) -> bytes:
    """Return a kubeconfig value that is given either inline as base64 ``data`` or as a file ``path``."""
    try:
        return base64.b64decode(data) if data or not path else Path(path).read_bytes()
    except ValueError:
        raise EnvironmentProblem(f"the {label} in the kubeconfig is not base64") from None
    except OSError as error:
        raise EnvironmentProblem(f"the {label} in {path} cannot be read: {error.strerror}") from None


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
                self._clients[certificate, pod] = ProxyAwareClient(
                    verify=build_tls_context(cluster, certificate),
                    proxy=cluster.proxy_url or None,
                    trust_env=httpx2.URL(cluster.server).host not in {"localhost", "127.0.0.1", "::1"},  # as kubectl does
                    headers={"User-Agent": "meshkit-chaos"},
                    timeout=_TIMEOUT,
                    limits=_LIMITS,
                )
            except ImportError:
                raise EnvironmentProblem("a SOCKS proxy needs the package socksio", hint="pip install socksio") from None
            except ValueError, httpx2.InvalidURL:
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
