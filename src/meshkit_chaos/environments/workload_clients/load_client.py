"""The client of a request load, which sends many requests at once and opens connections as they are needed."""

import asyncio
import math
import ssl
from collections import defaultdict, deque
from functools import cached_property
from typing import Final

import httpx2
from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.network.http_clients import tls_context
from meshkit_chaos.environments.templates import map_check_strings, render
from meshkit_chaos.environments.workload_clients.access import ClientAccess
from meshkit_chaos.environments.workload_clients.load_protocols import (
    Connection,
    Exchange,
    GrpcHealthExchange,
    HttpExchange,
    TcpExchange,
)
from meshkit_chaos.scenario.environment.settings import TlsFiles
from meshkit_chaos.slo import HttpCheck, TcpCheck
from meshkit_chaos.slo.workload import GrpcHealthCheck, Reply, Request, RequestLoad

_NEW_CONNECTIONS_PER_S: Final = 100
"""A load balancer chooses a member only for a new connection, so a load that kept its connections would miss what new clients
see. Many more would use up the local ports, each of which stays reserved for a minute."""
_OK: Final = Reply("ok")


class LoadClient:
    """Sends the request of a load. Unlike other workload clients, it takes concurrent calls of ``send``."""

    def __init__(self, load: RequestLoad, access: ClientAccess) -> None:
        self._load, self._access = load, access
        self._exchanges: dict[str, Exchange] = {}
        self._idle: defaultdict[tuple[str, int], deque[Connection]] = defaultdict(deque)
        headers = load.check.headers.items() if isinstance(load.check, HttpCheck) else ()
        wish = next((value.lower() for name, value in headers if name.lower() == "connection"), "")
        usual = math.ceil(load.rate / _NEW_CONNECTIONS_PER_S)
        self._requests_per_connection = {"keep-alive": math.inf, "close": 1}.get(wish, usual)

    async def prepare(self) -> None:
        """Encode the request for each member. Raises EnvironmentProblem if it cannot be sent."""
        try:
            self._exchanges = {member: self._build_exchange(member) for member in self._access.values}
        except (ValueError, httpx2.InvalidURL) as error:
            raise EnvironmentProblem(f"the request of a load cannot be sent: {error}") from None

    def _build_exchange(self, member: str) -> Exchange:
        def fill(text: str) -> str:
            return self._access.secrets.reveal(render(text, self._access.values[member]))

        if isinstance(check := self._load.check, GrpcHealthCheck):
            return GrpcHealthExchange(structs.replace(check, address=fill(check.address)))
        filled = map_check_strings(check, fill)
        assert isinstance(filled, HttpCheck | TcpCheck)
        return HttpExchange(filled) if isinstance(filled, HttpCheck) else TcpExchange(filled)

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        files, folder = self._access.tls
        context = tls_context(files or TlsFiles(), folder, of="the members")  # the context for None is shared
        context.set_alpn_protocols([exchange.alpn for exchange in self._exchanges.values() if exchange.alpn][:1])
        return context

    async def send(self, member: str, request: Request) -> Reply:  # noqa: ARG002  # every request is the same
        """Send the request once. Like Go's client, repeat a read that met a kept connection as the server closed it."""
        exchange = self._exchanges[member]
        closes_late = self._access.watch_relay(exchange.host, exchange.port)
        kept = self._take_idle(exchange)
        try:
            if kept is not None:
                try:
                    return await self._perform(exchange, kept)
                except OSError:
                    if kept.answered or self._load.writes:
                        raise
            streams = await self._access.location(member).connect(exchange.host, exchange.port)
            reply = await self._perform(exchange, Connection(*streams, closes_late=closes_late))
            return reply if kept is None else structs.replace(reply, repeated=True)
        except OSError as error:
            return Reply("fail", error=_describe(error))

    def _take_idle(self, exchange: Exchange) -> Connection | None:
        idle = self._idle[exchange.host, exchange.port]
        while idle:
            connection = idle.popleft()
            if not (connection.reader.at_eof() or connection.writer.is_closing()):
                return connection
            connection.close()
        return None

    async def _perform(self, exchange: Exchange, connection: Connection) -> Reply:
        connection.answered = connection.reusable = False
        try:
            if exchange.alpn and not connection.requests:
                await connection.writer.start_tls(self._tls, server_hostname=exchange.host)
            connection.requests += 1
            problem = await exchange.perform(connection)
        finally:
            if connection.reusable and connection.requests < self._requests_per_connection:
                self._idle[exchange.host, exchange.port].append(connection)
            else:
                connection.close()
        return Reply("fail", error=problem) if problem else _OK

    async def close(self) -> None:
        for idle in self._idle.values():
            while idle:
                idle.pop().close()
        await asyncio.sleep(0)  # a transport closes its socket in the next iteration


def _describe(error: OSError) -> str:
    """Return a short text that equal errors share. asyncio's own text for a refusal is only "Connect call failed"."""
    if isinstance(error, ConnectionRefusedError) and error.errno and "call failed" in str(error):
        return "connection refused"
    return error.strerror or str(error) or type(error).__name__
