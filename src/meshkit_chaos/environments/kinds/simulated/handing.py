"""A client that hands questions to simulated members by themselves: a run asks thousands, and HTTP would be most of its time.

Takes what answers for the members; gives a client. What is streamed (scrapes, checks and probes) is asked at once; every other
request goes through the whole stack, to the same members.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import lru_cache
from typing import Any

import httpx2

Answers = Callable[[str, str], Awaitable[httpx2.Response]]
"""What a member says, by its name and the path that it is asked for. Raises what a client raises where nobody answers."""


class HandingClient(httpx2.AsyncClient):
    """Simulated members neither redirect nor ask who one is, so an answer is the first one."""

    def __init__(self, answers: Answers) -> None:
        super().__init__(transport=_Transport(answers), trust_env=False)
        self._answers = answers

    @contextlib.asynccontextmanager
    async def stream(self, method: str, url: httpx2.URL | str, **rest: Any) -> AsyncIterator[httpx2.Response]:
        del method, rest  # a member looks at the path only
        yield await self._answers(*_asked(str(url)))


class _Transport(httpx2.AsyncBaseTransport):
    def __init__(self, answers: Answers) -> None:
        self._answers = answers

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        told = await self._answers(request.url.host, request.url.path)
        return httpx2.Response(told.status_code, headers=told.headers, content=told.content)  # the stack keeps and changes it


@lru_cache(maxsize=1024)
def _asked(url: str) -> tuple[str, str]:
    """Who is asked, and for what."""
    parsed = httpx2.URL(url)
    return parsed.host, parsed.path
