"""Rendering of a message as an Adaptive Card, in the envelope that Microsoft Teams Workflows accepts.

Text goes into text runs, which have no Markdown. Teams rejects a message that exceeds 28 KB *after* the service has expanded it
(24,453 bytes were rejected as 28,897), so we stay under 20,000 bytes, counting each non-ASCII character as an escape sequence.
Cards use version 1.4, which all Teams clients can display. Sources: Microsoft's Adaptive Cards schema, and "Create incoming
webhooks with Workflows".
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec import Struct, structs

from meshkit_chaos.deliver.budget import Room, fitted
from meshkit_chaos.deliver.channels.mail_address import plain_address
from meshkit_chaos.deliver.escaping import one_line
from meshkit_chaos.deliver.message import Message, Point, Section, Tone
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.deliver.sparkline import figures
from meshkit_chaos.scenario.names import name_key

BUDGET: Final = 20_000
VERSION: Final = "1.4"
_ROOM: Final = Room(lead=1500, points=60, command=600)
_MARKS: Final[dict[Tone, str]] = {"good": "✓", "bad": "✗", "unsure": "?", "neutral": "•"}
_STYLES: Final[dict[Tone, str]] = {"good": "good", "bad": "attention", "unsure": "warning", "neutral": "emphasis"}
_MOST_PEOPLE: Final = 10
Element = dict[str, Any]


class Card(Struct, frozen=True, kw_only=True):
    """A message rendered as a Teams Adaptive Card, with its size in bytes and the parts that were omitted to fit."""

    envelope: Element
    size: int
    dropped: tuple[str, ...]


def teams_card(message: Message, *, people: Sequence[Owner] = ()) -> Card:
    """Render a message as a Teams card within the size limit. ``mentions`` comes from ``select_mentions``."""
    found, dropped = fitted(message, budget=BUDGET, size=lambda one: _size(_envelope(one, people)), room=_ROOM)
    envelope = _envelope(found, people)
    return Card(envelope=envelope, size=_size(envelope), dropped=dropped)


def pinged(names: Iterable[str], owners: Sequence[Owner]) -> list[Owner]:
    """Return the named owners that have a valid Teams address or id. No one else is ever mentioned."""
    wanted = {name_key(name) for name in names}
    known = (structs.replace(owner, teams=plain_address(owner.teams)) for owner in owners if name_key(owner.name) in wanted)
    return [
        owner
        for owner in known
        if re.fullmatch(r"[\w.+-]+@[\w.-]+|[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}", owner.teams)
    ][:_MOST_PEOPLE]


def _size(envelope: Element) -> int:
    """Return the size of a card as ASCII-only JSON, in bytes."""
    return len(json.dumps(envelope))


def _envelope(message: Message, people: Sequence[Owner]) -> Element:
    """Build the JSON body of a Teams webhook request, which contains the message as an Adaptive Card."""
    card: Element = {
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": VERSION,
        "fallbackText": _text(f"{message.title}: {one_line(message.lead, 300)}"),
        "msteams": {"width": "Full"},
        "body": [_title(message), *_body(message, people)],
    }
    actions = [{"type": "Action.OpenUrl", "title": link.text, "url": link.url} for link in message.links if link.url]
    if actions:
        card["actions"] = actions
    if people:
        card["msteams"]["entities"] = [_entity(owner) for owner in people]
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": None, "content": card}
    return {"type": "message", "attachments": [attachment]}


def _title(message: Message) -> Element:
    """Render a message's title as a card banner, coloured by its tone."""
    run = _run(f"{_MARKS[message.tone]} {message.title}", size="Large", weight="Bolder")
    return {"type": "Container", "style": _STYLES[message.tone], "bleed": True, "items": [_line(run)]}


def _body(message: Message, people: Sequence[Owner]) -> list[Element]:
    """Render a message's lead, mentions, facts, sections, command and cause key as card elements."""
    body = [_line(_run(line)) for line in message.lead.split("\n") if line]
    if people:
        body.append({"type": "TextBlock", "text": " ".join(_at(owner) for owner in people), "wrap": True})
    facts = [(fact.label, fact.value) for fact in message.facts]
    if message.trend is not None:
        facts.append((message.trend.label, figures(message.trend)))
    for at, (label, value) in enumerate(facts):
        body.append(_line(_run(f"{label}: ", weight="Bolder"), _run(value), spacing="Small" if at else "Medium"))
    for section in message.sections:
        body += _section(section)
    if message.command:
        lines = [_line(_run(line, fontType="Monospace", size="Small"), spacing="None") for line in message.command.split("\n")]
        body.append({"type": "Container", "style": "emphasis", "items": lines})
    if message.cause:
        body.append(_line(_run(f"cause {message.cause}", size="Small", isSubtle=True)))
    return body


def _section(section: Section) -> list[Element]:
    """Render a section as card elements: a bold heading, and one line for each item."""
    heading = _line(_run(section.heading, weight="Bolder"), spacing="Medium")
    return [heading, *(_line(_point(point), spacing="Small") for point in section.points)]


def _point(point: Point) -> Element:
    """Render a list item as a card text run, with a mark for its tone and an optional link."""
    run = _run(f"{_MARKS[point.tone]} {point.text}")
    return {**run, "selectAction": {"type": "Action.OpenUrl", "url": point.url}} if point.url else run


def _line(*runs: Element, **more: str) -> Element:
    """Return an Adaptive Card ``RichTextBlock`` that contains these text runs."""
    return {"type": "RichTextBlock", "inlines": list(runs), **more}


def _run(text: str, **style: object) -> Element:
    """Return an Adaptive Card ``TextRun`` with escaped text and optional styles."""
    return {"type": "TextRun", "text": _text(text), **style}


def _text(text: str) -> str:
    """Break up ``{{``, so that a card does not evaluate text such as ``{{DATE(…)}}``."""
    return text.replace("{{", "{\N{WORD JOINER}{")


def _at(owner: Owner) -> str:
    """Return the ``<at>`` tag that mentions an owner in Teams."""
    return f"<at>{_name(owner)}</at>"


def _name(owner: Owner) -> str:
    """Return an owner's name for a Teams mention, without Markdown or markup characters."""
    return re.sub(r"[^\w .]", " ", one_line(owner.name, 60)).replace("_", " ").strip() or "owner"


def _entity(owner: Owner) -> Element:
    """Return the entity that links an owner's ``<at>`` tag to their Teams account."""
    return {"type": "mention", "text": _at(owner), "mentioned": {"id": owner.teams, "name": _name(owner)}}
