"""The dashboard as a read-only ASGI application.

It has no login, and is meant to run behind a proxy that has one.

Only GET and HEAD are supported, and request bodies are never read. Requests for unknown host names are rejected, which prevents
DNS rebinding. The headers of every response forbid framing, content sniffing and other features that the pages do not need.
Pages are rendered for each request, and an ETag avoids resending an unchanged page.
"""

from __future__ import annotations

import gzip
import hashlib
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import anyio
from anyio import CapacityLimiter, to_thread
from msgspec import Struct
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from meshkit_chaos.dashboard.cache.background_gate import Traffic
from meshkit_chaos.dashboard.monitoring import badges, metrics
from meshkit_chaos.dashboard.monitoring.feeds import Feeds
from meshkit_chaos.dashboard.server.api import (
    ENDPOINTS,
    OPENAPI_PATH,
    ROOT,
    Api,
    Endpoint,
    Refusal,
    answer,
    openapi_description,
)
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.downloads import Download
from meshkit_chaos.dashboard.shared.rendering import policy
from meshkit_chaos.dashboard.shared.runs_in_progress import RunWatcher, server_sent_events
from meshkit_chaos.dashboard.site import Site
from meshkit_chaos.errors import ChaosError, UsageError
from meshkit_chaos.slo.codec import encode

LOOPBACK: Final = frozenset({"localhost", "127.0.0.1", "[::1]"})
HEADERS: Final = {
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Permissions-Policy": "camera=(), geolocation=(), microphone=()",
    "Cache-Control": "private, no-cache",
}
_NOTHING_ALLOWED: Final = "default-src 'none'; frame-ancestors 'none'; sandbox"
_THREADS: Final = 8
"""The number of responses built concurrently.

More would not be faster, and would need more database connections.
"""
_STREAMS: Final = 100
"""The maximum number of open event streams for runs in progress."""
_LOOKS: Final = 4
"""The number of threads that read journals for the event streams."""
_EVERY: Final = 1.0
"""The time between two updates of an event stream."""
_TEXTS: Final = ("text/", "application/json", "image/svg+xml")
_SMALL: Final = 1000
"""The size up to which responses are not compressed."""
_EFFORT: Final = 4
"""The compression level. Higher levels take twice as long and barely make pages smaller."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerParts:
    """The components that the dashboard server needs in order to handle requests.

    ``watch`` creates a watcher for runs in progress, or is None if they are not shown. ``traffic`` tracks the pages that are
    being rendered.
    """

    site: Site
    feeds: Feeds
    api: Api
    download: Callable[[str], Download | None]
    traffic: Traffic = field(default_factory=Traffic)
    watch: Callable[[], RunWatcher] | None = None
    hosts: Collection[str] = LOOPBACK


class HttpAnswer(Struct, frozen=True, kw_only=True):
    """The body, status and headers of an HTTP response, before caching and compression.

    ``kind`` is the media type, and ``policy`` is the content security policy.
    """

    body: bytes
    kind: str
    status: int = 200
    policy: str = _NOTHING_ALLOWED
    headers: dict[str, str] = {}


_Make = Callable[[ServerParts, Mapping[str, str], Mapping[str, str]], HttpAnswer | None]
"""A function that builds a response from the path and query parameters, or returns None for "not found"."""


@dataclass(slots=True)
class _Room:
    """The server's limits on concurrent responses and journal polls, and its count of open event streams."""

    answers: CapacityLimiter = field(default_factory=lambda: CapacityLimiter(_THREADS))
    looks: CapacityLimiter = field(default_factory=lambda: CapacityLimiter(_LOOKS))
    streams: int = 0


def application(served: ServerParts) -> Starlette:
    """Create the dashboard's ASGI application, with routes for pages, metrics, badges, evidence and the API."""
    room = _Room()
    made = [
        Route("/healthz", _alive, methods=["GET"]),
        Route("/metrics", _answering(served, room, _metrics), methods=["GET"]),
        Route("/badge/{path:path}", _answering(served, room, _badge), methods=["GET"]),
        Route("/evidence/{path:path}", _answering(served, room, _evidence), methods=["GET"]),
        Route(OPENAPI_PATH, _answering(served, room, _described), methods=["GET"]),
        *(Route(one.path, _answering(served, room, partial(_asked, one)), methods=["GET"]) for one in ENDPOINTS),
        Route("/api/{path:path}", _answering(served, room, lambda *_: None), methods=["GET"]),
    ]
    if served.watch is not None:
        made.append(Route(f"/{paths.LIVE_STREAM}", partial(_stream, served.watch, room), methods=["GET"]))
    return Starlette(
        routes=[*made, Route("/{path:path}", _answering(served, room, _page), methods=["GET"])],
        exception_handlers={ChaosError: partial(_unreadable, served.site), HTTPException: _refused, 500: _broke},
        middleware=[Middleware(_KnownHosts, hosts=frozenset(one.lower() for one in served.hosts))],
    )


