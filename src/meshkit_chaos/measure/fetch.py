"""Fetching of one member's metrics page over HTTP, with limits on time and size.

Requests accept the same formats and follow the same redirects as Prometheus. Any misbehaviour of a target (no response, an
endless response, a reset, an error status or a compression bomb) is returned as a failure. The size limit applies both before
and after decompression, so memory use is bounded.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Final

import httpx2
from msgspec import Struct, structs

from meshkit_chaos.network.clients import MemberClient, member_client
from meshkit_chaos.network.response_parser import BodyTooLarge
from meshkit_chaos.network.stopwatch import MemberTimeout
from meshkit_chaos.scenario.metric_sources import TlsFiles
from meshkit_chaos.slo import Duration

_FORMATS: Final = (
    "text/plain;version=1.0.0;escaping={0};q=0.6,text/plain;version=0.0.4;escaping={0};q=0.5,"
    "application/openmetrics-text;version=1.0.0;escaping={0};q=0.4,application/openmetrics-text;version=0.0.1;q=0.3,*/*;q=0.1"
)
"""The formats of Prometheus 3. Plain text is first, because most queries expect its names and bucket labels."""
_GZIP: Final = 31
_HEADERS: Final = {"Accept-Encoding": "identity", "Accept": _FORMATS.format("underscores")}
_ANY_NAMES: Final = _HEADERS | {"Accept": _FORMATS.format("allow-utf-8")}


class Page(Struct, frozen=True):
    """The body of a member's metrics page, with its format and timing.

    ``openmetrics`` is true if the target declared that format. ``whole`` is true if the response declared its end and was
    received in full. ``delay`` is how long the runner or a relay delayed the request, and ``took`` is the member's own response
    time, both in ns.
    """

    body: bytes
    openmetrics: bool = False
    whole: bool = True
    delay: int = 0
    took: int = 0


class NoPage(Struct, frozen=True):
    """The reason why a metrics page could not be fetched.

    ``cause`` is a phrase that follows the member's name and a colon. ``instrument`` is true if the measuring side caused the
    failure, and not the member.
    """

    cause: str
    instrument: bool = False


def scrape_client(members: int, tls: TlsFiles | None = None, folder: Path = Path()) -> httpx2.AsyncClient:
    """Create an HTTP client for scraping, with a bounded keep-alive pool, no proxy and no timeout of its own."""
    limits = httpx2.Limits(max_connections=2 * members + 2, max_keepalive_connections=members + 1, keepalive_expiry=60)
    return member_client(tls, folder, limits=limits, timeout=None)


async def fetch(
    client: httpx2.AsyncClient, url: str, *, within: Duration, largest: int, any_names: bool = False
) -> Page | NoPage:
    """Fetch a metrics page once, and return the page or the failure. Only cancellation raises.

    With ``any_names``, metric names may contain any character. Otherwise the request makes exporters escape such characters as
    '_'.
    """
    timeout = MemberTimeout(within)
    page = await _fetch(client, url, timeout, largest, _ANY_NAMES if any_names else _HEADERS)
    if isinstance(page, NoPage) and (doubt := timeout.stopwatch.doubt(succeeded=False)):
        return NoPage(doubt, instrument=True)
    if isinstance(page, Page):
        return structs.replace(page, delay=round(timeout.stopwatch.delay * 1e9), took=round(timeout.stopwatch.counted * 1e9))
    return page


async def _fetch(
    client: httpx2.AsyncClient, url: str, within: MemberTimeout, largest: int, headers: dict[str, str]
) -> Page | NoPage:
    """Download a metrics page within the timeout, and convert every error to a ``ScrapeFailure``."""
    try:
        async with within:
            return await _read(client, url, largest, headers)
    except TimeoutError:
        return NoPage(f"no whole answer within {max(1, round(within.timeout.ns / 10**6))}ms")
    except BodyTooLarge:
        return NoPage(f"responded with more than {largest} bytes")
    except httpx2.ConnectError as refused:
        return NoPage(f"cannot connect: {_said(refused)}")
    except Exception as broken:  # noqa: BLE001  # httpx also leaks groups and OverflowError
        return NoPage(f"the connection failed: {_said(broken)}")


_parsed: Final = lru_cache(maxsize=1024)(httpx2.URL)  # the same few URLs are used repeatedly


async def _read(client: httpx2.AsyncClient, url: str, largest: int, headers: dict[str, str]) -> Page | NoPage:
    """Request a metrics page, and reject a response with an unexpected status, format or encoding."""
    if isinstance(client, MemberClient) and (fetched := await client.repeated.get(url, headers=headers, largest=largest)):
        return _unwanted(fetched.headers) or _page(fetched.headers, fetched.body, largest)
    async with client.stream("GET", _parsed(url), headers=headers, follow_redirects=True) as response:
        if response.status_code != httpx2.codes.OK:
            return NoPage(f"responded with status {response.status_code}; expected 200")
        received = {name: value.lower() for name, value in response.headers.items()}
        return _unwanted(received) or _page(received, await _body(response, largest), largest)


def _unwanted(headers: Mapping[str, str]) -> NoPage | None:
    """Return a failure if the response has a content type or encoding that was not requested."""
    if "protobuf" in (kind := headers.get("content-type", "")):
        return NoPage(f"responded with {kind}, which was not requested")
    if (coding := headers.get("content-encoding", "identity")) not in {"identity", "gzip"}:
        return NoPage(f"responded with content-encoding {coding}, which was not requested")
    return None


async def _body(response: httpx2.Response, largest: int) -> bytes:
    """Read the response body without decompressing it. Raises BodyTooLarge."""
    if response.is_closed:  # already read, as for a simulated member
        return response.content
    body = bytearray()
    async for piece in response.aiter_raw():
        body += piece
        if len(body) > largest:
            raise BodyTooLarge
    return bytes(body)


def _page(headers: Mapping[str, str], body: bytes, largest: int) -> Page:
    """Build a page from a response body, and decompress it if necessary.

    Raises BodyTooLarge, or ValueError or zlib.error for an incomplete gzip stream.
    """
    whole = "content-length" in headers or "transfer-encoding" in headers
    if headers.get("content-encoding") == "gzip":
        unpacker = zlib.decompressobj(_GZIP)
        body, whole = unpacker.decompress(body, largest + 1), True
        if len(body) <= largest and not unpacker.eof:
            raise ValueError("the compressed page is truncated")
    if len(body) > largest:
        raise BodyTooLarge
    return Page(body, openmetrics="openmetrics" in headers.get("content-type", ""), whole=whole)


def _said(error: Exception) -> str:
    """Return an error's message, or its type name if it has none. For a group, describe the first error."""
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
    return str(error).strip() or type(error).__name__
