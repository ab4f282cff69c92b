"""Finds the requests of an HTTP/2 connection, including gRPC calls, and applies the request faults to them.

Frames pass from end to end, so the caller and the service negotiate settings, pings and their shutdown with each other. Two
things end at the proxy. Headers are decoded and sent without compression, so that a stream can be held back or left out. And
the proxy tracks the caller's connection window, so that a response that is held back does not stall the others.

While the caller waits for a response that the service has long sent, the service sees an idle connection, on which gRPC
punishes pings. The proxy answers those itself.

``h2`` is not used, because it rejects all frames after a GOAWAY, which would break a graceful shutdown.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from http import HTTPStatus
from typing import Final, NamedTuple, cast

import hpack
from hyperframe import frame as frames
from hyperframe.exceptions import HyperframeError

from meshkit_chaos.environments.proxy.active_faults import ActiveFault, DelayLine, Headers, Treatment
from meshkit_chaos.environments.proxy.connection import MAX_HEADER_BYTES, Connection, End
from meshkit_chaos.environments.proxy.responses import error_response

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_FRAME_HEADER_BYTES: Final = 9
_MAX_PAYLOAD_BYTES: Final = 16_384
_INITIAL_WINDOW: Final = 65_535
_MAX_WINDOW: Final = 2**31 - 1
_NO_ERROR: Final = 0
_INTERNAL_ERROR: Final = 2
_CANCEL: Final = 8
_ENHANCE_YOUR_CALM: Final = 11
_UPLOAD_WAIT_S: Final = 1.0
"""How long an error waits for the end of its request. Some versions of curl lose a response that comes earlier."""
_PING_WINDOW_S: Final = 1.0
"""How long after a late or made-up response a ping counts as the caller's reaction to it."""
_NO_PUSH: Final = frames.SettingsFrame(settings={frames.SettingsFrame.ENABLE_PUSH: 0}).serialize_body()


class _Frame(NamedTuple):
    """A frame, and the bytes to send for it. Serialising it again would lose the settings that hyperframe does not know."""

    parsed: frames.Frame
    wire: bytes

    @classmethod
    def of(cls, parsed: frames.Frame) -> _Frame:
        return cls(parsed, parsed.serialize())

    @classmethod
    def of_headers(cls, stream_id: int, headers: Headers, *, ends: bool) -> _Frame:
        """Encode header fields without a dynamic table, so that the order of the blocks does not matter."""
        encoder = hpack.Encoder()
        encoder.header_table_size = 0
        block = encoder.encode(headers, huffman=False)
        pieces = [block[start : start + _MAX_PAYLOAD_BYTES] for start in range(0, len(block), _MAX_PAYLOAD_BYTES)]
        parts: list[frames.Frame] = [frames.HeadersFrame(stream_id, pieces[0], flags=["END_STREAM"] if ends else [])]
        parts += (frames.ContinuationFrame(stream_id, piece) for piece in pieces[1:])
        parts[-1].flags.add("END_HEADERS")
        return cls(parts[0], b"".join(part.serialize() for part in parts))


class _FrameReader:
    """Splits one direction of a connection into frames. A HEADERS frame is passed on whole, with its decoded fields."""

    def __init__(self, on_frame: Callable[[_Frame, Headers], None]) -> None:
        self._on_frame = on_frame
        self._buffer = bytearray()
        self._unfinished: frames.HeadersFrame | None = None
        self._decoder = hpack.Decoder(max_header_list_size=MAX_HEADER_BYTES)
        self._decoder.max_allowed_table_size = 2**32  # the other end has agreed to the size

    def feed(self, data: bytes) -> None:
        self._buffer += data
        while len(self._buffer) >= _FRAME_HEADER_BYTES:
            frame, length = frames.Frame.parse_frame_header(memoryview(self._buffer[:_FRAME_HEADER_BYTES]))
            if len(self._buffer) < (end := _FRAME_HEADER_BYTES + length):
                return
            wire = bytes(self._buffer[:end])
            del self._buffer[:end]
            frame.parse_body(memoryview(wire)[_FRAME_HEADER_BYTES:])
            if isinstance(frame, frames.HeadersFrame):
                self._unfinished = frame
            elif isinstance(frame, frames.ContinuationFrame) and self._unfinished is not None:
                self._unfinished.data += frame.data
                if len(self._unfinished.data) > MAX_HEADER_BYTES:
                    raise hpack.OversizedHeaderListError
            else:
                self._on_frame(_Frame(frame, wire), ())
            if "END_HEADERS" in frame.flags and (whole := self._unfinished) is not None:
                self._unfinished = None
                headers = cast("Headers", self._decoder.decode(whole.data, raw=True))
                self._on_frame(_Frame.of_headers(whole.stream_id, headers, ends="END_STREAM" in whole.flags), headers)


