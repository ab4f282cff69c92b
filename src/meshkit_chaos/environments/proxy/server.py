"""The main loop of a proxy process, which accepts callers and answers on the control socket.

The proxy listens only while its service accepts connections. Callers therefore find a closed port when the service is down,
and a check that only connects does not succeed because of the proxy.
"""

import asyncio
import contextlib
import errno
import ipaddress
import os
import re
import resource
import select
import socket
import ssl
import sys
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any, Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.tls import create_tls_context
from meshkit_chaos.environments.proxy.active_faults import DelayLine, ProxyState, RequestMatcher
from meshkit_chaos.environments.proxy.callers import UnseenCallers
from meshkit_chaos.environments.proxy.connection import MAX_HELD_BYTES, Connection, Side, reset_on_close
from meshkit_chaos.environments.proxy.control import ControlRequest, FaultCounts, ProxyLaunch, ProxyStatus, control_socket_path
from meshkit_chaos.environments.proxy.http1 import Http1Relay
from meshkit_chaos.environments.proxy.http2 import PREFACE, Http2Relay
from meshkit_chaos.environments.proxy.kernel import is_listening
from meshkit_chaos.faults import Impose, Lift
from meshkit_chaos.faults.conditions import RequestFilter
from meshkit_chaos.scenario.environment.settings import TlsFiles
from meshkit_chaos.slo.json_codec import decode, encode

Locate = Callable[[], Awaitable[tuple[str, int] | None]]
"""Returns the current address of the service, or None if that is unknown. Raises OSError if it has none."""
_RETRY_S: Final = 0.025
_RELOCATE_S: Final = 0.25
_PROBE_TIMEOUT_S: Final = 1.0
_ENDING_S: Final = 10.0
"""The longest that the port stays closed for a kill whose end is never reported."""
_BACKLOG: Final = 4096
_IP_FREEBIND: Final = 15
_REQUEST_LINE: Final = re.compile(rb"[\r\n]*[A-Z-]+( |$)")
_PROTOCOLS: Final = ("h2", "http/1.1")


def _relay_requests(connection: Connection) -> None:
    """Relay a connection as HTTP/2 or HTTP/1.1, as the caller's first bytes determine. Anything else passes unchanged."""
    caller, service = connection.caller, connection.service
    start, greeting = bytearray(), bytearray()
    connection.awaits_request = True

    def on_first_bytes(data: bytes) -> None:
        start.extend(data)
        connection.awaits_request = False
        if len(start) < len(PREFACE) and PREFACE.startswith(start):
            return
        if start.startswith(PREFACE):
            Http2Relay(connection)
            del start[: len(PREFACE)]
        elif _REQUEST_LINE.match(start):
            Http1Relay(connection)
        else:
            connection.state.not_http += 1
            caller.on_data, service.on_data = caller.forward, service.forward
        caller.on_data(bytes(start))
        service.on_data(bytes(greeting))
        service.set_paused("greeting", paused=False)

    def on_greeting(data: bytes) -> None:
        greeting.extend(data)
        service.set_paused("greeting", paused=len(greeting) > MAX_HELD_BYTES)

    caller.on_data, service.on_data = on_first_bytes, on_greeting


def _tls_context(files: TlsFiles, purpose: ssl.Purpose, protocols: tuple[str, ...]) -> ssl.SSLContext:
    context = create_tls_context(purpose, ca_file=files.ca)
    context.load_cert_chain(files.certificate, files.key)
    context.set_alpn_protocols(protocols)
    return context


def _negotiated_protocol(transport: asyncio.BaseTransport) -> str:
    return transport.get_extra_info("ssl_object").selected_alpn_protocol() or "http/1.1"


