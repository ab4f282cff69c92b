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
from meshkit_chaos.measure.access import Door
from meshkit_chaos.measure.proxies import HINT, Passage
from meshkit_chaos.measure.source import NoAnswer
from meshkit_chaos.retry_after import retry_after_seconds
from meshkit_chaos.slo import Duration

LARGEST_ANSWER: Final = 64 * 2**20
_LONGEST_QUOTE: Final = 300
_LONGEST_WAIT_S: Final = 300
_REFUSED: Final = frozenset({301, 302, 303, 307, 308, 400, 401, 403, 404, 405, 407})


@dataclass(frozen=True, slots=True)
class _Reply:
    """The body and the ``Date`` header of a successful response."""

    body: bytes
    date: str


class Exchange:
    """An HTTP session with one metrics server that returns failures as values.

    ``clock`` is needed to interpret a ``Retry-After`` header that holds a date.
    """

    def __init__(self, door: Door, clock: Clock) -> None:
        self._door = door
        self._clock = clock

    async def ask(
        self,
        method: str,
        path: str,
        *,
        form: Mapping[str, str] | None = None,
        document: object = None,
    ) -> bytes | NoAnswer:
        """Send a request, and return the response body or the failure. ``form`` is form-encoded, ``document`` is JSON."""
        reply = await self._asked(method, path, form=form, document=document)
        return reply if isinstance(reply, NoAnswer) else reply.body

    async def date(self, path: str) -> int | NoAnswer:
        """Return the server's time from the ``Date`` header of a GET response, in Unix ns truncated to seconds."""
        reply = await self._asked("GET", path, form=None, document=None)
        if isinstance(reply, NoAnswer):
            return reply
        try:
            return round(parsedate_to_datetime(reply.date).timestamp()) * 10**9
        except (ValueError, TypeError, OverflowError):
            return NoAnswer(cause=f"the response has an invalid Date header: {reply.date!r}")

    async def _asked(self, method: str, path: str, *, form: Mapping[str, str] | None, document: object) -> _Reply | NoAnswer:
        """Send a request within the timeout, and convert every error to a ``RequestFailure``."""
        door = self._door
        request = door.client.build_request(
            method, f"{door.url}{path}", data=dict(form) if form is not None else None, json=document, headers=_HEADERS
        )
        passage = Passage(request.url)
        request.extensions["trace"] = passage.trace
        try:
            async with asyncio.timeout(door.timeout_s):
                return await self._send(request)
        except TimeoutError:
            return NoAnswer(cause=f"no whole answer within {Duration.of_seconds(door.timeout_s)}")
        except (httpx2.ConnectError, httpx2.ProxyError) as refused:
            hint = f" ({HINT})" if passage.proxy else ""
            return NoAnswer(cause=passage.failed(refused, self._quoted(_said(refused))) + hint)
        except Exception as broken:  # noqa: BLE001  # any error is a failed request
            return NoAnswer(cause=f"the connection failed: {self._quoted(_said(broken))}")

    async def _send(self, request: httpx2.Request) -> _Reply | NoAnswer:
        """Send a request and read the response up to the size limit. An error status becomes a ``RequestFailure``."""
        response = await self._door.client.send(request, stream=True)
        try:
            body = io.BytesIO()  # returns its bytes without a copy
            async for piece in response.aiter_bytes():
                body.write(piece)
                if body.tell() > LARGEST_ANSWER:
                    return NoAnswer(cause=f"responded with more than {LARGEST_ANSWER} bytes")
        finally:
            await response.aclose()
        if response.is_success:
            return _Reply(body.getvalue(), response.headers.get("date", ""))
        status = response.status_code
        return NoAnswer(
            cause=f"responded with status {status}: {self._quoted(_message(body.getvalue()))}"
            + (f" ({HINT})" if status == 407 else ""),
            wait=self._wait(response.headers.get("retry-after", "")),
            final=status in _REFUSED,
        )

    def _wait(self, told: str) -> Duration | None:
        """Parse a ``Retry-After`` header (seconds or a date) into a capped delay; None if it is invalid."""
        seconds = retry_after_seconds(told, self._clock)
        return None if seconds is None else Duration.of_seconds(min(seconds, _LONGEST_WAIT_S))

    def _quoted(self, text: str) -> str:
        """Return a server's message on one line, truncated and with secrets redacted."""
        plain = " ".join(self._door.secrets.redacted(text).split())
        return plain if len(plain) <= _LONGEST_QUOTE else plain[: _LONGEST_QUOTE - 1] + "…"

    def quoted(self, texts: list[str]) -> tuple[str, ...]:
        """Return a server's messages, each on one line, truncated and with secrets redacted."""
        return tuple(self._quoted(text) for text in texts)


_HEADERS: Final = {"Accept": "application/json"}


def _message(body: bytes) -> str:
    """Return the ``error`` or ``message`` field of a JSON error body, or else the start of the body."""
    try:
        found = json.loads(body)
    except (ValueError, RecursionError):
        return body[:1000].decode("utf-8", errors="replace") or "(nothing)"
    if isinstance(found, dict):
        for name in ("error", "message"):
            if isinstance(said := found.get(name), str) and said:
                return said
    return body[:1000].decode("utf-8", errors="replace")


def _said(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error).strip() or type(error).__name__
