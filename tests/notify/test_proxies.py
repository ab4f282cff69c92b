"""Tests that outgoing requests use the proxy from the environment variables, and that proxy errors are reported as such."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest
from forward_proxy import ForwardProxy, forward_proxy
from served import Faulty, certificates, closed_address, served

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.measure.loopback_http_server import HttpResponse, Request
from meshkit_chaos.measure.metrics_server_auth import SourceSecrets, open_server_client
from meshkit_chaos.measure.metrics_server_interface import RequestFailure
from meshkit_chaos.measure.metrics_server_requests import ServerSession as MetricExchange
from meshkit_chaos.notify.channels.connection_settings import ServerReach
from meshkit_chaos.notify.delivery_types import MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.notify.http_client import HttpResult, Reply, open_http_client
from meshkit_chaos.scenario.metric_sources import ServerAccess, TlsFiles
from meshkit_chaos.slo import Duration

ELSEWHERE = "http://chaos.example.invalid/hook"
"""A URL whose host only a proxy could resolve."""


@pytest.fixture(autouse=True)
def no_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


async def fine(request: Request) -> HttpResponse:
    return HttpResponse.from_json({"seen": request.body.decode()})


def post(url: str, folder: Path, *, tls: TlsFiles | None = None, timeout: str = "5s") -> HttpResult:
    reach = ServerReach(timeout=Duration.parse(timeout), tls=tls)
    return open_http_client(reach, secrets=SourceSecrets(folder=folder), folder=folder, clock=ManualClock()).request(
        "POST", url, json=["a"]
    )


def ask(url: str, folder: Path) -> bytes | RequestFailure:
    """Make a request with the client that is used for Prometheus and Grafana."""

    async def main() -> bytes | RequestFailure:
        door = open_server_client(ServerAccess(url=url), secrets=SourceSecrets(folder=folder), folder=folder, variables={})
        async with door.client:
            return await MetricExchange(door, ManualClock()).request("POST", "/api/v1/query", form={"query": "up"})

    return asyncio.run(main())


def test_a_message_goes_through_the_proxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """HTTP requests are forwarded by the proxy, HTTPS requests are tunnelled, and the server's certificate is
    still verified.
    """
    proxy, faulty = ForwardProxy(), Faulty(fine)
    with forward_proxy(proxy) as address, served(faulty) as plain, served(faulty, tls=certificates(tmp_path)) as secure:
        monkeypatch.setenv("HTTP_PROXY", f"http://{address}")
        monkeypatch.setenv("HTTPS_PROXY", address)
        assert isinstance(post(f"{plain}/x", tmp_path), Reply)
        assert isinstance(post(f"{secure}/x", tmp_path, tls=TlsFiles(ca="ca.pem")), Reply)
        assert isinstance(untrusted := post(f"{secure}/x", tmp_path), RetryLater)
    assert proxy.asked == [f"POST {plain}/x", *2 * [f"CONNECT {secure.removeprefix('https://')}"]]
    assert "certificate" in untrusted.why.lower()
    assert [request.body for request in faulty.requests] == 2 * [b'["a"]']


@pytest.mark.parametrize("excepted", ["127.0.0.1", "127.0.0.0/8", "*", "localhost,127.0.0.1"])
def test_hosts_that_are_asked_directly(excepted: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``NO_PROXY`` accepts host names, addresses, networks and ``*``."""
    monkeypatch.setenv("HTTP_PROXY", closed_address())
    monkeypatch.setenv("NO_PROXY", excepted)
    with served(fine) as url:
        assert isinstance(post(url, tmp_path), Reply)
        assert isinstance(ask(url, tmp_path), bytes)


def test_metric_servers_are_reached_through_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Requests to Prometheus and Grafana use the proxy in the same way as channels do."""
    proxy = ForwardProxy()
    with forward_proxy(proxy) as address, served(fine) as url:
        monkeypatch.setenv("http_proxy", f"http://{address}")
        assert ask(url, tmp_path) == b'{"seen": "query=up"}'
    assert proxy.asked == [f"POST {url}/api/v1/query"]


@pytest.mark.parametrize(
    ("refusal", "expected"),
    [("403 Forbidden", Rejected), ("407 Proxy Authentication Required", Rejected), ("503 Service Unavailable", RetryLater)],
)
def test_a_proxy_that_refuses_a_tunnel(
    refusal: str, expected: type[HttpResult], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error names the proxy and the host, but not the password. Nothing was sent, so the outcome is never ambiguous."""
    with forward_proxy(ForwardProxy(refuses=refusal)) as address:
        monkeypatch.setenv("HTTPS_PROXY", f"http://someone:their-word@{address}")
        answered = post(ELSEWHERE.replace("http:", "https:"), tmp_path)
        unanswered = ask("https://prometheus.example.invalid", tmp_path)
    assert isinstance(answered, expected)
    assert isinstance(unanswered, RequestFailure)
    for why in (answered.why, unanswered.cause):
        assert address in why
        assert refusal in why
        assert "their-word" not in why
    assert "chaos.example.invalid" in answered.why
    assert "NO_PROXY" in unanswered.cause
    if isinstance(answered, Rejected):
        assert answered.who == "operator"
        assert "NO_PROXY" in answered.hint


def test_a_proxy_with_a_password(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Credentials in the proxy's URL are used. If they are missing, the hint explains how to add them."""
    with forward_proxy(ForwardProxy(password="someone:their-word")) as address, served(fine) as url:
        monkeypatch.setenv("HTTP_PROXY", f"http://someone:their-word@{address}")
        assert isinstance(post(url, tmp_path), Reply)
        monkeypatch.setenv("HTTP_PROXY", f"http://{address}")
        refused = post(url, tmp_path)
    assert isinstance(refused, Rejected)
    assert refused.who == "operator"
    assert "USER:PASSWORD" in refused.hint


def test_a_proxy_that_is_not_there(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the proxy is unreachable, the request is retried and the error names the proxy."""
    monkeypatch.setenv("ALL_PROXY", closed := closed_address())
    answered = post(ELSEWHERE, tmp_path)
    assert isinstance(answered, RetryLater)
    assert closed.removeprefix("http://") in answered.why


def test_a_tunnel_that_breaks_was_no_arrival(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A failed CONNECT cannot have delivered the message, but a forwarded plain HTTP request may have."""
    with served(Faulty(fine, ["cut-before"])) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", proxy)
        assert isinstance(post(ELSEWHERE.replace("http:", "https:"), tmp_path), RetryLater)
    with served(Faulty(fine, ["cut-before"])) as proxy:
        monkeypatch.setenv("HTTP_PROXY", proxy)
        assert isinstance(post(ELSEWHERE, tmp_path), MaybeDelivered)


@pytest.mark.parametrize("named", ["socks5://127.0.0.1:1080", "ftp://someone:their-word@proxy", "::"])
def test_a_proxy_that_cannot_be_used(named: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An unusable proxy variable is reported to the operator, without its password."""
    monkeypatch.setenv("HTTP_PROXY", named)
    answered = post(ELSEWHERE, tmp_path)
    assert isinstance(answered, Rejected)
    assert answered.who == "operator"
    with pytest.raises(CannotRun) as refused:
        ask(ELSEWHERE, tmp_path)
    assert "HTTP_PROXY" in refused.value.hint
    assert "their-word" not in f"{answered.why}{refused.value.message}"
