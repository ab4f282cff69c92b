"""An SMTP client that makes one attempt, with a deadline, to deliver one mail, and classifies any failure.

A failure before the server requests the mail data means that the mail did not arrive. After that point, it may have. TLS
certificates are verified. The attempt runs in its own thread, whose connection is shut down at the deadline, so a silent
server, a slow server or a slow DNS resolver cannot block the caller.
"""

from __future__ import annotations

import base64
import re
import smtplib
import socket
import ssl
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, Literal

from meshkit_chaos.deliver.action import Again, Delivered, Outcome, Receipt, Refused, Unsure
from meshkit_chaos.deliver.channels.mail.oauth2 import AccessTokens
from meshkit_chaos.slo import Duration

_LONGEST_QUOTE: Final = 300
_LONGEST_COMMAND: Final = 510
"""The limit without CRLF. A longer AUTH command sends its credentials on a separate line (RFC 4954, section 4)."""
_LOGIN_HINT: Final = "check `user` and `password`; some services need an app password, and Microsoft 365 may need `oauth2`"
_XOAUTH2_HINT: Final = (
    "check that the access token has not expired, that its scope covers SMTP, that it may use the mailbox of `user`, "
    "and that SMTP AUTH is enabled for that mailbox"
)


@dataclass(slots=True)
class _Progress:
    """The state of one SMTP attempt, shared between the caller and the worker thread.

    ``data_started``: the mail data is being sent. ``cancelled``: nothing more may be sent. ``token``: the access token for the
    login.
    """

    done: threading.Event = field(default_factory=threading.Event)
    token: str = field(default="", repr=False)
    begun: bool = False
    given_up: bool = False
    outcome: Outcome | None = None
    socket: socket.socket | None = None
    smtp: smtplib.SMTP | None = None


