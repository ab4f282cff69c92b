"""An incremental parser for ordinary HTTP/1.1 responses to a GET: one head, then a fixed-length or chunked body.

httptools does the parsing. Any other head raises ``UnusualResponse``, so that a general client can take over. A body that
breaks its framing raises ``BrokenResponse``.
"""

from typing import Final

import httptools

_MAX_FRAMING_BYTES: Final = 64 * 1024
"""The most bytes that may arrive without any of the body. httptools would buffer an endless header."""
_UNIQUE_HEADERS: Final = frozenset({"content-length", "transfer-encoding", "content-encoding", "content-type", "connection"})


class UnusualResponse(Exception):
    """The response is not a plain 200 with a delimited body. It may still be valid HTTP."""


class BrokenResponse(Exception):
    """The body is malformed or incomplete."""


class BodyTooLarge(Exception):
    """The body is longer than the limit."""


class ResponseParser:
    """An incremental parser for one HTTP response.

    ``headers`` has lower-case names and values. ``reusable`` is true if the connection can carry another request. httptools
    calls the methods whose names start with ``on_``.
    """

    def __init__(self, *, largest: int) -> None:
        self.headers: dict[str, str] = {}
        self.reusable = False
        self.started = False
        self._largest = largest
        self._size = self._framing_bytes = 0
        self._in_body = self._complete = False
        self._pieces: list[bytes] = []
        self.on_body = self._pieces.append  # a page has dozens of chunks, which need no Python code this way
        self._parser = httptools.HttpResponseParser(self)

    @property
    def body(self) -> bytes:
        return b"".join(self._pieces)

    def feed(self, data: bytes) -> bool:
        """Parse the next bytes, and return whether the response is complete."""
        self.started = True
        self._framing_bytes += len(data)
        known = len(self._pieces)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError as error:
            if self._complete:
                self.reusable = False  # extra bytes would be mistaken for the next response
            elif isinstance(error.__context__, BodyTooLarge):
                raise BodyTooLarge from None
            else:
                raise self._invalid(str(error)) from None
        if len(self._pieces) > known:
            self._framing_bytes = 0
            self._size += sum(map(len, self._pieces[known:]))
        if self._size > self._largest:
            raise BodyTooLarge
        if not self._complete and self._framing_bytes > _MAX_FRAMING_BYTES:
            raise self._invalid("a header or the size of a chunk does not end")
        if self._complete:
            del self._parser  # it refers to this object, and the cycle would keep the body until a garbage collection
        return self._complete

    def _invalid(self, reason: str) -> Exception:
        return BrokenResponse(reason) if self._in_body else UnusualResponse(reason)

    def on_message_begin(self) -> None:
        if self._complete:
            raise BrokenResponse

    def on_header(self, name: bytes, value: bytes) -> None:
        if self._in_body:  # a trailer
            return
        key = name.decode().lower()
        if key in self.headers and key in _UNIQUE_HEADERS:
            raise UnusualResponse
        self.headers[key] = value.decode("ascii").strip().lower()

    def on_headers_complete(self) -> None:
        length = self.headers.get("content-length")
        delimited = length is not None or self.headers.get("transfer-encoding") == "chunked"
        if self._parser.get_status_code() != 200 or not delimited:
            raise UnusualResponse
        if int(length or 0) > self._largest:
            raise BodyTooLarge
        self._in_body, self.reusable = True, self._parser.should_keep_alive()

    def on_message_complete(self) -> None:
        self._complete = True
