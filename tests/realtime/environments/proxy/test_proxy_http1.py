"""Tests of a proxy between HTTP/1.1 callers and a server. Both ends use h11, which shares no code with the proxy."""

import contextlib
import http.client
import random
import socket
import time

import h11
import pytest
from hyperframe import frame as frames

from meshkit_chaos.environments.proxy.http2 import PREFACE
from meshkit_chaos.faults.conditions import RequestFilter
from tests.support.environments.proxy.running_proxy import HOST, is_silent, proxy_for, read_to_end, serving
from tests.support.lab.lab_runs import wait_for


def describe_requests(connection: socket.socket) -> None:
    """Answer each request with its method, target, trailers and body. The target chooses the framing."""
    server = h11.Connection(h11.SERVER)

    def send(*events) -> None:
        connection.sendall(b"".join(map(server.send, events)))

    while True:
        match event := server.next_event():
            case h11.NEED_DATA:
                server.receive_data(connection.recv(2**16))
            case h11.Request():
                request, body = event, b""
                if server.they_are_waiting_for_100_continue:
                    send(h11.InformationalResponse(status_code=100, headers=[]))
            case h11.Data():
                body += event.data
            case h11.EndOfMessage() if (b"upgrade", b"websocket") in request.headers:
                send(h11.InformationalResponse(status_code=101, headers=[("upgrade", "websocket"), ("connection", "upgrade")]))
                connection.sendall(connection.recv(100).upper())
                return
            case h11.EndOfMessage():
                assert (b"upgrade", b"h2c") not in request.headers
                text = b" ".join([request.method, request.target, *(value for _, value in event.headers), body])
                status = 204 if b"empty" in request.target else 200
                headers = [] if b"stream" in request.target or status == 204 else [("content-length", str(len(text)))]
                content = [] if request.method == b"HEAD" or status == 204 else [h11.Data(data=text)]
                send(h11.Response(status_code=status, headers=headers), *content, h11.EndOfMessage())
                if server.our_state is not h11.DONE:
                    return
                server.start_next_cycle()
            case _:
                return


@pytest.fixture
def service():
    with serving(describe_requests) as port:
        yield port


@pytest.fixture
def proxy(service, tmp_path):
    with proxy_for(service, tmp_path) as running:
        yield running


@pytest.fixture
def client(proxy):
    connection = http.client.HTTPConnection(HOST, proxy.port, timeout=30)
    yield connection
    connection.close()


def fetch(client, path="/", method="GET", body=None, **headers) -> tuple[int, bytes]:
    client.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
    response = client.getresponse()
    return response.status, response.read()


def random_request(rng: random.Random) -> bytes:
    method, body = rng.choice([b"GET", b"HEAD", b"POST", b"PUT"]), rng.randbytes(rng.choice([0, 1, 70, 70_000]))
    head = b"%s /%s?n=%d HTTP/1.1\r\nHost: api\r\n" % (method, rng.choice([b"a", b"stream", b"empty"]), rng.randrange(99))
    head += rng.choice([b"", b"", b"Connection: Upgrade\r\nUpgrade: other\r\n", b"X-Empty:\r\n"])
    if method in {b"GET", b"HEAD"}:
        return head + b"\r\n"
    if rng.random() < 0.5:
        return head + b"Content-Length: %d\r\n\r\n%s" % (len(body), body)
    chunks = b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (body[:9], body[9:]) if part)
    return head + b"Transfer-Encoding: chunked\r\n\r\n%s0\r\n%s\r\n" % (chunks, rng.choice([b"", b"Sum: 7\r\n"]))


def exchange(port: int, data: bytes, rng: random.Random) -> bytes:
    """Send the data in random pieces, close that direction, and return everything that comes back."""
    with socket.create_connection((HOST, port), timeout=30) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data:
            size = rng.choice([1, 7, 50, 5000, 10**6])
            connection.sendall(data[:size])
            data = data[size:]
        connection.shutdown(socket.SHUT_WR)
        return read_to_end(connection)


@pytest.mark.parametrize("seed", range(20))
def test_the_proxy_is_invisible_without_a_fault(service, proxy, seed) -> None:
    """Pipelined requests of any shape, split anywhere, get the same bytes as from the service, and each is counted."""
    rng = random.Random(seed)
    requests = b"".join(random_request(rng) for _ in range(6))
    assert exchange(proxy.port, requests, rng) == exchange(service, requests, rng)
    assert (proxy.request().requests, proxy.request().not_http) == (6, 0)


@pytest.mark.parametrize("seed", range(10))
def test_errors_keep_their_place_among_pipelined_responses(service, proxy, seed) -> None:
    """The other requests get the same responses as if the failed ones had never been sent."""
    rng = random.Random(seed)
    requests = [random_request(rng) for _ in range(6)]
    with proxy.fault("request-error", method="POST", status=429.0):
        parts = exchange(proxy.port, b"".join(requests), rng).split(b"HTTP/1.1 ")[1:]
    assert [part.startswith(b"429 Too Many") for part in parts] == [request.startswith(b"POST") for request in requests]
    others = exchange(service, b"".join(request for request in requests if not request.startswith(b"POST")), rng)
    assert [part for part in parts if not part.startswith(b"429")] == others.split(b"HTTP/1.1 ")[1:]


