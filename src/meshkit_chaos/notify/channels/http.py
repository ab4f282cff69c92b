"""The HTTP client for notification channels, which makes one attempt per request and classifies any failure.

A 2xx status, or one that the caller allows, gives a ``Reply``. Anything else gives ``RetryLater`` if the request certainly did
not arrive, ``MaybeDelivered`` if it may have, or ``Rejected`` if it never will. The timeout covers everything from DNS
resolution to the last byte. Each request has its own connection, because a server that closes a reused one would make the
outcome unknown. No server behaviour raises an exception, error texts contain no secrets, and a URL is named only by its host.

A 2xx ``Reply`` is not yet a delivery, because login pages, proxies and some services respond with 200 without doing anything.
The caller checks for its service's documented success response, and describes any other with
``ChannelHttpClient.describe_unexpected``.
"""

import asyncio
import codecs
import json as json_text
import re
import ssl
from collections.abc import Collection, Coroutine, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import httpx2
from msgspec import Struct

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.retry_after import retry_after_seconds
from meshkit_chaos.environments.network.http_clients import tls_context
from meshkit_chaos.environments.network.proxies import PROXY_HINT, RequestTrace, create_outgoing_client
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.notify.model import MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.slo import Duration

MAX_RESPONSE_BYTES: Final = 4 * 2**20
_MAX_QUOTE_LENGTH: Final = 300
_MAX_WAIT_S: Final = 24 * 3600
_CONNECT_SHARE: Final = 0.9
"""The share of the timeout that is allowed for connecting.

It is below 1 because the client closes a connection attempt that it timed out itself, but not one that was cancelled.
"""
_SECONDARY_WAIT: Final = Duration(60 * 10**9)
"""GitHub: "if the retry-after header is not present … wait for at least one minute" (best practices for the REST API)."""
_SAFE_METHODS: Final = frozenset({"GET", "HEAD"})
_DEFAULT_HEADERS: Final = {"Accept": "application/json", "Accept-Encoding": "identity", "User-Agent": "meshkit-chaos"}
_HTML_PAGE: Final = re.compile(rb"<(?:!doctype\s+html|html|head|body|form|script|meta)[\s>]", re.IGNORECASE)
_HTML_TITLE: Final = re.compile(rb"<title>([^<]{1,200})</title>", re.IGNORECASE)


class Reply(Struct, frozen=True, kw_only=True):
    """An HTTP response, with lower-case header names. ``broken`` explains why the body is incomplete, if it is."""

    status: int
    headers: dict[str, str] = {}
    body: bytes = b""
    broken: str = ""

    def parse_json(self) -> Any | None:
        """Return the body parsed as JSON, or None if it is incomplete or not JSON."""
        try:
            return None if self.broken else json_text.loads(self.body)
        except ValueError, RecursionError:
            return None

    def has_body(self, expected: bytes) -> bool:
        """Return whether the body is complete and equals ``expected``, apart from surrounding whitespace."""
        return not self.broken and self.body.strip() == expected

    def is_html_page(self) -> bool:
        """Return whether the body is a web page.

        Content-Type is ignored, because Slack and many frameworks label a plain "ok" as HTML.
        """
        start = self.body[:4096].removeprefix(codecs.BOM_UTF8).lstrip()
        return start.startswith(b"<") and _HTML_PAGE.search(start) is not None


HttpResult = Reply | RetryLater | MaybeDelivered | Rejected
"""An HTTP response, or the failure outcome of the request."""


