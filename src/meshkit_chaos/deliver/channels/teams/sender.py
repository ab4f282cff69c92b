"""The sender that posts cards to Microsoft Teams through a Workflows webhook, whose URL is a secret.

A successful response (202, sometimes 200) means only that a flow was started, so receipts have ``shown`` set to False. There
are no edits, threads or lookups.

A workflow's response has no body. The older Office 365 connectors respond with 200 and the number of messages posted. They also
report a failure with status 200, as text that contains the real status.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import ClassVar, Final

from msgspec import structs

from meshkit_chaos.deliver.action import Action, Delivered, Delivery, Outcome, Receipt, Refused, Unsure
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.one_way import OneWay, secret_address
from meshkit_chaos.deliver.channels.sender_context import SenderContext
from meshkit_chaos.deliver.channels.teams.card import BUDGET, Card, pinged, teams_card
from meshkit_chaos.deliver.exchange import HttpExchange, Reply, host_of
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.deliver.sending import Rate, Rendered, Sender
from meshkit_chaos.scenario.metric_sources import SecretRef
from meshkit_chaos.slo import Duration


class Teams(Channel, frozen=True, kw_only=True):
    """The settings of a channel that posts to a Microsoft Teams Workflows webhook."""

    url: SecretRef

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this Teams webhook."""
        return open_teams(self, context)


NOTE: Final = "a flow was started"
_ACCEPTED: Final = re.compile(rb"|[1-9][0-9]*")
_WRAPPED_STATUS: Final = re.compile(rb"returned HTTP error ([45][0-9][0-9])\b")


def open_teams(settings: Teams, context: SenderContext) -> TeamsSender:
    """Create the sender for a Teams channel. Raises CannotRun if the secret URL cannot be read."""
    url = secret_address(settings.url, context, of=settings.id)
    return TeamsSender(settings, url=url, exchange=context.exchange(settings.reach), owners=context.owners)


@dataclass(frozen=True, slots=True)
class TeamsSender(OneWay):
    """A ``Sender`` that posts cards to a Microsoft Teams webhook, and sends again if an outcome is unknown."""

    CANNOT_LOOK: ClassVar[str] = "a Teams workflow cannot be queried for delivered messages"

    settings: Teams
    url: str = field(kw_only=True, repr=False)
    exchange: HttpExchange = field(kw_only=True)
    owners: tuple[Owner, ...] = field(default=(), kw_only=True)

    @property
    def rates(self) -> tuple[Rate, ...]:
        """The rate limit: one card per second, well below the four per second at which Teams throttles a channel."""
        return (Rate(bucket=f"teams:{self.settings.id}", count=1, per=Duration(10**9)),)

    def render(self, action: Action, thread: Sequence[Delivery]) -> Rendered:
        """Return a preview of the Teams request, which shows only the host of the secret URL."""
        del thread
        card = self._card(action)
        return Rendered(
            method="POST",
            target=f"a workflow at {host_of(self.url)}",
            body=json.dumps(card.envelope, ensure_ascii=False, indent=2),
            size=card.size,
            budget=BUDGET,
            dropped=card.dropped,
        )

    def send(self, action: Action, thread: Sequence[Delivery]) -> Outcome:
        """Post the notification as a card to Teams, in one attempt."""
        del thread
        answer = self.exchange.call("POST", self.url, json=self._card(action).envelope)
        return self._outcome(answer) if isinstance(answer, Reply) else answer

    def _outcome(self, reply: Reply) -> Outcome:
        """Convert a 2xx response from Teams to an outcome. Its body may still report a failure."""
        if reply.status in {200, 202} and not reply.broken and _ACCEPTED.fullmatch(reply.body.strip()):
            return Delivered(receipt=Receipt(did="sent", shown=False, note=NOTE))
        why = self.exchange.unexpected(reply, "the confirmation of Teams")
        if reply.broken or reply.is_html_page():
            return Unsure(why=why)
        if wrapped := _WRAPPED_STATUS.search(reply.body):
            failure = self.exchange.judged(structs.replace(reply, status=int(wrapped[1])), method="POST")
            return structs.replace(failure, why=why)
        # A workflow with a custom response may have posted the card, and every retry would post it again.
        return Refused(why=why, hint="check the workflow's run history; if it has a Response action, leave its body empty")

    def _card(self, action: Action) -> Card:
        """Render a notification as a Teams card, with mentions if it is urgent."""
        return teams_card(action.message, people=pinged(action.message.mention, self.owners) if action.loud else ())
