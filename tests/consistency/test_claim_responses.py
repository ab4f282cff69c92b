"""Tests of how a real server's response to a ``claim`` is classified."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from meshkit_chaos.environments.secret_resolution_and_redaction import Secrets
from meshkit_chaos.environments.workload_clients.request_client import RequestClient
from meshkit_chaos.network.member_http_clients import member_client
from meshkit_chaos.slo import HttpCheck, TcpCheck
from meshkit_chaos.slo.workload import Request, RequestTemplate, Workload


async def claim(response, fail):
    """Send a claim to a server that answers with a line of text, or with an HTTP status."""

    async def answer(reader, writer):
        await reader.read(4096)
        writer.write(response if isinstance(response, bytes) else b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % response)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server, member_client(None, Path()) as http:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        tcp = TcpCheck(address=address, send="?", expect="YES", until="\n")
        template = RequestTemplate(check=tcp if isinstance(response, bytes) else HttpCheck(url=f"http://{address}"), fail=fail)
        host = SimpleNamespace(connect=asyncio.open_connection)
        access = SimpleNamespace(values={"a": {}}, secrets=Secrets({}, folder=Path()), http=http, location=lambda _: host)
        client = RequestClient(Workload(name="w", model="lock", operations=("claim",), requests={"claim": template}), access)
        reply = await client.send("a", Request("claim", "key", None, "client"))
        await client.close()
    return "declined" if reply.declined else reply.outcome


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
    assert asyncio.run(claim(response, fail)) == outcome
