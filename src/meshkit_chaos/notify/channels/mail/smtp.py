"""An SMTP client that makes one attempt to deliver a mail, and the OAuth 2 tokens for its login.

A failure before the server requests the mail data means that the mail did not arrive. After that point, it may have. TLS
certificates are verified. The attempt runs in its own thread, whose connection is shut down at the deadline, so a silent
server, a slow server or a slow DNS resolver cannot block the caller.
"""

import base64
import re
import smtplib
import socket
import ssl
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, Literal, Protocol
from urllib.parse import urlencode

from msgspec import structs

from meshkit_chaos.notify.channels.http import ChannelHttpClient, Reply, host_of
from meshkit_chaos.notify.model import Delivered, MaybeDelivered, Receipt, Rejected, RetryLater, SendOutcome
from meshkit_chaos.slo import Duration

# OAuth 2 access tokens for the SMTP login.
#
# Tokens come from the client credentials grant or the refresh token grant (RFC 6749, 4.4 and 6). The client authenticates with
# form fields, as Microsoft and Google document it. Tokens are kept in memory only, and a successful response is never quoted in
# an error, because it may contain tokens that we could not redact.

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


_MAX_QUOTE_LENGTH: Final = 300
_MAX_COMMAND_LENGTH: Final = 510
"""The limit without CRLF. A longer AUTH command sends its credentials on a separate line (RFC 4954, section 4)."""
_LOGIN_HINT: Final = "check `user` and `password`; some services need an app password, and Microsoft 365 may need `oauth2`"
_XOAUTH2_HINT: Final = (
    "check that the access token has not expired, that its scope covers SMTP, that it may use the mailbox of `user`, "
    "and that SMTP AUTH is enabled for that mailbox"
)


@dataclass(slots=True)
class _AttemptState:
    """The state of one SMTP attempt, shared between the caller and the worker thread.

    ``data_started``: the mail data is being sent. ``cancelled``: nothing more may be sent. ``token``: the access token for the
    login.
    """

    done: threading.Event = field(default_factory=threading.Event)
    token: str = field(default="", repr=False)
    data_started: bool = False
    cancelled: bool = False
    outcome: SendOutcome | None = None
    socket: socket.socket | None = None
    smtp: smtplib.SMTP | None = None


class _Smtp(smtplib.SMTP):
    """An ``smtplib`` client that uses an existing connection and supports the XOAUTH2 login."""

    def __init__(self, connection: socket.socket, *, host: str, helo_name: str) -> None:
        super().__init__(local_hostname=helo_name)
        self._host = host  # STARTTLS verifies the certificate against this
        self.sock = connection

    def login_xoauth2(self, user: str, token: str) -> None:
        """Log in with an access token. Raises SMTPNotSupportedError or SMTPAuthenticationError, as ``login`` does."""
        if "XOAUTH2" not in self.esmtp_features.get("auth", "").upper().split():
            raise smtplib.SMTPNotSupportedError("The server does not offer the XOAUTH2 login that `oauth2` needs.")
        credentials = base64.b64encode(f"user={user}\x01auth=Bearer {token}\x01\x01".encode()).decode("ascii")
        command = f"AUTH XOAUTH2 {credentials}"
        if len(command) <= _MAX_COMMAND_LENGTH:
            code, reply = self.docmd(command)
        else:
            code, reply = self.docmd("AUTH XOAUTH2")
            if code == 334:
                code, reply = self.docmd(credentials)
        if code == 334:  # Gmail reports a rejected token as a challenge, and sends the final reply after an empty line
            code, reply = self.docmd("")
        if code != 235:
            # A server may repeat only a part of the command, which redaction by whole values would miss.
            secrets = f"{credentials} {token}".encode()
            reply = re.sub(rb"[\w+/=-]{16,}", lambda word: b"[secret]" if word[0] in secrets else word[0], reply)
            raise smtplib.SMTPAuthenticationError(code, reply)


