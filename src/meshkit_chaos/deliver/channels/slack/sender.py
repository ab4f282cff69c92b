"""The sender that posts, edits, replies to and looks up messages through a Slack bot.

Slack reports errors with status 200, ``"ok": false`` and an error code, and each documented code is classified here. Our key is
sent as message metadata, by which the message can be found again. Posting needs the scope ``chat:write``, and lookups need
``channels:history`` or ``groups:history``. Source: Slack's reference for chat.postMessage, chat.update, conversations.history
and conversations.replies.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from meshkit_chaos.deliver.action import (
    Action,
    Again,
    CannotLook,
    Delivered,
    Delivery,
    Found,
    Look,
    NotThere,
    Outcome,
    Receipt,
    Refused,
    Unsure,
)
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.sender_context import SenderContext
from meshkit_chaos.deliver.channels.slack.blocks import BUDGET, pinged, slack_blocks
from meshkit_chaos.deliver.exchange import HttpExchange, Reply
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.deliver.sending import Rate, Rendered, Sender
from meshkit_chaos.scenario.metric_sources import SecretRef
from meshkit_chaos.slo import Duration

API: Final = "https://slack.com/api"


class SlackBot(Channel, frozen=True, kw_only=True):
    """The settings of a Slack bot channel, which supports edits, threads and lookups. ``channel`` is an id (C…)."""

    channel: str
    token: SecretRef
    api: str = API

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this Slack bot."""
        return open_slack(self, context)


EVENT: Final = "meshkit_chaos"
_PAGES: Final = 10
_EARLIER_S: Final = 6 * 3600
"""How long before a notification was decided the search for its message starts, because clocks differ."""
_LATER: Final = frozenset({"ratelimited", "rate_limited", "request_timeout", "service_unavailable", "team_added_to_org"})
_UNSURE: Final = frozenset({"internal_error", "fatal_error"})
_OURS: Final = frozenset(
    {
        "as_user_not_supported",
        "attachment_payload_limit_exceeded",
        "blocks_too_long",
        "invalid_arg_name",
        "invalid_arguments",
        "invalid_array_arg",
        "invalid_blocks",
        "invalid_blocks_format",
        "invalid_charset",
        "invalid_form_data",
        "invalid_json",
        "invalid_metadata_format",
        "invalid_metadata_schema",
        "invalid_post_type",
        "json_not_object",
        "metadata_must_be_sent_from_app",
        "metadata_too_large",
        "method_deprecated",
        "missing_post_type",
        "msg_blocks_too_long",
        "msg_too_long",
        "no_text",
        "too_many_attachments",
        "too_many_contact_cards",
    }
)
_HINTS: Final = {
    "channel_not_found": "use the channel's id (C…), not its name, and invite the bot to the channel",
    "not_in_channel": "invite the bot: /invite @its-name in the channel",
    "is_archived": "the channel is archived: route to another one",
    "missing_scope": "give the app the scopes chat:write and channels:history (to look up sent messages), and reinstall it",
    "invalid_auth": "the token is invalid: use the bot token, which starts with xoxb-",
    "not_authed": "the token is empty",
    "token_expired": "the token has expired: replace the secret that the routes file refers to",
    "token_revoked": "the token was revoked: reinstall the app and use its new token",
    "account_inactive": "the bot or its workspace was removed: reinstall the app",
}
_GONE: Final = frozenset(
    {"message_not_found", "cant_update_message", "edit_window_closed", "thread_not_found", "cannot_reply_to_message"}
)
"""The errors that mean that the message to edit or reply to is gone or not ours, so nothing was posted."""


def open_slack(settings: SlackBot, context: SenderContext) -> SlackSender:
    """Create the sender for a Slack bot channel. Raises CannotRun if the token cannot be read."""
    token = context.secrets.read(settings.token, what=f"the token of {settings.id}")
    exchange = context.exchange(settings.reach, {"Authorization": f"Bearer {token}"})
    return SlackSender(settings, exchange=exchange, owners=context.owners)


