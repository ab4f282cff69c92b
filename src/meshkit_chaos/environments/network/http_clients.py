"""HTTP clients for members: their TLS settings, and retries on connections that a member has closed.

Certificates come from the environment file. If it names none, ``SSL_CERT_FILE``, ``SSL_CERT_DIR`` or the system determine which
authorities are trusted. No proxy is used. Unreadable certificates make each request fail instead of raising, so that a missing
file cannot abort a rollback. ``require_usable_certificates`` reports them before a run.
"""

import os
import ssl
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

import httpx2

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.tls import create_tls_context
from meshkit_chaos.environments.network import tcp
from meshkit_chaos.environments.network.poller import RepeatedGet
from meshkit_chaos.environments.network.pool import Connect, build_connection_pool
from meshkit_chaos.scenario.environment.settings import TlsFiles

_SAFE_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS"})
_READ_ONLY_KEY: Final = "only_looks"
READ_ONLY_REQUEST: Final = {_READ_ONLY_KEY: True}
"""Request extensions that mark a request as free of side effects, whatever its method, so it may be retried."""
SEND_ONCE_REQUEST: Final = {_READ_ONLY_KEY: False}
"""Request extensions that mark a request as having side effects, even if it is a GET, so it is never sent again."""
_CONNECTION_CLOSED_ERRORS: Final = (httpx2.RemoteProtocolError, httpx2.ReadError, httpx2.WriteError)
_TRUST_VARIABLES: Final = frozenset({"SSL_CERT_FILE", "SSL_CERT_DIR"})
TrustCacheKey = tuple[str, str, tuple[int, ...]]
DIRECT_LIMITS: Final = httpx2.Limits(max_connections=1000, max_keepalive_connections=20, keepalive_expiry=5)


class MemberTransport(httpx2.AsyncHTTPTransport):
    """An HTTP transport that retries a read-only request if the member had closed the kept-alive connection.

    Go's client does the same. On a new connection, the same error counts as the member's failure.
    """

    def __init__(self, *, tls: ssl.SSLContext, limits: httpx2.Limits, connect: Connect | None = None) -> None:
        super().__init__(verify=tls, trust_env=False, limits=limits)
        self._pool = build_connection_pool(connect or tcp.connect, tls=tls, limits=limits)

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        connected: list[str] = []

        async def trace(name: str, _: dict[str, Any]) -> None:
            """Note whether the request had to open a new connection, from httpcore's trace events."""
            if name.startswith("connection.connect"):
                connected.append(name)

        request.extensions = {**request.extensions, "trace": trace}
        while True:
            try:
                return await super().handle_async_request(request)
            except _CONNECTION_CLOSED_ERRORS:
                if connected or not request.extensions.get(_READ_ONLY_KEY, request.method in _SAFE_METHODS):
                    raise


class _FailingTransport(httpx2.AsyncBaseTransport):
    """An HTTP transport that fails every request with a fixed reason."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        raise httpx2.ConnectError(self._reason, request=request)


class MemberClient(httpx2.AsyncClient):
    """An HTTP client for members, with ``repeated`` as a cheaper client for GET requests that are sent many times."""

    def __init__(self, *, tls: ssl.SSLContext, limits: httpx2.Limits, connect: Connect | None, timeout: float | None) -> None:
        transport = MemberTransport(tls=tls, limits=limits, connect=connect)
        super().__init__(transport=transport, trust_env=False, follow_redirects=False, timeout=timeout)
        self.repeated = RepeatedGet(tls=tls, connect=connect)

    async def aclose(self) -> None:
        await self.repeated.close()
        await super().aclose()

    async def __aexit__(self, *raised: Any) -> None:
        await self.repeated.close()
        await super().__aexit__(*raised)


def member_client(
    files: TlsFiles | None,
    folder: Path,
    *,
    connect: Connect | None = None,
    limits: httpx2.Limits = DIRECT_LIMITS,
    timeout: float | None = 30,
) -> httpx2.AsyncClient:
    """Create an HTTP client for members. If the TLS files are unusable, every request fails with the reason.

    ``folder`` is the base of relative file paths. ``connect`` opens connections if members cannot be reached directly.
    """
    try:
        tls = tls_context(files, folder, of="the members")
    except CannotRun as unreadable:
        return httpx2.AsyncClient(transport=_FailingTransport(unreadable.message), trust_env=False, timeout=timeout)
    return MemberClient(tls=tls, limits=limits, connect=connect, timeout=timeout)


def require_usable_certificates(files: TlsFiles | None, folder: Path) -> None:
    """Raise CannotRun if the TLS files for connecting to members cannot be loaded."""
    tls_context(files, folder, of="the members")


def tls_context(files: TlsFiles | None, folder: Path, *, of: str) -> ssl.SSLContext:
    """Build a client TLS context from the trusted authorities and client certificate in ``files``.

    Raises CannotRun, whose message names the peer ``of``, if the files cannot be loaded.
    """
    try:
        if files is None:
            return _default_tls_context(tuple(map(_trust_cache_key, sorted(_TRUST_VARIABLES & os.environ.keys()))))
        context = create_tls_context(ca_file=folder / files.ca if files.ca else None)
        if files.certificate:
            context.load_cert_chain(folder / files.certificate, folder / files.key)
    except (OSError, ssl.SSLError) as error:
        reason = (error.strerror if isinstance(error, OSError) else "") or str(error)
        names = ", ".join(str(folder / name) for name in (files.ca, files.certificate, files.key) if name) if files else ""
        hint = f"check that these files exist, and are in PEM format: {names or ', '.join(sorted(_TRUST_VARIABLES))}"
        raise CannotRun(f"the certificates of {of} cannot be used: {reason}", hint=hint) from error
    if files.insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


@lru_cache(maxsize=4)
def _default_tls_context(trusted: tuple[TrustCacheKey, ...]) -> ssl.SSLContext:
    """Return the default TLS context, cached because loading the trusted authorities is slower than most requests.

    ``trusted`` is only the cache key. The context must not be modified.
    """
    del trusted  # only a cache key; the variables are read again
    return create_tls_context()


def _trust_cache_key(variable: str) -> TrustCacheKey:
    """Return an environment variable's name, the path in it, and file metadata that shows if that file changed."""
    path = os.environ[variable]
    try:
        found = Path(path).stat()
    except OSError:
        return variable, path, ()
    return variable, path, (found.st_ino, found.st_size, found.st_mtime_ns)
