"""The dashboard as a read-only ASGI application.

It has no login, and is meant to run behind a proxy that has one.

Only GET and HEAD are supported, and request bodies are never read. Requests for unknown host names are rejected, which prevents
DNS rebinding. The headers of every response forbid framing, content sniffing and other features that the pages do not need.
Pages are rendered for each request, and an ETag avoids resending an unchanged page.
"""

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

from meshkit_chaos.base.errors import ChaosError, UsageError
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.live_runs import RunWatcher, format_server_sent_events
from meshkit_chaos.dashboard.live_sources import LiveSources
from meshkit_chaos.dashboard.monitoring import badges, metrics
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.rendering import content_security_policy
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.server.api import (
    API_ROOT,
    ENDPOINTS,
    OPENAPI_PATH,
    Api,
    Endpoint,
    Refusal,
    build_openapi_document,
    call_endpoint,
)
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.slo.json_codec import encode

LOOPBACK_HOSTS: Final = frozenset({"localhost", "127.0.0.1", "[::1]"})
HEADERS: Final = {
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Permissions-Policy": "camera=(), geolocation=(), microphone=()",
    "Cache-Control": "private, no-cache",
}
_DENY_ALL_CSP: Final = "default-src 'none'; frame-ancestors 'none'; sandbox"
_RESPONSE_THREADS: Final = 8
"""The number of responses built concurrently.

More would not be faster, and would need more database connections.
"""
_MAX_STREAMS: Final = 100
"""The maximum number of open event streams for runs in progress."""
_POLL_THREADS: Final = 4
"""The number of threads that read journals for the event streams."""
_POLL_INTERVAL_S: Final = 1.0
"""The time between two updates of an event stream."""
_COMPRESSIBLE_TYPES: Final = ("text/", "application/json", "image/svg+xml")
_MAX_UNCOMPRESSED_BYTES: Final = 1000
"""The size up to which responses are not compressed."""
_GZIP_LEVEL: Final = 4
"""The compression level. Higher levels take twice as long and barely make pages smaller."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerComponents:
    """What the server needs. ``watch`` creates a watcher for runs in progress, or is None if they are not shown."""

    sources: LiveSources
    watch: Callable[[], RunWatcher] | None = None
    hosts: Collection[str] = LOOPBACK_HOSTS


class ResponseContent(Struct, frozen=True, kw_only=True):
    """The body, status and headers of an HTTP response, before caching and compression.

    ``kind`` is the media type, and ``policy`` is the content security policy.
    """

    body: bytes
    kind: str
    status: int = 200
    policy: str = _DENY_ALL_CSP
    headers: dict[str, str] = {}


_Handler = Callable[[DataSources, Mapping[str, str], Mapping[str, str]], ResponseContent | None]
"""A function that builds a response from the path and query parameters, or returns None for "not found"."""


@dataclass(slots=True)
class _ConcurrencyLimits:
    """The server's limits on concurrent responses and journal polls, and its count of open event streams."""

    responses: CapacityLimiter = field(default_factory=lambda: CapacityLimiter(_RESPONSE_THREADS))
    polls: CapacityLimiter = field(default_factory=lambda: CapacityLimiter(_POLL_THREADS))
    streams: int = 0


def create_app(components: ServerComponents) -> Starlette:
    """Create the dashboard's ASGI application, with routes for pages, metrics, badges, evidence and the API."""
    limits = _ConcurrencyLimits()
    routes = [
        Route("/healthz", _handle_health_check, methods=["GET"]),
        Route("/metrics", _wrap_handler(components, limits, _handle_metrics), methods=["GET"]),
        Route("/badge/{path:path}", _wrap_handler(components, limits, _handle_badge), methods=["GET"]),
        Route("/evidence/{path:path}", _wrap_handler(components, limits, _handle_evidence), methods=["GET"]),
        Route(OPENAPI_PATH, _wrap_handler(components, limits, _handle_openapi), methods=["GET"]),
        *(Route(one.path, _wrap_handler(components, limits, partial(_handle_api, one)), methods=["GET"]) for one in ENDPOINTS),
        Route("/api/{path:path}", _wrap_handler(components, limits, lambda *_: None), methods=["GET"]),
    ]
    if components.watch is not None:
        routes.append(Route(f"/{urls.LIVE_STREAM}", partial(_handle_live_stream, components.watch, limits), methods=["GET"]))
    return Starlette(
        routes=[*routes, Route("/{path:path}", _wrap_handler(components, limits, _handle_page), methods=["GET"])],
        exception_handlers={
            ChaosError: partial(_handle_chaos_error, components.sources),
            HTTPException: _handle_http_error,
            500: _handle_internal_error,
        },
        middleware=[Middleware(_AllowedHostsMiddleware, hosts=frozenset(one.lower() for one in components.hosts))],
    )