def test_a_share_of_the_requests_on_one_connection_fails(proxy, client) -> None:
    """The counter equals what the caller saw, and some failures follow each other, as they can for a retry."""
    with proxy.fault("request-error", share="20%") as affected:
        statuses = [fetch(client)[0] for _ in range(400)]
        assert statuses.count(503) == affected() == 400 - statuses.count(200)
    assert 55 < statuses.count(503) < 105
    assert "503, 503" in str(statuses)


@pytest.mark.parametrize(
    ("selection", "statuses"),
    [
        ({"method": "POST"}, [200, 503, 200]),
        ({"path": "^/orders"}, [503, 503, 200]),
        ({"header": "^X-TENANT: blue$"}, [200, 200, 503]),
        ({"path": "id=7", "method": "GET"}, [503, 200, 200]),
    ],
)
def test_requests_are_selected(proxy, client, selection, statuses) -> None:
    """A request must match every given filter."""
    with proxy.fault("request-error", **selection):
        seen = (
            fetch(client, "/orders?id=7"),
            fetch(client, "/orders", "POST", b"x"),
            fetch(client, "/a/orders", x_tenant="blue"),
        )
    assert [status for status, _ in seen] == statuses


def test_a_filter_counts_requests_without_a_fault(proxy, client) -> None:
    """The baseline of `amplification` needs that."""
    filters = (RequestFilter(path="^/orders"), RequestFilter())
    proxy.request(count=filters)
    for path in ("/orders", "/other", "/orders/1"):
        fetch(client, path)
    assert proxy.request(count=filters).selected == (2, 3)


def test_an_error_has_no_body_for_a_head_request(proxy, client) -> None:
    """A body would be taken for the start of the next response."""
    with proxy.fault("request-error", response_body="busy"):
        assert [fetch(client, "/", "HEAD"), fetch(client)] == [(503, b""), (503, b"busy")]


@pytest.mark.parametrize("kind", ["request-delay", "connection-delay", "request-error"])
def test_the_idle_timeout_runs_from_the_callers_last_response(tmp_path, kind) -> None:
    """The service closes its idle connection during the fault. The caller keeps its own until it has been idle as long."""

    def impatient(peer: socket.socket) -> None:
        peer.settimeout(0.5)
        describe_requests(peer)

    with (
        serving(impatient) as port,
        proxy_for(port, tmp_path) as proxy,
        contextlib.closing(http.client.HTTPConnection(HOST, proxy.port, timeout=30)) as client,
    ):
        with proxy.fault("connection-delay" if kind == "connection-delay" else "request-delay", delay="700ms"):
            with proxy.fault(kind) if kind == "request-error" else contextlib.nullcontext():
                assert fetch(client, "/", "POST", b"x")[0] == (503 if kind == "request-error" else 200)
            assert fetch(client, "/", "POST", b"y") == (200, b"POST / y")
        assert is_silent(client.sock, 0.05)
        assert client.sock.recv(1) == b""


