"""One exchange of a request load on an open connection: over HTTP/1.1, over TCP, or as a gRPC health check.

A load sends the same request thousands of times, so each is encoded once. Responses are discarded as they arrive.
"""

import asyncio
import base64
import zlib
from dataclasses import dataclass
from typing import Final, Protocol

import h2.connection
import h2.events
import h2.exceptions
import httptools
import httpx2

from meshkit_chaos.environments.members.checks import check_json_body
from meshkit_chaos.environments.network.pool import LATE_CLOSE_S
from meshkit_chaos.environments.network.timeouts import current_stopwatch
from meshkit_chaos.slo import HttpCheck, TcpCheck
from meshkit_chaos.slo.workload import GrpcHealthCheck

_CHUNK_BYTES: Final = 65536
_FRAME_HEADER_BYTES: Final = 9
_GZIP_OR_ZLIB_WBITS: Final = 47
_MAX_KEPT_BYTES: Final = 1024 * 1024
"""The most of a response that is held in memory: its head, or a body that the check has to parse."""


@dataclass(slots=True)
class Connection:
    """An open connection. An exchange sets ``answered`` at the first sign of a response, and ``reusable`` at a clean end."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    requests: int = 0
    answered: bool = False
    reusable: bool = False
    closes_late: bool = False
    http2: h2.connection.H2Connection | None = None

    async def read(self) -> bytes:
        """Return the next bytes of a response. Raises OSError if there are none."""
        if not (data := await self.reader.read(_CHUNK_BYTES)):
            raise ConnectionResetError(f"the connection was closed {'during the' if self.answered else 'without a'} response")
        return data

    async def read_frame(self) -> bytes:
        """Return the next HTTP/2 frame, whose first three bytes are the length of its payload. Raises OSError."""
        try:
            header = await self.reader.readexactly(_FRAME_HEADER_BYTES)
            if (length := int.from_bytes(header[:3])) > _MAX_KEPT_BYTES:
                raise ConnectionResetError("the response is not HTTP/2")
            return header + await self.reader.readexactly(length)
        except asyncio.IncompleteReadError:
            raise ConnectionResetError("the connection was closed before the end of the response") from None

    def close(self) -> None:
        self.writer.transport.abort()  # an orderly TLS shutdown would wait for a member that is frozen


class Exchange(Protocol):
    """A request and its destination. ``alpn`` is the protocol to negotiate over TLS, or empty without TLS."""

    host: str
    port: int
    alpn: str

    async def perform(self, connection: Connection) -> str:
        """Send the request, and return what is wrong with the response, or an empty string. Raises OSError."""
        ...


def _split_address(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    if not (host and port.isdecimal()):
        raise ValueError(f"{address!r} is not an address; expected host:port")
    return host.strip("[]"), int(port)


class _HttpResponse:
    """What httptools has found in a response so far. It calls the methods whose names start with ``on_``."""

    def __init__(self, *, has_body: bool, keeps_body: bool) -> None:
        self.status = 0
        self.complete = self.delimited = self.keep_alive = False
        self.body, self.encoding = bytearray(), ""
        self._has_body = has_body
        if keeps_body:
            self.on_body = self.body.extend
        self.parser = httptools.HttpResponseParser(self)

    def on_message_begin(self) -> None:
        if self.complete:
            raise ValueError("a second response")

    def on_header(self, name: bytes, value: bytes) -> None:
        name = name.lower()
        if name == b"content-encoding":
            self.encoding = value.decode("latin-1").strip().lower()
        self.delimited |= name == b"content-length" or (name == b"transfer-encoding" and b"chunked" in value.lower())

    def on_headers_complete(self) -> None:
        if (status := self.parser.get_status_code()) >= 200:  # the real response follows an informational one
            self.status, self.keep_alive, self.complete = status, self.parser.should_keep_alive(), not self._has_body

    def on_message_complete(self) -> None:
        self.complete = bool(self.status)


class HttpExchange:
    """An HTTP/1.1 request. Raises ValueError or httpx2.InvalidURL if the check cannot be sent."""

    def __init__(self, check: HttpCheck) -> None:
        request = httpx2.Request(check.method, check.url, content=check.body, headers=check.headers)
        url = request.url
        if url.scheme not in ("http", "https") or not url.host:
            raise ValueError(f"{check.url!r} is not a URL; expected http://HOST or https://HOST")
        if url.userinfo:
            credentials = base64.b64encode(f"{url.username}:{url.password}".encode()).decode()
            request.headers.setdefault("Authorization", f"Basic {credentials}")
        request.headers.setdefault("User-Agent", "meshkit-chaos")
        lines = [b"%s %s HTTP/1.1" % (request.method.encode(), url.raw_path), *map(b": ".join, request.headers.raw)]
        if any(b"\n" in line or b"\r" in line for line in lines):
            raise ValueError("a header of the request contains a line break")
        self.host, self.port = url.raw_host.decode(), url.port or (443 if url.scheme == "https" else 80)
        self.alpn = "http/1.1" if url.scheme == "https" else ""
        self._check, self._has_body = check, request.method != "HEAD"
        self._bytes = b"\r\n".join([*lines, b"", request.content])

    async def perform(self, connection: Connection) -> str:
        response = _HttpResponse(has_body=self._has_body, keeps_body=self._check.path is not None)
        connection.writer.write(self._bytes)
        try:
            await self._receive(connection, response)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            if not response.complete:
                return f"the response is not valid HTTP: {error}"
            response.keep_alive = False  # extra bytes would be mistaken for the next response
        finally:
            del response.parser  # the cycle would last until a garbage collection, which stalls the runner
        connection.reusable = response.keep_alive
        if response.status not in self._check.status:
            return f"status {response.status}"
        if self._check.path is not None and not check_json_body(self._check, _decode_body(response)).ok:
            return f"the response does not have the expected value at {self._check.path}"
        return ""

    async def _receive(self, connection: Connection, response: _HttpResponse) -> None:
        head = 0
        while not response.complete and (response.delimited or not response.status):
            data = await connection.read()
            connection.answered, head = True, head + (0 if response.status else len(data))
            response.parser.feed_data(data)
            _limit_size(max(head, len(response.body)))
        if response.complete:
            return
        # Only the end of the connection ends this body, and a relay may pass that on late.
        watch, now = current_stopwatch() if connection.closes_late else None, asyncio.get_running_loop().time
        if watch is not None:
            watch.expect_late_close(LATE_CLOSE_S)
        last_data = now()
        while data := await connection.reader.read(_CHUNK_BYTES):
            last_data = now()
            response.parser.feed_data(data)
            _limit_size(len(response.body))
        if watch is not None:
            watch.discount_late_close(LATE_CLOSE_S, min(now() - last_data, LATE_CLOSE_S))


def _decode_body(response: _HttpResponse) -> bytes:
    """Return the body without its content encoding. Raises OSError."""
    if response.encoding in ("", "identity"):
        return bytes(response.body)
    if response.encoding not in ("gzip", "x-gzip", "deflate"):
        raise OSError(f"the response is encoded with {response.encoding}; a load reads only gzip and deflate")
    try:
        body = zlib.decompressobj(_GZIP_OR_ZLIB_WBITS).decompress(response.body, _MAX_KEPT_BYTES + 1)
    except zlib.error as error:
        raise OSError(f"the response is not valid {response.encoding}: {error}") from error
    _limit_size(len(body))
    return body


def _limit_size(size: int) -> None:
    if size > _MAX_KEPT_BYTES:
        raise OSError(f"the part of the response that has to be parsed is larger than {_MAX_KEPT_BYTES} bytes")


class TcpExchange:
    """Text that is sent over TCP. Only ``until`` shows where a response ends, so without it a connection is used once."""

    alpn = ""

    def __init__(self, check: TcpCheck) -> None:
        self.host, self.port = _split_address(check.address)
        self._send, self._expect, self._until = (check.spoken(text or "") for text in (check.send, check.expect, check.until))

    async def perform(self, connection: Connection) -> str:
        connection.writer.write(self._send)
        end, overlap, recent, found = self._until or self._expect, max(len(self._expect), len(self._until)), b"", False
        while end not in recent:
            recent = recent[-overlap:] + await connection.read()
            connection.answered, found = True, found or self._expect in recent
        connection.reusable = bool(self._send and self._until) and recent.index(end) + len(end) == len(recent)
        return "" if found else "the response does not contain the expected text"


_SERVING_STATUSES: Final = {b"": "UNKNOWN", b"\x08\x01": "SERVING", b"\x08\x02": "NOT_SERVING", b"\x08\x03": "SERVICE_UNKNOWN"}
"""The encoded ``HealthCheckResponse`` messages of gRPC's health checking protocol. Their only field is the status."""
_PREFIX_BYTES: Final = 5
"""A gRPC message follows a byte that says whether it is compressed, and its length."""