class _Smtp(smtplib.SMTP):
    """An ``smtplib`` client that uses an existing connection and supports the XOAUTH2 login."""

    def __init__(self, connection: socket.socket, *, host: str, our_name: str) -> None:
        super().__init__(local_hostname=our_name)
        self._host = host  # STARTTLS verifies the certificate against this
        self.sock = connection

    def login_xoauth2(self, user: str, token: str) -> None:
        """Log in with an access token. Raises SMTPNotSupportedError or SMTPAuthenticationError, as ``login`` does."""
        if "XOAUTH2" not in self.esmtp_features.get("auth", "").upper().split():
            raise smtplib.SMTPNotSupportedError("The server does not offer the XOAUTH2 login that `oauth2` needs.")
        credentials = base64.b64encode(f"user={user}\x01auth=Bearer {token}\x01\x01".encode()).decode("ascii")
        command = f"AUTH XOAUTH2 {credentials}"
        if len(command) <= _LONGEST_COMMAND:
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
class SmtpExchange:
    """A client that delivers mail to one SMTP server.

    ``helo_name``: the host name that we send in the greeting. ``redact`` removes secrets from the server's replies.
    """

    server: str
    port: int
    security: Literal["tls", "starttls", "none"]
    tls: ssl.SSLContext
    timeout: Duration
    our_name: str
    redacted: Callable[[str], str]
    user: str = ""
    password: str = field(default="", repr=False)
    tokens: AccessTokens | None = None

    def deliver(self, mail: bytes, *, sender: str, recipients: Sequence[str]) -> Outcome:
        """Make one attempt, within the timeout, to deliver a mail, which must have CRLF line endings.

        If only some recipients are rejected, the receipt's note names them.
        """
        token = self.tokens.get() if self.tokens else ""
        if not isinstance(token, str):
            return token
        progress = _Progress(token=token)
        work = threading.Thread(target=self._tried, args=(mail, sender, recipients, progress), daemon=True, name="mail")
        work.start()
        progress.done.wait(self.timeout.seconds)
        if progress.outcome is not None:
            return progress.outcome
        progress.given_up = True
        _cut(progress.socket)
        return _after(f"the SMTP exchange did not finish within {self.timeout}", begun=progress.begun)

    def _tried(self, mail: bytes, sender: str, recipients: Sequence[str], progress: _Progress) -> None:
        """Deliver the mail in the worker thread, store the outcome in ``progress``, and close the connection."""
        try:
            progress.outcome = self._delivered(mail, sender, recipients, progress)
        except smtplib.SMTPNotSupportedError as refused:
            hint = "check `security`, `port` and `user` in the routes file"
            progress.outcome = Refused(why=f"{self._said(refused)} Nothing was sent", hint=hint)
        except smtplib.SMTPResponseException as refused:
            progress.outcome = self._answered(refused, begun=progress.begun)
        except Exception as broken:  # noqa: BLE001  # any error means no usable reply
            progress.outcome = _after(f"the connection failed: {self._said(broken)}", begun=progress.begun)
        finally:
            progress.done.set()
            _closed(progress)

    def _delivered(self, mail: bytes, sender: str, recipients: Sequence[str], progress: _Progress) -> Outcome:
        """Run the SMTP dialogue for one mail (connect, MAIL, RCPT, DATA), and return its outcome."""
        smtp = self._greeted(progress)
        data = re.sub(rb"(?m)^\.", b"..", mail)
        smtp_says = smtp.mail(sender, [f"size={len(data)}"] if smtp.has_extn("size") else [])
        if smtp_says[0] != 250:
            return self._judged(*smtp_says)
        refused = {one: said for one in recipients if (said := smtp.rcpt(one))[0] not in {250, 251}}
        if len(refused) == len(recipients):
            return self._judged(*min(refused.values(), key=lambda said: said[0]))  # the lowest code wins, so 4xx is retried
        smtp_says = smtp.docmd("DATA")
        if smtp_says[0] != 354:
            return self._judged(*smtp_says)
        if progress.given_up:
            return Again(why="cancelled before the mail was sent")
        progress.begun = True
        smtp.send(data if data.endswith(b"\r\n") else data + b"\r\n")
        smtp.send(b".\r\n")
        smtp_says = smtp.getreply()
        with suppress(smtplib.SMTPException, OSError):
            smtp.putcmd("QUIT")
        if smtp_says[0] != 250:
            failure = self._judged(*smtp_says)
            return failure if 400 <= smtp_says[0] < 600 else _after(failure.why, begun=True)
        note = "; ".join(f"{one} was rejected: {said.decode('utf-8', 'replace')}" for one, (_, said) in refused.items())
        return Delivered(receipt=Receipt(did="sent", note=self._quoted(note)))

    def _greeted(self, progress: _Progress) -> smtplib.SMTP:
        """Connect to the SMTP server, start TLS if it is configured, and log in."""
        connection = progress.socket = socket.create_connection((self.server, self.port), timeout=self.timeout.seconds)
        if self.security == "tls":
            connection = progress.socket = self.tls.wrap_socket(connection, server_hostname=self.server)
        smtp = progress.smtp = _Smtp(connection, host=self.server, our_name=self.our_name)
        code, said = smtp.getreply()
        if code != 220:
            raise smtplib.SMTPConnectError(code, said)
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

    def _answered(self, refused: smtplib.SMTPResponseException, *, begun: bool) -> Outcome:
        """Convert an SMTP error response, including a failed login, to a send outcome."""
        said = refused.smtp_error if isinstance(refused.smtp_error, bytes) else str(refused.smtp_error).encode()
        if begun or said == b"Line too long.":  # smtplib's error for a server that does not speak SMTP
            return _after(f"the connection failed: {self._said(refused)}", begun=begun)
        outcome = self._judged(refused.smtp_code, said)
        if isinstance(outcome, Refused) and isinstance(refused, smtplib.SMTPAuthenticationError):
            if self.tokens is None:
                return Refused(why=outcome.why, hint=_LOGIN_HINT)
            why = f"the OAuth 2 login of {self.user} failed: {outcome.why}"
            return Again(why=why) if self.tokens.discard() else Refused(why=why, hint=_XOAUTH2_HINT)
        return outcome

    def _judged(self, code: int, said: bytes) -> Again | Refused:
        """Convert an SMTP failure code to an outcome: 5xx is a rejection, and others are retried (RFC 5321, 4.2.1)."""
        why = self._quoted(f"responded with {code}: {said.decode('utf-8', 'replace')}")
        if 500 <= code < 600:
            hint = "check the sender and the recipients in the routes file, and whether the server allows them"
            return Refused(why=why, who="us" if code in {500, 501, 503, 504} else "operator", hint=hint)
        return Again(why=why)

    def _said(self, error: Exception) -> str:
        """Return an exception's message as one short line without secrets."""
        return self._quoted(str(error).strip() or type(error).__name__)

    def _quoted(self, text: str) -> str:
        """Return the server's text as one short, printable line without secrets."""
        plain = " ".join(self.redacted(text).split())
        plain = "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in plain)
        return plain if len(plain) <= _LONGEST_QUOTE else plain[: _LONGEST_QUOTE - 1] + "…"


def _cut(connection: socket.socket | None) -> None:
    """Shut down a socket, which also unblocks any thread that waits on it."""
    if connection is not None:
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def _closed(progress: _Progress) -> None:
    """Close the attempt's SMTP client or socket. Call this from the thread that opened it."""
    _cut(progress.socket)
    with suppress(OSError):
        if progress.smtp is not None:
            progress.smtp.close()
        elif progress.socket is not None:
            progress.socket.close()


def _after(why: str, *, begun: bool) -> Again | Unsure:
    """Return ``MaybeDelivered`` if sending of the mail data had started, and otherwise ``RetryLater``."""
    return Unsure(why=why) if begun else Again(why=why)
