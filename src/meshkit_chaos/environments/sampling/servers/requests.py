"""Authenticated HTTP requests to a metrics server.

A request returns the response body, or a ``RequestFailure`` with the time to wait (``Retry-After`` is honoured). No server
behaviour raises an exception, and no secret appears in a message.
"""

import asyncio
import base64
import io
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.encodings import single_value
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.redaction.encodings import secret_forms
from meshkit_chaos.base.retry_after import retry_after_seconds
from meshkit_chaos.base.secret_variables import read_secret_variable
from meshkit_chaos.environments.network.http_clients import tls_context
from meshkit_chaos.environments.network.proxies import PROXY_HINT, RequestTrace, create_outgoing_client
from meshkit_chaos.environments.sampling.servers.interface import RequestFailure
from meshkit_chaos.scenario.environment.settings import SecretRef, ServerAccess
from meshkit_chaos.slo import Duration

# Authenticated HTTP clients for metrics servers: secrets, certificates and headers.
#
# Secrets appear only in the client's headers and are never written out. ``SourceSecrets.redact`` removes them from server
# responses. Raises ``CannotRun`` if a secret or a certificate cannot be read.

_MAX_CONNECTIONS: Final = 10
_MIN_SECRET_LENGTH: Final = 4
"""The minimum length of a secret that is redacted. A shorter one would match parts of ordinary words."""


class SourceSecrets:
    """A reader of secrets that remembers their values so that it can redact them from text."""

    def __init__(self, *, folder: Path, variables: Mapping[str, str] | None = None) -> None:
        self._folder = folder
        self._variables = variables
        self._known: set[str] = set()

    def read(self, reference: SecretRef, *, purpose: str) -> str:
        """Return the value of a secret. ``purpose`` names the secret in error messages.

        Raises CannotRun if the secret is missing, is empty or contains characters that are invalid in a header.
        """
        value = self._load(reference, purpose)
        if not value or any(ord(character) < 32 or ord(character) == 127 for character in value):
            raise CannotRun(
                f"{purpose}: {reference} is empty or contains control characters",
                hint="the variable or file must contain only the secret's value, on a single line",
            )
        self.keep(value)
        return value

    def keep(self, value: str) -> None:
        """Add a value, in all its usual encodings, to the secrets that ``redact`` removes."""
        if len(value) >= _MIN_SECRET_LENGTH:
            self._known |= {value, *secret_forms(value)}

    def _load(self, reference: SecretRef, purpose: str) -> str:
        """Read a secret from its environment variable or file. Raises CannotRun if that fails."""
        if reference.env:
            if (value := read_secret_variable(reference.env, self._variables)) is None:
                raise CannotRun(
                    f"{purpose}: the environment variable {reference.env} is not set", hint="set it for this command"
                )
            return value
        path = self._folder / reference.file
        try:
            return single_value(path.read_bytes())
        except (OSError, UnicodeDecodeError) as error:
            raise CannotRun(f"{purpose}: the file {path} cannot be read: {_describe_read_error(error)}") from error

    def redact(self, text: str) -> str:
        """Return the text with every known secret replaced by ``[secret]``."""
        for value in sorted(self._known, key=len, reverse=True):
            text = text.replace(value, "[secret]")
        return text


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerClient:
    """An authenticated HTTP client for one metrics server, with its URL, secrets and request timeout."""

    url: str
    client: httpx2.AsyncClient
    secrets: SourceSecrets
    timeout_s: float


def open_server_client(
    access: ServerAccess, *, secrets: SourceSecrets, folder: Path, variables: Mapping[str, str], tenant: str = ""
) -> ServerClient:
    """Create an HTTP client with the credentials and TLS settings of a metrics server.

    ``variables`` holds the values for ``${var.NAME}`` in the URL, and file paths are relative to ``folder``. The client does
    not follow redirects, because they would leak the credentials.
    """
    headers = {name: secrets.read(reference, purpose=f"the header {name}") for name, reference in access.headers.items()}
    if tenant:
        headers["X-Scope-OrgID"] = tenant
    if access.bearer is not None:
        headers["Authorization"] = f"Bearer {secrets.read(access.bearer, purpose='the token')}"
    if access.basic is not None:
        password = secrets.read(access.basic.password, purpose=f"the password of {access.basic.user}")
        pair = base64.b64encode(f"{access.basic.user}:{password}".encode()).decode("ascii")
        secrets.keep(pair)
        headers["Authorization"] = f"Basic {pair}"
    client = create_outgoing_client(
        tls=tls_context(access.tls, folder, of="the metric source"),
        headers=headers,
        timeout=None,  # every request runs under its own deadline
        limits=httpx2.Limits(max_connections=_MAX_CONNECTIONS, max_keepalive_connections=_MAX_CONNECTIONS, keepalive_expiry=60),
    )
    return ServerClient(
        url=_expand_url(access.url, variables), client=client, secrets=secrets, timeout_s=access.timeout.seconds
    )


def _expand_url(url: str, variables: Mapping[str, str]) -> str:
    """Substitute ``${var.NAME}`` in a URL. Raises CannotRun unless the result is an HTTP(S) URL without credentials."""
    filled = re.sub(r"\$\{var\.([^{}]+)\}", lambda found: variables.get(found[1], found[0]), url).rstrip("/")
    parsed = httpx2.URL(filled)
    if parsed.userinfo or parsed.scheme not in {"http", "https"} or not parsed.host:
        raise CannotRun(
            f"{parsed.scheme}://{parsed.host} is not a valid URL; expected http(s)://host without a user name or password"
        )
    return filled


