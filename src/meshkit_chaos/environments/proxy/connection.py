"""A caller's socket joined with one to the service, and the faults that apply to any TCP protocol."""

import asyncio
import contextlib
import fcntl
import re
import socket
import struct
import termios
from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Final, cast

from meshkit_chaos.environments.proxy.active_faults import ActiveFault, DelayLine, Headers, ProxyState, Treatment

MAX_HELD_BYTES: Final = 2**20
"""How much is held back for one socket before the proxy stops reading from it."""
MAX_HEADER_BYTES: Final = 2**20
"""The largest head of a request or response. Go's server has the same limit, and most others have a lower one."""
_BACKLOG_GAP_S: Final = 0.1
"""A service that has been silent for this long, although the proxy was reading, has no backlog left."""
_INTERIM_RESPONSES: Final = re.compile(rb"(?:HTTP/1\.1 10[02-9][^\r]*\r\n(?:[^\r]+\r\n)*\r\n)+")


class End(Enum):
    """How the other end stopped sending."""

    CLOSED = auto()
    RESET = auto()


def reset_on_close(sock: socket.socket) -> None:
    with contextlib.suppress(OSError):  # it may be closed already
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


class Side(asyncio.BufferedProtocol):
    """One of the two sockets of a connection. What it reads goes to ``on_data`` and ``on_end``, which a protocol replaces."""

    peer: Side
    transport: asyncio.Transport

    def __init__(self, connection: Connection, *, is_caller: bool) -> None:
        self.on_data: Callable[[bytes], None] = self.forward
        self.on_end: Callable[[End], None] = self.forward_end
        self.delay_next: Sequence[ActiveFault] = ()
        """The delays of the next final HTTP/1.1 response."""
        self.held_for = 0.0
        """How many seconds ago the item that is being delivered arrived."""
        self.is_writable, self.is_lost, self.has_ended = True, False, False
        self.line = DelayLine[tuple[bytes | End, float]](connection.state, self._deliver)
        self._now = asyncio.get_running_loop().time
        self._backlog_since = self._last_read_at = 0.0
        self._is_retired = False
        self._connection, self._state, self._is_caller = connection, connection.state, is_caller
        self._early: list[bytes | End] | None = []
        self._held_bytes = 0
        self._pauses: set[str] = set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def start(self) -> None:
        """Pass on what arrived while the other socket was not connected yet."""
        early, self._early = self._early or [], None
        for item in early:
            self._receive(item)

    def get_buffer(self, sizehint: int) -> memoryview:
        del sizehint
        return self._state.read_buffer

    def buffer_updated(self, nbytes: int) -> None:
        data = self._state.read_buffer[:nbytes].tobytes()
        self._state.last_used_at = self._now()
        if self._state.on_connections or self.delay_next or self.line.items or self._early is not None:
            self._receive(data)
        else:
            self.on_data(data)

    def eof_received(self) -> bool:
        self.has_ended = True
        self._receive(End.CLOSED)
        return self.transport.can_write_eof()

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_writable, self.is_lost = False, True
        self._connection.forget_if_lost()
        if not self._connection.is_closed and (exc is not None or not self.has_ended):
            self._receive(End.CLOSED if exc is None else End.RESET)

    def _receive(self, item: bytes | End) -> None:
        if self._is_retired:
            return
        if self._early is not None:
            self._early.append(item)
            return
        if isinstance(item, End):
            if self._is_caller:
                self.peer.line.note_caller_gave_up()
                self._connection.on_caller_end()
            self.line.put((item, self._now()), () if self._is_caller else self._state.on_connections, is_evidence=False)
            return
        for fault in self._state.on_connections:
            fault.seen += 1
            if fault.rule.action in {"reset", "refuse"} and (self._is_caller or not self._connection.awaits_request):
                fault.affected += 1
                self._connection.reset()
                if self._is_caller:  # nothing can be sent any more, but the requests in it are counted
                    self.on_data(item)
                return
        if self._is_caller:  # only the service's data is held back, so that requests are counted when they arrive
            self.peer.end_backlog_if_read()
            self.on_data(item)
        else:
            self._hold(item)

    def _hold(self, data: bytes) -> None:
        """Pass data on after its delays.

        Data that the service could not send while the proxy was not reading is its backlog. Its delay runs from that time, or
        a large response would pay it again for each ``MAX_HELD_BYTES``.
        """
        delays, now = [fault for fault in self._state.on_connections if fault.delay_s], self._now()
        if self.delay_next and not _INTERIM_RESPONSES.fullmatch(data):
            delays += self.delay_next
            self.delay_next, self._backlog_since = (), 0
        if now - self._last_read_at > _BACKLOG_GAP_S:
            self._backlog_since = 0
        self._last_read_at = now
        self._held_bytes += len(data)
        self.line.put((data, now), delays, since=self._backlog_since)
        if self._held_bytes > MAX_HELD_BYTES:
            self._backlog_since = self._backlog_since or now
            self.set_paused("held", paused=True)

    def end_backlog_if_read(self) -> None:
        """Let the next data pay its whole delay, because it can be the answer to a new request."""
        if self._backlog_since and not self._pauses and not self.transport.is_closing():
            unread = fcntl.ioctl(self.transport.get_extra_info("socket").fileno(), termios.FIONREAD, bytes(4))
            self._backlog_since *= any(unread)

    def _deliver(self, held: tuple[bytes | End, float]) -> None:
        item, arrived_at = held
        self.held_for = self._now() - arrived_at
        if isinstance(item, End):
            self.on_end(item)
        else:
            self._held_bytes -= len(item)
            self.set_paused("held", paused=self._held_bytes > MAX_HELD_BYTES)
            self.on_data(item)
        self.held_for = 0

    def retire(self) -> None:
        """Close this socket without any effect on the other."""
        self._is_retired = True
        self.on_data, self.on_end = lambda _: None, lambda _: None
        self.line.discard()
        self.transport.abort()
        self.resume_writing()

    def write(self, data: bytes) -> None:
        if self.is_writable and not self.transport.is_closing():
            self.transport.write(data)

    def forward(self, data: bytes) -> None:
        self.peer.write(data)

    def forward_end(self, end: End) -> None:
        """Close the other socket in the same way. After a half-close, data can still flow in the other direction."""
        if end is End.RESET:
            self._connection.reset()
        elif not (self.is_writable and self.transport.can_write_eof()):
            self._connection.close()
        elif self.peer.is_writable:
            self.peer.is_writable = False
            with contextlib.suppress(OSError):  # its own error follows
                self.peer.transport.write_eof()

    def pause_writing(self) -> None:
        self.peer.set_paused("slow reader", paused=True)

    def resume_writing(self) -> None:
        self.peer.set_paused("slow reader", paused=False)

    def set_paused(self, reason: str, *, paused: bool) -> None:
        """Stop or resume reading for one reason. Reading resumes when no reason is left."""
        if paused == (reason in self._pauses):
            return
        self._pauses ^= {reason}
        self._last_read_at = self._now()
        if not self.transport.is_closing() and not self.has_ended:
            (self.transport.pause_reading if self._pauses else self.transport.resume_reading)()


