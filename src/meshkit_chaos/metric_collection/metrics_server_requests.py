"""HTTP requests to a metrics server, with limits on time and response size.

A request returns the response body, or a ``RequestFailure`` with the time to wait (``Retry-After`` is honoured). No server
behaviour raises an exception, and no secret appears in a message.
"""

from __future__ import annotations

import asyncio
import io
import json
from collections.abc import Mapping
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from typing import Final

import httpx2

from meshkit_chaos.clock import Clock
from meshkit_chaos.metric_collection.metrics_server_auth import ServerClient
from meshkit_chaos.metric_collection.metrics_server_interface import RequestFailure
from meshkit_chaos.metric_collection.proxy_aware_http_client import PROXY_HINT, RequestTrace
from meshkit_chaos.retry_after import retry_after_seconds
from meshkit_chaos.slo import Duration

MAX_RESPONSE_BYTES: Final = 64 * 2**20
_MAX_QUOTE_LENGTH: Final = 300
_MAX_RETRY_AFTER_S: Final = 300
_PERMANENT_STATUSES: Final = frozenset({301, 302, 303, 307, 308, 400, 401, 403, 404, 405, 407})


@dataclass(frozen=True, slots=True)
class _Reply:
    """The body and the ``Date`` header of a successful response."""

    body: bytes
    date: str


class ServerSession:
    """An HTTP session with one metrics server that returns failures as values.

    ``clock`` is needed to interpret a ``Retry-After`` header that holds a date.
    """

    def __init__(self, server: ServerClient, clock: Clock) -> None:
        self._server = server
        self._clock = clock

    async def request(
        self,
        method: str,
        path: str,
        *,
        form: Mapping[str, str] | None = None,
        document: object = None,
    ) -> bytes | RequestFailure:
        """Send a request, and return the response body or the failure. ``form`` is form-encoded, ``document`` is JSON."""
        reply = await self._send_with_timeout(method, path, form=form, document=document)
        return reply if isinstance(reply, RequestFailure) else reply.body

    async def fetch_date(self, path: str) -> int | RequestFailure:
        """Return the server's time from the ``Date`` header of a GET response, in Unix ns truncated to seconds."""
        reply = await self._send_with_timeout("GET", path, form=None, document=None)
        if isinstance(reply, RequestFailure):
            return reply
        try:
            return round(parsedate_to_datetime(reply.date).timestamp()) * 10**9
        except (ValueError, TypeError, OverflowError):
            return RequestFailure(cause=f"the response has an invalid Date header: {reply.date!r}")

    async def _send_with_timeout(
        self, method: str, path: str, *, form: Mapping[str, str] | None, document: object
    ) -> _Reply | RequestFailure:
        server = self._server
        request = server.client.build_request(
            method, f"{server.url}{path}", data=dict(form) if form is not None else None, json=document, headers=_HEADERS
        )
        trace = RequestTrace(request.url)
        request.extensions["trace"] = trace.trace
        try:
            async with asyncio.timeout(server.timeout_s):
                return await self._send(request)
        except TimeoutError:
            return RequestFailure(cause=f"no whole answer within {Duration.of_seconds(server.timeout_s)}")
        except (httpx2.ConnectError, httpx2.ProxyError) as connect_error:
            hint = f" ({PROXY_HINT})" if trace.proxy else ""
            return RequestFailure(
                cause=trace.describe_failure(connect_error, self.sanitize(_describe_error(connect_error))) + hint
            )
        except Exception as error:  # noqa: BLE001  # any error is a failed request
            return RequestFailure(cause=f"the connection failed: {self.sanitize(_describe_error(error))}")

    async def _send(self, request: httpx2.Request) -> _Reply | RequestFailure:
        """Send a request and read the response up to the size limit. An error status becomes a ``RequestFailure``."""
        response = await self._server.client.send(request, stream=True)
        try:
            body = io.BytesIO()  # returns its bytes without a copy
            async for chunk in response.aiter_bytes():
                body.write(chunk)
                if body.tell() > MAX_RESPONSE_BYTES:
                    return RequestFailure(cause=f"responded with more than {MAX_RESPONSE_BYTES} bytes")
        finally:
            await response.aclose()
        if response.is_success:
            return _Reply(body.getvalue(), response.headers.get("date", ""))
        status = response.status_code
        return RequestFailure(
            cause=f"responded with status {status}: {self.sanitize(_extract_error_message(body.getvalue()))}"
            + (f" ({PROXY_HINT})" if status == 407 else ""),
            wait=self._parse_retry_after(response.headers.get("retry-after", "")),
            final=status in _PERMANENT_STATUSES,
        )

    def _parse_retry_after(self, header: str) -> Duration | None:
        """Parse a ``Retry-After`` header (seconds or a date) into a capped delay; None if it is invalid."""
        seconds = retry_after_seconds(header, self._clock)
        return None if seconds is None else Duration.of_seconds(min(seconds, _MAX_RETRY_AFTER_S))

    def sanitize(self, text: str) -> str:
        """Return a server's message on one line, truncated and with secrets redacted."""
        plain = " ".join(self._server.secrets.redact(text).split())
        return plain if len(plain) <= _MAX_QUOTE_LENGTH else plain[: _MAX_QUOTE_LENGTH - 1] + "…"

    def sanitize_all(self, texts: list[str]) -> tuple[str, ...]:
        """Return a server's messages, each on one line, truncated and with secrets redacted."""
        return tuple(self.sanitize(text) for text in texts)


_HEADERS: Final = {"Accept": "application/json"}


def _extract_error_message(body: bytes) -> str:
    """Return the ``error`` or ``message`` field of a JSON error body, or else the start of the body."""
    try:
        found = json.loads(body)
    except (ValueError, RecursionError):
        return body[:1000].decode("utf-8", errors="replace") or "(nothing)"
    if isinstance(found, dict):
        for name in ("error", "message"):
            if isinstance(message := found.get(name), str) and message:
                return message
    return body[:1000].decode("utf-8", errors="replace")


def _describe_error(error: BaseException) -> str:
    """Return an exception's message, or its type name if it has none. For a group, describe the first exception."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error).strip() or type(error).__name__
