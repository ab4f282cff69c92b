"""The sender that posts notifications as alerts to a Prometheus Alertmanager (API v2).

An alert's labels depend only on the thread, so firing again renews the alert, grouping works, and the final message resolves
the same alert. An alert ends when the failure recovers or the gate opens or, if it is not renewed, ``lasting`` after it was
sent. Posting is idempotent, so no lookup is needed.
"""

import base64
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.http import ChannelHttpClient, Reply, host_of, json_bytes
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.send_only import SendOnlySender
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.messages.content import Message, Tone, sparkline
from meshkit_chaos.notify.messages.truncation import MessageLimits, fit_message, sanitise_line, utf16_length
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    MaybeDelivered,
    NotifyAction,
    Occasion,
    Receipt,
    SendOutcome,
)
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.slo import Duration

LASTING: Final = "36h"


class Alertmanager(Channel, frozen=True, kw_only=True):
    """The settings of an Alertmanager channel. An alert that is not renewed ends after ``lasting``."""

    forgets: ClassVar[bool] = True

    url: str
    user: str = ""
    password: SecretRef | None = None
    bearer: SecretRef | None = None
    lasting: Duration = Duration.parse(LASTING)

    def open(self, context: SenderContext) -> Sender:
        """Create the sender for this Alertmanager."""
        return open_alertmanager(self, context)


MAX_BYTES: Final = 16_000
"""Our own size limit. Alertmanager has none, but the pagers behind it cut text that is longer than a screen."""
_LIMITS: Final = MessageLimits(lead=2000, points=50)
_KIND_BY_PREFIX: Final = {"night": "summary", "gate": "gate", "override": "override", "test": "test"}
"""The ``kind`` label for each prefix of a thread key. All other threads are about failure causes."""
_RESOLVING_TONES: Final[dict[Occasion, frozenset[Tone]]] = {
    "recovered": frozenset({"good", "neutral"}),
    "gate-opened": frozenset({"good", "neutral", "unsure"}),
    "summary": frozenset({"good"}),
}
"""The event types that resolve an alert, each with the message tones for which it does.

A nightly run that reports again, or a gate that an override opened, is not good news, but it still ends the alert.
"""
_TEST_ALERT_DURATION: Final = Duration(5 * 60 * 10**9)


def open_alertmanager(settings: Alertmanager, context: SenderContext) -> AlertmanagerSender:
    """Create the sender for an Alertmanager channel. Raises CannotRun if a secret cannot be read."""
    secrets = context.secrets
    headers: dict[str, str] = {}
    if settings.bearer is not None:
        headers["Authorization"] = f"Bearer {secrets.read(settings.bearer, purpose=f'the token of {settings.id}')}"
    elif settings.password is not None:
        password = secrets.read(settings.password, purpose=f"the password of {settings.id}")
        pair = base64.b64encode(f"{settings.user}:{password}".encode()).decode("ascii")
        secrets.keep(pair)
        headers["Authorization"] = f"Basic {pair}"
    return AlertmanagerSender(settings, exchange=context.create_http_client(settings.reach, headers))