@dataclass(frozen=True, slots=True, kw_only=True)
class SmtpClient:
    """A client that delivers mail to one SMTP server.

    ``helo_name``: the host name that we send in the greeting. ``redact`` removes secrets from the server's replies.
    """

    server: str
    port: int
    security: Literal["tls", "starttls", "none"]
    tls: ssl.SSLContext
    timeout: Duration
    helo_name: str
    redact: Callable[[str], str]
    user: str = ""
    password: str = field(default="", repr=False)
    tokens: AccessTokens | None = None

    def deliver(self, mail: bytes, *, sender: str, recipients: Sequence[str]) -> SendOutcome:
        """Make one attempt, within the timeout, to deliver a mail, which must have CRLF line endings.

        If only some recipients are rejected, the receipt's note names them.
        """
        token = self.tokens.get() if self.tokens else ""
        if not isinstance(token, str):
            return token
        progress = _AttemptState(token=token)
        thread = threading.Thread(target=self._run_attempt, args=(mail, sender, recipients, progress), daemon=True, name="mail")
        thread.start()
        progress.done.wait(self.timeout.seconds)
        if progress.outcome is not None:
            return progress.outcome
        progress.cancelled = True
        _shut_down(progress.socket)
        return _failure_outcome(f"the SMTP exchange did not finish within {self.timeout}", data_started=progress.data_started)

    def _run_attempt(self, mail: bytes, sender: str, recipients: Sequence[str], progress: _AttemptState) -> None:
        """Deliver the mail in the worker thread, store the outcome in ``progress``, and close the connection."""
        try:
            progress.outcome = self._send_mail(mail, sender, recipients, progress)
        except smtplib.SMTPNotSupportedError as rejection:
            hint = "check `security`, `port` and `user` in the routes file"
            progress.outcome = Rejected(why=f"{self._describe_error(rejection)} Nothing was sent", hint=hint)
        except smtplib.SMTPResponseException as rejection:
            progress.outcome = self._interpret_exception(rejection, data_started=progress.data_started)
        except Exception as error:  # noqa: BLE001  # any error means no usable reply
            progress.outcome = _failure_outcome(
                f"the connection failed: {self._describe_error(error)}", data_started=progress.data_started
            )
        finally:
            progress.done.set()
            _close_connection(progress)

    def _send_mail(self, mail: bytes, sender: str, recipients: Sequence[str], progress: _AttemptState) -> SendOutcome:
        """Run the SMTP dialogue for one mail (connect, MAIL, RCPT, DATA), and return its outcome."""
        smtp = self._connect(progress)
        data = re.sub(rb"(?m)^\.", b"..", mail)
        reply = smtp.mail(sender, [f"size={len(data)}"] if smtp.has_extn("size") else [])
        if reply[0] != 250:
            return self._classify_reply(*reply)
        rejected = {recipient: response for recipient in recipients if (response := smtp.rcpt(recipient))[0] not in {250, 251}}
        if len(rejected) == len(recipients):
            return self._classify_reply(
                *min(rejected.values(), key=lambda response: response[0])
            )  # the lowest code wins, so 4xx is retried
        reply = smtp.docmd("DATA")
        if reply[0] != 354:
            return self._classify_reply(*reply)
        if progress.cancelled:
            return RetryLater(why="cancelled before the mail was sent")
        progress.data_started = True
        smtp.send(data if data.endswith(b"\r\n") else data + b"\r\n")
        smtp.send(b".\r\n")
        reply = smtp.getreply()
        with suppress(smtplib.SMTPException, OSError):
            smtp.putcmd("QUIT")
        if reply[0] != 250:
            failure = self._classify_reply(*reply)
            return failure if 400 <= reply[0] < 600 else _failure_outcome(failure.why, data_started=True)
        note = "; ".join(
            f"{recipient} was rejected: {response.decode('utf-8', 'replace')}" for recipient, (_, response) in rejected.items()
        )
        return Delivered(receipt=Receipt(did="sent", note=self._sanitise(note)))

    def _connect(self, progress: _AttemptState) -> smtplib.SMTP:
        """Connect to the SMTP server, start TLS if it is configured, and log in."""
        connection = progress.socket = socket.create_connection((self.server, self.port), timeout=self.timeout.seconds)
        if self.security == "tls":
            connection = progress.socket = self.tls.wrap_socket(connection, server_hostname=self.server)
        smtp = progress.smtp = _Smtp(connection, host=self.server, helo_name=self.helo_name)
        code, greeting = smtp.getreply()
        if code != 220:
            raise smtplib.SMTPConnectError(code, greeting)
        smtp.ehlo_or_helo_if_needed()
        if self.security == "starttls":
            smtp.starttls(context=self.tls)
            progress.socket = smtp.sock
            smtp.ehlo_or_helo_if_needed()
        if progress.token:
            smtp.login_xoauth2(self.user, progress.token)
        elif self.user and self.password:
            smtp.login(self.user, self.password)
        return smtp

    def _interpret_exception(self, error: smtplib.SMTPResponseException, *, data_started: bool) -> SendOutcome:
        """Convert an SMTP error response, including a failed login, to a send outcome."""
        text = error.smtp_error if isinstance(error.smtp_error, bytes) else str(error.smtp_error).encode()
        if data_started or text == b"Line too long.":  # smtplib's error for a server that does not speak SMTP
            return _failure_outcome(f"the connection failed: {self._describe_error(error)}", data_started=data_started)
        outcome = self._classify_reply(error.smtp_code, text)
        if isinstance(outcome, Rejected) and isinstance(error, smtplib.SMTPAuthenticationError):
            if self.tokens is None:
                return Rejected(why=outcome.why, hint=_LOGIN_HINT)
            why = f"the OAuth 2 login of {self.user} failed: {outcome.why}"
            return RetryLater(why=why) if self.tokens.discard() else Rejected(why=why, hint=_XOAUTH2_HINT)
        return outcome

    def _classify_reply(self, code: int, text: bytes) -> RetryLater | Rejected:
        """Convert an SMTP failure code to an outcome: 5xx is a rejection, and others are retried (RFC 5321, 4.2.1)."""
        why = self._sanitise(f"responded with {code}: {text.decode('utf-8', 'replace')}")
        if 500 <= code < 600:
            hint = "check the sender and the recipients in the routes file, and whether the server allows them"
            return Rejected(why=why, who="us" if code in {500, 501, 503, 504} else "operator", hint=hint)
        return RetryLater(why=why)

    def _describe_error(self, error: Exception) -> str:
        """Return an exception's message as one short line without secrets."""
        return self._sanitise(str(error).strip() or type(error).__name__)

    def _sanitise(self, text: str) -> str:
        """Return the server's text as one short, printable line without secrets."""
        plain = " ".join(self.redact(text).split())
        plain = "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in plain)
        return plain if len(plain) <= _MAX_QUOTE_LENGTH else plain[: _MAX_QUOTE_LENGTH - 1] + "…"


def _shut_down(connection: socket.socket | None) -> None:
    """Shut down a socket, which also unblocks any thread that waits on it."""
    if connection is not None:
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def _close_connection(progress: _AttemptState) -> None:
    """Close the attempt's SMTP client or socket. Call this from the thread that opened it."""
    _shut_down(progress.socket)
    with suppress(OSError):
        if progress.smtp is not None:
            progress.smtp.close()
        elif progress.socket is not None:
            progress.socket.close()


def _failure_outcome(why: str, *, data_started: bool) -> RetryLater | MaybeDelivered:
    """Return the outcome of a failed SMTP attempt, depending on whether the mail may have arrived.

    The outcome is ``MaybeDelivered`` if sending of the mail data had started, and otherwise ``RetryLater``.
    """
    return MaybeDelivered(why=why) if data_started else RetryLater(why=why)
