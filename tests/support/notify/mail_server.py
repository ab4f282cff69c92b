"""SMTP servers on loopback: a real one (aiosmtpd) with TLS, authentication and scripted failures, and a raw socket server."""

import asyncio
import base64
import email
import re
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from email.message import EmailMessage
from email.policy import default
from pathlib import Path
from typing import Any

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword, Session

from tests.support.notify.threaded_server import create_certificates

USER, PASSWORD = "chaos", "a-mail-password"


@dataclass
class Mailbox:
    """An SMTP handler. ``mails`` holds accepted mails with their recipients; ``replies`` queues scripted
    replies per command.
    """

    mails: list[tuple[list[str], EmailMessage]] = field(default_factory=list)
    raw: list[bytes] = field(default_factory=list)
    replies: dict[str, list[str]] = field(default_factory=dict)
    users: list[str] = field(default_factory=list)

    def authenticate(self, server: SMTP, session: Session, envelope: Envelope, mechanism: str, data: Any) -> AuthResult:
        right = isinstance(data, LoginPassword) and (data.login, data.password) == (USER.encode(), PASSWORD.encode())
        self.users += [USER] if right else []
        return AuthResult(success=right, handled=right)

    def _reply(self, command: str) -> str:
        waiting = self.replies.get(command, [])
        return waiting.pop(0) if waiting else ""

    async def handle_MAIL(  # noqa: N802  # name required by aiosmtpd
        self, server: SMTP, session: Session, envelope: Envelope, address: str, options: list[str]
    ) -> str:
        if reply := self._reply("MAIL"):
            return reply
        envelope.mail_from = address
        return "250 OK"

    async def handle_RCPT(  # noqa: N802  # name required by aiosmtpd
        self, server: SMTP, session: Session, envelope: Envelope, address: str, options: list[str]
    ) -> str:
        if reply := self._reply("RCPT"):
            return reply
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server: SMTP, session: Session, envelope: Envelope) -> str:  # noqa: N802  # name required by aiosmtpd
        reply = self._reply("DATA")
        if reply and not reply.startswith("drop"):
            return reply
        assert isinstance(envelope.content, bytes)
        found = email.message_from_bytes(envelope.content, policy=default)
        assert isinstance(found, EmailMessage)
        if reply != "drop before":
            self.raw.append(envelope.content)
            self.mails.append((list(envelope.rcpt_tos), found))
        if reply:
            server.transport.abort()
        return "250 OK"


@dataclass
class OauthMailbox(Mailbox):
    """A mailbox that also offers XOAUTH2.

    ``tokens`` holds the valid tokens for ``account``. With ``challenges``, it rejects a token in two steps, as Gmail does.
    """

    account: str = "chaos@acme.example"
    tokens: set[str] = field(default_factory=set)
    challenges: bool = False

    async def auth_XOAUTH2(self, server: SMTP, arguments: list[str]) -> AuthResult:  # noqa: N802  # name required by aiosmtpd
        sent = base64.b64decode(arguments[1], validate=True) if arguments[1:] else await server.challenge_auth("")
        assert isinstance(sent, bytes)
        login = re.fullmatch(r"user=([^\x01]+)\x01auth=Bearer ([^\x01]+)\x01\x01", sent.decode())
        if login is None:
            return AuthResult(success=False, handled=False, message="501 5.5.2 malformed XOAUTH2 response")
        if reply := self._reply("AUTH"):
            message = reply.format(encoded=base64.b64encode(sent).decode(), token=login[2])
            return AuthResult(success=False, handled=False, message=message)
        if login[1] == self.account and login[2] in self.tokens:
            self.users.append(login[1])
            return AuthResult(success=True)
        if self.challenges and await server.challenge_auth('{"status":"401","schemes":"bearer"}') != b"":
            return AuthResult(success=False, handled=False, message="501 5.5.2 expected an empty line")
        return AuthResult(success=False, handled=False, message="535 5.7.3 Authentication unsuccessful")


@contextmanager
def mail_server(
    box: Mailbox, folder: Path, *, security: str = "starttls", auth: bool = True, tls: ssl.SSLContext | None = None
) -> Iterator[int]:
    """Run an SMTP server and yield its port. The CA certificate is written to ``ca.pem`` in ``folder``."""
    context = tls or (None if security == "none" else create_certificates(folder))
    options: dict[str, Any] = {"hostname": "127.0.0.1", "port": 0, "ready_timeout": 20}
    if security == "tls":
        options["ssl_context"] = context
    elif security == "starttls":
        options |= {"tls_context": context, "require_starttls": True}
    if auth:  # aiosmtpd does not detect implicit TLS
        starttls = security == "starttls"
        options |= {"authenticator": box.authenticate, "auth_required": starttls, "auth_require_tls": starttls}
    controller = _AnyPortController(box, **options)
    controller.start()
    try:
        yield controller.server.sockets[0].getsockname()[1]
    finally:
        asyncio.run_coroutine_threadsafe(controller.hung_up(), controller.loop).result(10)
        controller.stop()


class _LongLineSmtp(SMTP):
    """Accepts an authentication line of the size that RFC 4954 recommends. Commands are still limited to 512 bytes."""

    line_length_limit = 12_288


class _AnyPortController(Controller):
    """A controller that listens on any free port and leaves no connection open.

    aiosmtpd's own controller would connect to port 0 to check that the server is up.
    """

    def __init__(self, box: Mailbox, **options: Any) -> None:
        super().__init__(box, **options)
        self.sessions: list[SMTP] = []

    def factory(self) -> SMTP:
        self.sessions.append(
            _LongLineSmtp(self.handler, **self.SMTP_kwargs) if isinstance(self.handler, OauthMailbox) else super().factory()
        )
        return self.sessions[-1]

    async def hung_up(self) -> None:
        for session in self.sessions:
            for transport in (session.transport, session._original_transport):
                if isinstance(transport, asyncio.WriteTransport):
                    transport.abort()
        await asyncio.sleep(0.01)  # an aborted transport needs a few loop iterations to close

    def _trigger_server(self) -> None:
        port = self.server.sockets[0].getsockname()[1]
        with socket.create_connection(("127.0.0.1", port), 10) as probe:
            if self.ssl_context is not None:
                context = ssl.create_default_context()
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                context.wrap_socket(probe).close()


@contextmanager
def raw_server(behave: Callable[[socket.socket], None]) -> Iterator[int]:
    """Run a TCP server that passes its first connection to ``behave``, and yield its port."""
    with socket.create_server(("127.0.0.1", 0)) as listening:

        def serve() -> None:
            with suppress(OSError):
                connection, _ = listening.accept()
                with connection:
                    behave(connection)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield listening.getsockname()[1]
        with suppress(OSError):
            listening.shutdown(socket.SHUT_RDWR)
        thread.join(5)


def reply_in_sequence(*replies: bytes, then: str = "close") -> Callable[[socket.socket], None]:
    """Return a connection handler that sends the first reply as a greeting and answers each line with the next one.

    It then closes the connection or, with ``then="silent"``, waits for the client to close it.
    """

    def behave(connection: socket.socket) -> None:
        connection.settimeout(10)
        lines = connection.makefile("rb")
        for reply in replies:
            connection.sendall(reply)
            if reply is not replies[-1] and not lines.readline():
                return
        if then == "silent":
            while lines.read(1):
                pass

    return behave
