"""The sender that delivers notifications as threaded email, with a plain text and an HTML body.

The ``Message-ID`` is derived from the notification's key, so a mail that is sent twice has the same id, and most servers and
mail clients keep only one copy. The sender rejects addresses that some servers do not accept, and a password or access token
without TLS.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from email.headerregistry import Address
from email.message import EmailMessage
from email.policy import SMTP, EmailPolicy
from email.utils import formatdate
from typing import Any, ClassVar, Final, Literal
from urllib.parse import quote_plus

from msgspec import structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.network.http_clients import tls_context
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.mail.address import parse_mail_address
from meshkit_chaos.notify.channels.mail.body import MAX_BYTES, MailText, render_mail
from meshkit_chaos.notify.channels.mail.smtp import AccessTokens, FixedAccessToken, SmtpClient, TokenEndpoint
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.send_only import SendOnlySender
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.model import Delivered, Delivery, NotifyAction, SendOutcome
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.scenario.owners import name_key
from meshkit_chaos.slo import Duration

Security = Literal["tls", "starttls", "none"]
DEFAULT_SECURITY: Final[Security] = "starttls"


class Email(Channel, frozen=True, kw_only=True):
    """The settings of a channel that sends email over SMTP.

    ``security``: implicit TLS, STARTTLS, or none (which never sends a password). The OAuth 2 fields are not nested, because
    ``Routing.variables`` finds secrets only among a channel's own fields.
    """

    sender: str
    to: tuple[str, ...]
    server: str
    port: int
    security: Security = DEFAULT_SECURITY
    user: str = ""
    password: SecretRef | None = None
    access_token: SecretRef | None = None
    token_url: str = ""
    client_id: str = ""
    client_secret: SecretRef | None = None
    refresh_token: SecretRef | None = None
    scope: str = ""

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this email channel."""
        return open_mail(self, context)


_MAX_REFERENCES: Final = 10
_MAX_CC: Final = 10


class _VerbatimIdPolicy(EmailPolicy):
    """An email policy that writes message ids unchanged, one per line.

    The standard policy encodes long ids, which breaks threading in mail clients.
    """

    def fold_binary(self, name: str, value: Any) -> bytes:
        """Serialise a header, leaving the ids in ``In-Reply-To`` and ``References`` unencoded."""
        if name in ("In-Reply-To", "References"):
            return f"{name}: {f'{self.linesep} '.join(str(value).split())}{self.linesep}".encode("ascii")
        return super().fold_binary(name, value)


_POLICY: Final = _VerbatimIdPolicy() + SMTP


def open_mail(settings: Email, context: SenderContext) -> MailSender:
    """Create the sender for an email channel.

    Raises CannotRun if a secret cannot be read or would be sent without TLS, or if an address is invalid.
    """
    secrets = context.secrets
    password = "" if settings.password is None else secrets.read(settings.password, purpose=f"the password of {settings.id}")
    tokens = _open_access_tokens(settings, context)
    if (password or tokens) and settings.security == "none":
        secret = "an access token" if tokens else "a password"
        raise CannotRun(
            f"channel {settings.id} has `security: none`, but {secret} is never sent without TLS",
            hint="set `security: starttls` or `security: tls` for the channel",
        )
    sender = _require_address(settings.sender)
    exchange = SmtpClient(
        server=settings.server,
        port=settings.port,
        security=settings.security,
        tls=tls_context(settings.reach.tls, context.folder, of="the mail server"),
        timeout=settings.reach.timeout,
        helo_name=sender.domain,
        redact=secrets.redact,
        user=settings.user or (sender.addr_spec if tokens else ""),
        password=password,
        tokens=tokens,
    )
    to = tuple(_require_address(one) for one in settings.to)
    owner_addresses = {name_key(owner.name): _require_address(owner.email) for owner in context.owners if owner.email}
    return MailSender(settings, exchange=exchange, sender=sender, to=to, owner_addresses=owner_addresses, clock=context.clock)


def _require_address(text: str) -> Address:
    """Parse an email address. Raises CannotRun if it is invalid."""
    try:
        return parse_mail_address(text)
    except ValueError as error:
        raise CannotRun(
            f"{text!r} is not a valid email address: {error}", hint="write NAME@DOMAIN, with NAME in ASCII"
        ) from error


