"""Tests that outgoing requests use the proxy from the environment variables, and that proxy errors are reported as such."""

import asyncio
import os
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from meshkit_chaos.environments.sampling.servers.interface import RequestFailure
from meshkit_chaos.environments.sampling.servers.requests import ServerSession as MetricExchange
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets, open_server_client
from meshkit_chaos.notify.channels.http import HttpResult, Reply, open_http_client
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.notify.model import MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.scenario.environment.settings import ServerAccess, TlsFiles
from meshkit_chaos.slo import Duration
from tests.support.notify.forward_proxy import ForwardProxy, forward_proxy
from tests.support.notify.threaded_server import FaultyHandler, closed_address, create_certificates, serve_in_thread

UNRESOLVABLE_URL = "http://chaos.example.invalid/hook"
"""A URL whose host only a proxy could resolve."""


@pytest.fixture(autouse=True)
def no_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


async def echo_handler(request: Request) -> HttpResponse:
    return HttpResponse.from_json({"seen": request.body.decode()})


def post(url: str, folder: Path, *, tls: TlsFiles | None = None, timeout: str = "5s") -> HttpResult:
    reach = ServerReach(timeout=Duration.parse(timeout), tls=tls)
    return open_http_client(reach, secrets=SourceSecrets(folder=folder), folder=folder, clock=ManualClock()).request(
        "POST", url, json=["a"]
    )


def query_metrics_server(url: str, folder: Path) -> bytes | RequestFailure:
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
    proxy, faulty = ForwardProxy(), FaultyHandler(echo_handler)
    with (
        forward_proxy(proxy) as address,
        serve_in_thread(faulty) as plain,
        serve_in_thread(faulty, tls=create_certificates(tmp_path)) as secure,
    ):
        monkeypatch.setenv("HTTP_PROXY", f"http://{address}")
        monkeypatch.setenv("HTTPS_PROXY", address)
        assert isinstance(post(f"{plain}/x", tmp_path), Reply)
        assert isinstance(post(f"{secure}/x", tmp_path, tls=TlsFiles(ca="ca.pem")), Reply)
        assert isinstance(untrusted := post(f"{secure}/x", tmp_path), RetryLater)
    assert proxy.asked == [f"POST {plain}/x", *2 * [f"CONNECT {secure.removeprefix('https://')}"]]
    assert "certificate" in untrusted.why.lower()
    assert [request.body for request in faulty.requests] == 2 * [b'["a"]']


@pytest.mark.parametrize("excepted", ["127.0.0.1", "127.0.0.0/8", "*", "localhost,127.0.0.1"])
def test_no_proxy_hosts_are_contacted_directly(excepted: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``NO_PROXY`` accepts host names, addresses, networks and ``*``."""
    monkeypatch.setenv("HTTP_PROXY", closed_address())
    monkeypatch.setenv("NO_PROXY", excepted)
    with serve_in_thread(echo_handler) as url:
        assert isinstance(post(url, tmp_path), Reply)
        assert isinstance(query_metrics_server(url, tmp_path), bytes)


def test_metric_servers_are_reached_through_the_proxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Requests to Prometheus and Grafana use the proxy in the same way as channels do."""
    proxy = ForwardProxy()
    with forward_proxy(proxy) as address, serve_in_thread(echo_handler) as url:
        monkeypatch.setenv("http_proxy", f"http://{address}")
        assert query_metrics_server(url, tmp_path) == b'{"seen": "query=up"}'
    assert proxy.asked == [f"POST {url}/api/v1/query"]


@pytest.mark.parametrize(
    ("refusal", "expected"),
    [("403 Forbidden", Rejected), ("407 Proxy Authentication Required", Rejected), ("503 Service Unavailable", RetryLater)],
)
def test_rejected_tunnel_is_reported_as_a_proxy_error(
    refusal: str, expected: type[HttpResult], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error names the proxy and the host, but not the password. Nothing was sent, so the outcome is never ambiguous."""
    with forward_proxy(ForwardProxy(refuses=refusal)) as address:
        monkeypatch.setenv("HTTPS_PROXY", f"http://someone:their-word@{address}")
        response = post(UNRESOLVABLE_URL.replace("http:", "https:"), tmp_path)
        failure = query_metrics_server("https://prometheus.example.invalid", tmp_path)
    assert isinstance(response, expected)
    assert isinstance(failure, RequestFailure)
    for why in (response.why, failure.cause):
        assert address in why
        assert refusal in why
        assert "their-word" not in why
    assert "chaos.example.invalid" in response.why
    assert "NO_PROXY" in failure.cause
    if isinstance(response, Rejected):
        assert response.who == "operator"
        assert "NO_PROXY" in response.hint


def test_proxy_password_is_taken_from_its_url(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Credentials in the proxy's URL are used. If they are missing, the hint explains how to add them."""
    with forward_proxy(ForwardProxy(password="someone:their-word")) as address, serve_in_thread(echo_handler) as url:
        monkeypatch.setenv("HTTP_PROXY", f"http://someone:their-word@{address}")
        assert isinstance(post(url, tmp_path), Reply)
        monkeypatch.setenv("HTTP_PROXY", f"http://{address}")
        rejected = post(url, tmp_path)
    assert isinstance(rejected, Rejected)
    assert rejected.who == "operator"
    assert "USER:PASSWORD" in rejected.hint


def test_unreachable_proxy_is_retried_and_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the proxy is unreachable, the request is retried and the error names the proxy."""
    monkeypatch.setenv("ALL_PROXY", closed := closed_address())
    response = post(UNRESOLVABLE_URL, tmp_path)
    assert isinstance(response, RetryLater)
    assert closed.removeprefix("http://") in response.why


def test_broken_tunnel_is_retried_but_broken_forward_is_ambiguous(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A failed CONNECT cannot have delivered the message, but a forwarded plain HTTP request may have."""
    with serve_in_thread(FaultyHandler(echo_handler, ["cut-before"])) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", proxy)
        assert isinstance(post(UNRESOLVABLE_URL.replace("http:", "https:"), tmp_path), RetryLater)
    with serve_in_thread(FaultyHandler(echo_handler, ["cut-before"])) as proxy:
        monkeypatch.setenv("HTTP_PROXY", proxy)
        assert isinstance(post(UNRESOLVABLE_URL, tmp_path), MaybeDelivered)


@pytest.mark.parametrize("named", ["socks5://127.0.0.1:1080", "ftp://someone:their-word@proxy", "::"])
def test_invalid_proxy_url_is_an_operator_error(named: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An unusable proxy variable is reported to the operator, without its password."""
    monkeypatch.setenv("HTTP_PROXY", named)
    response = post(UNRESOLVABLE_URL, tmp_path)
    assert isinstance(response, Rejected)
    assert response.who == "operator"
    with pytest.raises(CannotRun) as raised:
        query_metrics_server(UNRESOLVABLE_URL, tmp_path)
    assert "HTTP_PROXY" in raised.value.hint
    assert "their-word" not in f"{response.why}{raised.value.message}"