class Connection:
    """The two sockets of one caller. Without a protocol, bytes pass unchanged."""

    def __init__(self, state: ProxyState, open_connections: set[Connection], *, is_counted: bool) -> None:
        self.is_counted = is_counted
        """Whether the connection itself was counted, in place of its first request."""
        self.state, self._open = state, open_connections
        self.is_closed = False
        self.awaits_request = False
        """An HTTP caller has sent nothing yet. A reset for the service's greeting would look like a failure to connect."""
        self.on_close: Callable[[], None] = lambda: None
        self.on_caller_end: Callable[[], None] = lambda: None
        self.reconnect: Callable[[Callable[[], None]], None] = lambda _: None
        """Connects to the service again, and then calls its argument. It resets the caller if that fails."""
        self.caller = Side(self, is_caller=True)
        self.set_service(Side(self, is_caller=False))

    def count_request(self, method: bytes, path: bytes, headers: Headers) -> Treatment:
        """Count a request, and decide what happens to it."""
        self.state.requests += not self.is_counted
        self.is_counted = False
        return self.state.treat(method, path, headers)

    def set_service(self, service: Side) -> None:
        self.service = service
        self.caller.peer, service.peer = service, self.caller

    def start(self) -> None:
        """Begin to relay, once both sockets are connected."""
        self._open.add(self)
        self.forget_if_lost()
        self.caller.start()
        self.service.start()

    def close(self) -> None:
        """Close both sockets when what was written to them has been sent."""
        self._stop()
        self.caller.transport.close()
        self.service.transport.close()

    def reset(self) -> None:
        self._stop()
        for side in (self.caller, self.service):
            if not side.is_lost:
                if not side.transport.is_closing():
                    reset_on_close(side.transport.get_extra_info("socket"))
                side.transport.abort()

    def forget_if_lost(self) -> None:
        if self.caller.is_lost and self.service.is_lost:
            self._open.discard(self)

    def _stop(self) -> None:
        self.is_closed = True
        self.caller.line.discard()
        self.service.line.discard()
        self.on_close()