@dataclass(frozen=True, slots=True)
class AlertmanagerSender(SendOnlySender):
    """A ``Sender`` that posts notifications as alerts to an Alertmanager."""

    NO_LOOKUP_REASON: ClassVar[str] = "an alert is posted again instead"

    settings: Alertmanager
    exchange: ChannelHttpClient = field(kw_only=True)

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limit for this Alertmanager: ten requests per second."""
        return (RateLimit(bucket=f"alertmanager:{self.settings.id}", count=10, per=Duration(10**9)),)

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the request that would post the alert."""
        alerts, dropped = self._build_alerts(action, thread)
        return RequestPreview(
            method="POST /api/v2/alerts",
            target=f"an Alertmanager at {host_of(self.settings.url)}",
            body=json.dumps(alerts, ensure_ascii=False, indent=2),
            size=len(json_bytes(alerts)),
            budget=MAX_BYTES,
            dropped=dropped,
        )

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Post the notification as an alert, in one attempt."""
        alerts, _ = self._build_alerts(action, thread)
        response = self.exchange.request("POST", f"{self.settings.url.rstrip('/')}/api/v2/alerts", json=alerts)
        if not isinstance(response, Reply):
            return response
        if response.status != 200 or not response.has_body(b""):
            return MaybeDelivered(
                why=self.exchange.describe_unexpected(response, "Alertmanager's confirmation (200 and an empty body)")
            )
        ended = _resolves_alert(action)
        return Delivered(receipt=Receipt(did="resolved" if ended else "fired", reference=alerts[0]["labels"]["thread"]))

    def _build_alerts(self, action: NotifyAction, thread: Sequence[Delivery]) -> tuple[list[dict[str, Any]], tuple[str, ...]]:
        """Return the Alertmanager request body (a list of one alert), and the message parts omitted to fit its limit."""
        message, dropped = fit_message(
            action.message, budget=MAX_BYTES - 2000, size=lambda one: len(json_bytes(_build_annotations(one))), limits=_LIMITS
        )
        first = _find_alert_start(action, thread)
        alert: dict[str, Any] = {
            "labels": _build_labels(first),
            "annotations": _build_annotations(message),
            "startsAt": format_iso(first.at),
            "endsAt": format_iso(self._end_time(action)),
        }
        if message.links and message.links[0].url:
            alert["generatorURL"] = message.links[0].url
        return [alert], dropped

    def _end_time(self, action: NotifyAction) -> int:
        """Return the alert's ``endsAt`` time in wall-clock ns.

        A firing alert lasts from now, because the notification may have waited for days before it could be sent.
        """
        if _resolves_alert(action):
            return action.at
        sent = max(action.at, self.exchange.clock.wall_ns())
        return sent + (_TEST_ALERT_DURATION if action.occasion == "test" else self.settings.lasting).ns


def _resolves_alert(action: NotifyAction) -> bool:
    """Return whether a notification, such as a recovery, resolves its Alertmanager alert instead of firing it."""
    return action.message.tone in _RESOLVING_TONES.get(action.occasion, ())


def _build_labels(action: NotifyAction) -> dict[str, str]:
    """Return an alert's labels, from the notification that started it.

    The ``project`` label keeps apart the alerts of projects that have separate histories, whose thread keys can be equal.
    """
    thread = action.qualify_key(sanitise_line(action.thread, 300) or "none")
    labels = {"alertname": "MeshkitChaos", "kind": _KIND_BY_PREFIX.get(thread.partition(":")[0], "cause"), "thread": thread}
    return labels | ({"project": sanitise_line(action.project, 200)} if action.project else {})


def _build_annotations(message: Message) -> dict[str, str]:
    """Convert a message to the annotations of an alert, omitting empty ones."""
    lines = [message.lead, *(f"{fact.label}: {fact.value}" for fact in message.facts)]
    lines += [] if message.trend is None else [sparkline(message.trend)]
    for section in message.sections:
        lines += [section.heading, *(f"- {point.text}" for point in section.points)]
    values = {
        "summary": message.title,
        "description": "\n".join(line for line in lines if line),
        "command": message.command,
        "links": "\n".join(link.url for link in message.links if link.url),
        "cause": message.cause,
        "owners": ", ".join(sanitise_line(name, 60) for name in message.mention[:10]),
    }
    return {name: _escape_slack_mentions(value) for name, value in values.items() if utf16_length(value)}


def _escape_slack_mentions(text: str) -> str:
    """Neutralise mentions such as ``<!channel>``, because Alertmanager forwards annotations to Slack unescaped."""
    return re.sub(r"<(?=[!@#])", "<\N{WORD JOINER}", text)


def _find_alert_start(action: NotifyAction, thread: Sequence[Delivery]) -> NotifyAction:
    """Return the notification that started the alert: the first of its thread since the alert was last resolved."""
    first = action
    for earlier in reversed(thread):
        if earlier.receipt is not None and earlier.receipt.did == "resolved":
            break
        first = min(earlier.action, first, key=lambda one: one.at)
    return first
