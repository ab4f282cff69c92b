"""The sender that posts messages to a Slack incoming webhook, without edits, threads or lookups.

The webhook URL is a secret. Slack responds with the text ``ok``, or with an error status and code. Source: Slack's guide
"Sending messages using incoming webhooks".
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

from meshkit_chaos.deliver.action import Action, Delivered, Delivery, Outcome, Receipt, Unsure
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.one_way import OneWay, secret_address
from meshkit_chaos.deliver.channels.sender_context import SenderContext
from meshkit_chaos.deliver.channels.slack.blocks import BUDGET, Blocks, pinged, slack_blocks
from meshkit_chaos.deliver.exchange import HttpExchange, Reply, host_of
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.deliver.sending import Rate, Rendered, Sender
from meshkit_chaos.scenario.metric_sources import SecretRef
from meshkit_chaos.slo import Duration


class SlackWebhook(Channel, frozen=True, kw_only=True):
    """The settings of a Slack incoming webhook channel, which has no edits or threads."""

    url: SecretRef

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this Slack webhook."""
        return open_slack_webhook(self, context)


def open_slack_webhook(settings: SlackWebhook, context: SenderContext) -> SlackWebhookSender:
    """Create the sender for a Slack incoming webhook. Raises CannotRun if the secret URL cannot be read."""
    url = secret_address(settings.url, context, of=settings.id)
    return SlackWebhookSender(settings, url=url, exchange=context.exchange(settings.reach), owners=context.owners)


@dataclass(frozen=True, slots=True)
class SlackWebhookSender(OneWay):
    """A ``Sender`` that posts to a Slack incoming webhook, and sends again if an outcome is unknown."""

    CANNOT_LOOK: ClassVar[str] = "a Slack webhook cannot be queried for delivered messages"

    settings: SlackWebhook
    url: str = field(kw_only=True, repr=False)
    exchange: HttpExchange = field(kw_only=True)
    owners: tuple[Owner, ...] = field(default=(), kw_only=True)

    @property
    def rates(self) -> tuple[Rate, ...]:
        """The rate limit for this webhook: one message per second."""
        return (Rate(bucket=f"slack-webhook:{self.settings.id}", count=1, per=Duration(10**9)),)

    def render(self, action: Action, thread: Sequence[Delivery]) -> Rendered:
        """Return a preview of the webhook request, which shows only the host of the secret URL."""
        del thread
        made = self._made(action)
        return Rendered(
            method="POST",
            target=f"a webhook at {host_of(self.url)}",
            body=json.dumps(_document(made), ensure_ascii=False, indent=2),
            size=made.size,
            budget=BUDGET,
            unit="characters",
            dropped=made.dropped,
        )

    def send(self, action: Action, thread: Sequence[Delivery]) -> Outcome:
        """Post the notification to the Slack webhook, in one attempt."""
        del thread
        answer = self.exchange.call("POST", self.url, json=_document(self._made(action)))
        if not isinstance(answer, Reply):
            return answer
        if answer.status != 200 or not answer.has_body(b"ok"):
            return Unsure(why=self.exchange.unexpected(answer, "Slack's confirmation (200 and `ok`)"))
        return Delivered(receipt=Receipt(did="sent"))

    def _made(self, action: Action) -> Blocks:
        """Render a notification as Slack blocks, with mentions if it is urgent."""
        return slack_blocks(action.message, people=pinged(action.message.mention, self.owners) if action.loud else [])


def _document(made: Blocks) -> dict[str, Any]:
    """Return the JSON body for a Slack webhook request, with link previews turned off."""
    return {"text": made.text, "blocks": made.blocks, "unfurl_links": False, "unfurl_media": False}
