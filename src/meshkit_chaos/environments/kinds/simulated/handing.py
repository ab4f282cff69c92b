"""An HTTP client that passes requests directly to simulated members.

A run makes thousands of requests, and the HTTP stack would take most of its time. Streamed requests (scrapes, checks and
probes) bypass the stack. All other requests go through it to the same members.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Any

import httpx2

Answers = Callable[[str, str], Awaitable[httpx2.Response]]
"""A function that returns a member's response, given its name and the path. It raises httpx errors on failure."""


class HandingClient(httpx2.AsyncClient):
    """An HTTP client that calls simulated members directly. They never redirect or require authentication."""

    def __init__(self, answers: Answers) -> None:
        super().__init__(transport=_Transport(answers), trust_env=False)
        self._answers = answers

    def stream(self, method: str, url: httpx2.URL | str, **rest: Any) -> Any:
        del method, rest  # a member uses only the path
        return _Handed(self._answers, str(url))


class _Handed:
    """An async context manager for one simulated response. It avoids the event loop's overhead for async generators."""

    def __init__(self, answers: Answers, url: str) -> None:
        self._answers, self._url = answers, url

    def __aenter__(self) -> Awaitable[httpx2.Response]:
        return self._answers(*_asked(self._url))

    async def __aexit__(self, *raised: object) -> None:
        """Do nothing, because nothing was opened."""


class _Transport(httpx2.AsyncBaseTransport):
    """An httpx transport that passes requests to simulated members."""

    def __init__(self, answers: Answers) -> None:
        self._answers = answers

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        told = await self._answers(request.url.host, request.url.path)
        # A copy, because httpx modifies it.
        return httpx2.Response(told.status_code, headers=told.headers, content=told.content)


@lru_cache(maxsize=1024)
def _asked(url: str) -> tuple[str, str]:
    parsed = httpx2.URL(url)
    return parsed.host, parsed.path
