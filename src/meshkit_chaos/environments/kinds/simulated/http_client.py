"""An HTTP client that passes requests directly to simulated members.

A run makes thousands of requests, and the HTTP stack would take most of its time. Streamed requests (scrapes, checks and
probes) bypass the stack. All other requests go through it to the same members.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Any

import httpx2

RequestHandler = Callable[[str, str], Awaitable[httpx2.Response]]
"""A function that returns a member's response, given its name and the path. It raises httpx errors on failure."""


class SimulatedHttpClient(httpx2.AsyncClient):
    """An HTTP client that calls simulated members directly. They never redirect or require authentication."""

    def __init__(self, handler: RequestHandler) -> None:
        super().__init__(transport=_Transport(handler), trust_env=False)
        self._handler = handler

    def stream(self, method: str, url: httpx2.URL | str, **rest: Any) -> Any:
        del method, rest  # a member uses only the path
        return _ResponseContext(self._handler, str(url))


class _ResponseContext:
    """An async context manager for one simulated response. It avoids the event loop's overhead for async generators."""

    def __init__(self, handler: RequestHandler, url: str) -> None:
        self._handler, self._url = handler, url

    def __aenter__(self) -> Awaitable[httpx2.Response]:
        return self._handler(*_host_and_path(self._url))

    async def __aexit__(self, *raised: object) -> None:
        """Do nothing, because nothing was opened."""


class _Transport(httpx2.AsyncBaseTransport):
    """An httpx transport that passes requests to simulated members."""

    def __init__(self, handler: RequestHandler) -> None:
        self._handler = handler

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        response = await self._handler(request.url.host, request.url.path)
        # A copy, because httpx modifies it.
        return httpx2.Response(response.status_code, headers=response.headers, content=response.content)


@lru_cache(maxsize=1024)
def _host_and_path(url: str) -> tuple[str, str]:
    parsed = httpx2.URL(url)
    return parsed.host, parsed.path
