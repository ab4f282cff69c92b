"""Tests HTTP clients for members: private certificate authorities, and keep-alive connections that a member closes."""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.tls import create_tls_context
from meshkit_chaos.environments.members.checks import run_check
from meshkit_chaos.environments.network.http_clients import member_client, require_usable_certificates
from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request, serve_on_loopback
from meshkit_chaos.environments.network.pool import _Stream
from meshkit_chaos.environments.network.proxies import create_outgoing_client
from meshkit_chaos.environments.sampling.scrape.fetcher import MetricsPage, ScrapeFailure, create_scrape_client, fetch_page
from meshkit_chaos.scenario.environment.settings import TlsFiles
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.slo import Duration, HttpCheck
from tests.support.environments.sampling.certificates import create_certificates, server_tls_context

WITHIN = Duration(10 * 10**9)
CLIENT_TLS = TlsFiles(ca="ca.pem", certificate="client.pem", key="client.key")
MESH = b"""version: 1
name: mesh
kind: attached
members: [m-1]
host: 127.0.0.1
ports: {http: 9}
levers: {kill: {do: ["true"], undo_with: start}, start: {do: ["true"]}}
observe: {up: {command: ["true"]}}
"""


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return create_certificates(tmp_path_factory.mktemp("certificates"))


async def _ready(_: Request) -> HttpResponse:
    return HttpResponse(body=b"m 1\n")


async def _check_and_scrape(url: str, files: TlsFiles | None, folder: Path) -> tuple[bool, bool]:
    """Return whether a check passes and whether a scrape returns a page."""
    async with member_client(files, folder) as client, create_scrape_client(1, files, folder) as scraping:
        found = await run_check(HttpCheck(url=url), client=client, timeout=WITHIN)
        return found.ok, isinstance(await fetch_page(scraping, url, within=WITHIN, max_bytes=100), MetricsPage)


@pytest.mark.parametrize(
    ("files", "asks_for_client", "usual", "works"),
    [
        (TlsFiles(ca="ca.pem"), False, False, True),
        (CLIENT_TLS, True, False, True),
        (TlsFiles(ca="ca.pem"), True, False, False),
        (TlsFiles(insecure=True), False, False, True),
        (None, False, False, False),
        (None, False, True, True),
    ],
)
def test_members_with_a_private_ca_can_be_checked_and_scraped(  # one row for each way to configure trust
    certificates: Path, monkeypatch: pytest.MonkeyPatch, files: TlsFiles | None, asks_for_client: bool, usual: bool, works: bool
) -> None:
    """Checks and scrapes both trust a CA given in the environment file or in ``SSL_CERT_FILE``."""
    if usual:
        monkeypatch.setenv("SSL_CERT_FILE", str(certificates / "ca.pem"))

    async def work() -> tuple[bool, bool]:
        async with serve_on_loopback(_ready, tls=server_tls_context(certificates, asks_for_client=asks_for_client)) as url:
            return await _check_and_scrape(url, files, certificates)

    assert asyncio.run(work()) == (works, works)


def test_environment_file_configures_certificates() -> None:
    """The ``tls`` key is loaded with its relative paths, and a certificate without a key is an error."""
    found = load_environment(MESH + b"tls: {ca: ca.pem, certificate: client.pem, key: client.key}\n", path="m.yaml")
    assert found.value is not None, found.problems
    assert found.value.tls == CLIENT_TLS
    half = load_environment(MESH + b"tls: {certificate: client.pem}\n", path="m.yaml")
    assert [(problem.rule, problem.line) for problem in half.problems] == [("MC130", 9)]


def test_unreadable_certificates_are_reported_before_a_run(tmp_path: Path, golden) -> None:
    """If the environment is opened anyway, for a rollback, failed checks name the certificates as the cause."""
    with pytest.raises(CannotRun) as raised:
        require_usable_certificates(CLIENT_TLS, tmp_path)
    assert str(raised.value) == golden

    async def work() -> str:
        async with member_client(CLIENT_TLS, tmp_path) as client:
            return (await run_check(HttpCheck(url="https://127.0.0.1:9/"), client=client, timeout=WITHIN)).detail

    assert asyncio.run(work()) == golden