class Proxy:
    """A proxy in front of one service."""

    def __init__(self, launch: ProxyLaunch, locate: Locate | None = None) -> None:
        self._launch, self._locate, self._clock = launch, locate, SystemClock()
        self._state = ProxyState(self._update_listeners)
        self._interfaces = [ipaddress.ip_interface(text) for text in launch.listen]
        self._address = None if locate else (launch.service_host, launch.service_port)
        self._unreachable = "no connection has been tried yet"
        self._unseen = UnseenCallers(launch, shares_namespace=locate is None)
        self._was_listening = self._had_connections = False
        self._ending_until = 0.0
        self._refusing_since: float | None = None
        self._listeners: list[socket.socket] = []
        self._closed_since, self._closed_ns = self._clock.monotonic_ns(), 0
        self._connections: set[Connection] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        tls, offers = launch.tls, {"h2": _PROTOCOLS, "http/1.1": _PROTOCOLS[1:]}
        self._as_client = {best: _tls_context(tls, ssl.Purpose.SERVER_AUTH, offers[best]) for best in offers} if tls else {}
        self._as_server = {best: _tls_context(tls, ssl.Purpose.CLIENT_AUTH, offers[best]) for best in offers} if tls else {}

    async def serve(self) -> None:
        """Run until this is cancelled. Raises OSError if the proxy's port is taken."""
        for listener in self._bind():
            listener.close()
        with control_socket_path(Path(self._launch.folder), self._launch.service) as path:
            control = await asyncio.start_unix_server(self._answer, path)
            try:
                async with control:
                    while True:
                        await self._follow_service()
                        await asyncio.sleep(_RETRY_S)
            finally:
                for layer in tuple(self._state.faults):
                    self._state.lift(layer)
                self._close_listeners()
                await asyncio.gather(*self._tasks)
                for connection in tuple(self._connections):
                    connection.reset()

    async def _follow_service(self) -> None:
        """Look up the service's address, and test it if the last connection failed or its listener is gone."""
        try:
            if self._locate is not None:
                await asyncio.sleep(0 if self._unreachable else _RELOCATE_S)
                self._address = await self._locate() or self._address
            else:
                listens = is_listening(self._launch.service_host, self._launch.service_port)
                if self._was_listening and not listens:
                    self._unreachable = "connection refused"
                    self._update_listeners()
                self._was_listening = listens
            if self._unreachable and self._address is not None:
                async with asyncio.timeout(_PROBE_TIMEOUT_S):
                    (await self._connect(asyncio.Protocol(), "h2")).abort()
                self._unreachable = ""
        except OSError as error:
            self._note_unreachable(error)
        self._update_listeners()

    def _note_unreachable(self, error: OSError) -> None:
        if error.errno in {errno.EMFILE, errno.ENFILE, errno.EADDRNOTAVAIL}:  # the proxy's own shortage
            raise error
        is_plain = error.errno in errno.errorcode and not isinstance(error, ssl.SSLError)
        self._unreachable = os.strerror(error.errno or 0).lower() if is_plain else str(error) or "it did not respond"

    async def _connect(self, protocol: asyncio.BaseProtocol, best: str) -> asyncio.Transport:
        assert self._address is not None
        loop = asyncio.get_running_loop()
        (host, port), tls = self._address, self._as_client.get(best)
        sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, proto=socket.IPPROTO_TCP)
        try:
            sock.setblocking(False)
            await loop.sock_connect(sock, self._address)
        except BaseException:
            sock.close()
            raise
        self._unseen.own.add_ports((sock.getsockname()[1], port))  # a handshake that fails has carried data too
        transport, _ = await loop.create_connection(lambda: protocol, sock=sock, ssl=tls, server_hostname=host if tls else None)
        self._unseen.own.add(transport)
        return transport

    def _bind(self) -> list[socket.socket]:
        listeners = []
        for interface in self._interfaces:
            listeners.append(listener := socket.socket())
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)  # Podman creates a network's address with its first container
            listener.bind((str(interface.ip), self._launch.port))
        return listeners

    def _update_listeners(self) -> None:
        """Open or close the port, and reset the open connections when a refusal begins."""
        now = asyncio.get_running_loop().time()
        self._unseen.set_watching(watching=bool(self._state.faults))
        refuses = any(fault.rule.action == "refuse" for fault in self._state.on_connections)
        if not refuses:
            self._refusing_since = None
        elif self._refusing_since is None:
            self._refusing_since, self._had_connections = now, bool(self._connections)
            self._close_listeners()
            for connection in tuple(self._connections):
                connection.reset()
            self._unseen.begin_refusal()
        if refuses or self._unreachable or now < self._ending_until:
            self._close_listeners()
        elif not self._listeners:
            self._listeners = self._bind()
            self._closed_ns += self._clock.monotonic_ns() - self._closed_since
            for listener, interface in zip(self._listeners, self._interfaces, strict=True):
                listener.listen(_BACKLOG)
                listener.setblocking(False)
                asyncio.get_running_loop().add_reader(listener, self._accept, listener, interface)

    def _close_listeners(self) -> None:
        if self._listeners:
            self._closed_since = self._clock.monotonic_ns()
        while self._listeners:
            asyncio.get_running_loop().remove_reader(listener := self._listeners.pop())
            listener.close()

    def _accept(self, listener: socket.socket, interface: ipaddress.IPv4Interface | ipaddress.IPv6Interface) -> None:
        try:
            sock, (host, _) = listener.accept()
        except BlockingIOError, ConnectionAbortedError:
            return
        if ipaddress.ip_address(host) not in interface.network:
            reset_on_close(sock)
            sock.close()
            return
        # A fault on connections can stop a caller before its first request, and that attempt must count too.
        is_counted = self._launch.protocol == "tcp" or bool(self._state.on_connections)
        self._state.requests += is_counted
        self._state.last_used_at = asyncio.get_running_loop().time()
        self._spawn(self._join(sock, Connection(self._state, self._connections, is_counted=is_counted)))

    def _spawn(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _delay_handshake(self, sock: socket.socket) -> bool:
        """Apply the faults on connections to the proxy's own TLS handshake. Return whether the caller is still waiting."""
        due, hangups = asyncio.Event(), select.poll()
        hangups.register(sock, select.POLLRDHUP)
        line = DelayLine[None](self._state, lambda _: due.set())
        line.put(None, [fault for fault in self._state.on_connections if fault.delay_s])
        while not due.is_set():
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(due.wait(), _RELOCATE_S)
            if hangups.poll(0):
                line.note_caller_gave_up()
                line.discard()
                return False
        return True

    async def _reconnect(self, connection: Connection, resume: Callable[[], None]) -> None:
        """Replace the socket to the service of an HTTP/1.1 connection."""
        connection.service.retire()
        service = Side(connection, is_caller=False)
        try:
            await self._connect(service, "http/1.1")
        except OSError as error:
            connection.reset()
            self._note_unreachable(error)
            self._update_listeners()
            return
        connection.set_service(service)
        if connection.is_closed:
            service.retire()
        else:
            resume()
            connection.start()

    async def _join(self, sock: socket.socket, connection: Connection) -> None:
        """Connect a caller to the service. With TLS, both must speak the same version of HTTP."""
        loop = asyncio.get_running_loop()
        if self._launch.tls and not await self._delay_handshake(sock):
            sock.close()
            return
        try:
            to_service = await self._connect(connection.service, "h2")
        except OSError as error:
            reset_on_close(sock)
            sock.close()
            self._note_unreachable(error)
            self._update_listeners()
            return
        best = _negotiated_protocol(to_service) if self._launch.tls else ""
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            to_caller, _ = await loop.connect_accepted_socket(lambda: connection.caller, sock, ssl=self._as_server.get(best))
        except OSError:  # the caller has rejected the certificate, or does not speak TLS
            to_service.abort()
            return
        if best == "h2" and _negotiated_protocol(to_caller) != best:
            to_service.set_protocol(asyncio.Protocol())
            to_service.abort()
            connection.set_service(Side(connection, is_caller=False))
            try:
                await self._connect(connection.service, "http/1.1")
            except OSError:
                to_caller.abort()
                return
        if self._launch.protocol != "tcp":
            connection.reconnect = lambda resume: self._spawn(self._reconnect(connection, resume))
            _relay_requests(connection)
        connection.start()
        if self._refusing_since is not None:  # it was accepted just before the port closed
            connection.reset()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            if not (line := await reader.readline()):
                return
            request = decode(line, ControlRequest)
            if request.service_is_ending is not None:
                self._ending_until = asyncio.get_running_loop().time() + _ENDING_S if request.service_is_ending else 0
                self._unreachable = "it was killed"
                self._update_listeners()
            for selection in set(request.count) - self._state.counted.keys():
                self._state.counted[selection] = RequestMatcher(selection)
            match request.change:
                case Impose() as call:
                    self._state.impose(call)
                case Lift(layer=layer):
                    self._state.lift(layer)
                case None:
                    pass
            await asyncio.sleep(0)  # a connection that the fault has reset is closed in the next iteration
            writer.write(encode(self._status(request.count)) + b"\n")

    def _count_refused(self) -> int:
        """Callers are expected if connections were open, or if one came no longer before the refusal than that has lasted."""
        if (since := self._refusing_since) is None:
            return 0
        was_used = since - self._state.last_used_at <= asyncio.get_running_loop().time() - since
        return self._unseen.count_refused(expects_callers=was_used or self._had_connections)

    def _status(self, filters: tuple[RequestFilter, ...]) -> ProxyStatus:
        now, state = self._clock.monotonic_ns(), self._state
        for fault in state.on_connections:
            if fault.rule.action == "refuse":
                fault.affected = max(fault.affected, self._count_refused())
        return ProxyStatus(
            at=now,
            requests=state.requests,
            closed_ns=self._closed_ns + (0 if self._listeners else now - self._closed_since),
            unreachable=self._unreachable,
            not_http=state.not_http,
            faults={
                layer: FaultCounts(seen=fault.seen, affected=fault.affected, held=fault.held)
                for layer, fault in state.faults.items()
            },
            selected=tuple(state.counted[selection].matched for selection in filters),
            direct=tuple(self._unseen.take_direct()),
        )


def _exit_on_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """End the proxy, and with it the run, so that its own failure is not taken for one of the system."""
    loop.default_exception_handler(context)
    os._exit(1)


def main(locate: Callable[[ProxyLaunch], Locate] | None = None) -> None:
    """Run the proxy that the first argument describes. ``locate`` finds a service whose address can change."""
    launch = decode(sys.argv[1].encode(), ProxyLaunch)
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    try:
        with asyncio.Runner() as runner:
            runner.get_loop().set_exception_handler(_exit_on_error)
            runner.run(Proxy(launch, locate(launch) if locate else None).serve())
    except OSError as error:
        sys.exit(f"port {launch.port}: {error.strerror}")


if __name__ == "__main__":
    main()
