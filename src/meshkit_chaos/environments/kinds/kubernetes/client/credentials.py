"""Credentials for the API server and their expiry: a token or a certificate, from a file or an exec plugin.

Raises EnvironmentProblem, because credentials are also renewed in the middle of a run.
"""

from __future__ import annotations

import base64
import json
import math
import os
import ssl
from dataclasses import dataclass, field
from datetime import datetime
from functools import lru_cache
from pathlib import Path
from typing import Final

import httpx2
import msgspec

from meshkit_chaos.environments.external_tool_runner import capture_output
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import ClusterEntry, ExecPlugin, KubeContext
from meshkit_chaos.environments.syscalls import memfd_create
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.text_files import plain_utf8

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
        authority = _read_ca_certificate(cluster).decode()
        tls = ssl.create_default_context(cadata=authority) if authority else httpx2.create_ssl_context()
        tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Python 3.13 requires extensions that older cluster CAs lack
        if cluster.insecure_skip_tls_verify:
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        if certificate:
            with os.fdopen(memfd_create("client-key"), "wb", buffering=0) as file:  # ssl reads only files; keep it off disk
                file.write(certificate)
                tls.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password="")
    except (ssl.SSLError, ValueError) as error:
        raise EnvironmentProblem(
            f"the kubeconfig's certificates cannot be used: {error}", hint="they must be in PEM format"
        ) from None
    return tls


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
