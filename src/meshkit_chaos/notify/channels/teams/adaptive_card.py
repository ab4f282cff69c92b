"""Rendering of a message as an Adaptive Card, in the envelope that Microsoft Teams Workflows accepts.

Text goes into text runs, which have no Markdown. Teams rejects a message that exceeds 28 KB *after* the service has expanded it
(24,453 bytes were rejected as 28,897), so we stay under 20,000 bytes, counting each non-ASCII character as an escape sequence.
Cards use version 1.4, which all Teams clients can display. Sources: Microsoft's Adaptive Cards schema, and "Create incoming
webhooks with Workflows".
"""

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec import Struct, structs

from meshkit_chaos.notify.channels.mail.address import strip_display_name
from meshkit_chaos.notify.messages.content import Message, Point, Section, Tone, format_trend_values
from meshkit_chaos.notify.messages.truncation import MessageLimits, fit_message, sanitise_line
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.scenario.owners import name_key

MAX_BYTES: Final = 20_000
CARD_VERSION: Final = "1.4"
_LIMITS: Final = MessageLimits(lead=1500, points=60, command=600)
_MARKS: Final[dict[Tone, str]] = {"good": "✓", "bad": "✗", "unsure": "?", "neutral": "•"}
_STYLES: Final[dict[Tone, str]] = {"good": "good", "bad": "attention", "unsure": "warning", "neutral": "emphasis"}
_MAX_MENTIONS: Final = 10
Element = dict[str, Any]


class Card(Struct, frozen=True, kw_only=True):
    """A message rendered as a Teams Adaptive Card, with its size in bytes and the parts that were omitted to fit."""

    envelope: Element
    size: int
    dropped: tuple[str, ...]


def render_card(message: Message, *, mentions: Sequence[Owner] = ()) -> Card:
    """Render a message as a Teams card within the size limit. ``mentions`` comes from ``select_mentions``."""
    shortened, dropped = fit_message(
        message, budget=MAX_BYTES, size=lambda one: _json_size(_build_envelope(one, mentions)), limits=_LIMITS
    )
    envelope = _build_envelope(shortened, mentions)
    return Card(envelope=envelope, size=_json_size(envelope), dropped=dropped)


def select_mentions(names: Iterable[str], owners: Sequence[Owner]) -> list[Owner]:
    """Return the named owners that have a valid Teams address or id. No one else is ever mentioned."""
    wanted = {name_key(name) for name in names}
    known = (
        structs.replace(owner, teams=strip_display_name(owner.teams)) for owner in owners if name_key(owner.name) in wanted
    )
    return [
        owner
        for owner in known
        if re.fullmatch(r"[\w.+-]+@[\w.-]+|[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}", owner.teams)
    ][:_MAX_MENTIONS]


def _json_size(envelope: Element) -> int:
    """Return the size of a card as ASCII-only JSON, in bytes."""
    return len(json.dumps(envelope))


def _build_envelope(message: Message, mentions: Sequence[Owner]) -> Element:
    """Build the JSON body of a Teams webhook request, which contains the message as an Adaptive Card."""
    card: Element = {
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": CARD_VERSION,
        "fallbackText": _escape_braces(f"{message.title}: {sanitise_line(message.lead, 300)}"),
        "msteams": {"width": "Full"},
        "body": [_render_title(message), *_render_body(message, mentions)],
    }
    actions = [{"type": "Action.OpenUrl", "title": link.text, "url": link.url} for link in message.links if link.url]
    if actions:
        card["actions"] = actions
    if mentions:
        card["msteams"]["entities"] = [_mention_entity(owner) for owner in mentions]
    attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": None, "content": card}
    return {"type": "message", "attachments": [attachment]}


def _render_title(message: Message) -> Element:
    """Render a notification's title as the banner of a Teams card, coloured for good, bad or unsure news."""
    run = _text_run(f"{_MARKS[message.tone]} {message.title}", size="Large", weight="Bolder")
    return {"type": "Container", "style": _STYLES[message.tone], "bleed": True, "items": [_rich_text_block(run)]}


def _render_body(message: Message, mentions: Sequence[Owner]) -> list[Element]:
    """Render the body of a notification as Teams card elements.

    The body has the first paragraph, mentions, facts, lists, the command to run and the failure's key.
    """
    body = [_rich_text_block(_text_run(line)) for line in message.lead.split("\n") if line]
    if mentions:
        body.append({"type": "TextBlock", "text": " ".join(_mention_tag(owner) for owner in mentions), "wrap": True})
    facts = [(fact.label, fact.value) for fact in message.facts]
    if message.trend is not None:
        facts.append((message.trend.label, format_trend_values(message.trend)))
    for index, (label, value) in enumerate(facts):
        body.append(
            _rich_text_block(_text_run(f"{label}: ", weight="Bolder"), _text_run(value), spacing="Small" if index else "Medium")
        )
    for section in message.sections:
        body += _render_section(section)
    if message.command:
        lines = [
            _rich_text_block(_text_run(line, fontType="Monospace", size="Small"), spacing="None")
            for line in message.command.split("\n")
        ]
        body.append({"type": "Container", "style": "emphasis", "items": lines})
    if message.cause:
        body.append(_rich_text_block(_text_run(f"cause {message.cause}", size="Small", isSubtle=True)))
    return body


def _render_section(section: Section) -> list[Element]:
    """Render a section as card elements: a bold heading, and one line for each item."""
    heading = _rich_text_block(_text_run(section.heading, weight="Bolder"), spacing="Medium")
    return [heading, *(_rich_text_block(_render_point(point), spacing="Small") for point in section.points)]


def _render_point(point: Point) -> Element:
    """Render a bullet point of a notification as Teams card text, with a good, bad or unsure symbol and optional link."""
    run = _text_run(f"{_MARKS[point.tone]} {point.text}")
    return {**run, "selectAction": {"type": "Action.OpenUrl", "url": point.url}} if point.url else run


def _rich_text_block(*runs: Element, **options: str) -> Element:
    """Return an Adaptive Card ``RichTextBlock`` that contains these text runs."""
    return {"type": "RichTextBlock", "inlines": list(runs), **options}


def _text_run(text: str, **style: object) -> Element:
    """Return an Adaptive Card ``TextRun`` with escaped text and optional styles."""
    return {"type": "TextRun", "text": _escape_braces(text), **style}


def _escape_braces(text: str) -> str:
    """Break up ``{{``, so that a card does not evaluate text such as ``{{DATE(…)}}``."""
    return text.replace("{{", "{\N{WORD JOINER}{")


def _mention_tag(owner: Owner) -> str:
    """Return the ``<at>`` tag that mentions an owner in Teams."""
    return f"<at>{_display_name(owner)}</at>"


def _display_name(owner: Owner) -> str:
    """Return an owner's name for a Teams mention, without Markdown or markup characters."""
    return re.sub(r"[^\w .]", " ", sanitise_line(owner.name, 60)).replace("_", " ").strip() or "owner"


def _mention_entity(owner: Owner) -> Element:
    """Return the entity that links an owner's ``<at>`` tag to their Teams account."""
    return {"type": "mention", "text": _mention_tag(owner), "mentioned": {"id": owner.teams, "name": _display_name(owner)}}