def _page(served: ServerParts, parts: Mapping[str, str], asked: Mapping[str, str]) -> HttpAnswer | None:
    """Respond with the HTML page at the requested path, or return None if it does not exist."""
    text = served.site.page(parts["path"] or paths.READINESS, asked)
    return None if text is None else HttpAnswer(body=text.encode(), kind="text/html; charset=utf-8", policy=_own())


def _own() -> str:
    """Return the Content-Security-Policy header for the dashboard's HTML pages, which also forbids framing."""
    return f"{policy()}; frame-ancestors 'none'"


def _metrics(served: ServerParts, parts: Mapping[str, str], asked: Mapping[str, str]) -> HttpAnswer:
    """Respond with the metrics in the Prometheus text format."""
    del parts, asked
    return HttpAnswer(body=served.feeds.metrics().encode(), kind=metrics.CONTENT_TYPE)


def _badge(served: ServerParts, parts: Mapping[str, str], asked: Mapping[str, str]) -> HttpAnswer | None:
    """Respond with the SVG badge at the requested path, or return None if the path names no badge."""
    del asked
    text = served.feeds.badge(parts["path"])
    # Badges are meant to be embedded in other sites.
    shown = {"Cross-Origin-Resource-Policy": "cross-origin"}
    return None if text is None else HttpAnswer(body=text.encode(), kind=f"{badges.CONTENT_TYPE}; charset=utf-8", headers=shown)


def _evidence(served: ServerParts, parts: Mapping[str, str], asked: Mapping[str, str]) -> HttpAnswer | None:
    """Respond with an evidence file as a download, or return None if it does not exist."""
    del asked
    found = served.download(parts["path"])
    if found is None:
        return None
    kept = {"Content-Disposition": f'attachment; filename="{found.name}"'}
    return HttpAnswer(body=found.data, kind="application/octet-stream", headers=kept)


def _described(served: ServerParts, parts: Mapping[str, str], asked: Mapping[str, str]) -> HttpAnswer:
    """Respond with the OpenAPI document as JSON."""
    del served, parts, asked
    return HttpAnswer(body=encode(openapi_description()), kind="application/json")


def _asked(endpoint: Endpoint, served: ServerParts, parts: Mapping[str, str], asked: Mapping[str, str]) -> HttpAnswer | None:
    """Call an API endpoint and respond with its result as JSON, or return None if the item does not exist."""
    found = answer(served.api, endpoint, {**asked, **parts})
    return None if found is None else HttpAnswer(body=encode(found), kind="application/json")


def _answering(served: ServerParts, room: _Room, make: _Make) -> Callable[[Request], Any]:
    """Wrap a blocking handler as an async route that runs in a worker thread and turns None into a 404."""

    async def respond(request: Request) -> Response:
        """Handle the request in a worker thread, within the concurrency limit."""
        parts = {name: str(value) for name, value in request.path_params.items()}
        return await to_thread.run_sync(answered, request, parts, limiter=room.answers)

    def answered(request: Request, parts: Mapping[str, str]) -> Response:
        """Run the handler while the thread is marked as rendering, and build the HTTP response or a 404."""
        with served.traffic.page():
            found = make(served, parts, dict(request.query_params))
        return _missing(served.site, request) if found is None else _response(request, found)

    return respond


def _response(request: Request, found: HttpAnswer) -> Response:
    """Build an HTTP response with security headers and an ETag, or a 304 response if the client's copy is current.

    Text is compressed if the client accepts gzip. Pages contain no secrets that their compressed size could reveal.
    """
    tag = f'W/"{hashlib.sha256(found.body).hexdigest()[:32]}"'
    headers = {**HEADERS, "Content-Security-Policy": found.policy, "ETag": tag, **found.headers}
    text = found.kind.startswith(_TEXTS)
    headers |= {"Vary": "Accept-Encoding"} if text else {}
    if found.status == 200 and tag in request.headers.get("if-none-match", ""):
        return Response(status_code=304, headers=headers)
    body = found.body
    if text and len(body) > _SMALL and takes_gzip(request.headers.get("accept-encoding", "")):
        body = gzip.compress(body, _EFFORT, mtime=0)
        headers["Content-Encoding"] = "gzip"
    return Response(body, status_code=found.status, headers=headers, media_type=found.kind)


