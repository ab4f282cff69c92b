"""Tests of how the client of a request load talks to real servers."""

import asyncio
import contextlib
import gzip
import ssl
import subprocess
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.network.vantage_point import HOST_LOCATION
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.workload_clients.load_client import LoadClient
from meshkit_chaos.scenario.environment.settings import TlsFiles
from meshkit_chaos.slo import HttpCheck, TcpCheck
from meshkit_chaos.slo.workload import GrpcHealthCheck, Request, RequestLoad

ADDRESS = "localhost:${member.port.main}"
URL = f"http://{ADDRESS}/"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n"


async def send(check, port, *, times=1, rate=1000, tls=None, field="error"):
    """Send the request several times in a row, and return a field of the replies. The error of a success is empty."""
    access = SimpleNamespace(
        values={"a": {"member.port.main": str(port)}},
        secrets=Secrets({}, folder=Path()),
        location=lambda _: HOST_LOCATION,
        watch_relay=lambda *_: False,
        tls=(tls, Path()),
    )
    client = LoadClient(RequestLoad(check=check, rate=rate), access)
    await client.prepare()
    try:
        return [getattr(await client.send("a", Request("request", "", None, "")), field) for _ in range(times)]
    finally:
        await client.close()


def exchange(check, *responses, context=None, **options):
    """Return the errors, and the requests of each connection, from a server that closes after its last response."""
    connections = []

    async def answer(reader, writer):
        connections.append(received := [])
        with contextlib.closing(writer), contextlib.suppress(OSError):
            for response in responses:
                if not (request := await reader.read(4096)):
                    return
                received.append(request)
                for piece in response if isinstance(response, list) else [response]:
                    writer.write(piece)
                    await writer.drain()

    async def main():
        async with await asyncio.start_server(answer, "127.0.0.1", 0, ssl=context) as server:
            errors = await send(check, server.sockets[0].getsockname()[1], **options)
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
            return errors

    return asyncio.run(main()), connections


def encoded(encoding, body):
    return b"HTTP/1.1 200 OK\r\nContent-Encoding: %s\r\nContent-Length: %d\r\n\r\n%s" % (encoding, len(body), body)


@pytest.mark.parametrize(
    ("keys", "response", "succeeds"),
    [
        ({"path": "a", "equals": 1}, encoded(b"gzip", gzip.compress(b'{"a": 1}', mtime=0)), True),
        ({"path": "a", "equals": 1}, encoded(b"gzip", gzip.compress(b'{"a": 1}' + b" " * 2**21, mtime=0)), False),
        ({"path": "a", "equals": 1}, encoded(b"gzip", b'{"a": 1}'), False),
        ({}, encoded(b"br", b"unread"), True),
        ({}, OK, True),
        ({}, OK[:-1], False),
        ({}, OK.replace(b"200", b"503"), False),
        ({"status": (503,)}, OK.replace(b"200", b"503"), True),
        ({}, CHUNKED + b"0\r\n\r\n", True),
        ({}, CHUNKED, False),
        ({}, b"HTTP/1.0 200 OK\r\n\r\nuntil the end", True),
        ({}, b"HTTP/1.1 103 Early Hints\r\n\r\n" + OK, True),
        ({"method": "HEAD"}, OK[:-2], True),
        ({}, b"SSH-2.0\r\n", False),
        ({}, b"", False),
        ({"path": "up", "equals": True}, b'HTTP/1.0 200 OK\r\n\r\n{"up": true}', True),
        ({"path": "up", "equals": True}, b'HTTP/1.0 200 OK\r\n\r\n{"up": false}', False),
    ],
)
def test_only_a_complete_and_expected_http_response_succeeds(keys, response, succeeds):
    """A request on a new connection is never repeated."""
    errors, connections = exchange(HttpCheck(url=URL, **keys), response)
    assert (errors == [""], len(connections)) == (succeeds, 1)


@pytest.mark.parametrize(
    ("rate", "wish", "counts"), [(100, "", [1] * 6), (300, "", [3, 3]), (1, "keep-alive", [6]), (1000, "close", [1] * 6)]
)
def test_connections_are_renewed_about_100_times_a_second(rate, wish, counts):
    """The header ``Connection`` overrides that."""
    check = HttpCheck(url=URL, headers={"Connection": wish} if wish else {})
    errors, connections = exchange(check, *[OK] * 7, times=6, rate=rate)
    assert (errors, list(map(len, connections))) == ([""] * 6, counts)


