"""A client that hands questions to simulated members by themselves: a run asks thousands, and HTTP would be most of its time.

Takes what answers for the members; gives a client. What is streamed (scrapes, checks and probes) is asked at once; every other
request goes through the whole stack, to the same members.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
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

    def stream(self, method: str, url: httpx2.URL | str, **rest: Any) -> Any:
        del method, rest  # a member looks at the path only
        return _Handed(self._answers, str(url))


class _Handed:
    """An answer for ``async with``. A generator would do, and be entered in the loop's books each time."""

    def __init__(self, answers: Answers, url: str) -> None:
        self._answers, self._url = answers, url

    def __aenter__(self) -> Awaitable[httpx2.Response]:
        return self._answers(*_asked(self._url))

    async def __aexit__(self, *raised: object) -> None:
        """Nothing was opened."""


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