def _handle_page(sources: DataSources, path_params: Mapping[str, str], query: Mapping[str, str]) -> ResponseContent | None:
    """Respond with the HTML page at the requested path, or return None if it does not exist."""
    text = Site(sources).page(path_params["path"] or urls.READINESS, query)
    return None if text is None else ResponseContent(body=text.encode(), kind="text/html; charset=utf-8", policy=_page_csp())


def _page_csp() -> str:
    """Return the Content-Security-Policy header for the dashboard's HTML pages, which also forbids framing."""
    return f"{content_security_policy()}; frame-ancestors 'none'"


def _handle_metrics(sources: DataSources, path_params: Mapping[str, str], query: Mapping[str, str]) -> ResponseContent:
    """Respond with the metrics in the Prometheus text format."""
    del path_params, query
    return ResponseContent(body=StatusFeeds(sources).metrics().encode(), kind=metrics.CONTENT_TYPE)


def _handle_badge(sources: DataSources, path_params: Mapping[str, str], query: Mapping[str, str]) -> ResponseContent | None:
    """Respond with the SVG badge at the requested path, or return None if the path names no badge."""
    del query
    text = StatusFeeds(sources).render_badge_at(path_params["path"])
    # Badges are meant to be embedded in other sites.
    headers = {"Cross-Origin-Resource-Policy": "cross-origin"}
    return (
        None
        if text is None
        else ResponseContent(body=text.encode(), kind=f"{badges.CONTENT_TYPE}; charset=utf-8", headers=headers)
    )


def _handle_evidence(sources: DataSources, path_params: Mapping[str, str], query: Mapping[str, str]) -> ResponseContent | None:
    """Respond with an evidence file as a download, or return None if it does not exist."""
    del query
    found = sources.download(path_params["path"])
    if found is None:
        return None
    headers = {"Content-Disposition": f'attachment; filename="{found.name}"'}
    return ResponseContent(body=found.data, kind="application/octet-stream", headers=headers)


def _handle_openapi(sources: DataSources, path_params: Mapping[str, str], query: Mapping[str, str]) -> ResponseContent:
    """Respond with the OpenAPI document as JSON."""
    del sources, path_params, query
    return ResponseContent(body=encode(build_openapi_document()), kind="application/json")


def _handle_api(
    endpoint: Endpoint, sources: DataSources, path_params: Mapping[str, str], query: Mapping[str, str]
) -> ResponseContent | None:
    """Call an API endpoint and respond with its result as JSON, or return None if the item does not exist."""
    found = call_endpoint(Api(sources), endpoint, {**query, **path_params})
    return None if found is None else ResponseContent(body=encode(found), kind="application/json")


def _wrap_handler(components: ServerComponents, limits: _ConcurrencyLimits, handler: _Handler) -> Callable[[Request], Any]:
    """Wrap a blocking handler as an async route that runs in a worker thread and turns None into a 404."""

    async def respond(request: Request) -> Response:
        """Handle the request in a worker thread, within the concurrency limit."""
        path_params = {name: str(value) for name, value in request.path_params.items()}
        return await to_thread.run_sync(run_handler, request, path_params, limiter=limits.responses)

    def run_handler(request: Request, path_params: Mapping[str, str]) -> Response:
        sources = components.sources.current()
        content = handler(sources, path_params, dict(request.query_params))
        return _not_found_response(Site(sources), request) if content is None else _build_response(request, content)

    return respond


def _build_response(request: Request, content: ResponseContent) -> Response:
    """Build an HTTP response with security headers and an ETag, or a 304 response if the client's copy is current.

    Text is compressed if the client accepts gzip. Pages contain no secrets that their compressed size could reveal.
    """
    etag = f'W/"{hashlib.sha256(content.body).hexdigest()[:32]}"'
    headers = {**HEADERS, "Content-Security-Policy": content.policy, "ETag": etag, **content.headers}
    is_text = content.kind.startswith(_COMPRESSIBLE_TYPES)
    headers |= {"Vary": "Accept-Encoding"} if is_text else {}
    if content.status == 200 and etag in request.headers.get("if-none-match", ""):
        return Response(status_code=304, headers=headers)
    body = content.body
    if is_text and len(body) > _MAX_UNCOMPRESSED_BYTES and accepts_gzip(request.headers.get("accept-encoding", "")):
        body = gzip.compress(body, _GZIP_LEVEL, mtime=0)
        headers["Content-Encoding"] = "gzip"
    return Response(body, status_code=content.status, headers=headers, media_type=content.kind)


def accepts_gzip(header: str) -> bool:
    """Return whether an Accept-Encoding header allows gzip."""
    for encoding in header.lower().split(","):
        name, _, weight = encoding.replace(" ", "").partition(";")
        if name == "gzip":
            return weight.rstrip("0") not in ("q=", "q=.", "q=0.")
    return False


def _not_found_response(site: Site, request: Request) -> Response:
    """Build the 404 response: JSON for the API, a dashboard page for browsers, or plain text."""
    return _message_response(request, 404, "page not found", "use the navigation at the top of the page", site=site)