def takes_gzip(header: str) -> bool:
    """Return whether an Accept-Encoding header allows gzip."""
    for one in header.lower().split(","):
        name, _, weight = one.replace(" ", "").partition(";")
        if name == "gzip":
            return weight.rstrip("0") not in ("q=", "q=.", "q=0.")
    return False


def _missing(site: Site, request: Request) -> Response:
    return _said(request, 404, "page not found", "use the navigation at the top of the page", site=site)


def _said(request: Request, status: int, error: str, hint: str, *, site: Site | None = None) -> Response:
    """Build a response with a status message: JSON for the API, a page of the ``site`` for browsers, or plain text."""
    headers = {**HEADERS, "Content-Security-Policy": _NOTHING_ALLOWED}
    if request.url.path.startswith(("/api/", ROOT)):
        body = encode(Refusal(error=error, hint=hint))
        return Response(body, status_code=status, headers=headers, media_type="application/json")
    if site is not None and "text/html" in request.headers.get("accept", ""):
        headers["Content-Security-Policy"] = _own()
        return Response(site.problem(_place(request), status, error, hint), status, headers=headers, media_type="text/html")
    return PlainTextResponse(f"{error}\n{hint}\n" if hint else f"{error}\n", status_code=status, headers=headers)


def _place(request: Request) -> str:
    """Return a dummy path as deep as the requested path, so that relative links on an error page work.

    The raw path is used because browsers do not treat an encoded slash as a separator.
    """
    raw_path: bytes = request.scope["raw_path"]
    return "x/" * (raw_path.count(b"/") - 1)


async def _alive(request: Request) -> Response:
    """Report that the server is up. This does not imply that the history can be read."""
    return _said(request, 200, "up", "")


async def _stream(watch: Callable[[], RunWatcher], room: _Room, request: Request) -> Response:
    """Open a server-sent event stream of the runs in progress, or respond with 503 if too many streams are open."""
    headers = {**HEADERS, "Cache-Control": "no-store", "X-Accel-Buffering": "no", "Content-Security-Policy": _NOTHING_ALLOWED}
    if request.method == "HEAD":
        return Response(headers=headers, media_type="text/event-stream")
    if room.streams >= _STREAMS:
        return _said(request, 503, f"{_STREAMS} streams are open already", "reload the page instead")
    return StreamingResponse(_looks(watch(), room), headers=headers, media_type="text/event-stream")


async def _looks(watch: RunWatcher, room: _Room) -> AsyncIterator[str]:
    """Poll the runs in progress indefinitely and yield their updates as server-sent events."""
    room.streams += 1
    last = None
    try:
        while True:
            look = await to_thread.run_sync(watch.look, limiter=room.looks)
            for message in server_sent_events(look, last=last):
                yield message
            last = look.runs
            await anyio.sleep(_EVERY)
    finally:
        room.streams -= 1


async def _unreadable(site: Site, request: Request, error: Exception) -> Response:
    """Respond with 400 for a UsageError, and with 503 for any other ChaosError, such as an unreadable history."""
    assert isinstance(error, ChaosError)
    return _said(request, 400 if isinstance(error, UsageError) else 503, error.message, error.hint, site=site)


async def _refused(request: Request, error: Exception) -> Response:
    """Respond to an HTTPException, such as for an unsupported method, with its status and headers."""
    assert isinstance(error, HTTPException)
    refusal = _said(request, error.status_code, error.detail, "only GET and HEAD are supported")
    refusal.headers.update(error.headers or {})
    return refusal


async def _broke(request: Request, error: Exception) -> Response:
    """Respond to an unexpected exception with a generic 500 message that reveals no details."""
    del error  # it is logged, and may contain details that readers must not see
    return _said(request, 500, "internal error: this is a bug in meshkit-chaos", "see the server's log for details")


class _KnownHosts:
    """ASGI middleware that rejects requests for unknown host names, except for ``/healthz``."""

    def __init__(self, app: ASGIApp, *, hosts: Collection[str]) -> None:
        self._app, self._hosts = app, hosts

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or scope["path"] == "/healthz" or self._knows(scope):
            await self._app(scope, receive, send)
            return
        hint = "if users reach the dashboard under this name, allow it with --allow-host"
        await _said(Request(scope), 421, "this host name is not allowed", hint)(scope, receive, send)

    def _knows(self, scope: Scope) -> bool:
        """Return whether the request has exactly one Host header, and that header names an allowed host."""
        names = [value for name, value in scope["headers"] if name == b"host"]
        return len(names) == 1 and host_of(names[0].decode("latin-1")) in self._hosts


def host_of(header: str) -> str:
    """Return the host name from a Host header, in lower case and without the port."""
    name, colon, port = header.lower().rpartition(":")
    return name if colon and (port.isdigit() or not port) and not name.endswith(":") else header.lower()