class ClosingServer:
    """A server that responds to ``answers`` requests per connection, then reads one more and closes it.

    ``asked`` counts the requests read.
    """

    def __init__(self, answers: int) -> None:
        self.answers, self.asked = answers, 0

    async def __call__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            for _ in range(self.answers):
                await reader.readuntil(b"\r\n\r\n")
                self.asked += 1
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nm 1\n")
            await reader.readuntil(b"\r\n\r\n")
            self.asked += 1
        except asyncio.IncompleteReadError:
            pass
        finally:
            writer.close()


def run_against(member: ClosingServer, work: Callable[[str], Awaitable[list[bool]]]) -> list[bool]:
    async def main() -> list[bool]:
        async with await asyncio.start_server(member, "127.0.0.1", 0) as server:
            return await work(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/")

    return asyncio.run(asyncio.wait_for(main(), 30))


async def _scrape_four_times(url: str) -> list[bool]:
    async with create_scrape_client(1) as client:
        return [isinstance(await fetch_page(client, url, within=WITHIN, max_bytes=100), MetricsPage) for _ in range(4)]


async def _check_four_times(url: str) -> list[bool]:
    async with member_client(None, Path()) as client:
        check = HttpCheck(url=url, method="POST")
        return [(await run_check(check, client=client, timeout=WITHIN)).ok for _ in range(4)]


@pytest.mark.parametrize("work", [_scrape_four_times, _check_four_times])
def test_closed_keep_alive_connection_is_not_a_failure(work: Callable[[str], Awaitable[list[bool]]]) -> None:
    """The request is resent on a new connection, as Go's client does. If a new connection is closed too, the request fails."""
    assert run_against(ClosingServer(answers=2), work) == [True] * 4
    silent = ClosingServer(answers=0)
    assert run_against(silent, work) == [False] * 4
    assert silent.asked == 4


def test_mutating_request_is_not_resent() -> None:
    """The member may have executed the request before it closed the connection, so resending is unsafe."""

    async def changed(url: str) -> list[bool]:
        async with member_client(None, Path()) as client:
            await client.post(url)
            with pytest.raises(httpx2.RemoteProtocolError):
                await client.post(url)
        return []

    member = ClosingServer(answers=1)
    run_against(member, changed)
    assert member.asked == 2


def test_untrusted_certificate_is_reported_as_scrape_failure(certificates: Path) -> None:
    """The scrape failure for an untrusted CA includes the TLS error message."""

    async def work() -> MetricsPage | ScrapeFailure:
        async with (
            serve_on_loopback(_ready, tls=server_tls_context(certificates, asks_for_client=False)) as url,
            create_scrape_client(1) as client,
        ):
            return await fetch_page(client, url, within=WITHIN, max_bytes=100)

    found = asyncio.run(work())
    assert isinstance(found, ScrapeFailure)
    assert "certificate verify failed" in found.cause


def test_a_connection_can_be_closed_again_after_a_cancelled_close():
    """A probe's timeout may interrupt the first close. The second, at the end of the run, must not cancel the runner."""

    async def close_twice(ours):
        stream = _Stream(*await asyncio.open_connection(sock=ours))
        first = asyncio.create_task(stream.aclose())
        await asyncio.sleep(0)
        first.cancel()
        await asyncio.wait([first])
        await stream.aclose()

    ours, theirs = socket.socketpair()
    with theirs:
        asyncio.run(close_twice(ours))
        assert theirs.recv(1) == b""


def test_an_https_proxy_may_have_a_private_ca(certificates: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A proxy's certificate is verified by the same rules as a member's."""
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates / "ca.pem"))
    monkeypatch.setenv("no_proxy", "")

    async def work() -> bytes:
        async with serve_on_loopback(_ready, tls=server_tls_context(certificates, asks_for_client=False)) as url:
            monkeypatch.setenv("http_proxy", url)
            async with create_outgoing_client(tls=create_tls_context()) as client:
                return (await client.get("http://behind-the-proxy.invalid/")).content

    assert asyncio.run(work()) == b"m 1\n"