@dataclass(slots=True)
class _RequestState:
    """The progress of one HTTP request, and its response so far. ``refused`` is set if a proxy will never allow it."""

    request_trace: RequestTrace
    reply: Reply | None = None
    refused: Rejected | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ChannelHttpClient:
    """An HTTP client for one channel's server. ``clock`` is used for a ``Retry-After`` that is given as a date."""

    secrets: SourceSecrets
    clock: Clock
    timeout: Duration
    tls: ssl.SSLContext
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)

    def request(
        self,
        method: str,
        url: str,
        *,
        json: object = None,
        content: bytes | None = None,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        allowed: Collection[int] = (),
    ) -> HttpResult:
        """Send one HTTP request without retrying, and return the response or a failure outcome.

        ``json`` or ``content`` is the body. ``allowed``: the statuses besides 2xx that the caller handles itself. A ``GET``
        changes nothing, so its failure is never ``MaybeDelivered``.
        """
        if json is not None:
            content = json_bytes(json)
        content_type = {"Content-Type": "application/json; charset=utf-8"} if content is not None else {}
        try:
            progress = _RequestState(RequestTrace(address := _parse_url(url)))
            request = httpx2.Request(
                method,
                address,
                params=dict(query) if query else None,
                content=content,
                headers={**_DEFAULT_HEADERS, **content_type, **self.headers, **(headers or {})},
                extensions={"trace": progress.request_trace.trace},
            )
        except (ValueError, TypeError, httpx2.InvalidURL) as error:
            return Rejected(why=f"the request is invalid: {self.sanitise(str(error))}", hint="check the channel's URL")
        failure = _run_in_new_loop(self._attempt(request, progress))
        if progress.refused is not None:
            return progress.refused
        if progress.reply is None:
            return self._classify_no_response(failure, method=method, sent=progress.request_trace.begun)
        reply = progress.reply if not failure else _mark_incomplete(progress.reply, failure)
        return reply if reply.status in allowed or 200 <= reply.status < 300 else self.classify_failure(reply, method=method)

    async def _attempt(self, request: httpx2.Request, progress: _RequestState) -> str:
        """Send a request within the timeout, storing the response in ``progress``. Return an error text, or ""."""
        limit = self.timeout.seconds
        timeouts = httpx2.Timeout(None, connect=limit * _CONNECT_SHARE)
        try:
            async with asyncio.timeout(limit):
                async with create_outgoing_client(tls=self.tls, timeout=timeouts) as client:
                    return await _send_and_read(client, request, progress)
        except CannotRun as problem:
            progress.refused = Rejected(why=self.sanitise(problem.message), hint=problem.hint)
            return problem.message
        except TimeoutError:
            return f"no complete response within {self.timeout}"
        except httpx2.ConnectTimeout:
            through = f" through the proxy {progress.request_trace.proxy}" if progress.request_trace.proxy else ""
            return f"no connection{through} within {Duration.of_seconds(limit * _CONNECT_SHARE)}"
        except (httpx2.ConnectError, httpx2.ProxyError) as failure:
            why = progress.request_trace.describe_failure(failure, self.sanitise(_describe_error(failure)))
            if isinstance(failure, httpx2.ProxyError) and not _is_temporary_proxy_error(failure):
                progress.refused = Rejected(why=why, hint=PROXY_HINT)
            return why
        except Exception as error:  # noqa: BLE001  # any error means no usable response
            return f"the connection failed: {self.sanitise(_describe_error(error))}"

    def _classify_no_response(self, failure: str, *, method: str, sent: bool) -> RetryLater | MaybeDelivered:
        """Classify an HTTP request that got no response, by whether it may have had an effect.

        Returns ``RetryLater`` if the method is GET or HEAD or nothing was sent yet, and otherwise ``MaybeDelivered``.
        """
        if method in _SAFE_METHODS or not sent:
            return RetryLater(why=failure)
        return MaybeDelivered(why=failure)

    def classify_failure(self, reply: Reply, *, method: str) -> RetryLater | MaybeDelivered | Rejected:
        """Convert an unsuccessful HTTP response to a retry, an unknown outcome or a rejection."""
        status = reply.status
        why = f"responded with status {status}: {self.error_text(reply)}"
        wait = self.retry_delay(reply)
        if status == 429 or (status == 403 and (wait is not None or _is_secondary_rate_limit(reply))):
            return RetryLater(
                why=why, after=wait or (_SECONDARY_WAIT if _is_secondary_rate_limit(reply) else None), everybody=True
            )
        if status == 503 and wait is not None:
            return RetryLater(why=why, after=wait, everybody=True)
        if status >= 500 or status < 200:
            return RetryLater(why=why, after=wait) if method in _SAFE_METHODS else MaybeDelivered(why=why)
        if status in {408, 425}:
            return RetryLater(why=why, after=wait)
        return _build_rejection(status, why)

    def describe_unexpected(self, reply: Reply, expected: str) -> str:
        """Describe a 2xx response that is not the documented one. ``expected`` names the latter, such as "the new issue"."""
        start = f"responded with status {reply.status} without {expected}"
        if not reply.is_html_page():
            return f"{start}: {reply.broken or self.error_text(reply)}"
        title = _HTML_TITLE.search(reply.body)
        titled = f' titled "{self.sanitise(title[1].decode("utf-8", errors="replace"))}"' if title else ""
        return f"{start}: an HTML page{titled} (check the URL, and whether a login page or a proxy is in front of the service)"

    def retry_delay(self, reply: Reply) -> Duration | None:
        """Return the delay that a response requests in ``Retry-After`` or GitHub's rate limit headers, or None."""
        header, reset = reply.headers.get("retry-after", "").strip(), reply.headers.get("x-ratelimit-reset", "")
        seconds = retry_after_seconds(header, self.clock)
        if not header and reply.headers.get("x-ratelimit-remaining") == "0" and re.fullmatch(r"[0-9]{1,12}", reset):
            seconds = max(0.0, float(reset) - self.clock.wall_ns() / 10**9)
        return None if seconds is None else Duration.of_seconds(min(seconds, _MAX_WAIT_S))

    def error_text(self, reply: Reply) -> str:
        """Extract the server's error message from a response body, as one short line without secrets."""
        body = reply.parse_json()
        if isinstance(body, dict):
            for name in ("message", "error", "errorMessages", "errors", "detail"):
                if detail := body.get(name):
                    return self.sanitise(detail if isinstance(detail, str) else json_text.dumps(detail))
        return self.sanitise(reply.body[:2000].decode("utf-8", errors="replace")) or "(nothing)"

    def sanitise(self, text: str) -> str:
        """Return the server's text as one short, printable line without secrets."""
        plain = " ".join(self.secrets.redact(text).split())
        plain = "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in plain)
        return plain if len(plain) <= _MAX_QUOTE_LENGTH else plain[: _MAX_QUOTE_LENGTH - 1] + "…"


