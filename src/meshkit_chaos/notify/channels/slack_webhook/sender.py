"""The sender that posts messages to a Slack incoming webhook, without edits, threads or lookups.

The webhook URL is a secret. Slack responds with the text ``ok``, or with an error status and code. Source: Slack's guide
"Sending messages using incoming webhooks".
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.http import ChannelHttpClient, Reply, host_of
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.send_only import SendOnlySender, read_secret_url
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.channels.slack.block_kit import MAX_CHARS, SlackContent, build_mentions, render_slack_message
from meshkit_chaos.notify.model import Delivered, Delivery, MaybeDelivered, NotifyAction, Receipt, SendOutcome
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.slo import Duration


class SlackWebhook(Channel, frozen=True, kw_only=True):
    """The settings of a Slack incoming webhook channel, which has no edits or threads."""

    url: SecretRef

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this Slack webhook."""
        return open_slack_webhook(self, context)


def open_slack_webhook(settings: SlackWebhook, context: SenderContext) -> SlackWebhookSender:
    """Create the sender for a Slack incoming webhook. Raises CannotRun if the secret URL cannot be read."""
    url = read_secret_url(settings.url, context, channel_id=settings.id)
    return SlackWebhookSender(settings, url=url, exchange=context.create_http_client(settings.reach), owners=context.owners)


@dataclass(frozen=True, slots=True)
class SlackWebhookSender(SendOnlySender):
    """A ``Sender`` that posts to a Slack incoming webhook, and sends again if an outcome is unknown."""

    NO_LOOKUP_REASON: ClassVar[str] = "a Slack webhook cannot be queried for delivered messages"

    settings: SlackWebhook
    url: str = field(kw_only=True, repr=False)
    exchange: ChannelHttpClient = field(kw_only=True)
    owners: tuple[Owner, ...] = field(default=(), kw_only=True)

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limit for this webhook: one message per second."""
        return (RateLimit(bucket=f"slack-webhook:{self.settings.id}", count=1, per=Duration(10**9)),)

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the webhook request, which shows only the host of the secret URL."""
        del thread
        content = self._render_content(action)
        return RequestPreview(
            method="POST",
            target=f"a webhook at {host_of(self.url)}",
            body=json.dumps(_build_payload(content), ensure_ascii=False, indent=2),
            size=content.size,
            budget=MAX_CHARS,
            unit="characters",
            dropped=content.dropped,
        )

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Post the notification to the Slack webhook, in one attempt."""
        del thread
        response = self.exchange.request("POST", self.url, json=_build_payload(self._render_content(action)))
        if not isinstance(response, Reply):
            return response
        if response.status != 200 or not response.has_body(b"ok"):
            return MaybeDelivered(why=self.exchange.describe_unexpected(response, "Slack's confirmation (200 and `ok`)"))
        return Delivered(receipt=Receipt(did="sent"))

    def _render_content(self, action: NotifyAction) -> SlackContent:
        """Render a notification as Slack blocks, with mentions if it is urgent."""
        return render_slack_message(
            action.message, mentions=build_mentions(action.message.mention, self.owners) if action.loud else []
        )


def _build_payload(content: SlackContent) -> dict[str, Any]:
    """Return the JSON body for a Slack webhook request, with link previews turned off."""
    return {"text": content.text, "blocks": content.blocks, "unfurl_links": False, "unfurl_media": False}