def test_a_delay_spares_the_interim_response(proxy) -> None:
    """A slow service asks for the body at once."""
    with proxy.fault("request-delay", delay="1h"), proxy.connect() as connection:
        connection.sendall(b"PUT / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
        assert connection.recv(1000).startswith(b"HTTP/1.1 100")
        connection.sendall(b"hi")
        assert is_silent(connection)


@pytest.mark.parametrize(
    "rest",
    [b"X: y\r\n" * 250_000, b"X: " + b"y" * 1_500_000, b"X: " + b"y" * 2**20 + b"\r\n\r\n"],
    ids=["endless lines", "endless line", "complete"],
)
def test_oversized_headers_are_rejected(proxy, rest) -> None:
    """The request before is still answered, and the traffic is not taken for another protocol."""
    with proxy.connect() as connection:
        connection.sendall(b"GET /a HTTP/1.1\r\nHost: a\r\n\r\nGET /b HTTP/1.1\r\n" + rest)
        assert [part[:3] for part in read_to_end(connection).split(b"HTTP/1.1 ")[1:]] == [b"200", b"431"]
    assert proxy.request().not_http == 0


def test_endless_http2_headers_end_the_connection(tmp_path) -> None:
    """CONTINUATION frames have the same limit."""
    with serving(read_to_end) as port, proxy_for(port, tmp_path) as proxy, proxy.connect() as connection:
        connection.sendall(PREFACE + frames.SettingsFrame().serialize() + frames.HeadersFrame(1, b"\x82").serialize())
        with pytest.raises(ConnectionError):  # noqa: PT012  # any of the writes can fail
            for _ in range(4000):
                connection.sendall(frames.ContinuationFrame(1, bytes(16_384)).serialize())
        assert proxy.request().not_http == 0


def test_a_delay_precedes_an_error(proxy, client) -> None:
    """Two faults combine into a slow failure."""
    with proxy.fault("request-delay", delay="200ms") as delayed, proxy.fault("request-error", path="bad"):
        for path, status in (("/good", 200), ("/bad", 503)):
            start = time.monotonic()
            assert fetch(client, path)[0] == status
            assert time.monotonic() - start >= 0.2
        assert delayed() == 2


def test_a_delayed_response_does_not_hold_up_others(proxy, client) -> None:
    """Another connection is served meanwhile, and the revert releases the response."""
    with proxy.connect() as slow:
        with proxy.fault("request-delay", delay="1h", path="slow"):
            slow.sendall(b"GET /slow HTTP/1.0\r\n\r\n")
            assert fetch(client) == (200, b"GET / ")
            assert is_silent(slow)
        assert read_to_end(slow).endswith(b"GET /slow ")


@pytest.mark.parametrize("request_line", [b"GET /", b"GET /stream", b"GET /empty", b"HEAD /"])
@pytest.mark.parametrize("version", [b"1.0", b"1.1"])
def test_a_cut_response_can_never_be_taken_for_a_whole_one(service, proxy, request_line, version) -> None:
    """The caller gets a part of the response and then a reset, whatever the framing."""
    request, received = b"%s HTTP/%s\r\nHost: api\r\n\r\n" % (request_line, version), bytearray()
    whole = exchange(service, request, random.Random(0))
    with proxy.fault("response-cut") as affected, proxy.connect() as connection:
        connection.sendall(request)
        with pytest.raises(ConnectionResetError):  # noqa: PT012  # the reset follows the data
            while data := connection.recv(1000):
                received += data
        assert affected() == 1
    assert 0 < len(received) < len(whole)
    assert whole.startswith(received)


@pytest.mark.parametrize(("path", "status"), [(b"/good", b"200"), (b"/bad", b"503")])
def test_a_caller_that_waits_for_continue_is_answered(proxy, path, status) -> None:
    """The interim response is not taken for the final one."""
    with proxy.fault("request-error", path="bad"), proxy.connect() as connection:
        connection.sendall(b"PUT %s HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n" % path)
        assert connection.recv(1000).startswith(b"HTTP/1.1 100")
        connection.sendall(b"hi")
        assert connection.recv(1000).split()[1] == status


def test_an_offer_of_http2_is_withheld_and_keeps_its_body(proxy, client) -> None:
    """The connection stays on HTTP/1.1, where later requests can be found."""
    assert fetch(client, "/", "POST", b"body", connection="Upgrade", upgrade="h2c") == (200, b"POST / body")
    with proxy.fault("request-error"):
        assert fetch(client)[0] == 503


def test_a_websocket_passes_through(proxy) -> None:
    """After the switch, bytes are relayed without parsing."""
    with proxy.connect() as connection:
        connection.sendall(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        assert connection.recv(1000).startswith(b"HTTP/1.1 101")
        connection.sendall(b"\x81 hello")
        assert read_to_end(connection) == b"\x81 HELLO"
    assert proxy.request().not_http == 0


@pytest.mark.parametrize("data", [b"*1\r\n", b"PING\r\n", "GET /é HTTP/1.1\r\n\r\n".encode(), b"GET / HTTP/1.1\n\n"])
def test_another_protocol_passes_and_is_counted(tmp_path, data) -> None:
    """The system keeps working, and the counter lets a fault report the wrong `protocol`."""
    with serving(lambda peer: peer.sendall(peer.recv(100))) as port, proxy_for(port, tmp_path) as proxy:
        with proxy.connect() as connection:
            connection.sendall(data)
            assert read_to_end(connection) == data
        assert (proxy.request().requests, proxy.request().not_http) == (0, 1)


def test_a_tunnel_through_a_forward_proxy_passes(tmp_path) -> None:
    """After CONNECT, the bytes are not HTTP."""

    def tunnel(peer: socket.socket) -> None:
        peer.recv(1000)
        peer.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        peer.sendall(peer.recv(1000))

    with serving(tunnel) as port, proxy_for(port, tmp_path) as proxy, proxy.connect() as connection:
        connection.sendall(b"CONNECT api:443 HTTP/1.1\r\nHost: api\r\n\r\n")
        assert connection.recv(1000).startswith(b"HTTP/1.1 200")
        connection.sendall(b"\x16\x03")
        assert read_to_end(connection) == b"\x16\x03"


@pytest.mark.parametrize("kind", ["connection-reset", "connection-hang", "connection-delay", "request-delay", "response-cut"])
def test_each_attempt_is_counted_once_when_it_arrives(proxy, kind) -> None:
    """That holds on a kept connection, on a new one, and on one that never sends, and the revert adds nothing."""
    request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"
    with proxy.connect() as kept:
        kept.sendall(request)
        kept.recv(1000)
        with proxy.fault(kind, delay="1h"), proxy.connect() as new, proxy.connect():
            kept.sendall(request)
            new.sendall(request)
            expected = 4 if kind.startswith("connection") else 3
            proxy.wait_until_met(kind, 2)
            wait_for(lambda: proxy.request().requests >= expected, within=30, what="the count")
    assert proxy.request().requests == expected
