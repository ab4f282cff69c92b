"""An incremental parser for ordinary HTTP/1.1 responses to a GET: one head, then a fixed-length or chunked body.

It accepts a strict subset of RFC 9112. A head outside that subset raises ``UnusualResponse``, so that a general client can take
over. A body that breaks its framing raises ``BrokenResponse``.
"""

from __future__ import annotations

import re
from typing import Final

_LONGEST_HEAD: Final = 64 * 1024
_LONGEST_CHUNK_LINE: Final = 4096
_CRLF: Final = b"\r\n"
_HEAD_END: Final = re.compile(rb"\n\r?\n")
_HEAD: Final = re.compile(rb"HTTP/1\.([01]) 200(?: [ -~]*+)?\r\n((?:[\w!#$%&'*+.^`|~-]++:[\t -~]*+\r\n)*+)\r\n")
_CHUNK_LINE: Final = re.compile(rb"([0-9a-fA-F]{1,16}+)[ \t]*+(?:;[^\r\n]*+)?\r\n")
_UNIQUE_HEADERS: Final = frozenset({"content-length", "transfer-encoding", "content-encoding", "content-type", "connection"})


class UnusualResponse(Exception):
    """The response is not a plain 200 with a delimited body. It may still be valid HTTP."""


class BrokenResponse(Exception):
    """The body is malformed or incomplete."""


class BodyTooLarge(Exception):
    """The body is longer than the limit."""


class ResponseParser:
    """An incremental parser for one HTTP response.

    ``headers`` has lower-case names. ``reusable`` is true if the connection can carry another request.
    """

    def __init__(self, *, largest: int) -> None:
        self.headers: dict[str, str] = {}
        self.reusable = False
        self.started = False
        self._largest, self._size = largest, 0
        self._unread = b""
        self._pieces: list[bytes | memoryview] = []
        self._left = 0
        """How many bytes of the body, or of the current chunk, have not arrived."""
        self._step = self._parse_head

    @property
    def body(self) -> bytes:
        return b"".join(self._pieces)

    def feed(self, data: bytes) -> bool:
        """Parse the next bytes, and return whether the response is complete."""
        self.started = True
        data, self._unread = self._unread + data, b""
        return self._step(data)

    def _parse_head(self, data: bytes) -> bool:
        """Parse the status line and headers, continue with the body, and return whether the response is complete."""
        end = _HEAD_END.search(data, 0, _LONGEST_HEAD)
        if end is None and len(data) < _LONGEST_HEAD and b"HTTP/".startswith(data[:5]):
            self._unread = data
            return False
        head = _HEAD.match(data, 0, _LONGEST_HEAD)
        if head is None:
            raise UnusualResponse
        for line in head[2].decode().splitlines():
            name, _, value = line.lower().partition(":")
            if name in self.headers and name in _UNIQUE_HEADERS:
                raise UnusualResponse
            self.headers[name] = value.strip()
        self.reusable = head[1] == b"1" and "close" not in self.headers.get("connection", "")
        length, coding = self.headers.get("content-length"), self.headers.get("transfer-encoding")
        if coding == "chunked" and length is None:
            self._step = self._parse_chunks
        elif coding is None and length is not None and re.fullmatch(r"[0-9]{1,18}", length):
            self._left, self._step = int(length), self._parse_fixed_body
            if self._left > self._largest:
                raise BodyTooLarge
        else:
            raise UnusualResponse
        return self._step(data[head.end() :])

    def _parse_fixed_body(self, data: bytes) -> bool:
        """Consume bytes of a body with a Content-Length, and return whether it is complete."""
        self._pieces.append(data[: self._left])
        self._left -= len(data)
        self.reusable &= self._left >= 0  # extra bytes would be mistaken for the next response
        return self._left <= 0

    def _parse_chunks(self, data: bytes) -> bool:
        """Consume chunks of a chunked body, and return whether the response is complete.

        Go's server sends a page in dozens of chunks, so this loop is kept short.
        """
        position, pieces, match, view = 0, self._pieces, _CHUNK_LINE.match, memoryview(data)
        while line := match(data, position):
            start, size = line.end(), int(line[1], 16)
            self._size += size
            if self._size > self._largest:
                raise BodyTooLarge
            if not size:
                self._step = self._parse_trailers
                return self._parse_trailers(data[start - 2 :])
            position = start + size
            pieces.append(view[start:position])
            if data[position : position + 2] != _CRLF:
                self._left, self._step = max(0, position - len(data)), self._parse_rest_of_chunk
                return self._parse_rest_of_chunk(data[position:])
            position += 2
        self._unread = data[position:]
        if b"\n" in self._unread or len(self._unread) > _LONGEST_CHUNK_LINE:
            raise BrokenResponse(f"expected the size of a chunk, got {self._unread[:20]!r}")
        return False

    def _parse_rest_of_chunk(self, data: bytes) -> bool:
        """Consume the remainder of a partly received chunk, and return whether the response is complete."""
        count = min(self._left, len(data))
        self._pieces.append(data[:count])
        self._left -= count
        end = data[count : count + len(_CRLF)]
        if end == _CRLF:
            self._step = self._parse_chunks
            return self._parse_chunks(data[count + len(_CRLF) :])
        if not _CRLF.startswith(end):
            raise BrokenResponse("a chunk is longer than its size")
        self._unread = end
        return False

    def _parse_trailers(self, data: bytes) -> bool:
        """Skip the trailers after the last chunk, and return whether the response is complete.

        ``data`` starts with the line end of the last chunk, so an empty line is always two line ends.
        """
        _, end, rest = data.partition(_CRLF * 2)
        if not end and len(data) > _LONGEST_HEAD:
            raise BrokenResponse("the trailers do not end")
        self._unread = data
        self.reusable &= not rest
        return bool(end)
