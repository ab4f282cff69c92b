"""The sender that posts notifications as alerts to a Prometheus Alertmanager (API v2).

An alert's labels depend only on the thread, so firing again renews the alert, grouping works, and the final message resolves
the same alert. An alert ends when the failure recovers or the gate opens or, if it is not renewed, ``lasting`` after it was
sent. Posting is idempotent, so no lookup is needed.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final

from meshkit_chaos.clock import iso
from meshkit_chaos.deliver.action import Action, Delivered, Delivery, Occasion, Outcome, Receipt, Unsure
from meshkit_chaos.deliver.budget import Room, fitted
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.one_way import OneWay
from meshkit_chaos.deliver.channels.sender_context import SenderContext
from meshkit_chaos.deliver.escaping import one_line, width
from meshkit_chaos.deliver.exchange import HttpExchange, Reply, host_of, json_bytes
from meshkit_chaos.deliver.message import Message, Tone
from meshkit_chaos.deliver.sending import Rate, Rendered, Sender
from meshkit_chaos.deliver.sparkline import sparkline
from meshkit_chaos.scenario.metric_sources import SecretRef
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


BUDGET: Final = 16_000
"""Our own size limit. Alertmanager has none, but the pagers behind it cut text that is longer than a screen."""
_ROOM: Final = Room(lead=2000, points=50)
_KINDS: Final = {"night": "summary", "gate": "gate", "override": "override", "test": "test"}
"""The ``kind`` label for each prefix of a thread key. All other threads are about failure causes."""
_ENDS: Final[dict[Occasion, frozenset[Tone]]] = {
    "recovered": frozenset({"good", "neutral"}),
    "gate-opened": frozenset({"good", "neutral", "unsure"}),
    "summary": frozenset({"good"}),
}
"""The event types that resolve an alert, each with the message tones for which it does.

A nightly run that reports again, or a gate that an override opened, is not good news, but it still ends the alert.
"""
_TEST: Final = Duration(5 * 60 * 10**9)


def open_alertmanager(settings: Alertmanager, context: SenderContext) -> AlertmanagerSender:
    """Create the sender for an Alertmanager channel. Raises CannotRun if a secret cannot be read."""
    secrets = context.secrets
    headers: dict[str, str] = {}
    if settings.bearer is not None:
        headers["Authorization"] = f"Bearer {secrets.read(settings.bearer, what=f'the token of {settings.id}')}"
    elif settings.password is not None:
        password = secrets.read(settings.password, what=f"the password of {settings.id}")
        pair = base64.b64encode(f"{settings.user}:{password}".encode()).decode("ascii")
        secrets.keep(pair)
        headers["Authorization"] = f"Basic {pair}"
    return AlertmanagerSender(settings, exchange=context.exchange(settings.reach, headers))


@dataclass(frozen=True, slots=True)
class AlertmanagerSender(OneWay):
    """A ``Sender`` that posts notifications as alerts to an Alertmanager."""

    CANNOT_LOOK: ClassVar[str] = "an alert is posted again instead"

    settings: Alertmanager
    exchange: HttpExchange = field(kw_only=True)

    @property
    def rates(self) -> tuple[Rate, ...]:
        """The rate limit for this Alertmanager: ten requests per second."""
        return (Rate(bucket=f"alertmanager:{self.settings.id}", count=10, per=Duration(10**9)),)

    def render(self, action: Action, thread: Sequence[Delivery]) -> Rendered:
        """Return a preview of the request that would post the alert."""
        alerts, dropped = self._alerts(action, thread)
        return Rendered(
            method="POST /api/v2/alerts",
            target=f"an Alertmanager at {host_of(self.settings.url)}",
            body=json.dumps(alerts, ensure_ascii=False, indent=2),
            size=len(json_bytes(alerts)),
            budget=BUDGET,
            dropped=dropped,
        )

    def send(self, action: Action, thread: Sequence[Delivery]) -> Outcome:
        """Post the notification as an alert, in one attempt."""
        alerts, _ = self._alerts(action, thread)
        answer = self.exchange.call("POST", f"{self.settings.url.rstrip('/')}/api/v2/alerts", json=alerts)
        if not isinstance(answer, Reply):
            return answer
        if answer.status != 200 or not answer.has_body(b""):
            return Unsure(why=self.exchange.unexpected(answer, "Alertmanager's confirmation (200 and an empty body)"))
        ended = _ended(action)
        return Delivered(receipt=Receipt(did="resolved" if ended else "fired", reference=alerts[0]["labels"]["thread"]))

    def _alerts(self, action: Action, thread: Sequence[Delivery]) -> tuple[list[dict[str, Any]], tuple[str, ...]]:
        """Return the request body, a list with one alert, and the message parts that were omitted to fit."""
        found, dropped = fitted(
            action.message, budget=BUDGET - 2000, size=lambda one: len(json_bytes(_annotations(one))), room=_ROOM
        )
        first = _first_of_alert(action, thread)
        alert: dict[str, Any] = {
            "labels": _labels(first),
            "annotations": _annotations(found),
            "startsAt": iso(first.at),
            "endsAt": iso(self._ends(action)),
        }
        if found.links and found.links[0].url:
            alert["generatorURL"] = found.links[0].url
        return [alert], dropped

    def _ends(self, action: Action) -> int:
        """Return the alert's ``endsAt`` time in wall-clock ns.

        A firing alert lasts from now, because the notification may have waited for days before it could be sent.
        """
        if _ended(action):
            return action.at
        sent = max(action.at, self.exchange.clock.wall_ns())
        return sent + (_TEST if action.occasion == "test" else self.settings.lasting).ns


def _ended(action: Action) -> bool:
    """Return whether a notification ends its alert."""
    return action.message.tone in _ENDS.get(action.occasion, ())


def _labels(action: Action) -> dict[str, str]:
    """Return the alert labels, which are the same for all notifications of a thread."""
    thread = action.scoped(one_line(action.thread, 300) or "none")
    return {"alertname": "MeshkitChaos", "kind": _KINDS.get(thread.partition(":")[0], "cause"), "thread": thread}


def _annotations(message: Message) -> dict[str, str]:
    """Convert a message to the annotations of an alert, omitting empty ones."""
    described = [message.lead, *(f"{fact.label}: {fact.value}" for fact in message.facts)]
    described += [] if message.trend is None else [sparkline(message.trend)]
    for section in message.sections:
        described += [section.heading, *(f"- {point.text}" for point in section.points)]
    found = {
        "summary": message.title,
        "description": "\n".join(line for line in described if line),
        "command": message.command,
        "links": "\n".join(link.url for link in message.links if link.url),
        "cause": message.cause,
        "owners": ", ".join(one_line(name, 60) for name in message.mention[:10]),
    }
    return {name: _harmless(value) for name, value in found.items() if width(value)}


def _harmless(text: str) -> str:
    """Neutralise mentions such as ``<!channel>``, because Alertmanager forwards annotations to Slack unescaped."""
    return re.sub(r"<(?=[!@#])", "<\N{WORD JOINER}", text)


def _first_of_alert(action: Action, thread: Sequence[Delivery]) -> Action:
    """Return the notification that started the alert: the first of its thread since the alert was last resolved."""
    first = action
    for earlier in reversed(thread):
        if earlier.receipt is not None and earlier.receipt.did == "resolved":
            break
        first = min(earlier.action, first, key=lambda one: one.at)
    return first