@dataclass(frozen=True, slots=True)
class SlackSender:
    """A ``Sender`` that posts notifications to a Slack channel through a bot, with threads and edits."""

    settings: SlackBot
    exchange: HttpExchange = field(kw_only=True)
    owners: tuple[Owner, ...] = field(default=(), kw_only=True)
    when_unsure: Literal["look"] = field(default="look", kw_only=True)
    lag: Duration = field(default=Duration(10 * 10**9), kw_only=True)

    @property
    def rates(self) -> tuple[Rate, ...]:
        """The rate limits: one message per second and channel, and 200 per minute for the workspace.

        Slack documents the workspace limit as "several hundred a minute".
        """
        second = Duration(10**9)
        return (
            Rate(bucket=f"slack:{self.settings.channel}", count=1, per=second),
            Rate(bucket="slack", count=200, per=second * 60),
        )

    def render(self, action: Action, thread: Sequence[Delivery]) -> Rendered:
        """Return a preview of the Slack API request. Its body does not contain the token."""
        method, document, dropped, size = self._request(action, self._root(thread))
        return Rendered(
            method=f"POST {method}",
            target=f"Slack channel {self.settings.channel}",
            body=json.dumps(document, ensure_ascii=False, indent=2),
            size=size,
            budget=BUDGET,
            unit="characters",
            dropped=dropped,
        )

    def send(self, action: Action, thread: Sequence[Delivery]) -> Outcome:
        """Post or edit the message. If the message to edit or reply to is gone, post a standalone message instead."""
        root = self._root(thread)
        outcome = self._send(action, root) or self._send(action, "")
        assert outcome is not None, "only what has a root can miss it"
        return outcome

    def _send(self, action: Action, root: str) -> Outcome | None:
        """Make one request to post or edit a message. Return None if the thread's first message is gone."""
        method, document, _, _ = self._request(action, root)
        answer = self.exchange.call("POST", self._url(method), json=document)
        if not isinstance(answer, Reply):
            return answer
        found = answer.document()
        if not isinstance(found, dict) or not isinstance(found.get("ok"), bool):
            return Unsure(why=self.exchange.unexpected(answer, "Slack's `ok` field"))
        if not found["ok"]:
            word = str(found.get("error", ""))
            return None if root and word in _GONE else self._failed(word, answer)
        if not isinstance(found.get("ts"), str) or not found["ts"]:
            return Unsure(why=self.exchange.unexpected(answer, "the message's timestamp"))
        return Delivered(receipt=_receipt("edited" if method == "chat.update" else "sent", found, self.settings.channel))

    def _request(self, action: Action, root: str) -> tuple[str, dict[str, Any], tuple[str, ...], int]:
        """Return the Slack API method, its JSON body, the omitted message parts, and the size of the blocks."""
        people = pinged(action.message.mention, self.owners) if action.loud else []
        made = slack_blocks(action.message, people=people)
        keys = {"key": action.scoped(action.key), "thread": action.scoped(action.thread)}
        document: dict[str, Any] = {
            "channel": self.settings.channel,
            "text": made.text,
            "blocks": made.blocks,
            "parse": "none",
            "link_names": False,
            "metadata": {"event_type": EVENT, "event_payload": keys},
        }
        if root and action.edits:
            return "chat.update", {**document, "ts": root}, made.dropped, made.size
        document |= {"unfurl_links": False, "unfurl_media": False}
        if root:
            document |= {"thread_ts": root, "reply_broadcast": action.loud}
        return "chat.postMessage", document, made.dropped, made.size

    def look(self, action: Action, thread: Sequence[Delivery]) -> Look:
        """Search the Slack thread and the channel history for a message that carries this notification's key."""
        root = self._root(thread)
        query = {"channel": self.settings.channel, "include_all_metadata": "true", "limit": "200"}
        if not (root and action.edits):
            query["oldest"] = f"{max(0, action.at // 10**9 - _EARLIER_S)}.000000"
        if root:
            found = self._looked("conversations.replies", {**query, "ts": root}, action.scoped(action.key))
            if not isinstance(found, NotThere):
                return found
        return self._looked("conversations.history", query, action.scoped(action.key))

    def _looked(self, method: str, query: dict[str, str], key: str) -> Look:
        """Page through the messages that a Slack API method lists, to find the one with this key in its metadata."""
        cursor = ""
        for _ in range(_PAGES):
            answer = self.exchange.call("GET", self._url(method), query={**query, "cursor": cursor} if cursor else query)
            if not isinstance(answer, Reply):
                return CannotLook(why=answer.why, retry=isinstance(answer, Again))
            page = answer.document()
            if isinstance(page, dict) and page.get("ok") is False:
                word = str(page.get("error", ""))
                if word in {"thread_not_found", "message_not_found"}:
                    return NotThere()
                return CannotLook(why=f"{method}: {self.exchange.said(answer)}", retry=not word or word in _LATER | _UNSURE)
            if not isinstance(page, dict) or page.get("ok") is not True or not isinstance(page.get("messages"), list):
                return CannotLook(why=f"{method}: {self.exchange.unexpected(answer, 'a list of messages')}", retry=True)
            for message in page["messages"]:
                if isinstance(message, dict) and _key(message) == key:
                    return Found(receipt=_receipt("sent", message, self.settings.channel))
            cursor = _next_cursor(page)
            if not cursor and page.get("has_more"):
                return CannotLook(why=f"{method}: there are more messages, but no cursor for the next page", retry=True)
            if not cursor:
                return NotThere()
        return CannotLook(why=f"{method}: more than {_PAGES} pages of messages were posted since the attempt")

    def _failed(self, word: str, answer: Reply) -> Outcome:
        """Convert a Slack error code to a retry, an unknown outcome or a rejection."""
        why = f"Slack rejected the request: {self.exchange.said(answer)}"
        if word in _LATER:
            return Again(why=why, after=self.exchange.wait(answer), everybody=word in {"ratelimited", "rate_limited"})
        if word in _UNSURE:
            return Unsure(why=f"{why}: the request may have partly succeeded")
        if word in _OURS:
            return Refused(why=why, who="us", hint="Slack rejected the message as invalid; please report this as a bug")
        return Refused(why=why, hint=_HINTS.get(word, "look up this error code in Slack's reference for chat.postMessage"))

    def _url(self, method: str) -> str:
        """Return the URL of a Slack API method."""
        return f"{self.settings.api.rstrip('/')}/{method}"

    def _root(self, thread: Sequence[Delivery]) -> str:
        """Return the Slack timestamp of the thread's first message in the currently configured channel, or ""."""
        known = [earlier.receipt.details for earlier in thread if earlier.receipt and earlier.receipt.details.get("ts")]
        return next((one["ts"] for one in known if one.get("asked", self.settings.channel) == self.settings.channel), "")

    def close(self) -> None:
        """Do nothing, because the sender keeps no connection open."""


def _receipt(did: str, found: dict[str, Any], asked: str) -> Receipt:
    """Build the receipt for a Slack message. ``channel`` is the configured name, which may differ from Slack's."""
    ts = str(found.get("ts", ""))
    return Receipt(did=did, reference=ts, details={"channel": str(found.get("channel") or asked), "asked": asked, "ts": ts})


def _next_cursor(page: dict[str, Any]) -> str:
    """Return the pagination cursor of a Slack response, or "" if it has none."""
    metadata = page.get("response_metadata")
    return str(metadata.get("next_cursor") or "") if isinstance(metadata, dict) else ""


def _key(message: dict[str, Any]) -> object:
    """Return the notification key in a Slack message's metadata, or None if the message is not ours."""
    metadata = message.get("metadata")
    payload = metadata.get("event_payload") if isinstance(metadata, dict) and metadata.get("event_type") == EVENT else None
    return payload.get("key") if isinstance(payload, dict) else None
