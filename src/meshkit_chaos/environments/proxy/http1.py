"""Finds the requests and responses of an HTTP/1.1 connection with llhttp, and applies the request faults to them.

Responses pass byte for byte. Requests are written again from their parts, because the parser does not report their offsets.

A service closes a connection that has been idle for a while. If the proxy has held a response back, or has answered in its
place, that time began earlier than the caller can know. The close is then passed on as much later, and a request that comes
before it gets a new connection to the service.
"""

import asyncio
from collections import deque
from http import HTTPStatus, client
from typing import Final

import httptools

from meshkit_chaos.environments.proxy.active_faults import DelayLine, Headers, Treatment
from meshkit_chaos.environments.proxy.connection import MAX_HEADER_BYTES, MAX_HELD_BYTES, Connection, End
from meshkit_chaos.environments.proxy.responses import error_response

_NEGLIGIBLE_LAG_S: Final = 0.1
"""An idle timer that is ahead by less is not worth a new connection."""
_LINGER_S: Final = 1.0
"""How long a rejected caller may keep sending. Closing a socket with unread data would destroy the response."""
_TOO_LARGE: Final = b"HTTP/1.1 431 Request Header Fields Too Large\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"


def _be_lenient(parser: httptools.HttpRequestParser | httptools.HttpResponseParser) -> None:
    """Accept what some clients and servers accept. Rejecting a message is their business."""
    parser.set_dangerous_leniencies(lenient_headers=True, lenient_chunked_length=True)


def _header_lines(headers: Headers) -> bytes:
    return b"".join([b"%s: %s\r\n" % header for header in headers]) + b"\r\n"


class _Exchange:
    """A request that has not been answered yet. ``unsent`` holds its parts until the service gets them."""

    __slots__ = ("headers", "is_complete", "keep_alive", "method", "treatment", "unsent")

    def __init__(self, method: bytes, headers: Headers, head: bytes, treatment: Treatment, *, keep_alive: bool) -> None:
        self.method, self.headers, self.treatment, self.keep_alive = method, headers, treatment, keep_alive
        self.unsent = [] if treatment.error else [head]
        self.is_complete = False


class _Response:
    """The callbacks of the parser for one response. Interim responses, such as 100 Continue, do not complete it."""

    __slots__ = ("first_body", "is_complete", "method", "parser", "status")

    def __init__(self, method: bytes) -> None:
        self.method, self.status, self.first_body, self.is_complete = method, 0, b"", False
        self.parser = httptools.HttpResponseParser(self)
        _be_lenient(self.parser)

    def on_headers_complete(self) -> None:
        if (status := self.parser.get_status_code()) >= HTTPStatus.OK:
            self.status, self.is_complete = status, self.method == b"HEAD"

    def on_body(self, body: bytes) -> None:
        self.first_body = self.first_body or body

    def on_message_complete(self) -> None:
        self.is_complete = self.status != 0


