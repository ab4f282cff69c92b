"""The sender that posts each notification as signed, versioned JSON to a custom webhook.

The URL and the signing key are secrets. ``Idempotency-Key`` is the same for every attempt, so a receiver can discard
duplicates. A 2xx response counts as a delivery unless its body is an HTML page, which indicates a login page in front of the
receiver.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final, Literal

import msgspec

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.http import ChannelHttpClient, Reply, host_of, json_bytes
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.send_only import SendOnlySender, read_secret_url
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.messages.truncation import MessageLimits, fit_message, sanitise_line, sanitise_text
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    MaybeDelivered,
    NotifyAction,
    Occasion,
    Receipt,
    SendOutcome,
    Ticket,
)
from meshkit_chaos.notify.signing import HEADER, signature
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.slo import Duration


class Webhook(Channel, frozen=True, kw_only=True):
    """The settings of a channel that posts JSON, signed with a shared secret, to a custom URL."""

    url: SecretRef
    secret: SecretRef

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this webhook."""
        return open_webhook(self, context)


MAX_BYTES: Final = 256 * 2**10
_LIMITS: Final = MessageLimits(
    title=500, lead=10_000, value=2000, point=2000, command=4000, facts=50, points=1000, sections=50, links=50
)


class Document(msgspec.Struct, frozen=True, kw_only=True):
    """The body of a webhook request. ``version`` changes only for incompatible changes. New fields may be added at any time."""

    version: Literal[1] = 1
    key: str
    occasion: Occasion
    channel: str
    thread: str
    decided_at: str
    reason: str
    loud: bool
    edits: bool
    invocations: tuple[str, ...]
    message: Message
    ticket: Ticket | None = None


def open_webhook(settings: Webhook, context: SenderContext) -> WebhookSender:
    """Create the sender for a custom webhook. Raises CannotRun if the URL or the signing key cannot be read."""
    url = read_secret_url(settings.url, context, channel_id=settings.id)
    secret = context.secrets.read(settings.secret, purpose=f"the secret of {settings.id}")
    return WebhookSender(settings, url=url, secret=secret, exchange=context.create_http_client(settings.reach))


@dataclass(frozen=True, slots=True)
class WebhookSender(SendOnlySender):
    """A ``Sender`` that posts signed JSON to a webhook. After an unknown outcome, it resends with the same key."""

    NO_LOOKUP_REASON: ClassVar[str] = "a webhook cannot be queried for delivered messages"

    settings: Webhook
    url: str = field(kw_only=True, repr=False)
    secret: str = field(kw_only=True, repr=False)
    exchange: ChannelHttpClient = field(kw_only=True)

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limit for this webhook: ten requests per second."""
        return (RateLimit(bucket=f"webhook:{self.settings.id}", count=10, per=Duration(10**9)),)

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the webhook request, which shows only the host of the secret URL."""
        del thread
        document, dropped = build_webhook_body(action)
        return RequestPreview(
            method="POST",
            target=f"a webhook at {host_of(self.url)}",
            body=json.dumps(document, ensure_ascii=False, indent=2),
            size=len(json_bytes(document)),
            budget=MAX_BYTES,
            dropped=dropped,
        )

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Sign the notification and post it to the webhook, in one attempt."""
        del thread
        body = json_bytes(build_webhook_body(action)[0])
        signed = signature(self.secret, body, at_s=self.exchange.clock.wall_ns() // 10**9)
        headers = {HEADER: signed, "Idempotency-Key": to_header_value(action.qualify_key(action.key))}
        response = self.exchange.request("POST", self.url, content=body, headers=headers)
        if not isinstance(response, Reply):
            return response
        if response.is_html_page():
            return MaybeDelivered(why=self.exchange.describe_unexpected(response, "the receiver's confirmation"))
        return Delivered(receipt=Receipt(did="sent", reference=action.qualify_key(action.key)))


def build_webhook_body(action: NotifyAction) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the JSON body of the webhook request for a notification, and the parts that were omitted to fit."""
    message, dropped = fit_message(
        action.message, budget=MAX_BYTES - 32 * 2**10, size=lambda one: len(msgspec.json.encode(one)), limits=_LIMITS
    )
    document = Document(
        key=sanitise_text(action.qualify_key(action.key[:500])),
        occasion=action.occasion,
        channel=sanitise_text(action.channel[:200]),
        thread=sanitise_text(action.qualify_key(action.thread[:500])),
        decided_at=format_iso(action.at),
        reason=sanitise_line(action.reason, 2000),
        loud=action.loud,
        edits=action.edits,
        invocations=tuple(sanitise_text(one[:64]) for one in action.invocations[:100]),
        message=message,
        ticket=None if action.ticket is None else _limit_ticket(action.ticket),
    )
    return msgspec.to_builtins(document), dropped


def webhook_schema_json() -> bytes:
    """Return the published JSON Schema of the webhook request body."""
    schema = msgspec.json.schema(Document)
    return (
        msgspec.json.format(msgspec.json.encode({"title": "The body of a meshkit-chaos webhook request", **schema}), indent=2)
        + b"\n"
    )


def to_header_value(text: str) -> str:
    """Make text safe for an HTTP header: at most 500 characters, with all but visible ASCII replaced by hyphens."""
    return "".join(character if "!" <= character <= "~" else "-" for character in text[:500])


def _limit_ticket(ticket: Ticket) -> Ticket:
    """Sanitise and shorten a ticket's owner and labels for the webhook body."""
    labels = tuple(sanitise_line(label, 100) for label in ticket.labels[:20])
    return msgspec.structs.replace(ticket, owner=sanitise_line(ticket.owner, 100), labels=labels)