def _describe_read_error(error: Exception) -> str:
    """Return the operating system's message for an OSError, or else the exception's text."""
    return (error.strerror if isinstance(error, OSError) else "") or str(error)


MAX_RESPONSE_BYTES: Final = 64 * 2**20
_MAX_QUOTE_LENGTH: Final = 300
_MAX_RETRY_AFTER_S: Final = 300
_PERMANENT_STATUSES: Final = frozenset({301, 302, 303, 307, 308, 400, 401, 403, 404, 405, 407})


@dataclass(frozen=True, slots=True)
class _Reply:
    """The body and the ``Date`` header of a successful response."""

    body: bytes
    date: str


class ServerSession:
    """An HTTP session with one metrics server that returns failures as values.

    ``clock`` is needed to interpret a ``Retry-After`` header that holds a date.
    """

    def __init__(self, server: ServerClient, clock: Clock) -> None:
        self._server = server
        self._clock = clock

    async def request(
        self,
        method: str,
        path: str,
        *,
        form: Mapping[str, str] | None = None,
        document: object = None,
    ) -> bytes | RequestFailure:
        """Send a request, and return the response body or the failure. ``form`` is form-encoded, ``document`` is JSON."""
        reply = await self._send_with_timeout(method, path, form=form, document=document)
        return reply if isinstance(reply, RequestFailure) else reply.body

    async def fetch_date(self, path: str) -> int | RequestFailure:
        """Return the server's time from the ``Date`` header of a GET response, in Unix ns truncated to seconds."""
        reply = await self._send_with_timeout("GET", path, form=None, document=None)
        if isinstance(reply, RequestFailure):
            return reply
        try:
            return round(parsedate_to_datetime(reply.date).timestamp()) * 10**9
        except ValueError, TypeError, OverflowError:
            return RequestFailure(cause=f"the response has an invalid Date header: {reply.date!r}")

    async def _send_with_timeout(
        self, method: str, path: str, *, form: Mapping[str, str] | None, document: object
    ) -> _Reply | RequestFailure:
        server = self._server
        request = server.client.build_request(
            method, f"{server.url}{path}", data=dict(form) if form is not None else None, json=document, headers=_HEADERS
        )
        trace = RequestTrace(request.url)
        request.extensions["trace"] = trace.trace
        try:
            async with asyncio.timeout(server.timeout_s):
                return await self._send(request)
        except TimeoutError:
            return RequestFailure(cause=f"no whole answer within {Duration.of_seconds(server.timeout_s)}")
        except (httpx2.ConnectError, httpx2.ProxyError) as connect_error:
            hint = f" ({PROXY_HINT})" if trace.proxy else ""
            return RequestFailure(
                cause=trace.describe_failure(connect_error, self.sanitize(_describe_error(connect_error))) + hint
            )
        except Exception as error:  # noqa: BLE001  # any error is a failed request
            return RequestFailure(cause=f"the connection failed: {self.sanitize(_describe_error(error))}")

    async def _send(self, request: httpx2.Request) -> _Reply | RequestFailure:
        """Send a request and read the response up to the size limit. An error status becomes a ``RequestFailure``."""
        response = await self._server.client.send(request, stream=True)
        try:
            body = io.BytesIO()  # returns its bytes without a copy
            async for chunk in response.aiter_bytes():
                body.write(chunk)
                if body.tell() > MAX_RESPONSE_BYTES:
                    return RequestFailure(cause=f"responded with more than {MAX_RESPONSE_BYTES} bytes")
        finally:
            await response.aclose()
        if response.is_success:
            return _Reply(body.getvalue(), response.headers.get("date", ""))
        status = response.status_code
        return RequestFailure(
            cause=f"responded with status {status}: {self.sanitize(_extract_error_message(body.getvalue()))}"
            + (f" ({PROXY_HINT})" if status == 407 else ""),
            wait=self._parse_retry_after(response.headers.get("retry-after", "")),
            final=status in _PERMANENT_STATUSES,
        )

    def _parse_retry_after(self, header: str) -> Duration | None:
        """Parse a ``Retry-After`` header (seconds or a date) into a capped delay; None if it is invalid."""
        seconds = retry_after_seconds(header, self._clock)
        return None if seconds is None else Duration.of_seconds(min(seconds, _MAX_RETRY_AFTER_S))

    def sanitize(self, text: str) -> str:
        """Return a server's message on one line, truncated and with secrets redacted."""
        plain = " ".join(self._server.secrets.redact(text).split())
        return plain if len(plain) <= _MAX_QUOTE_LENGTH else plain[: _MAX_QUOTE_LENGTH - 1] + "…"

    def sanitize_all(self, texts: list[str]) -> tuple[str, ...]:
        """Return a server's messages, each on one line, truncated and with secrets redacted."""
        return tuple(self.sanitize(text) for text in texts)


_HEADERS: Final = {"Accept": "application/json"}


def _extract_error_message(body: bytes) -> str:
    """Return the ``error`` or ``message`` field of a JSON error body, or else the start of the body."""
    try:
        found = json.loads(body)
    except ValueError, RecursionError:
        return body[:1000].decode("utf-8", errors="replace") or "(nothing)"
    if isinstance(found, dict):
        for name in ("error", "message"):
            if isinstance(message := found.get(name), str) and message:
                return message
    return body[:1000].decode("utf-8", errors="replace")


def _describe_error(error: BaseException) -> str:
    """Return an exception's message, or its type name if it has none. For a group, describe the first exception."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error).strip() or type(error).__name__
