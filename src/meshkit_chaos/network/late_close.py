"""Timeouts for HTTP responses that end with their connection, when a relay closes that connection late.

containerd closes a port-forward one second after the pod does. That second is not the member's response time.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from typing import Final

import httpx2

from meshkit_chaos.network.pausable_request_timeout import Stopwatch, current_stopwatch
from meshkit_chaos.slo import Duration

RELAYED_LIMITS: Final = httpx2.Limits(max_connections=1000, max_keepalive_connections=20, keepalive_expiry=0.9)
"""A request on a connection whose close is still on its way would time out, and servers' idle timeouts start at one second."""
_LAG_S: Final = 1.0
_operation: ContextVar[OperationTimer | None] = ContextVar("operation", default=None)


class OperationTimer:
    """The timeout of one workload operation. ``discounted_s`` is the time that it waited for a late close."""

    def __init__(self, limit: Duration) -> None:
        self.discounted_s = 0.0
        self._deadline = asyncio.get_running_loop().time() + limit.seconds
        self._timeout = asyncio.timeout_at(self._deadline)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Time the block. Raises TimeoutError."""
        token = _operation.set(self)
        try:
            async with self._timeout:
                yield
        finally:
            _operation.reset(token)

    def expect_late_close(self, lag_s: float) -> None:
        if not self._timeout.expired():
            self._timeout.reschedule(self._deadline + lag_s)

    def discount_late_close(self, _lag_s: float, waited_s: float) -> None:
        self.discounted_s = waited_s
        if asyncio.get_running_loop().time() - waited_s > self._deadline:
            raise TimeoutError


def allow_for_late_close(response: httpx2.Response) -> None:
    """Keep the relay's lag out of the current request's time, if only a close marks the end of this unread response."""
    has_length = "content-length" in response.headers or "transfer-encoding" in response.headers
    timer = current_stopwatch() or _operation.get()
    if timer is not None and not has_length and isinstance(response.stream, httpx2.AsyncByteStream):
        timer.expect_late_close(_LAG_S)
        response.stream = _CloseDelimitedBody(response.stream, timer)


class _CloseDelimitedBody(httpx2.AsyncByteStream):
    def __init__(self, stream: httpx2.AsyncByteStream, timer: Stopwatch | OperationTimer) -> None:
        self._stream, self._timer = stream, timer

    async def __aiter__(self) -> AsyncIterator[bytes]:
        now = asyncio.get_running_loop().time
        last_data = now()
        async for chunk in self._stream:
            last_data = now()
            yield chunk
        self._timer.discount_late_close(_LAG_S, min(now() - last_data, _LAG_S))

    async def aclose(self) -> None:
        await self._stream.aclose()
