"""Tests for realistic kubeconfigs, each used over TLS against a local server that only authenticates requests."""

import asyncio
import base64
import contextlib
import functools
import json
import secrets
import ssl
from collections.abc import AsyncIterator, Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
import yaml

from meshkit_chaos.base.clock import ManualClock, SystemClock
from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.kinds.kubernetes.client.api import KubeApi
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import KubeContext, load_context
from meshkit_chaos.environments.kinds.kubernetes.client.resources import KubeObject
from meshkit_chaos.environments.kinds.process.certificates.store import (
    CertificatePair,
    Validity,
    issue_certificate,
    new_authority,
)

PLUGIN = """#!/bin/sh
cd "$(dirname "$0")"
echo "$1 $REGION $KUBERNETES_EXEC_INFO" >> asked
cat answer
"""
EXEC: KubeObject = {
    "apiVersion": "client.authentication.k8s.io/v1",
    "command": "./plugin",
    "args": ["get-token"],
    "env": [{"name": "REGION", "value": "eu"}],
    "provideClusterInfo": True,
}


class AuthServer:
    """A TLS server that accepts the tokens and certificates that it issued, and records the last request's headers."""

    def __init__(self, folder: Path, stack: contextlib.AsyncExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.url = ""
        self.tokens: list[str] = []
        self.headers: list[str] = []
        now = SystemClock().wall_ns() / 1e9
        self._valid = Validity(begins=now - 60, ends=now + 3600)
        self.authority = new_authority(self._valid, "ec")

    def issue_token(self) -> str:
        self.tokens.append(secrets.token_hex())
        return self.tokens[-1]

    def issue_certificate(self, *names: str) -> CertificatePair:
        return issue_certificate(self.authority, names=names, valid=self._valid, kind="ec")

    async def respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            self.headers = (await reader.readuntil(b"\r\n\r\n")).decode().splitlines()
            has_token = any(f"Authorization: Bearer {token}" in self.headers for token in self.tokens)
            status = "200 OK" if has_token or writer.get_extra_info("peercert") else "401 Unauthorized"
            body = json.dumps({"resources": [{"name": "pods"}]})
            writer.write(f"HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


@contextlib.asynccontextmanager
async def auth_server(folder: Path) -> AsyncIterator[AuthServer]:
    """Run an ``AuthServer`` on a free loopback port."""
    async with contextlib.AsyncExitStack() as stack:
        server = AuthServer(folder, stack)
        pair = server.issue_certificate("kubernetes", "127.0.0.1")
        (folder / "server.pem").write_text(pair.cert + pair.key)
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=server.authority.cert)
        tls.verify_mode = ssl.CERT_OPTIONAL
        tls.load_cert_chain(folder / "server.pem")
        listener = await asyncio.start_server(server.respond, "127.0.0.1", ssl=tls)
        stack.callback(listener.close)
        server.url = f"https://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        yield server


def async_test(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Decorate an async test so that it runs in a new event loop."""
    return functools.wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


def write_json(path: Path, document: KubeObject) -> Path:
    path.write_text(json.dumps(document))
    return path


def to_base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def api_with_kubeconfig(
    server: AuthServer, user: KubeObject, cluster: KubeObject | None = None, clock: ManualClock | None = None
) -> KubeApi:
    path = server.folder / "kubeconfig"
    defaults = {"server": server.url, "certificate-authority-data": to_base64(server.authority.cert)}
    config = {
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "clusters": [{"name": "test", "cluster": defaults | (cluster or {})}],
        "users": [{"name": "admin", "user": user}],
    }
    path.write_text(yaml.safe_dump(config), encoding="utf-8-sig", newline="\r\n")
    return open_api(server, load_context("", {"KUBECONFIG": str(path)}), clock)


def open_api(server: AuthServer, context: KubeContext, clock: ManualClock | None = None) -> KubeApi:
    api = KubeApi(lambda: context, clock or SystemClock())
    server.stack.push_async_callback(api.close)
    return api


def write_credential_plugin(folder: Path, **status: str) -> None:
    """Write an exec plugin that returns ``status`` as its credential."""
    (folder / "plugin").write_text(PLUGIN)
    (folder / "plugin").chmod(0o755)
    write_json(folder / "answer", {"kind": "ExecCredential", "status": status})


@async_test
async def test_every_kind_of_credential_authenticates(tmp_path: Path) -> None:
    """Tokens and certificates work inline, from files or from a plugin, as does each way of trusting the server."""
    async with auth_server(tmp_path) as server:
        pair, token = server.issue_certificate("admin"), {"token": server.issue_token()}
        for name, text in {
            "my cert": pair.cert,
            "key": pair.key,
            "token": f"{token['token']}\r\n",
            "ca": server.authority.cert,
        }.items():
            (tmp_path / name).write_text(text)
        write_credential_plugin(tmp_path, clientCertificateData=pair.cert, clientKeyData=pair.key)
        for user, cluster in (
            ({"tokenFile": "token", "token": "older"}, {}),
            ({"client-certificate": "my cert", "client-key": "key"}, {}),
            ({"client-certificate-data": to_base64(pair.cert), "client-key-data": to_base64(pair.key)}, {}),
            ({"exec": EXEC | {"env": None}}, {}),
            (token, {"certificate-authority-data": None, "certificate-authority": "ca", "tls-server-name": "kubernetes"}),
            (token, {"certificate-authority-data": None, "insecure-skip-tls-verify": True}),
        ):
            assert await api_with_kubeconfig(server, user, cluster).list_resource_types("v1")


@pytest.mark.parametrize(
    ("user", "cluster", "said"),
    [
        ({"token": "hunter2"}, {}, r"\(401\)"),
        ({"token": "hunter2\nhunter2"}, {}, "a line break"),
        ({"token": ["hunter2"]}, {}, "the user 'admin' .* cannot be used"),
        ({"tokenFile": "gone"}, {}, "the token in .*gone cannot be read"),
        ({"client-certificate-data": to_base64("hunter2")}, {}, "certificates cannot be used"),
        ({"auth-provider": {"name": "gcp"}}, {}, "auth-provider"),
        ({"exec": EXEC}, {}, "plugin .* cannot be run"),
        ({"exec": EXEC | {"command": "echo", "args": ["hunter2"]}}, {}, "printed no ExecCredential"),
        ({"exec": EXEC | {"command": "sh", "args": ["-c", "echo log in >&2; exit 3"]}}, {}, "code 3: log in"),
        ({}, {"tls-server-name": "another"}, "does not respond: .*mismatch"),
        ({}, {"proxy-url": "ftp://me:hunter2@127.0.0.1"}, "is not a valid URL"),
    ],
)
@async_test
async def test_credential_errors_do_not_reveal_the_secret(
    tmp_path: Path, user: KubeObject, cluster: KubeObject, said: str
) -> None:
    """The error says what is wrong and where, and never includes the secret."""
    async with auth_server(tmp_path) as server:
        with pytest.raises((CannotRun, EnvironmentProblem), match=said) as raised:
            await api_with_kubeconfig(server, user, cluster).list_resource_types("v1")
        assert "hunter2" not in raised.value.message


@async_test
async def test_plugin_is_rerun_before_expiry_and_after_a_401(tmp_path: Path) -> None:
    """The plugin runs once per refresh, however many requests are waiting for it."""
    async with auth_server(tmp_path) as server:
        clock = ManualClock()
        api = api_with_kubeconfig(server, {"exec": EXEC}, clock=clock)

        async def asked() -> list[str]:
            await asyncio.gather(*(api.list_resource_types("v1") for _ in range(3)))
            return (tmp_path / "asked").read_text().splitlines()

        write_credential_plugin(tmp_path, token=server.issue_token(), expirationTimestamp="2026-01-01T00:01:00Z")
        (first,) = await asked()
        assert json.loads(first.removeprefix("get-token eu "))["spec"]["cluster"]["server"] == server.url
        assert len(await asked()) == 1
        clock.advance_to(55 * 10**9)
        assert len(await asked()) == 2
        server.tokens.clear()
        write_credential_plugin(tmp_path, token=server.issue_token())
        assert len(await asked()) == 3


@async_test
async def test_service_account_is_used_inside_a_pod(tmp_path: Path, golden) -> None:
    """The pod's service account is the default, but naming a context that does not exist is still an error."""
    async with auth_server(tmp_path) as server:
        (tmp_path / "token").write_text(server.issue_token())
        (tmp_path / "ca.crt").write_text(server.authority.cert)
        variables = {
            "HOME": str(tmp_path),
            "KUBERNETES_SERVICE_HOST": "127.0.0.1",
            "KUBERNETES_SERVICE_PORT": server.url.rpartition(":")[2],
        }
        context = load_context("", variables, account=tmp_path)
        assert context.in_cluster
        assert await open_api(server, context).list_resource_types("v1")
        with pytest.raises(CannotRun) as raised:
            load_context("staging", variables, account=tmp_path)
        assert str(raised.value) == golden


@async_test
async def test_a_request_goes_through_the_proxy_as_the_impersonated_user(tmp_path: Path) -> None:
    """The proxy and impersonation settings are honoured."""
    tunnels = []

    async def pipe(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while piece := await reader.read(65536):
                writer.write(piece)

    async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tunnels.append((await reader.readuntil(b"\r\n\r\n")).split()[1].decode())
        back, forth = await asyncio.open_connection(*tunnels[-1].split(":"))
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(pipe(reader, forth), pipe(back, writer))

    async with await asyncio.start_server(proxy, "127.0.0.1") as listener, auth_server(tmp_path) as server:
        cluster = {"proxy-url": f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"}
        user = {"token": server.issue_token(), "as": "jo", "as-groups": ["sre", "dev"]}
        assert await api_with_kubeconfig(server, user, cluster).list_resource_types("v1")
        assert {"Impersonate-User: jo", "Impersonate-Group: sre", "Impersonate-Group: dev"} <= set(server.headers)
        assert tunnels == [server.url.removeprefix("https://")]


def test_first_kubeconfig_to_set_a_value_wins(tmp_path: Path, golden) -> None:
    """Missing files and unrelated broken entries are skipped. An unknown context is reported with the available ones."""
    first = {"current-context": "a", "clusters": [{"name": "one", "cluster": {"server": "first"}}, {"name": "broken"}]}
    second = {
        "current-context": "b",
        "contexts": [{"name": name, "context": {"cluster": "one"}} for name in "ab"],
        "clusters": [{"name": "one", "cluster": {"server": "second"}}],
    }
    variables = {"KUBECONFIG": f"{tmp_path / 'gone'}::{write_json(tmp_path / '1', first)}:{write_json(tmp_path / '2', second)}"}
    context = load_context("", variables)
    assert (context.name, context.cluster.server) == ("a", "https://first")
    with pytest.raises(CannotRun) as raised:
        load_context("c", variables)
    assert str(raised.value) == golden
    assert raised.value.hint.startswith("available: a, b;")