@pytest.mark.parametrize(("method", "second", "succeeds"), [("GET", b"", True), ("GET", OK[:-1], False), ("POST", b"", False)])
def test_only_an_unanswered_read_is_repeated(method, second, succeeds):
    """The server closes a kept connection as its second request arrives."""
    errors, connections = exchange(HttpCheck(url=URL, method=method), OK, second, times=2)
    assert (errors == ["", ""], len(connections)) == (succeeds, 1 + succeeds)


def test_a_repeated_request_is_marked():
    """The result of the run reports how many there were."""
    assert exchange(HttpCheck(url=URL), OK, b"", times=2, field="repeated")[0] == [False, True]


def test_a_large_body_is_not_kept():
    """Memory stays far below the 64 MiB of the response."""
    response = [b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % 2**26, *[bytes(2**16)] * 2**10]
    tracemalloc.start()
    try:
        assert exchange(HttpCheck(url=URL), response)[0] == [""]
        assert tracemalloc.get_traced_memory()[1] < 2**23
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("until", "response", "succeeds", "connections"),
    [("\n", b"+PONG\n", True, 1), ("\n", b"-ERR\n", False, 1), ("\n", b"+PONG\nextra", True, 2), (None, b"+PONG", True, 2)],
)
def test_a_tcp_connection_is_reused_only_after_a_clean_end(until, response, succeeds, connections):
    """Bytes after the end would be taken for the next response."""
    errors, seen = exchange(TcpCheck(address=ADDRESS, send="PING", expect="PONG", until=until), response, response, times=2)
    assert (errors == ["", ""], len(seen)) == (succeeds, connections)


@pytest.mark.parametrize("check", [HttpCheck(url=URL, headers={"A": "1\r\nB: 2"}), GrpcHealthCheck(address="localhost:port")])
def test_a_request_that_cannot_be_sent_is_not_the_systems_failure(check):
    """It stops the run instead."""
    with pytest.raises(EnvironmentProblem):
        asyncio.run(send(check, 1))


@pytest.fixture
def certificate(tmp_path):
    files = tmp_path / "certificate.pem", tmp_path / "key.pem"
    arguments = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -addext"
    subprocess.run([*arguments.split(), "subjectAltName=DNS:localhost", "-out", files[0], "-keyout", files[1]], check=True)
    return files


def test_https_verifies_the_certificate(certificate):
    """The environment's authority is trusted, and others are not."""
    context, check = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), HttpCheck(url=f"https://{ADDRESS}/")
    context.load_cert_chain(*certificate)
    assert exchange(check, OK, OK, context=context, times=2, tls=TlsFiles(ca=str(certificate[0])))[0] == ["", ""]
    assert "CERTIFICATE_VERIFY_FAILED" in exchange(check, OK, context=context)[0][0]


@pytest.mark.parametrize("tls", [False, True])
def test_grpc_health_checks_against_grpcio(tls, certificate):
    """Only SERVING succeeds. The server also ends its connections gracefully every few milliseconds, which fails no call."""
    grpc, health = pytest.importorskip("grpc"), pytest.importorskip("grpc_health.v1.health")
    servicer, long_name = health.HealthServicer(), "a" * 200
    servicer.set(long_name, 1)
    servicer.set("down", 2)
    with ThreadPoolExecutor(2) as pool:
        server = grpc.server(pool, options=[("grpc.max_connection_age_ms", 20)] * (not tls))
        pytest.importorskip("grpc_health.v1.health_pb2_grpc").add_HealthServicer_to_server(servicer, server)
        credentials = grpc.ssl_server_credentials([(certificate[1].read_bytes(), certificate[0].read_bytes())])
        port = server.add_secure_port("127.0.0.1:0", credentials) if tls else server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            checks = (GrpcHealthCheck(address=ADDRESS, service=name, tls=tls) for name in ("", long_name, "down", "missing"))
            trusted = TlsFiles(ca=str(certificate[0]))
            errors = [set(asyncio.run(send(check, port, times=100, rate=10_000, tls=trusted))) for check in checks]
        finally:
            server.stop(None).wait()
    assert errors == [{""}, {""}, {"the health status is NOT_SERVING"}, {"gRPC status 5"}]