def _message_response(request: Request, status: int, error: str, hint: str, *, site: Site | None = None) -> Response:
    """Build a response with a status message: JSON for the API, a page of the ``site`` for browsers, or plain text."""
    headers = {**HEADERS, "Content-Security-Policy": _DENY_ALL_CSP}
    if request.url.path.startswith(("/api/", API_ROOT)):
        body = encode(Refusal(error=error, hint=hint))
        return Response(body, status_code=status, headers=headers, media_type="application/json")
    if site is not None and "text/html" in request.headers.get("accept", ""):
        headers["Content-Security-Policy"] = _page_csp()
        return Response(
            site.problem(_path_at_same_depth(request), status, error, hint), status, headers=headers, media_type="text/html"
        )
    return PlainTextResponse(f"{error}\n{hint}\n" if hint else f"{error}\n", status_code=status, headers=headers)


def _path_at_same_depth(request: Request) -> str:
    """Return a dummy path as deep as the requested path, so that relative links on an error page work.

    The raw path is used because browsers do not treat an encoded slash as a separator.
    """
    raw_path: bytes = request.scope["raw_path"]
    return "x/" * (raw_path.count(b"/") - 1)


async def _handle_health_check(request: Request) -> Response:
    """Report that the server is up. This does not imply that the history can be read."""
    return _message_response(request, 200, "up", "")


async def _handle_live_stream(watch: Callable[[], RunWatcher], limits: _ConcurrencyLimits, request: Request) -> Response:
    """Open a server-sent event stream of the runs in progress, or respond with 503 if too many streams are open."""
    headers = {**HEADERS, "Cache-Control": "no-store", "X-Accel-Buffering": "no", "Content-Security-Policy": _DENY_ALL_CSP}
    if request.method == "HEAD":
        return Response(headers=headers, media_type="text/event-stream")
    if limits.streams >= _MAX_STREAMS:
        return _message_response(request, 503, f"{_MAX_STREAMS} streams are open already", "reload the page instead")
    return StreamingResponse(_generate_live_events(watch(), limits), headers=headers, media_type="text/event-stream")


async def _generate_live_events(watcher: RunWatcher, limits: _ConcurrencyLimits) -> AsyncIterator[str]:
    """Poll the runs in progress indefinitely and yield their updates as server-sent events."""
    limits.streams += 1
    last = None
    try:
        while True:
            update = await to_thread.run_sync(watcher.poll, limiter=limits.polls)
            for message in format_server_sent_events(update, last=last):
                yield message
            last = update.runs
            await anyio.sleep(_POLL_INTERVAL_S)
    finally:
        limits.streams -= 1


async def _handle_chaos_error(sources: LiveSources, request: Request, error: Exception) -> Response:
    """Respond with 400 for a UsageError, and with 503 for any other ChaosError, such as an unreadable history."""
    assert isinstance(error, ChaosError)
    site = Site(sources.last)
    return _message_response(request, 400 if isinstance(error, UsageError) else 503, error.message, error.hint, site=site)


async def _handle_http_error(request: Request, error: Exception) -> Response:
    """Respond to an HTTPException, such as for an unsupported method, with its status and headers."""
    assert isinstance(error, HTTPException)
    response = _message_response(request, error.status_code, error.detail, "only GET and HEAD are supported")
    response.headers.update(error.headers or {})
    return response


async def _handle_internal_error(request: Request, error: Exception) -> Response:
    """Respond to an unexpected exception with a generic 500 message that reveals no details."""
    del error  # it is logged, and may contain details that readers must not see
    return _message_response(request, 500, "internal error: this is a bug in meshkit-chaos", "see the server's log for details")


class _AllowedHostsMiddleware:
    """ASGI middleware that rejects requests for unknown host names, except for ``/healthz``."""

    def __init__(self, app: ASGIApp, *, hosts: Collection[str]) -> None:
        """Wrap an ASGI application so that it serves only requests whose Host header is in ``hosts``."""
        self._app, self._hosts = app, hosts

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request on to the application, or respond with 421 if its host name is not allowed."""
        if scope["type"] != "http" or scope["path"] == "/healthz" or self._is_allowed_host(scope):
            await self._app(scope, receive, send)
            return
        hint = "if users reach the dashboard under this name, allow it with --allow-host"
        await _message_response(Request(scope), 421, "this host name is not allowed", hint)(scope, receive, send)

    def _is_allowed_host(self, scope: Scope) -> bool:
        """Return whether the request has exactly one Host header, and that header names an allowed host."""
        names = [value for name, value in scope["headers"] if name == b"host"]
        return len(names) == 1 and parse_host_header(names[0].decode("latin-1")) in self._hosts


def parse_host_header(header: str) -> str:
    """Return the host name from a Host header, in lower case and without the port."""
    name, colon, port = header.lower().rpartition(":")
    return name if colon and (port.isdigit() or not port) and not name.endswith(":") else header.lower()
