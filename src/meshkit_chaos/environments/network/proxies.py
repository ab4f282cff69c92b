"""Outgoing HTTP clients that honour HTTP_PROXY, HTTPS_PROXY, ALL_PROXY and NO_PROXY.

They are used for channels, trackers, Prometheus and Grafana. Members are always contacted directly, because a proxy would
distort the measurements. Raises ``CannotRun`` if a variable names an unusable proxy. A proxy's user name and password never
appear in messages.
"""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, override

import httpx2

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.tls import create_tls_context

PROXY_HINT: Final = "check HTTPS_PROXY and HTTP_PROXY; list hosts that should be contacted directly in NO_PROXY"
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


class ProxyAwareClient(httpx2.AsyncClient):
    """A client that verifies an ``https://`` proxy like any other server. httpx has no option for a proxy from a variable."""

    @override
    def _init_proxy_transport(self, proxy: httpx2.Proxy, *arguments: Any, **options: Any) -> httpx2.AsyncBaseTransport:
        if proxy.url.scheme == "https":
            proxy.ssl_context = create_tls_context()
        return super()._init_proxy_transport(proxy, *arguments, **options)


def create_outgoing_client(*, tls: ssl.SSLContext, timeout: httpx2.Timeout | None = None, **options: Any) -> httpx2.AsyncClient:
    """Create an HTTP client that honours the proxy variables. Raises CannotRun if the proxy is unusable.

    The client does not follow redirects, because they would leak the credentials.
    """
    try:
        return ProxyAwareClient(verify=tls, trust_env=True, follow_redirects=False, timeout=timeout, **options)
    except ImportError as error:
        raise CannotRun(
            "a SOCKS proxy is configured, which needs the package socksio", hint=f"install it, or {PROXY_HINT}"
        ) from error
    except (ValueError, httpx2.InvalidURL) as error:
        raise CannotRun(f"the proxy in the environment variables cannot be used: {error}", hint=PROXY_HINT) from error


@dataclass(slots=True)
class RequestTrace:
    """The progress of one HTTP request: whether sending began, and which ``proxy`` it connected to, if any."""

    url: httpx2.URL
    begun: bool = field(default=False, init=False)
    proxy: str = field(default="", init=False)

    async def trace(self, event: str, info: Mapping[str, Any]) -> None:
        """Record a connection event. Pass this method as the request's ``trace`` extension."""
        if event.endswith("connect_tcp.started"):
            connected = (info["host"], info["port"])
            requested = (self.url.raw_host.decode("ascii"), self.url.port or _DEFAULT_PORTS.get(self.url.scheme))
            self.proxy = "" if connected == requested else f"{connected[0]}:{connected[1]}"
        elif event.endswith("send_request_headers.started"):
            # A CONNECT request to the proxy sends nothing to the destination.
            self.begun = self.begun or info["request"].method != b"CONNECT"

    def describe_failure(self, error: httpx2.TransportError, message: str) -> str:
        """Describe a connection error, and name the proxy if one was used. ``message`` is the error's own text."""
        if "unable to get local issuer certificate" in message and not _has_ca_certificates():
            message = (
                f"{message}; this machine has no trusted certificate authorities: install ca-certificates, or set SSL_CERT_FILE"
            )
        if isinstance(error, httpx2.ProxyError):
            return f"the proxy {self.proxy} rejected the connection to {self.url.host}: {message}"
        return f"cannot connect through the proxy {self.proxy}: {message}" if self.proxy else f"cannot connect: {message}"


def _has_ca_certificates() -> bool:
    """Return whether the system has trusted CA certificates, which minimal container images lack."""
    paths = ssl.get_default_verify_paths()
    return any(place and Path(place).exists() and (Path(place).is_file() or any(Path(place).iterdir())) for place in paths[:2])
