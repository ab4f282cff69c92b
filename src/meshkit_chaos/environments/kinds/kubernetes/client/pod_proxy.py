"""HTTP requests to a pod through the API server's proxy.

A response that is not read completely closes its connection. The next request then needs a TLS handshake, which may use up a
probe's whole timeout. Short responses are therefore always read, and a cancelled request continues briefly.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

import httpx2

from meshkit_chaos.environments.kinds.kubernetes.client.api import parse_status_message
from meshkit_chaos.environments.kinds.kubernetes.client.api_resource_types import PODS
from meshkit_chaos.environments.kinds.kubernetes.client.connection import ApiConnection
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.network.pausable_request_timeout import report_tool_failure

_HOP_BY_HOP_HEADERS: Final = frozenset({"host", "connection", "content-length", "transfer-encoding"})
_API_SERVER_STATUSES: Final = frozenset({401, 403, 429, 504})
_SHORT_BODY_BYTES: Final = 65536
_LINGER_S: Final = 3


class PodProxy:
    """Sends HTTP requests to pods through the API server, and tracks cancelled requests so that ``close`` can end them."""

    def __init__(self, connection: ApiConnection) -> None:
        self._connection = connection
        self._abandoned: set[asyncio.Task[None]] = set()

    async def send(self, namespace: str, pod: str, request: httpx2.Request) -> httpx2.Response:
        """Send an HTTP request to a pod through the API server's proxy, and return the pod's response.

        An error from the API server itself is raised as a connection failure.
        """
        target = PODS.path(namespace, f"{pod}:{request.url.port or 80}", "proxy") + request.url.raw_path.decode()
        pending = asyncio.create_task(self._forward(target, request))
        try:
            return await asyncio.shield(pending)
        except asyncio.CancelledError:
            draining = asyncio.create_task(_drain(pending))
            self._abandoned.add(draining)
            draining.add_done_callback(self._abandoned.discard)
            raise

    async def _forward(self, target: str, request: httpx2.Request) -> httpx2.Response:
        """Send a request to a proxy path of the API server, and read the response completely if it is short."""
        headers = {name: value for name, value in request.headers.items() if name not in _HOP_BY_HOP_HEADERS}
        try:
            response = await self._connection.send(request.method, target, headers=headers, content=await request.aread())
        except (httpx2.HTTPError, EnvironmentProblem) as error:  # an unresponsive pod yields a status instead
            report_tool_failure(f"the API server failed: {str(error) or type(error).__name__}")
            raise
        if int(response.headers.get("content-length", _SHORT_BODY_BYTES)) >= _SHORT_BODY_BYTES:
            return response
        async with contextlib.aclosing(response):
            body = b"".join([piece async for piece in response.aiter_raw()])
        if response.is_error and (message := parse_status_message(body)):
            if response.status_code in _API_SERVER_STATUSES:
                report_tool_failure(f"the API server rejected the request: {message}")
            raise httpx2.ConnectError(message, request=request)
        return httpx2.Response(response.status_code, stream=httpx2.ByteStream(body), headers=response.headers)

    async def close(self) -> None:
        await asyncio.sleep(0)  # a task that has not started would not pass on its cancellation
        for task in self._abandoned:
            task.cancel()
        await asyncio.gather(*self._abandoned, return_exceptions=True)


async def _drain(pending: asyncio.Task[httpx2.Response]) -> None:
    """Read and discard the response to a cancelled request, so that its connection can be reused."""
    with contextlib.suppress(OSError, httpx2.HTTPError, EnvironmentProblem):
        async with asyncio.timeout(_LINGER_S), contextlib.aclosing(await pending) as response:
            async for _ in response.aiter_raw():
                pass
