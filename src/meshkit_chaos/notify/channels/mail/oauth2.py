"""OAuth 2 access tokens for the SMTP login.

Tokens come from the client credentials grant or the refresh token grant (RFC 6749, 4.4 and 6). The client authenticates with
form fields, as Microsoft and Google document it. Tokens are kept in memory only, and a successful response is never quoted in
an error, because it may contain tokens that we could not redact.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol
from urllib.parse import urlencode

from msgspec import structs

from meshkit_chaos.notify.delivery_types import MaybeDelivered, Rejected, RetryLater
from meshkit_chaos.notify.http_client import ChannelHttpClient, Reply, host_of

_FORM_HEADERS: Final = {"Content-Type": "application/x-www-form-urlencoded"}
_RENEW_EARLY_S: Final = 60
_TEMPORARY_ERRORS: Final = frozenset({"temporarily_unavailable", "server_error"})
_GENERAL_HINT: Final = "check `token_url`, `client_id` and `scope` under `oauth2`"
_HINTS: Final = {
    "invalid_client": "check `client_id` and `client_secret`; the secret may have expired",
    "invalid_grant": "the refresh token has expired or was revoked, or a policy blocks the client",
    "invalid_scope": "check `scope`; Microsoft 365 needs https://outlook.office365.com/.default",
    "unauthorized_client": "check `client_id` and the tenant in `token_url`, and that the client may use this grant",
    "unsupported_grant_type": "allow this grant for the client; Google needs `refresh_token`",
}


class AccessTokens(Protocol):
    """A source of OAuth 2 access tokens for the SMTP login."""

    def get(self) -> str | RetryLater | Rejected:
        """Return an access token, or the failure that prevented getting one."""
        ...

    def discard(self) -> bool:
        """Forget the token that the mail server rejected. Return whether a retry with a new token could succeed."""
        ...


@dataclass(frozen=True, slots=True)
class FixedAccessToken:
    """An OAuth 2 access token that the user obtained elsewhere, and that cannot be renewed."""

    token: str = field(repr=False)

    def get(self) -> str:
        """Return the configured access token."""
        return self.token

    def discard(self) -> bool:
        """Return False: a rejected fixed token cannot be replaced, so a retry would not help."""
        return False


class TokenEndpoint:
    """An OAuth 2 client that requests an access token on demand, and reuses it until shortly before it expires."""

    def __init__(self, url: str, *, form: Mapping[str, str], exchange: ChannelHttpClient) -> None:
        self._url = url
        self._body = urlencode(form).encode("ascii")
        self._exchange = exchange
        self._token = ""
        self._renew_at = 0
        self._reused = False

    def get(self) -> str | RetryLater | Rejected:
        """Return the cached access token, request a new one, or return the failure.

        No mail has been sent at this point, so the outcome of a failure is never unknown.
        """
        now = self._exchange.clock.monotonic_ns()
        self._reused = bool(self._token) and now < self._renew_at
        if self._reused:
            return self._token
        response = self._exchange.request("POST", self._url, content=self._body, headers=_FORM_HEADERS, allowed={400, 401})
        if isinstance(response, Reply):
            result = self._store_token(response, requested_at=now) if response.status < 300 else self._interpret_error(response)
        elif isinstance(response, MaybeDelivered):
            result = RetryLater(why=response.why)
        else:
            result = Rejected(why=response.why, hint=_GENERAL_HINT) if isinstance(response, Rejected) else response
        if isinstance(result, str):
            return result
        return structs.replace(result, why=f"no OAuth 2 access token from {host_of(self._url)}: {result.why}")

    def discard(self) -> bool:
        """Forget the rejected token. Return whether it came from the cache, in which case a new one could succeed."""
        self._token = ""
        return self._reused

    def _store_token(self, reply: Reply, *, requested_at: int) -> str | RetryLater | Rejected:
        """Extract and cache the access token from a 2xx response. Return the token or a failure outcome."""
        match reply.parse_json():
            case {"access_token": str(token), **document} if re.fullmatch(r"[!-~]+", token):
                self._exchange.secrets.keep(token)
                if str(document.get("token_type", "bearer")).lower() != "bearer":
                    return Rejected(why="the token is not a bearer token", hint=_GENERAL_HINT)
                lifetime = str(document.get("expires_in"))  # Microsoft's v1 endpoint sends the number as a string
                seconds = int(lifetime) if re.fullmatch(r"[0-9]{1,9}", lifetime) else 0
                self._token, self._renew_at = token, requested_at + (seconds - _RENEW_EARLY_S) * 10**9
                return token
            case {"error": str()}:
                return self._interpret_error(reply)
            case _:
                pass
        if reply.is_html_page():
            return RetryLater(why=self._exchange.describe_unexpected(reply, "`access_token`"))
        return RetryLater(why=f"responded with status {reply.status} without a usable `access_token`")

    def _interpret_error(self, reply: Reply) -> RetryLater | Rejected:
        """Convert an OAuth 2 error response to a retry or a rejection (RFC 6749, 5.2)."""
        match reply.parse_json():
            case {"error": str(code), **document}:
                description = document.get("error_description")
                why = self._exchange.sanitise(f"{code}: {description}" if description else code)
                return (
                    RetryLater(why=why)
                    if code in _TEMPORARY_ERRORS
                    else Rejected(why=why, hint=_HINTS.get(code, _GENERAL_HINT))
                )
            case _:
                pass
        return Rejected(why=f"responded with status {reply.status}: {self._exchange.error_text(reply)}", hint=_GENERAL_HINT)
