"""Fetching of one member's metrics page over HTTP, with limits on time and size.

Requests accept the same formats and follow the same redirects as Prometheus. Any misbehaviour of a target (no response, an
endless response, a reset, an error status or a compression bomb) is returned as a failure. The size limit applies both before
and after decompression, so memory use is bounded.
"""

import zlib
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Final

import httpx2
from msgspec import Struct, structs

from meshkit_chaos.environments.network.http_clients import MemberClient, member_client
from meshkit_chaos.environments.network.response_parser import BodyTooLarge
from meshkit_chaos.environments.network.timeouts import MemberTimeout
from meshkit_chaos.scenario.environment.settings import TlsFiles
from meshkit_chaos.slo import Duration

_ACCEPT_TEMPLATE: Final = (
    "text/plain;version=1.0.0;escaping={0};q=0.6,text/plain;version=0.0.4;escaping={0};q=0.5,"
    "application/openmetrics-text;version=1.0.0;escaping={0};q=0.4,application/openmetrics-text;version=0.0.1;q=0.3,*/*;q=0.1"
)
"""The formats of Prometheus 3. Plain text is first, because most queries expect its names and bucket labels."""
_GZIP_WBITS: Final = 31
_HEADERS: Final = {"Accept-Encoding": "identity", "Accept": _ACCEPT_TEMPLATE.format("underscores")}
_UTF8_HEADERS: Final = _HEADERS | {"Accept": _ACCEPT_TEMPLATE.format("allow-utf-8")}


class MetricsPage(Struct, frozen=True):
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


class ScrapeFailure(Struct, frozen=True):
    """The reason why a metrics page could not be fetched.

    ``cause`` is a phrase that follows the member's name and a colon. ``instrument`` is true if the measuring side caused the
    failure, and not the member.
    """

    cause: str
    instrument: bool = False


def create_scrape_client(member_count: int, tls: TlsFiles | None = None, folder: Path = Path()) -> httpx2.AsyncClient:
    """Create an HTTP client for scraping, with a bounded keep-alive pool, no proxy and no timeout of its own."""
    limits = httpx2.Limits(
        max_connections=2 * member_count + 2, max_keepalive_connections=member_count + 1, keepalive_expiry=60
    )
    return member_client(tls, folder, limits=limits, timeout=None)


async def fetch_page(
    client: httpx2.AsyncClient, url: str, *, within: Duration, max_bytes: int, any_names: bool = False
) -> MetricsPage | ScrapeFailure:
    """Fetch a metrics page once, and return the page or the failure. Only cancellation raises.

    With ``any_names``, metric names may contain any character. Otherwise the request makes exporters escape such characters as
    '_'.
    """
    timeout = MemberTimeout(within)
    page = await _fetch_with_timeout(client, url, timeout, max_bytes, _UTF8_HEADERS if any_names else _HEADERS)
    if isinstance(page, ScrapeFailure) and (reason := timeout.stopwatch.inconclusive_reason(succeeded=False)):
        return ScrapeFailure(reason, instrument=True)
    if isinstance(page, MetricsPage):
        return structs.replace(page, delay=round(timeout.stopwatch.delay * 1e9), took=round(timeout.stopwatch.counted * 1e9))
    return page


async def _fetch_with_timeout(
    client: httpx2.AsyncClient, url: str, within: MemberTimeout, max_bytes: int, headers: dict[str, str]
) -> MetricsPage | ScrapeFailure:
    """Download a metrics page within the timeout, and convert every error to a ``ScrapeFailure``."""
    try:
        async with within:
            return await _download_page(client, url, max_bytes, headers)
    except TimeoutError:
        return ScrapeFailure(f"no whole answer within {max(1, round(within.timeout.ns / 10**6))}ms")
    except BodyTooLarge:
        return ScrapeFailure(f"responded with more than {max_bytes} bytes")
    except httpx2.ConnectError as connect_error:
        return ScrapeFailure(f"cannot connect: {_describe_error(connect_error)}")
    except Exception as error:  # noqa: BLE001  # httpx also leaks groups and OverflowError
        return ScrapeFailure(f"the connection failed: {_describe_error(error)}")


_parse_url: Final = lru_cache(maxsize=1024)(httpx2.URL)  # the same few URLs are used repeatedly


async def _download_page(
    client: httpx2.AsyncClient, url: str, max_bytes: int, headers: dict[str, str]
) -> MetricsPage | ScrapeFailure:
    """Request a metrics page, and reject a response with an unexpected status, format or encoding."""
    if isinstance(client, MemberClient) and (fetched := await client.repeated.get(url, headers=headers, largest=max_bytes)):
        return _check_headers(fetched.headers) or _decode_page(fetched.headers, fetched.body, max_bytes)
    async with client.stream("GET", _parse_url(url), headers=headers, follow_redirects=True) as response:
        if response.status_code != httpx2.codes.OK:
            return ScrapeFailure(f"responded with status {response.status_code}; expected 200")
        received = {name: value.lower() for name, value in response.headers.items()}
        return _check_headers(received) or _decode_page(received, await _read_body(response, max_bytes), max_bytes)


def _check_headers(headers: Mapping[str, str]) -> ScrapeFailure | None:
    """Return a failure if the response has a content type or encoding that was not requested."""
    if "protobuf" in (kind := headers.get("content-type", "")):
        return ScrapeFailure(f"responded with {kind}, which was not requested")
    if (coding := headers.get("content-encoding", "identity")) not in {"identity", "gzip"}:
        return ScrapeFailure(f"responded with content-encoding {coding}, which was not requested")
    return None


async def _read_body(response: httpx2.Response, max_bytes: int) -> bytes:
    """Read the response body without decompressing it. Raises BodyTooLarge."""
    if response.is_closed:  # already read, as for a simulated member
        return response.content
    body = bytearray()
    async for chunk in response.aiter_raw():
        body += chunk
        if len(body) > max_bytes:
            raise BodyTooLarge
    return bytes(body)


def _decode_page(headers: Mapping[str, str], body: bytes, max_bytes: int) -> MetricsPage:
    """Build a page from a response body, and decompress it if necessary.

    Raises BodyTooLarge, or ValueError or zlib.error for an incomplete gzip stream.
    """
    whole = "content-length" in headers or "transfer-encoding" in headers
    if headers.get("content-encoding") == "gzip":
        decompressor = zlib.decompressobj(_GZIP_WBITS)
        body, whole = decompressor.decompress(body, max_bytes + 1), True
        if len(body) <= max_bytes and not decompressor.eof:
            raise ValueError("the compressed page is truncated")
    if len(body) > max_bytes:
        raise BodyTooLarge
    return MetricsPage(body, openmetrics="openmetrics" in headers.get("content-type", ""), whole=whole)


def _describe_error(error: Exception) -> str:
    """Return an error's message, or its type name if it has none. For a group, describe the first error."""
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
    return str(error).strip() or type(error).__name__
