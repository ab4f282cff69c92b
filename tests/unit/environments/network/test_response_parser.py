"""Tests for the HTTP response parser, however the bytes are split on arrival."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.environments.network.response_parser import BodyTooLarge, BrokenResponse, ResponseParser, UnusualResponse

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
CHUNKS = st.lists(st.sampled_from([b"m 1\n", b"\r\n", b"0\r\n\r\n", b"\r", b"x" * 300]), max_size=6)


@given(CHUNKS, st.sampled_from(["length", "chunks", "extensions and trailers"]), st.sets(st.integers(1, 700)))
def test_a_response_is_complete_with_its_last_byte(chunks: list[bytes], framing: str, cuts: set[int]) -> None:
    """No prefix of a response is complete, and the whole gives exactly the body."""
    body = b"".join(chunks)
    extension, trailer = (b";a=b", b"Sum: 1\r\n") if framing == "extensions and trailers" else (b"", b"")
    data = CHUNKED + b"".join(b"%X%s\r\n%s\r\n" % (len(one), extension, one) for one in chunks) + b"0\r\n%s\r\n" % trailer
    if framing == "length":
        data = OK + b"Content-Length: %d\r\n\r\n" % len(body) + body
    for edges in (sorted({0, len(data)} | {cut for cut in cuts if cut < len(data)}), range(len(data) + 1)):
        parser = ResponseParser(largest=len(body))
        complete = [parser.feed(data[start:end]) for start, end in pairwise(edges)]
        assert complete == [False] * (len(complete) - 1) + [True]
        assert (parser.body, parser.reusable) == (body, True)


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (b"HTTP/1.1 302 Found\r\nContent-Length: 0\r\n\r\n", UnusualResponse),
        (b"HTTP/1.1 103 Early Hints\r\n\r\n", UnusualResponse),
        (b"HTTP/1.1 2000\r\nContent-Length: 0\r\n\r\n", UnusualResponse),
        (b"HTTP/1.1 200 OK\nContent-Length: 0\n\n", UnusualResponse),
        (b"SSH-2.0", UnusualResponse),
        (OK + b"\r\n", UnusualResponse),
        (OK + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n", UnusualResponse),
        (OK + b"Content-Length: -1\r\n\r\n", UnusualResponse),
        (OK + b"Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n", UnusualResponse),
        (OK + b"Transfer-Encoding: gzip, chunked\r\n\r\n", UnusualResponse),
        pytest.param(OK + b"A: b\r\n" * 20_000, UnusualResponse, id="endless head"),
        (CHUNKED + b"-1\r\n", BrokenResponse),
        (CHUNKED + b"0x2\r\nab\r\n", BrokenResponse),
        (CHUNKED + b"2\r\nabc\r\n", BrokenResponse),
        pytest.param(CHUNKED + b"1;" + b"x" * 70_000, BrokenResponse, id="endless chunk line"),
        (OK + b"Content-Length: 11\r\n\r\n", BodyTooLarge),
        (CHUNKED + b"6\r\nabcdef\r\n5\r\nabcde", BodyTooLarge),
    ],
)
def test_anything_else_is_rejected(data: bytes, error: type[Exception]) -> None:
    """An unusual head is left to the general client, and a body that breaks its framing or the size limit is an error."""
    with pytest.raises(error):
        ResponseParser(largest=10).feed(data)


@pytest.mark.parametrize(
    "data",
    [
        b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n",
        OK + b"Connection: Close\r\nContent-Length: 0\r\n\r\n",
        OK + b"Content-Length: 1\r\n\r\nab",
        CHUNKED + b"0\r\n\r\nHTTP",
    ],
)
def test_a_connection_in_doubt_is_not_reused(data: bytes) -> None:
    """A connection is not reused if the server will close it or has sent more than the response."""
    parser = ResponseParser(largest=10)
    assert parser.feed(data)
    assert not parser.reusable


def test_an_offer_to_upgrade_is_ignored() -> None:
    """Apache offers HTTP/2 in ordinary responses, whose body is read as usual."""
    parser = ResponseParser(largest=10)
    assert parser.feed(OK + b"Upgrade: h2,h2c\r\nConnection: Upgrade\r\nContent-Length: 2\r\n\r\nab")
    assert parser.body == b"ab"
