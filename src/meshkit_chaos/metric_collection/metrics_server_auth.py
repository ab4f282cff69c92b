"""Authenticated HTTP clients for metrics servers: secrets, certificates and headers.

Secrets appear only in the client's headers and are never written out. ``SourceSecrets.redact`` removes them from server
responses. Raises ``CannotRun`` if a secret or a certificate cannot be read.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.errors import CannotRun
from meshkit_chaos.metric_collection.proxy_aware_http_client import create_outgoing_client
from meshkit_chaos.network.member_http_clients import tls_context
from meshkit_chaos.redaction.encodings import secret_forms
from meshkit_chaos.scenario.metrics_server_settings import SecretRef, ServerAccess
from meshkit_chaos.secret_variables import read_secret_variable
from meshkit_chaos.text_files import single_value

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
