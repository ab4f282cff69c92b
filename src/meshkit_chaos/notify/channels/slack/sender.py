"""The sender that posts, edits, replies to and looks up messages through a Slack bot.

Slack reports errors with status 200, ``"ok": false`` and an error code, and each documented code is classified here. Our key is
sent as message metadata, by which the message can be found again. Posting needs the scope ``chat:write``, and lookups need
``channels:history`` or ``groups:history``. Source: Slack's reference for chat.postMessage, chat.update, conversations.history
and conversations.replies.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.http import ChannelHttpClient, Reply
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.channels.slack.block_kit import MAX_CHARS, build_mentions, render_slack_message
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    Found,
    LookupFailed,
    LookupResult,
    MaybeDelivered,
    NotFound,
    NotifyAction,
    Receipt,
    Rejected,
    RetryLater,
    SendOutcome,
)
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.scenario.environment.settings import SecretRef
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


EVENT_TYPE: Final = "meshkit_chaos"
_MAX_PAGES: Final = 10
_CLOCK_MARGIN_S: Final = 6 * 3600
"""How long before a notification was decided the search for its message starts, because clocks differ."""
_RETRYABLE_ERRORS: Final = frozenset(
    {"ratelimited", "rate_limited", "request_timeout", "service_unavailable", "team_added_to_org"}
)
_AMBIGUOUS_ERRORS: Final = frozenset({"internal_error", "fatal_error"})
_INVALID_REQUEST_ERRORS: Final = frozenset(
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
_ROOT_GONE_ERRORS: Final = frozenset(
    {"message_not_found", "cant_update_message", "edit_window_closed", "thread_not_found", "cannot_reply_to_message"}
)
"""The errors that mean that the message to edit or reply to is gone or not ours, so nothing was posted."""


def open_slack(settings: SlackBot, context: SenderContext) -> SlackSender:
    """Create the sender for a Slack bot channel. Raises CannotRun if the token cannot be read."""
    token = context.secrets.read(settings.token, purpose=f"the token of {settings.id}")
    exchange = context.create_http_client(settings.reach, {"Authorization": f"Bearer {token}"})
    return SlackSender(settings, exchange=exchange, owners=context.owners)


@dataclass(frozen=True, slots=True)
class SlackSender:
    """A ``Sender`` that posts notifications to a Slack channel through a bot, with threads and edits."""

    settings: SlackBot
    exchange: ChannelHttpClient = field(kw_only=True)
    owners: tuple[Owner, ...] = field(default=(), kw_only=True)
    ambiguity_policy: Literal["look"] = field(default="look", kw_only=True)
    lag: Duration = field(default=Duration(10 * 10**9), kw_only=True)

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limits: one message per second and channel, and 200 per minute for the workspace.

        Slack documents the workspace limit as "several hundred a minute".
        """
        second = Duration(10**9)
        return (
            RateLimit(bucket=f"slack:{self.settings.channel}", count=1, per=second),
            RateLimit(bucket="slack", count=200, per=second * 60),
        )

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the Slack API request. Its body does not contain the token."""
        method, document, dropped, size = self._build_request(action, self._find_root_ts(thread))
        return RequestPreview(
            method=f"POST {method}",
            target=f"Slack channel {self.settings.channel}",
            body=json.dumps(document, ensure_ascii=False, indent=2),
            size=size,
            budget=MAX_CHARS,
            unit="characters",
            dropped=dropped,
        )

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Post or edit the message. If the message to edit or reply to is gone, post a standalone message instead."""
        root = self._find_root_ts(thread)
        outcome = self._post(action, root) or self._post(action, "")
        assert outcome is not None, "only what has a root can miss it"
        return outcome

    def _post(self, action: NotifyAction, root_ts: str) -> SendOutcome | None:
        """Make one request to post or edit a message. Return None if the thread's first message is gone."""
        method, document, _, _ = self._build_request(action, root_ts)
        response = self.exchange.request("POST", self._method_url(method), json=document)
        if not isinstance(response, Reply):
            return response
        body = response.parse_json()
        if not isinstance(body, dict) or not isinstance(body.get("ok"), bool):
            return MaybeDelivered(why=self.exchange.describe_unexpected(response, "Slack's `ok` field"))
        if not body["ok"]:
            code = str(body.get("error", ""))
            return None if root_ts and code in _ROOT_GONE_ERRORS else self._classify_error(code, response)
        if not isinstance(body.get("ts"), str) or not body["ts"]:
            return MaybeDelivered(why=self.exchange.describe_unexpected(response, "the message's timestamp"))
        return Delivered(receipt=_build_receipt("edited" if method == "chat.update" else "sent", body, self.settings.channel))

    def _build_request(self, action: NotifyAction, root_ts: str) -> tuple[str, dict[str, Any], tuple[str, ...], int]:
        """Return the Slack API method, its JSON body, the omitted message parts, and the size of the blocks."""
        mentions = build_mentions(action.message.mention, self.owners) if action.loud else []
        content = render_slack_message(action.message, mentions=mentions)
        keys = {"key": action.qualify_key(action.key), "thread": action.qualify_key(action.thread)}
        document: dict[str, Any] = {
            "channel": self.settings.channel,
            "text": content.text,
            "blocks": content.blocks,
            "parse": "none",
            "link_names": False,
            "metadata": {"event_type": EVENT_TYPE, "event_payload": keys},
        }
        if root_ts and action.edits:
            return "chat.update", {**document, "ts": root_ts}, content.dropped, content.size
        document |= {"unfurl_links": False, "unfurl_media": False}
        if root_ts:
            document |= {"thread_ts": root_ts, "reply_broadcast": action.loud}
        return "chat.postMessage", document, content.dropped, content.size

    def look_up(self, action: NotifyAction, thread: Sequence[Delivery]) -> LookupResult:
        """Search the Slack thread and the channel history for a message that carries this notification's key."""
        root = self._find_root_ts(thread)
        query = {"channel": self.settings.channel, "include_all_metadata": "true", "limit": "200"}
        if not (root and action.edits):
            query["oldest"] = f"{max(0, action.at // 10**9 - _CLOCK_MARGIN_S)}.000000"
        if root:
            found = self._search_messages("conversations.replies", {**query, "ts": root}, action.qualify_key(action.key))
            if not isinstance(found, NotFound):
                return found
        return self._search_messages("conversations.history", query, action.qualify_key(action.key))

    def _search_messages(self, method: str, query: dict[str, str], key: str) -> LookupResult:
        """Page through the messages that a Slack API method lists, to find the one with this key in its metadata."""
        cursor = ""
        for _ in range(_MAX_PAGES):
            response = self.exchange.request(
                "GET", self._method_url(method), query={**query, "cursor": cursor} if cursor else query
            )
            if not isinstance(response, Reply):
                return LookupFailed(why=response.why, retry=isinstance(response, RetryLater))
            page = response.parse_json()
            if isinstance(page, dict) and page.get("ok") is False:
                code = str(page.get("error", ""))
                if code in {"thread_not_found", "message_not_found"}:
                    return NotFound()
                return LookupFailed(
                    why=f"{method}: {self.exchange.error_text(response)}",
                    retry=not code or code in _RETRYABLE_ERRORS | _AMBIGUOUS_ERRORS,
                )
            if not isinstance(page, dict) or page.get("ok") is not True or not isinstance(page.get("messages"), list):
                return LookupFailed(
                    why=f"{method}: {self.exchange.describe_unexpected(response, 'a list of messages')}", retry=True
                )
            for message in page["messages"]:
                if isinstance(message, dict) and _metadata_key(message) == key:
                    return Found(receipt=_build_receipt("sent", message, self.settings.channel))
            cursor = _next_cursor(page)
            if not cursor and page.get("has_more"):
                return LookupFailed(why=f"{method}: there are more messages, but no cursor for the next page", retry=True)
            if not cursor:
                return NotFound()
        return LookupFailed(why=f"{method}: more than {_MAX_PAGES} pages of messages were posted since the attempt")

    def _classify_error(self, code: str, reply: Reply) -> SendOutcome:
        """Convert a Slack error code to a retry, an unknown outcome or a rejection."""
        why = f"Slack rejected the request: {self.exchange.error_text(reply)}"
        if code in _RETRYABLE_ERRORS:
            return RetryLater(
                why=why, after=self.exchange.retry_delay(reply), everybody=code in {"ratelimited", "rate_limited"}
            )
        if code in _AMBIGUOUS_ERRORS:
            return MaybeDelivered(why=f"{why}: the request may have partly succeeded")
        if code in _INVALID_REQUEST_ERRORS:
            return Rejected(why=why, who="us", hint="Slack rejected the message as invalid; please report this as a bug")
        return Rejected(why=why, hint=_HINTS.get(code, "look up this error code in Slack's reference for chat.postMessage"))

    def _method_url(self, method: str) -> str:
        """Return the URL of a Slack API method."""
        return f"{self.settings.api.rstrip('/')}/{method}"

    def _find_root_ts(self, thread: Sequence[Delivery]) -> str:
        """Return the Slack timestamp of the thread's first message in the currently configured channel, or ""."""
        receipts = [earlier.receipt.details for earlier in thread if earlier.receipt and earlier.receipt.details.get("ts")]
        return next((one["ts"] for one in receipts if one.get("asked", self.settings.channel) == self.settings.channel), "")

    def close(self) -> None:
        """Do nothing, because the sender keeps no connection open."""


def _build_receipt(operation: str, message: dict[str, Any], channel: str) -> Receipt:
    """Build the delivery receipt for a Slack message. ``operation`` is ``sent`` or ``edited``.

    ``channel`` is the channel as configured, which may differ from the id that Slack returns.
    """
    ts = str(message.get("ts", ""))
    return Receipt(
        did=operation, reference=ts, details={"channel": str(message.get("channel") or channel), "asked": channel, "ts": ts}
    )


def _next_cursor(page: dict[str, Any]) -> str:
    """Return the pagination cursor of a Slack response, or "" if it has none."""
    metadata = page.get("response_metadata")
    return str(metadata.get("next_cursor") or "") if isinstance(metadata, dict) else ""


def _metadata_key(message: dict[str, Any]) -> object:
    """Return the notification key in a Slack message's metadata, or None if the message is not ours."""
    metadata = message.get("metadata")
    payload = metadata.get("event_payload") if isinstance(metadata, dict) and metadata.get("event_type") == EVENT_TYPE else None
    return payload.get("key") if isinstance(payload, dict) else None