class GrpcHealthExchange:
    """A call of ``grpc.health.v1.Health/Check``, which succeeds if the answer is SERVING."""

    def __init__(self, check: GrpcHealthCheck) -> None:
        self.host, self.port = _split_address(check.address)
        self.alpn = "h2" if check.tls else ""
        self._headers = [
            (":method", "POST"),
            (":scheme", "https" if check.tls else "http"),
            (":authority", check.address),
            (":path", "/grpc.health.v1.Health/Check"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ]
        name = check.service.encode()
        length = bytes([len(name)] if len(name) < 128 else [len(name) & 127 | 128, len(name) >> 7])  # a protobuf varint
        message = b"\x0a" + length + name if name else b""
        self._body = len(message).to_bytes(_PREFIX_BYTES) + message

    async def perform(self, connection: Connection) -> str:
        try:
            headers, body = await self._call(connection)
        except h2.exceptions.ProtocolError as error:
            raise ConnectionResetError(f"the response is not valid HTTP/2: {error}") from None
        if headers.get(b":status") != b"200":
            return f"status {headers.get(b':status', b'').decode(errors='replace')}"
        if headers.get(b"grpc-status") != b"0":
            return f"gRPC status {headers.get(b'grpc-status', b'missing').decode(errors='replace')}"
        status = _SERVING_STATUSES.get(body[_PREFIX_BYTES : _PREFIX_BYTES + 2], "UNKNOWN")
        return "" if status == "SERVING" else f"the health status is {status}"

    async def _call(self, connection: Connection) -> tuple[dict[bytes, bytes], bytes]:
        """Return the response's headers and trailers, and the start of its body."""
        if connection.http2 is None:
            connection.http2 = h2.connection.H2Connection()
            connection.http2.initiate_connection()
        http2, headers, body, going_away = connection.http2, dict[bytes, bytes](), b"", False
        stream = http2.get_next_available_stream_id()
        http2.send_headers(stream, self._headers)
        http2.send_data(stream, self._body, end_stream=True)
        while True:
            connection.writer.write(http2.data_to_send())
            for event in http2.receive_data(await connection.read_frame()):
                match event:
                    case h2.events.ResponseReceived() | h2.events.TrailersReceived():
                        connection.answered = True
                        headers.update(event.headers)
                    case h2.events.DataReceived():
                        body = (body + event.data)[: _PREFIX_BYTES + 2]
                        http2.acknowledge_received_data(event.flow_controlled_length, stream)
                    case h2.events.StreamEnded():
                        connection.reusable = not going_away
                        return headers, body
                    case h2.events.StreamReset() if event.stream_id == stream:
                        raise ConnectionResetError("the server reset the call")
                    case h2.events.ConnectionTerminated() if (event.last_stream_id or 0) >= stream:
                        # A graceful shutdown still answers this call, but h2 would reject the frame after GOAWAY.
                        going_away, http2.state_machine.state = True, h2.connection.ConnectionState.CLIENT_OPEN
                    case h2.events.ConnectionTerminated():
                        raise ConnectionResetError("the server ended the connection before the call")
                    case _:
                        pass
