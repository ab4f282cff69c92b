"""A validating fake of Slack: chat.postMessage, chat.update, conversations.history and .replies, and an incoming webhook.

It is written from Slack's API reference and has never been compared with the live service. Like Slack, it reports errors as
status 200 with ``"ok": false`` and an error code. Unlike Slack, it rejects unknown arguments. Blocks are validated with
``chat_contract``, and mentions are recorded in ``pinged``.
"""

import json
import re
from dataclasses import dataclass, field
from typing import Any

from meshkit_chaos.environments.network.loopback_server import HttpResponse, Request
from tests.support.notify.chat_contract import count_utf16_units, slack_problems, walk_objects

_POST_ARGUMENTS = {
    "channel",
    "text",
    "blocks",
    "parse",
    "link_names",
    "metadata",
    "unfurl_links",
    "unfurl_media",
    "thread_ts",
    "reply_broadcast",
}
_UPDATE_ARGUMENTS = {"channel", "ts", "text", "blocks", "parse", "link_names", "metadata"}
_HISTORY_ARGUMENTS = {"channel", "include_all_metadata", "limit", "oldest", "latest", "cursor", "ts"}


@dataclass(slots=True, kw_only=True)
class FakeSlack:
    """The request handler and state of the fake Slack.

    ``hidden`` is the number of newest messages that reads do not return yet. ``refuse`` holds error codes for the next calls.
    """

    token: str = "xoxb-1-secret"
    path: str = "/services/T0/B0/hook-secret"
    channel: str = "C0123456789"
    messages: list[dict[str, Any]] = field(default_factory=list)
    pinged: list[str] = field(default_factory=list)
    wrong: list[str] = field(default_factory=list)
    refuse: list[str] = field(default_factory=list)
    hidden: int = 0
    scopes: frozenset[str] = frozenset({"chat:write", "channels:history"})
    clock_s: int = 1_767_225_600
    page_size: int = 2  # small, so that a few messages need paging

    async def __call__(self, request: Request) -> HttpResponse:
        if request.path == self.path:
            return self._webhook(request)
        method = request.path.removeprefix("/api/")
        if request.headers.get("authorization") != f"Bearer {self.token}":
            return _error_response("invalid_auth")
        if self.refuse:
            return _error_response(self.refuse.pop(0))
        match (request.method, method):
            case ("POST", "chat.postMessage" | "chat.update"):
                return self._write(request, method)
            case ("GET", "conversations.history" | "conversations.replies"):
                return self._read(request, method)
        return _error_response("unknown_method")

    def _write(self, request: Request, method: str) -> HttpResponse:
        if not request.headers.get("content-type", "").startswith("application/json"):
            return _error_response("invalid_post_type")
        document = json.loads(request.body)
        word = self._checked(document, _UPDATE_ARGUMENTS if method == "chat.update" else _POST_ARGUMENTS)
        if word:
            self.wrong.append(word)
            return _error_response(word.partition(":")[0])
        if method == "chat.update":
            found = next((one for one in self.messages if one["ts"] == document["ts"]), None)
            if found is None:
                return _error_response("message_not_found")
            found.update({name: document[name] for name in ("text", "blocks", "metadata")})
            return HttpResponse.from_json({"ok": True, "channel": self.channel, "ts": found["ts"], "text": found["text"]})
        if (root := document.get("thread_ts")) and not any(one["ts"] == root for one in self.messages):
            return _error_response("thread_not_found")
        message = {**document, "ts": f"{self.clock_s + len(self.messages)}.000100", "bot_id": "B1"}
        self.messages.append(message)
        self._ping(message)
        return HttpResponse.from_json({"ok": True, "channel": self.channel, "ts": message["ts"], "message": message})

    def _checked(self, document: dict[str, Any], known: set[str]) -> str:
        if unknown := document.keys() - known:
            return f"invalid_arguments: {sorted(unknown)}"
        if document.get("channel") != self.channel:
            return "channel_not_found"
        if not document.get("text"):
            return "no_text"
        if count_utf16_units(document["text"]) > 4000:
            return "msg_too_long"
        metadata = document.get("metadata", {"event_type": "x", "event_payload": {}})
        if set(metadata) != {"event_type", "event_payload"} or not isinstance(metadata["event_payload"], dict):
            return "invalid_metadata_format"
        problems = slack_problems(document.get("blocks", []))
        return f"invalid_blocks: {problems}" if problems else ""

    def _ping(self, message: dict[str, Any]) -> None:
        """Record whom a message would notify, through mention elements or ``<!…>`` and ``<@…>`` in markup text."""
        for one in walk_objects(message["blocks"]):
            if one.get("type") in {"user", "usergroup", "broadcast"}:
                self.pinged.append(str(one.get("user_id") or one.get("usergroup_id") or one.get("range")))
            if one.get("type") == "mrkdwn":
                self.pinged += re.findall(r"<[!@][^>]*>", one["text"])
        self.pinged += re.findall(r"<[!@][^>]*>", message["text"])

    def _read(self, request: Request, method: str) -> HttpResponse:
        query = request.query
        if unknown := query.keys() - _HISTORY_ARGUMENTS:
            return _error_response(f"invalid_arguments: {sorted(unknown)}")
        if "channels:history" not in self.scopes:
            return _error_response("missing_scope")
        if query.get("channel") != self.channel:
            return _error_response("channel_not_found")
        shown = self.messages[: len(self.messages) - self.hidden]
        if method == "conversations.replies":
            if not any(one["ts"] == query["ts"] for one in shown):
                return _error_response("thread_not_found")
            found = [one for one in shown if query["ts"] in {one["ts"], one.get("thread_ts")}]
        else:
            found = [one for one in reversed(shown) if not one.get("thread_ts") or one.get("reply_broadcast")]
        found = [one for one in found if float(one["ts"]) > float(query.get("oldest", "0"))]
        start = int(query.get("cursor", "0"))
        with_metadata = query.get("include_all_metadata") == "true"
        page = [_message_json(one, metadata=with_metadata) for one in found[start : start + self.page_size]]
        cursor = str(start + self.page_size) if start + self.page_size < len(found) else ""
        return HttpResponse.from_json({"ok": True, "messages": page, "response_metadata": {"next_cursor": cursor}})

    def _webhook(self, request: Request) -> HttpResponse:
        if self.refuse:
            word = self.refuse.pop(0)
            return HttpResponse(status=404 if word.startswith("no_") else 400, body=word.encode())
        document = json.loads(request.body)
        unknown = document.keys() - {"text", "blocks", "unfurl_links", "unfurl_media"}
        problems = [*(f"unknown: {name}" for name in unknown), *slack_problems(document.get("blocks", []))]
        if problems or not document.get("text"):
            self.wrong += problems or ["no_text"]
            return HttpResponse(status=400, body=b"invalid_payload")
        self.messages.append(document)
        self._ping(document)
        return HttpResponse(body=b"ok", headers={"Content-Type": "text/html"})


def _message_json(message: dict[str, Any], *, metadata: bool) -> dict[str, Any]:
    return message if metadata else {name: value for name, value in message.items() if name != "metadata"}


def _error_response(word: str) -> HttpResponse:
    status = 429 if word == "ratelimited" else 200
    headers = {"Retry_After": "30"} if status == 429 else {}
    return HttpResponse.from_json({"ok": False, "error": word}, status=status, **headers)