def open_http_client(
    connection: ServerReach, *, secrets: SourceSecrets, folder: Path, clock: Clock, headers: Mapping[str, str] | None = None
) -> ChannelHttpClient:
    """Create a channel's HTTP client. Raises CannotRun if the TLS files, relative to ``folder``, are unusable."""
    tls = tls_context(connection.tls, folder, of="the channel")
    return ChannelHttpClient(secrets=secrets, clock=clock, timeout=connection.timeout, tls=tls, headers=dict(headers or {}))


def json_bytes(document: object) -> bytes:
    """Encode a value as compact UTF-8 JSON. A lone surrogate, which UTF-8 cannot hold, becomes ``?``."""
    return json_text.dumps(document, ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode("utf-8", "replace")


def host_of(url: str) -> str:
    """Return the part of a URL that is safe to show: its scheme, host and port."""
    try:
        parsed = httpx2.URL(url)
        return f"{parsed.scheme}://{parsed.netloc.decode('ascii').rpartition('@')[2]}"
    except ValueError, httpx2.InvalidURL:
        return "(an invalid URL)"


def _parse_url(url: str) -> httpx2.URL:
    """Parse a URL. Raises ValueError unless it is HTTP or HTTPS, has a host, and contains no credentials."""
    parsed = httpx2.URL(url)
    if parsed.scheme not in {"http", "https"} or not parsed.host or parsed.userinfo:
        raise ValueError(f"{parsed.scheme}://{parsed.host}: expected http(s)://host without user or password")
    return parsed


async def _send_and_read(client: httpx2.AsyncClient, request: httpx2.Request, progress: _RequestState) -> str:
    """Send a request and stream its response, up to the size limit, into ``progress``. Return an error text, or ""."""
    response = await client.send(request, stream=True)
    headers = {name.lower(): value for name, value in response.headers.items()}
    body = bytearray()

    def partial_reply() -> Reply:
        """Return the response with the part of the body that has been read so far."""
        return Reply(status=response.status_code, headers=headers, body=bytes(body))

    progress.reply = partial_reply()
    try:
        async for chunk in response.aiter_raw():
            body += chunk
            if len(body) > MAX_RESPONSE_BYTES:
                del body[MAX_RESPONSE_BYTES:]
                return f"responded with more than {MAX_RESPONSE_BYTES} bytes"
    finally:
        progress.reply = partial_reply()
        await response.aclose()
    coding = headers.get("content-encoding", "identity")
    return "" if coding == "identity" else f"responded with content-encoding {coding[:20]}, which was not requested"


def _run_in_new_loop[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on a new event loop. Unlike ``asyncio.run``, do not wait for a hanging DNS resolver thread."""
    loop = asyncio.new_event_loop()
    try:
        return loop.run_until_complete(coroutine)
    finally:
        loop.run_until_complete(asyncio.sleep(0))  # closing a connection takes one more loop iteration
        loop.close()


def _mark_incomplete(reply: Reply, why: str) -> Reply:
    """Return a copy of the response that records why its body is incomplete."""
    return Reply(status=reply.status, headers=reply.headers, body=reply.body, broken=why)


def _is_secondary_rate_limit(reply: Reply) -> bool:
    """Return whether a response reports GitHub's secondary rate limit."""
    return b"secondary rate limit" in reply.body.lower()


def _build_rejection(status: int, why: str) -> Rejected:
    """Return the permanent failure for a 3xx or 4xx status, with a hint on how to fix it."""
    match status:
        case 401:
            return Rejected(why=why, hint="the token or password is wrong, revoked or expired: replace it")
        case 403:
            return Rejected(
                why=why, hint="the token lacks a permission: see docs/follow-up/channels.md for the permissions that it needs"
            )
        case 404 | 410:
            return Rejected(why=why, hint="the channel's URL was not found: check the URL and the token's permissions")
        case 407:
            return Rejected(
                why=why, hint=f"the proxy requires authentication: set it as http://USER:PASSWORD@HOST; {PROXY_HINT}"
            )
        case 300 | 301 | 302 | 303 | 304 | 307 | 308:
            return Rejected(why=why, hint="redirects are not followed, to protect the credentials: configure the final URL")
        case _:
            return Rejected(
                why=why,
                who="us",
                hint="the channel rejected the request as invalid; please report this as a bug, with the message above",
            )


def _is_temporary_proxy_error(error: httpx2.ProxyError) -> bool:
    """Return whether a proxy error may pass: the proxy responded with 5xx, or dropped the connection."""
    return re.match("[1-4][0-9][0-9]", str(error)) is None


def _describe_error(error: BaseException) -> str:
    """Return an exception's message or type name. For an exception group, use its first exception."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error).strip() or type(error).__name__