@dataclass(frozen=True, slots=True)
class MailSender(SendOnlySender):
    """A ``Sender`` for email. If an outcome is unknown, the mail is sent again with the same ``Message-ID``."""

    NO_LOOKUP_REASON: ClassVar[str] = "a mail server cannot be queried for delivered messages"

    settings: Email
    exchange: SmtpClient = field(kw_only=True)
    sender: Address = field(kw_only=True)
    to: tuple[Address, ...] = field(kw_only=True)
    owner_addresses: dict[str, Address] = field(kw_only=True)
    clock: Clock = field(kw_only=True)

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limit for this channel: 30 mails per minute."""
        return (RateLimit(bucket=f"email:{self.settings.id}", count=30, per=Duration(60 * 10**9)),)

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the mail's headers and plain text. The HTML body has the same content."""
        mail, content = self._build_mail(action, thread)
        head = "\n".join(f"{name}: {value}" for name, value in mail.items() if name not in {"MIME-Version", "Content-Type"})
        server = f"{self.settings.server}:{self.settings.port} ({self.settings.security})"
        return RequestPreview(
            method="MAIL",
            target=server,
            body=f"{head}\n\n{content.text}",
            size=content.size,
            budget=MAX_BYTES,
            dropped=content.dropped,
        )

    def html(self, action: NotifyAction) -> str:
        """Return the HTML body of the mail for a notification."""
        return render_mail(action.message).html

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Send the notification as one mail, in one attempt."""
        mail, _ = self._build_mail(action, thread)
        recipients = [one.addr_spec for one in (*self.to, *self._cc_addresses(action))]
        outcome = self.exchange.deliver(mail.as_bytes(), sender=self.sender.addr_spec, recipients=recipients)
        if isinstance(outcome, Delivered):
            return Delivered(receipt=structs.replace(outcome.receipt, reference=str(mail["Message-ID"])))
        return outcome

    def _cc_addresses(self, action: NotifyAction) -> list[Address]:
        """Return the addresses to copy (Cc) on an urgent mail: the mentioned scenario owners who are not yet recipients."""
        keys = [name_key(name) for name in action.message.mention] if action.loud else []
        wanted = {one.addr_spec.casefold(): one for key in keys if (one := self.owner_addresses.get(key)) is not None}
        addressed = {one.addr_spec.casefold() for one in self.to}
        return [one for addr_spec, one in wanted.items() if addr_spec not in addressed][:_MAX_CC]

    def _build_mail(self, action: NotifyAction, thread: Sequence[Delivery]) -> tuple[EmailMessage, MailText]:
        """Build the MIME message for a notification, as a reply in its thread. Return it and its rendered content."""
        content = render_mail(action.message)
        mail = EmailMessage(policy=_POLICY)
        mail["From"] = self.sender
        mail["To"] = self.to
        if copied := self._cc_addresses(action):
            mail["Cc"] = copied
        mail["Subject"] = content.subject
        mail["Date"] = formatdate(max(action.at, self.clock.wall_ns()) / 10**9, usegmt=True)  # mail clients sort by date
        mail["Message-ID"] = self._message_id(action.qualify_key(action.key))
        earlier = [self._message_id(one.action.qualify_key(one.action.key)) for one in thread]
        if earlier:
            mail["In-Reply-To"] = earlier[0]
            mail["References"] = " ".join([earlier[0], *earlier[1:][-_MAX_REFERENCES:]])
        mail["Auto-Submitted"] = "auto-generated"
        mail["X-Meshkit-Chaos-Occasion"] = action.occasion
        mail.set_content(content.text, charset="utf-8", cte="quoted-printable")
        mail.add_alternative(content.html, subtype="html", charset="utf-8", cte="quoted-printable")
        mail.set_boundary(f"=_{hashlib.sha256(action.key.encode('utf-8', 'replace')).hexdigest()[:32]}")
        return mail, content

    def _message_id(self, key: str) -> str:
        """Return the deterministic ``Message-ID`` for a notification key."""
        digest = hashlib.sha256(f"{self.settings.id}\n{key}".encode("utf-8", "replace")).hexdigest()
        return f"<{digest[:32]}@{self.sender.domain}>"


def _open_access_tokens(settings: Email, context: SenderContext) -> AccessTokens | None:
    """Return the channel's source of tokens, or None if it does not use OAuth 2. Raises CannotRun for an unreadable secret."""
    secrets = context.secrets
    if settings.access_token is not None:
        return FixedAccessToken(secrets.read(settings.access_token, purpose=f"the access token of {settings.id}"))
    if settings.client_secret is None:
        return None
    form = {"grant_type": "refresh_token" if settings.refresh_token else "client_credentials", "client_id": settings.client_id}
    if settings.scope:
        form["scope"] = settings.scope
    for name, reference in (("client_secret", settings.client_secret), ("refresh_token", settings.refresh_token)):
        if reference is not None:
            form[name] = secrets.read(reference, purpose=f"the {name.replace('_', ' ')} of {settings.id}")
            secrets.keep(quote_plus(form[name]))  # an error page may repeat the encoded request
    return TokenEndpoint(settings.token_url, form=form, exchange=context.create_http_client(settings.reach))
