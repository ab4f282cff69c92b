"""The HTTP responses of simulated members, which imitate etcd's, and the client that asks for them directly."""

import json
from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

import httpx2

if TYPE_CHECKING:
    from meshkit_chaos.environments.kinds.simulated.cluster import Mesh, SimulatedMember


PUT_PATH: Final = "/v3/kv/put"


def build_response(mesh: Mesh, member: SimulatedMember, path: str) -> httpx2.Response:
    """Return the HTTP response of a running simulated member for a request path."""
    return cached_response(*_response_parts(mesh, member, path))


@lru_cache(maxsize=1024)
def cached_response(status: int, content_type: str, content: bytes) -> httpx2.Response:
    """Build an HTTP response, cached because members send the same few responses repeatedly."""
    return httpx2.Response(status, headers={"content-type": content_type} if content_type else {}, content=content)


def _response_parts(mesh: Mesh, member: SimulatedMember, path: str) -> tuple[int, str, bytes]:
    """Return the status, content type (possibly empty) and body with which a simulated member serves a path."""
    has_leader = mesh.leader is not None
    match path:
        case "/metrics":
            return 200, "text/plain; version=0.0.4", _render_metrics(mesh, member).encode()
        case "/health":
            return (200 if has_leader else 503), "", json.dumps({"health": "true" if has_leader else "false"}).encode()
        case "/v3/maintenance/status":
            leader = str(mesh.members[mesh.leader].number) if mesh.leader is not None else "0"
            return 200, "", json.dumps({"header": {"member_id": str(member.number)}, "leader": leader}).encode()
        case "/v3/kv/put" if mesh.accepts_writes:
            return 200, "", b"{}"
        case "/v3/kv/put":
            return 503, "", b'{"error":"etcdserver: request timed out"}'
        case _:
            return 404, "", b""


def _render_metrics(mesh: Mesh, member: SimulatedMember) -> str:
    return (
        "# TYPE etcd_server_is_leader gauge\n"
        f"etcd_server_is_leader {int(mesh.is_leader(member.name))}\n"
        "# TYPE etcd_server_has_leader gauge\n"
        f"etcd_server_has_leader {int(mesh.leader is not None)}\n"
        "# TYPE etcd_server_leader_changes_seen_total counter\n"
        f"etcd_server_leader_changes_seen_total {mesh.changes}\n"
    )


# An HTTP client that passes requests directly to simulated members.
#
# A run makes thousands of requests, and the HTTP stack would take most of its time. Streamed requests (scrapes, checks and
# probes) bypass the stack. All other requests go through it to the same members.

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