class _Stream:
    """A request whose response has not been delivered yet, or that the caller is still sending."""

    def __init__(self, number: int, treatment: Treatment, line: DelayLine[_Frame]) -> None:
        self.number, self.line = number, line
        self.delays, self.cut, self.is_forwarded = treatment.delays, treatment.cut, not treatment.error
        self.is_answered = bool(treatment.error)
        """Whether the proxy has the whole response."""
        self.error: list[_Frame] = []
        """The proxy's own response, while it waits for the end of the request."""
        self.open_ends = {"request", "response"}
        self.ready: deque[_Frame] = deque()
        """The parts of the response that only wait for the caller's connection window."""


class Http2Relay:
    """Relays one connection, from the end of the caller's preface."""

    def __init__(self, connection: Connection) -> None:
        self._connection, self._caller, self._service = connection, connection.caller, connection.service
        self._requests, self._responses = _FrameReader(self._on_caller_frame), _FrameReader(self._on_service_frame)
        self._caller.on_data = lambda data: self._read(self._requests, data)
        self._service.on_data = lambda data: self._read(self._responses, data)
        self._service.on_end = self._end_responses
        connection.on_close, connection.on_caller_end = self._discard_streams, self._note_caller_gave_up
        self._now = asyncio.get_running_loop().time
        self._answers_pings_until = 0.0
        self._streams: dict[int, _Stream] = {}
        self._sendable: dict[int, _Stream] = {}
        self._newest = 0
        self._window, self._uncredited = _INITIAL_WINDOW, 0
        self._to_caller: list[bytes] = []
        self._to_service = [PREFACE]
        self._has_greeted = self._has_service_preface = self._is_reading = self._is_going_away = False
        self._service_end: End | None = None

    def _read(self, reader: _FrameReader, data: bytes) -> None:
        self._is_reading = True
        try:
            reader.feed(data)
        except hpack.OversizedHeaderListError:
            self._to_caller.append(frames.GoAwayFrame(0, self._newest, _ENHANCE_YOUR_CALM).serialize())
            self._flush()
            self._connection.close()
        except HyperframeError, hpack.HPACKError:
            self._connection.state.not_http += 1
            self._connection.reset()
        self._is_reading = False
        self._flush()

    def _on_caller_frame(self, received: _Frame, headers: Headers) -> None:
        if not (frame := received.parsed).stream_id:
            self._on_caller_connection_frame(received)
            return
        if isinstance(frame, frames.HeadersFrame) and frame.stream_id > self._newest:
            self._open_stream(frame.stream_id, headers)
        stream, ends = self._streams.get(frame.stream_id), "END_STREAM" in frame.flags
        if stream is not None and stream.is_forwarded:
            self._to_service.append(received.wire)
        elif isinstance(frame, frames.DataFrame) and (size := frame.flow_controlled_length):
            for number in (0, *(() if stream is None or ends else (stream.number,))):  # the service never gets this data
                self._to_caller.append(frames.WindowUpdateFrame(number, size).serialize())
        if stream is not None and isinstance(frame, frames.RstStreamFrame):
            stream.line.note_caller_gave_up()
            self._service.line.note_caller_gave_up()
            self._forget(stream)
        elif stream is not None and ends:
            self._close_end(stream, "request")
            self._send_error(stream)

    def _on_caller_connection_frame(self, received: _Frame) -> None:
        if isinstance(received.parsed, frames.WindowUpdateFrame):
            self._window += received.parsed.window_increment
        elif isinstance(ping := received.parsed, frames.PingFrame) and "ACK" not in ping.flags and self._answers_pings():
            self._to_caller.append(frames.PingFrame(0, ping.opaque_data, flags=["ACK"]).serialize())
        elif self._has_greeted:
            self._to_service.append(received.wire)
        else:  # the caller's settings, after which only the windows of the streams limit the service
            self._has_greeted = True
            wire, size = received.wire, len(_NO_PUSH)
            settings = (wire[start : start + size] for start in range(_FRAME_HEADER_BYTES, len(wire), size))
            payload = b"".join(setting for setting in settings if setting[:2] != _NO_PUSH[:2]) + _NO_PUSH
            self._to_service.append(len(payload).to_bytes(3) + wire[3:_FRAME_HEADER_BYTES] + payload)
            self._to_service.append(frames.WindowUpdateFrame(0, _MAX_WINDOW - _INITIAL_WINDOW).serialize())

    def _answers_pings(self) -> bool:
        is_ahead = self._now() < self._answers_pings_until or any(stream.line.items for stream in self._streams.values())
        return is_ahead and not self._connection.state.on_connections

    def _note_caller_gave_up(self) -> None:
        for stream in self._streams.values():
            stream.line.note_caller_gave_up()

    def _open_stream(self, number: int, headers: Headers) -> None:
        fields = dict(headers)
        treatment = self._connection.count_request(fields.get(b":method", b""), fields.get(b":path", b""), headers)
        self._newest = number
        stream = self._streams[number] = _Stream(number, treatment, DelayLine(self._connection.state, self._on_due))
        if treatment.error:
            status, response, body = error_response(treatment.error, headers)
            body = b"" if fields.get(b":method") == b"HEAD" else body
            stream.error.append(_Frame.of_headers(number, [(b":status", b"%d" % status), *response], ends=not body))
            if body:
                stream.error.append(_Frame.of(frames.DataFrame(number, body, flags=["END_STREAM"])))
            # This tells a caller that is still sending to stop (RFC 9113, section 8.1). It is dropped if the request is whole.
            stream.error.append(_Frame.of(frames.RstStreamFrame(number, _NO_ERROR)))
            if status == HTTPStatus.OK:  # a streaming gRPC call may wait for the response before it ends its request
                self._send_error(stream)
            else:
                asyncio.get_running_loop().call_later(_UPLOAD_WAIT_S, self._send_error, stream)

    def _send_error(self, stream: _Stream) -> None:
        parts, stream.error = stream.error, []
        for part in parts:
            self._queue(stream, part)

    def _on_service_frame(self, received: _Frame, headers: Headers) -> None:
        if isinstance(frame := received.parsed, frames.DataFrame):
            self._uncredited += frame.flow_controlled_length
            if self._uncredited > _MAX_WINDOW // 2:
                self._to_service.append(frames.WindowUpdateFrame(0, self._uncredited).serialize())
                self._uncredited = 0
        stream = self._streams.get(frame.stream_id)
        self._is_going_away |= isinstance(frame, frames.GoAwayFrame)
        if not self._has_service_preface:  # it must be the first frame that the caller gets
            self._has_service_preface = True
            self._to_caller.insert(0, received.wire)
        elif not frame.stream_id or (stream is not None and isinstance(frame, frames.WindowUpdateFrame)):
            self._to_caller.append(received.wire)
        elif stream is not None and stream.is_forwarded:
            stream.is_answered = "END_STREAM" in frame.flags or isinstance(frame, frames.RstStreamFrame)
            if stream.cut is not None and (isinstance(frame, frames.DataFrame) or "END_STREAM" in frame.flags):
                self._cut(stream, stream.cut, frame)
            elif headers and headers[0][0] == b":status" and headers[0][1].startswith(b"1"):  # an interim response
                stream.line.put(received)
            else:
                self._queue(stream, received)

    def _cut(self, stream: _Stream, fault: ActiveFault, frame: frames.Frame) -> None:
        """Replace the end of a response, or the second half of its first data, with a reset of the stream."""
        if isinstance(frame, frames.DataFrame):
            self._queue(stream, _Frame.of(frames.DataFrame(stream.number, frame.data[: len(frame.data) // 2])))
        self._queue(stream, _Frame.of(frames.RstStreamFrame(stream.number, _INTERNAL_ERROR)))
        self._to_service.append(frames.RstStreamFrame(stream.number, _CANCEL).serialize())
        stream.is_forwarded, stream.is_answered = False, True
        fault.affected += 1

    def _queue(self, stream: _Stream, frame: _Frame) -> None:
        delays, stream.delays = stream.delays, []
        stream.line.put(frame, delays)

    def _on_due(self, part: _Frame) -> None:
        if (stream := self._streams.get(part.parsed.stream_id)) is not None:
            if not (self._is_reading and stream.is_forwarded):
                self._answers_pings_until = self._now() + _PING_WINDOW_S
            stream.ready.append(part)
            self._sendable[stream.number] = stream
            if not self._is_reading:
                self._flush()

    def _flush(self) -> None:
        """Send what may be sent, with one write to each socket."""
        for stream in tuple(self._sendable.values()):
            while stream.ready and self._send_next(stream):
                pass
            if not stream.ready:
                self._sendable.pop(stream.number, None)
        if self._to_service:
            self._service.write(b"".join(self._to_service))
            self._to_service.clear()
        if self._to_caller and self._has_service_preface:
            self._caller.write(b"".join(self._to_caller))
            self._to_caller.clear()
        self._service.set_paused("caller's window", paused=bool(self._sendable))
        if self._service_end is not None and not any(stream.ready or stream.line.items for stream in self._streams.values()):
            end, self._service_end = self._service_end, None
            self._service.forward_end(end)

    def _send_next(self, stream: _Stream) -> bool:
        """Send the next part of a response, or as much of it as the caller's window allows. Return whether it was all."""
        frame, wire = stream.ready[0]
        if isinstance(frame, frames.DataFrame):
            if frame.flow_controlled_length > self._window:
                if sent := frame.data[: self._window]:
                    self._to_caller.append(frames.DataFrame(stream.number, sent).serialize())
                    frame.data, self._window = frame.data[len(sent) :], self._window - len(sent)
                    stream.ready[0] = _Frame.of(frame)
                return False
            self._window -= frame.flow_controlled_length
        stream.ready.popleft()
        self._to_caller.append(wire)
        if isinstance(frame, frames.RstStreamFrame):
            self._forget(stream)
        elif "END_STREAM" in frame.flags:
            self._close_end(stream, "response")
        return True

    def _close_end(self, stream: _Stream, end: str) -> None:
        stream.open_ends.discard(end)
        if not stream.open_ends:
            self._forget(stream)

    def _forget(self, stream: _Stream) -> None:
        stream.line.discard()
        stream.ready.clear()
        stream.error.clear()
        self._streams.pop(stream.number, None)

    def _discard_streams(self) -> None:
        for stream in tuple(self._streams.values()):
            self._forget(stream)

    def _end_responses(self, end: End) -> None:
        """End the connection after the responses that are held, unless the service has died in the middle of another."""
        if not all(stream.is_answered for stream in self._streams.values()):
            for stream in self._streams.values():
                stream.line.discard()
        elif not self._is_going_away and any(stream.line.items for stream in self._streams.values()):
            self._to_caller.append(frames.GoAwayFrame(0, self._newest, _NO_ERROR).serialize())  # new calls would be lost
        self._service_end = end
        self._flush()
