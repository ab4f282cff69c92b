"""An Alertmanager: a message becomes an alert, and through it a page, a call, or whatever else people have.

Takes the settings of a channel; gives a ``Sender``. An alert's labels come from the thread alone, so firing again renews it,
Alertmanager's grouping works, and the end resolves the same one. It is ended by evidence (recovered, opened) or, if nobody
renews it, ``lasting`` after it was sent. Posting twice is posting once, so nothing is looked for. Source: Alertmanager's API
v2.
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
    """An Alertmanager, and through it whatever it notifies. ``lasting``: an alert that is not renewed ends after it."""

    forgets: ClassVar[bool] = True

    url: str
    user: str = ""
    password: SecretRef | None = None
    bearer: SecretRef | None = None
    lasting: Duration = Duration.parse(LASTING)

    def open(self, context: SenderContext) -> Sender:
        return open_alertmanager(self, context)


BUDGET: Final = 16_000
"""Ours: Alertmanager has none, but the pagers behind it cut what is longer than a screen."""
_ROOM: Final = Room(lead=2000, points=50)
_KINDS: Final = {"night": "summary", "gate": "gate", "override": "override", "test": "test"}
"""The label ``kind`` by the beginning of a thread's key; all other threads are about causes."""
_ENDS: Final[dict[Occasion, frozenset[Tone]]] = {
    "recovered": frozenset({"good", "neutral"}),
    "gate-opened": frozenset({"good", "neutral", "unsure"}),
    "summary": frozenset({"good"}),
}
"""Occasions that end an alert, where the message looks like this: that a nightly came again, or that an exception opened the
gate, is no good news, and what was told before is over all the same.
"""
_TEST: Final = Duration(5 * 60 * 10**9)
"""How long a test alert lasts."""


def open_alertmanager(settings: Alertmanager, context: SenderContext) -> AlertmanagerSender:
    """Raises CannotRun where a secret cannot be read."""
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
    """See ``sending.Sender``."""

    CANNOT_LOOK: ClassVar[str] = "an alert is posted again instead"

    settings: Alertmanager
    exchange: HttpExchange = field(kw_only=True)

    @property
    def rates(self) -> tuple[Rate, ...]:
        return (Rate(bucket=f"alertmanager:{self.settings.id}", count=10, per=Duration(10**9)),)

    def render(self, action: Action, thread: Sequence[Delivery]) -> Rendered:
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
        alerts, _ = self._alerts(action, thread)
        answer = self.exchange.call("POST", f"{self.settings.url.rstrip('/')}/api/v2/alerts", json=alerts)
        if not isinstance(answer, Reply):
            return answer
        if answer.status != 200 or not answer.has_body(b""):
            return Unsure(why=self.exchange.unexpected(answer, "Alertmanager's confirmation (200 and an empty body)"))
        ended = _ended(action)
        return Delivered(receipt=Receipt(did="resolved" if ended else "fired", reference=alerts[0]["labels"]["thread"]))

    def _alerts(self, action: Action, thread: Sequence[Delivery]) -> tuple[list[dict[str, Any]], tuple[str, ...]]:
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
        """What fires lasts from now on: it may have waited for days until it could be sent."""
        if _ended(action):
            return action.at
        sent = max(action.at, self.exchange.clock.wall_ns())
        return sent + (_TEST if action.occasion == "test" else self.settings.lasting).ns


def _ended(action: Action) -> bool:
    """Whether it says that the alert is over."""
    return action.message.tone in _ENDS.get(action.occasion, ())


def _labels(action: Action) -> dict[str, str]:
    """The same for all actions of a thread, whatever they say."""
    thread = action.scoped(one_line(action.thread, 300) or "none")
    return {"alertname": "MeshkitChaos", "kind": _KINDS.get(thread.partition(":")[0], "cause"), "thread": thread}


def _annotations(message: Message) -> dict[str, str]:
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
    """Alertmanager passes annotations on to Slack unescaped, where ``<!channel>`` would be obeyed."""
    return re.sub(r"<(?=[!@#])", "<\N{WORD JOINER}", text)


def _first_of_alert(action: Action, thread: Sequence[Delivery]) -> Action:
    """The action that started the alert: the first of its thread since the alert was last resolved."""
    first = action
    for earlier in reversed(thread):
        if earlier.receipt is not None and earlier.receipt.did == "resolved":
            break
        first = min(earlier.action, first, key=lambda one: one.at)
    return first