class Http1Relay:
    """Relays one connection. The service gets a pipelined request only when the one before has been answered."""

    def __init__(self, connection: Connection) -> None:
        self._connection, self._caller, self._service = connection, connection.caller, connection.service
        self._caller.on_data, self._service.on_data = self.read_requests, self._read_response
        self._caller.on_end, self._service.on_end = self._end_requests, self._end_responses
        self._parser = httptools.HttpRequestParser(self)
        _be_lenient(self._parser)
        self._exchanges: deque[_Exchange] = deque()
        self._target = b""
        self._headers: list[tuple[bytes, bytes]] = []
        self._is_chunked = self._has_caller_closed = False
        self._receiving: _Exchange | None = None
        self._response: _Response | None = None
        self._before_cut = b""
        self._errors = DelayLine[_Exchange](connection.state, self._send_error)
        self._is_answering = False
        self._head_bytes = 0
        self._is_head_too_large = self._is_reconnecting = False
        self._loop = asyncio.get_running_loop()
        self._service_idle_since = self._caller_idle_since = self._loop.time()
        self._last_words = b""
        self._service_end: tuple[End, float] | None = None
        """How the service ended an idle connection, and after how many seconds."""
        self._end_timer: asyncio.TimerHandle | None = None
        connection.on_close, connection.on_caller_end = self._errors.discard, self._errors.note_caller_gave_up

    def read_requests(self, data: bytes) -> None:
        is_first_piece = not (self._target or self._receiving)
        self._head_bytes += len(data)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._read_on_after_upgrade_request(data[upgrade.args[0] :])
        except httptools.HttpParserError:
            if self._is_head_too_large:
                self._reject_head()
                return
            self._connection.state.not_http += 1
            if is_first_piece and not (self._exchanges or self._receiving):  # the service may well accept it
                self._become_tunnel()
                self._service.write(data)
            else:
                self._connection.reset()
        if self._head_bytes > MAX_HEADER_BYTES:
            self._reject_head()
        else:
            self._advance()

    def _reject_head(self) -> None:
        """Answer 431 after the earlier requests, and ignore the rest. Oversized trailers come too late for a response."""
        self._is_head_too_large, self._head_bytes, self._target, self._headers = True, 0, b"", []
        self._caller.on_data = lambda _: None
        if self._receiving is None:
            self._advance()
        else:
            self._connection.reset()

    def _read_on_after_upgrade_request(self, rest: bytes) -> None:
        """Continue with a new parser. The old one skips the body of a request that offers another protocol."""
        exchange = self._exchanges[-1]
        framing = [header for header in exchange.headers if header[0].lower() in {b"content-length", b"transfer-encoding"}]
        exchange.is_complete, self._receiving = False, exchange
        self._parser = httptools.HttpRequestParser(self)
        _be_lenient(self._parser)
        self._parser.feed_data(b"POST / HTTP/1.1\r\n" + _header_lines(framing))
        self.read_requests(rest)

    def on_url(self, part: bytes) -> None:
        self._target += part

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers.append((name, value))

    def on_headers_complete(self) -> None:
        parser, target, headers = self._parser, self._target, self._headers
        self._target, self._headers, self._head_bytes = b"", [], 0
        if self._receiving is not None:  # the made-up head before the body of an upgrade request
            return
        if parser.should_upgrade():  # after a switch to HTTP/2, the requests would be invisible
            headers = [header for header in headers if (header[0].lower(), header[1].lower()) != (b"upgrade", b"h2c")]
        method = parser.get_method()
        head = b"%s %s HTTP/%s\r\n%s" % (method, target, parser.get_http_version().encode(), _header_lines(headers))
        if len(head) > MAX_HEADER_BYTES:
            self._is_head_too_large = True
            raise OverflowError  # stops the parser
        treatment = self._connection.count_request(method, target, headers)
        self._receiving = _Exchange(method, headers, head, treatment, keep_alive=parser.should_keep_alive())
        self._exchanges.append(self._receiving)
        if treatment.error and any(name.lower() == b"expect" for name, _ in headers) and len(self._exchanges) == 1:
            self._caller.write(b"HTTP/1.1 100 Continue\r\n\r\n")

    def on_chunk_header(self) -> None:
        self._is_chunked = True

    def on_body(self, body: bytes) -> None:
        self._head_bytes = 0
        self._queue(b"%x\r\n%s\r\n" % (len(body), body) if self._is_chunked else body)

    def on_message_complete(self) -> None:
        if self._is_chunked:
            self._queue(b"0\r\n" + _header_lines(self._headers))  # the trailers
        assert self._receiving is not None
        self._receiving.is_complete = True
        self._receiving, self._is_chunked, self._headers = None, False, []

    def _queue(self, data: bytes) -> None:
        assert self._receiving is not None
        if not self._receiving.treatment.error:
            self._receiving.unsent.append(data)
            if not self._exchanges:  # the service has answered before the request was complete
                self._service.write(self._receiving.unsent.pop())

    def _advance(self) -> None:
        """Send what has arrived of the oldest request, or answer it in place of the service."""
        if self._exchanges and not self._connection.is_closed:
            exchange = self._exchanges[0]
            if exchange.treatment.error:
                if exchange.is_complete and not self._is_answering:
                    self._is_answering = True
                    self._errors.put(exchange, exchange.treatment.delays)
            elif exchange.unsent and self._response is None and self._is_service_stale:
                self._reconnect()
            elif exchange.unsent:
                if self._response is None:
                    self._response, self._service.delay_next = _Response(exchange.method), exchange.treatment.delays
                self._service.write(b"".join(exchange.unsent))
                exchange.unsent.clear()
        self._caller.set_paused("pipelined", paused=len(self._exchanges) > 1 or self._is_reconnecting)
        if self._is_head_too_large and not self._exchanges and self._caller.is_writable:
            self._caller.write(_TOO_LARGE)
            self._service.retire()
            self._service.forward_end(End.CLOSED)
            self._loop.call_later(_LINGER_S, self._connection.close)
        self._schedule_end()
        if self._has_caller_closed and not any(exchange.unsent for exchange in self._exchanges):
            self._has_caller_closed = False
            self._caller.forward_end(End.CLOSED)

    @property
    def _is_service_stale(self) -> bool:
        return self._service_end is not None or self._caller_idle_since - self._service_idle_since > _NEGLIGIBLE_LAG_S

    def _reconnect(self) -> None:
        def resume() -> None:
            self._service, self._is_reconnecting = self._connection.service, False
            self._service.on_data, self._service.on_end = self._read_response, self._end_responses
            self._service_idle_since, self._service_end, self._last_words = self._loop.time(), None, b""
            self._advance()

        if not self._is_reconnecting:
            self._is_reconnecting = True
            self._connection.reconnect(resume)

    def _end_responses(self, end: End) -> None:
        if self._response is None and (self._exchanges or self._is_service_stale):
            self._service_end = (end, self._loop.time() - self._service.held_for - self._service_idle_since)
            self._schedule_end()
        else:
            self._service.forward_end(end)

    def _schedule_end(self) -> None:
        """Pass the service's close on when the caller has been idle for as long as the service was."""

        def forward(end: End) -> None:
            self._caller.write(self._last_words)
            self._service.forward_end(end)

        if self._end_timer is not None:
            self._end_timer.cancel()
        if self._service_end is not None and not self._exchanges:
            end, idle_s = self._service_end
            self._end_timer = self._loop.call_at(
                0 if self._caller.has_ended else self._caller_idle_since + idle_s, forward, end
            )

    def _end_requests(self, end: End) -> None:
        if end is End.RESET:
            self._caller.forward_end(end)
        else:
            self._has_caller_closed = True
            self._advance()

    def _send_error(self, exchange: _Exchange) -> None:
        assert exchange.treatment.error is not None
        status, headers, body = error_response(exchange.treatment.error, exchange.headers)
        headers = [*headers, *([(b"content-length", b"0")] if status == HTTPStatus.OK else ())]  # gRPC-Web
        headers.append((b"connection", b"keep-alive" if exchange.keep_alive else b"close"))
        body = b"" if exchange.method == b"HEAD" else body
        reason = client.responses.get(status, "Error").encode()
        self._caller.write(b"HTTP/1.1 %d %s\r\n%s%s" % (status, reason, _header_lines(headers), body))
        self._exchanges.popleft()
        self._is_answering, self._caller_idle_since = False, self._loop.time()
        if not exchange.keep_alive:
            self._connection.close()
        else:
            self._loop.call_soon(self._advance)

    def _read_response(self, data: bytes) -> None:
        if (response := self._response) is None:  # such as a 408 before the service closes an idle connection
            if (self._exchanges or self._is_service_stale) and len(self._last_words) < MAX_HELD_BYTES:
                self._last_words += data
            else:
                self._caller.write(data)
            return
        exchange = self._exchanges[0]
        try:
            response.parser.feed_data(data)
        except (httptools.HttpParserUpgrade, httptools.HttpParserError) as error:
            self._connection.state.not_http += not isinstance(error, httptools.HttpParserUpgrade)
            self._caller.write(self._before_cut + data)
            self._become_tunnel()
            return
        if exchange.treatment.cut is not None and (response.status or not data.startswith(b"HTTP/1.1 1")):
            self._cut(exchange, response, data)
            return
        self._caller.write(data)
        if exchange.method == b"CONNECT" and response.status == HTTPStatus.OK:
            self._become_tunnel()
        elif response.is_complete:
            self._exchanges.popleft()
            self._response, self._caller_idle_since = None, self._loop.time()
            self._service_idle_since = self._caller_idle_since - self._service.held_for
            if self._exchanges or self._is_head_too_large:
                self._advance()

    def _cut(self, exchange: _Exchange, response: _Response, data: bytes) -> None:
        """Reset the connection in the middle of the first piece of the body, or of the head if there is no body."""
        assert exchange.treatment.cut is not None
        self._before_cut = received = self._before_cut + data
        if response.first_body or response.is_complete or len(received) > MAX_HELD_BYTES:
            piece = response.first_body or received
            self._caller.write(received[: received.rfind(piece) + len(piece) // 2])
            exchange.treatment.cut.affected += 1
            self._connection.reset()

    def _become_tunnel(self) -> None:
        """Pass all further bytes unchanged, as for a WebSocket."""
        for side in (self._caller, self._service):
            side.on_data, side.on_end = side.forward, side.forward_end
        self._caller.set_paused("pipelined", paused=False)
