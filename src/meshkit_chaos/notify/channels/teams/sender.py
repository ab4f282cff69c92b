"""The sender that posts cards to Microsoft Teams through a Workflows webhook, whose URL is a secret.

A successful response (202, sometimes 200) means only that a flow was started, so receipts have ``shown`` set to False. There
are no edits, threads or lookups.

A workflow's response has no body. The older Office 365 connectors respond with 200 and the number of messages posted. They also
report a failure with status 200, as text that contains the real status.
"""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import ClassVar, Final

from msgspec import structs

from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.http import ChannelHttpClient, Reply, host_of
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.send_only import SendOnlySender, read_secret_url
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.channels.teams.adaptive_card import MAX_BYTES, Card, render_card, select_mentions
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    MaybeDelivered,
    NotifyAction,
    Receipt,
    Rejected,
    SendOutcome,
)
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.slo import Duration


class Teams(Channel, frozen=True, kw_only=True):
    """The settings of a channel that posts to a Microsoft Teams Workflows webhook."""

    url: SecretRef

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this Teams webhook."""
        return open_teams(self, context)


RECEIPT_NOTE: Final = "a flow was started"
_SUCCESS_BODY: Final = re.compile(rb"|[1-9][0-9]*")
_WRAPPED_STATUS: Final = re.compile(rb"returned HTTP error ([45][0-9][0-9])\b")


def open_teams(settings: Teams, context: SenderContext) -> TeamsSender:
    """Create the sender for a Teams channel. Raises CannotRun if the secret URL cannot be read."""
    url = read_secret_url(settings.url, context, channel_id=settings.id)
    return TeamsSender(settings, url=url, exchange=context.create_http_client(settings.reach), owners=context.owners)


@dataclass(frozen=True, slots=True)
class TeamsSender(SendOnlySender):
    """A ``Sender`` that posts cards to a Microsoft Teams webhook, and sends again if an outcome is unknown."""

    NO_LOOKUP_REASON: ClassVar[str] = "a Teams workflow cannot be queried for delivered messages"

    settings: Teams
    url: str = field(kw_only=True, repr=False)
    exchange: ChannelHttpClient = field(kw_only=True)
    owners: tuple[Owner, ...] = field(default=(), kw_only=True)

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limit: one card per second, well below the four per second at which Teams throttles a channel."""
        return (RateLimit(bucket=f"teams:{self.settings.id}", count=1, per=Duration(10**9)),)

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the Teams request, which shows only the host of the secret URL."""
        del thread
        card = self._build_card(action)
        return RequestPreview(
            method="POST",
            target=f"a workflow at {host_of(self.url)}",
            body=json.dumps(card.envelope, ensure_ascii=False, indent=2),
            size=card.size,
            budget=MAX_BYTES,
            dropped=card.dropped,
        )

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Post the notification as a card to Teams, in one attempt."""
        del thread
        response = self.exchange.request("POST", self.url, json=self._build_card(action).envelope)
        return self._interpret_reply(response) if isinstance(response, Reply) else response

    def _interpret_reply(self, reply: Reply) -> SendOutcome:
        """Convert a 2xx response from Teams to an outcome. Its body may still report a failure."""
        if reply.status in {200, 202} and not reply.broken and _SUCCESS_BODY.fullmatch(reply.body.strip()):
            return Delivered(receipt=Receipt(did="sent", shown=False, note=RECEIPT_NOTE))
        why = self.exchange.describe_unexpected(reply, "the confirmation of Teams")
        if reply.broken or reply.is_html_page():
            return MaybeDelivered(why=why)
        if wrapped := _WRAPPED_STATUS.search(reply.body):
            failure = self.exchange.classify_failure(structs.replace(reply, status=int(wrapped[1])), method="POST")
            return structs.replace(failure, why=why)
        # A workflow with a custom response may have posted the card, and every retry would post it again.
        return Rejected(why=why, hint="check the workflow's run history; if it has a Response action, leave its body empty")

    def _build_card(self, action: NotifyAction) -> Card:
        """Render a notification as a Teams card, with mentions if it is urgent."""
        return render_card(action.message, mentions=select_mentions(action.message.mention, self.owners) if action.loud else ())
