"""Tests of how a real server's response to an operation is classified."""

import asyncio
import contextlib
from pathlib import Path
from types import SimpleNamespace

import pytest

from meshkit_chaos.environments.network.http_clients import member_client
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.workload_clients.clients import RequestClient
from meshkit_chaos.slo import HttpCheck, TcpCheck
from meshkit_chaos.slo.workload import Request, RequestTemplate, ValueSource, Workload


async def exchange(f, response, fail="", value=None, *, hangs=False):
    """Send an operation to a server that answers with a line of text, or with an HTTP status."""

    async def answer(reader, writer):
        await reader.read(4096)
        writer.write(response if isinstance(response, bytes) else b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % response)
        if hangs:
            await reader.read()
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server, member_client(None, Path()) as http:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        tcp = TcpCheck(address=address, send="?", expect="YES", until="\n")
        check = tcp if isinstance(response, bytes) else HttpCheck(url=f"http://{address}", status=(200, 204))
        template = RequestTemplate(check=check, fail=fail, value=value)
        host = SimpleNamespace(connect=asyncio.open_connection)
        access = SimpleNamespace(values={"a": {}}, secrets=Secrets({}, folder=Path()), http=http, location=lambda _: host)
        client = RequestClient(Workload(name="w", model="queue", operations=(f,), requests={f: template}), access)
        async with asyncio.timeout(1 if hangs else None):
            reply = await client.send("a", Request(f, "key", None, "client"))
        await client.close()
    return reply


async def send(*arguments, **options):
    reply = await exchange(*arguments, **options)
    return "declined" if reply.declined else reply.outcome


def test_a_response_without_its_end_is_quoted():
    """It is often the server's error. The outcome stays unknown, even if the fragment matches ``fail``."""
    reply = asyncio.run(exchange("enqueue", b"ERR no such stream", "^ERR"))
    assert (reply.outcome, reply.error.endswith(": ERR no such stream")) == ("unknown", True)
    with pytest.raises(TimeoutError) as timeout:
        asyncio.run(exchange("enqueue", b"ERR no such stream", hangs=True))
    assert timeout.value.__context__.__notes__[0].endswith(": ERR no such stream")  # where the runner finds it


@pytest.mark.parametrize(
    ("response", "fail", "outcome"),
    [
        (b"NO\n", "", "declined"),
        (b"NO\n", "^NO", "declined"),
        (b"ERR forbidden\n", "^NO", "unknown"),
        (404, "", "declined"),
        (503, "", "fail"),
        (403, "", "unknown"),
        (403, "^status 403", "fail"),
        (502, "^status 503", "unknown"),
    ],
)
def test_an_error_is_not_taken_for_a_no(response, fail, outcome):
    """Otherwise a member that rejects the request would count as a working follower."""
    assert asyncio.run(send("claim", response, fail)) == outcome


@pytest.mark.parametrize(
    ("f", "status", "outcome"), [("dequeue", 204, "ok"), ("dequeue", 200, "ok"), ("drain", 200, "unknown")]
)
def test_an_empty_response_to_a_dequeue_is_an_empty_queue(f, status, outcome):
    """An empty drain needs a list, because mistaking it would report every message as lost."""
    assert asyncio.run(send(f, status, value=ValueSource(path="message"))) == outcome


@pytest.mark.parametrize(("notice", "connections"), [(b"", 1), (b"PING\n", 3), (b"YES 0\n", 3), (b"\n", 3)])
def test_data_between_two_requests_is_no_response(notice, connections):
    """Otherwise every later request would get the response of the one before it."""
    writers = []

    async def answer(reader, writer):
        writers.append(writer)
        with (
            contextlib.closing(writer),
            contextlib.suppress(ConnectionError),
        ):  # the client resets a connection with unread data
            while request := await reader.read(4096):
                writer.write(b"YES %s\n" % request)

    async def read_three_times():
        async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
            check = TcpCheck(address=f"127.0.0.1:{server.sockets[0].getsockname()[1]}", send="${key}", expect="YES", until="\n")
            requests = {"read": RequestTemplate(check=check, value=ValueSource(pattern="([0-9])"))}
            host = SimpleNamespace(connect=asyncio.open_connection)
            access = SimpleNamespace(values={"a": {}}, secrets=Secrets({}, folder=Path()), http=None, location=lambda _: host)
            client, values = (
                RequestClient(Workload(name="w", model="register", operations=("read",), requests=requests), access),
                [],
            )
            for key in "123":
                values.append((await client.send("a", Request("read", key, None, "client"))).value)
                writers[-1].write(notice)
                await asyncio.sleep(0.02)
            await client.close()
        return values

    assert (asyncio.run(read_three_times()), len(writers)) == ([1, 2, 3], connections)
