"""Tests of the tunnel that carries connections to Services, with both of its ends in this process."""

import asyncio
import contextlib
import socket

import pytest

from meshkit_chaos.environments.kinds.kubernetes.injector.service_client import Relay
from meshkit_chaos.environments.kinds.kubernetes.pods.service_tunnel import ServiceTunnel
from meshkit_chaos.environments.network.timeouts import MemberTimeout
from meshkit_chaos.slo import Duration

HOST = "web.shop.svc"


@contextlib.asynccontextmanager
async def open_tunnel():
    """Yield a tunnel, the pod's end of it, and the port of a Service that repeats a line 1,000 times and then closes."""

    async def answer(reader, writer):
        with contextlib.closing(writer):
            writer.write(await reader.readline() * 1000)

    relay, (near, far) = Relay("shop"), socket.socketpair()
    relay._addresses[HOST] = ["127.0.0.1"]
    pod = await asyncio.open_connection(sock=far)
    serving, tunnel = asyncio.create_task(relay.serve(*pod)), ServiceTunnel(await asyncio.open_connection(sock=near))
    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        yield tunnel, pod[1], server.sockets[0].getsockname()[1]
        await tunnel.close()
        await serving
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)


def test_concurrent_connections_get_their_own_whole_response():
    """Each response spans several frames, and ends with its connection."""

    async def ask(tunnel, port, number):
        reader, writer = await tunnel.connect(HOST, port)
        with contextlib.closing(writer):
            writer.write(line := b"%0199d\n" % number)
            return await reader.read() == line * 1000

    async def main():
        async with open_tunnel() as (tunnel, _, port):
            return await asyncio.gather(*(ask(tunnel, port, number) for number in range(30)))

    assert asyncio.run(main()) == [True] * 30


def test_a_refusal_leaves_the_tunnel_usable():
    """The pod also refuses hosts outside the members' namespace."""

    async def main():
        async with open_tunnel() as (tunnel, _, port):
            with socket.socket() as closed:
                closed.bind(("127.0.0.1", 0))
                for address in ((HOST, closed.getsockname()[1]), ("web.other.svc", port)):
                    with pytest.raises(ConnectionRefusedError):
                        await tunnel.connect(*address)
            await tunnel.ping()
            return tunnel.is_open

    assert asyncio.run(main())


def test_a_broken_tunnel_is_not_the_systems_failure():
    """The request's connection ends, and its stopwatch knows why."""

    async def main():
        async with open_tunnel() as (tunnel, pod, port):
            async with (timer := MemberTimeout(Duration.parse("60s"))):
                reader, writer = await tunnel.connect(HOST, port)
                pod.close()
                with contextlib.closing(writer):
                    assert await reader.read() == b""
            return tunnel.is_open, bool(timer.stopwatch.inconclusive_reason(succeeded=False))

    assert asyncio.run(main()) == (False, True)
