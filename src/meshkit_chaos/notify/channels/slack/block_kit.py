"""Rendering of a message as Slack Block Kit blocks, for both bots and incoming webhooks.

Text goes into ``plain_text`` and rich-text elements, which have no markup, so a ``<!channel>`` in a title notifies no one. The
Block Kit reference allows 50 blocks and a header of 150 characters. It documents no total limit, but about 13,200 characters
are rejected with ``msg_blocks_too_long``, so we stay under 12,000.
"""

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec import Struct

from meshkit_chaos.notify.messages.content import Link, Message, Point, Section, Tone, format_trend_values
from meshkit_chaos.notify.messages.truncation import MessageLimits, fit_message, sanitise_line, truncate_utf16, utf16_length
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.scenario.owners import name_key

MAX_CHARS: Final = 12_000
MARKS: Final[dict[Tone, str]] = {"good": "✅", "bad": "❌", "unsure": "❔", "neutral": "▪️"}
_MAX_FALLBACK_LENGTH: Final = 600
_MAX_MENTIONS: Final = 10
_LIMITS: Final = MessageLimits(title=140, lead=1500)
Block = dict[str, Any]


class SlackContent(Struct, frozen=True, kw_only=True):
    """A message rendered as Slack blocks, with the fallback text for push notifications.

    ``size`` is the length of the blocks as JSON, in UTF-16 units.
    """

    blocks: list[Block]
    text: str
    size: int
    dropped: tuple[str, ...]


def render_slack_message(message: Message, *, mentions: Sequence[Block] = ()) -> SlackContent:
    """Render a message as Slack blocks within the size limit. ``mentions`` comes from ``build_mentions``."""
    shortened, dropped = fit_message(
        message, budget=MAX_CHARS, size=lambda one: _json_size(_build_blocks(one, mentions)), limits=_LIMITS
    )
    blocks = _build_blocks(shortened, mentions)
    fallback = f"{MARKS[shortened.tone]} {shortened.title}: {sanitise_line(shortened.lead, _MAX_FALLBACK_LENGTH)}"
    return SlackContent(
        blocks=blocks,
        text=truncate_utf16(escape_mrkdwn(fallback), _MAX_FALLBACK_LENGTH),
        size=_json_size(blocks),
        dropped=dropped,
    )


def build_mentions(names: Iterable[str], owners: Sequence[Owner]) -> list[Block]:
    """Return mention elements for the named owners that have a valid Slack user or group id, and for no one else."""
    known = {name_key(owner.name): owner.slack for owner in owners}
    ids = list(dict.fromkeys(known.get(name_key(name), "") for name in names))
    return [
        {"type": "user", "user_id": one} if one[0] in "UW" else {"type": "usergroup", "usergroup_id": one}
        for one in ids
        if re.fullmatch(r"[UWS][A-Z0-9]{2,30}", one)
    ][:_MAX_MENTIONS]


def escape_mrkdwn(text: str) -> str:
    """Escape ``&``, ``<`` and ``>`` for Slack, so that the text cannot form a link, a mention or a date."""
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def _json_size(blocks: list[Block]) -> int:
    """Return the length of Slack blocks as JSON, in UTF-16 units."""
    return utf16_length(json.dumps(blocks, ensure_ascii=False))


def _build_blocks(message: Message, mentions: Sequence[Block]) -> list[Block]:
    """Convert a notification to Slack blocks: a header, a rich-text body, and a footer with the failure's key."""
    title = f"{MARKS[message.tone]} {message.title}"
    blocks: list[Block] = [{"type": "header", "text": {"type": "plain_text", "text": title, "emoji": False}}]
    body = [*_render_lead(message, mentions), *_render_facts(message)]
    for section in message.sections:
        body += _render_section(section)
    if message.command:
        body.append({"type": "rich_text_preformatted", "elements": [_text_element(message.command)]})
    if message.links:
        body.append({"type": "rich_text_section", "elements": _render_links(message.links)})
    blocks += [{"type": "rich_text", "elements": body}] if body else []
    if message.cause:
        footer = {"type": "plain_text", "text": f"cause {message.cause}", "emoji": False}
        blocks.append({"type": "context", "elements": [footer]})
    return blocks


def _text_element(text: str, **style: bool) -> Block:
    """Return a Slack rich-text element with optional styles, such as ``bold``."""
    return {"type": "text", "text": text, "style": style} if style else {"type": "text", "text": text}


def _render_lead(message: Message, mentions: Sequence[Block]) -> list[Block]:
    """Render a message's first paragraph, followed by the mentions, as Slack rich text."""
    elements: list[Block] = [_text_element(message.lead)] if message.lead else []
    for mention in mentions:
        elements += [_text_element(" "), mention]
    return [{"type": "rich_text_section", "elements": elements}] if elements else []


def _render_facts(message: Message) -> list[Block]:
    """Render a notification's facts (label and value pairs) and its trend values as Slack rich text, one per line."""
    facts = [(fact.label, fact.value) for fact in message.facts]
    if message.trend is not None:
        facts.append((message.trend.label, format_trend_values(message.trend)))
    lines = [[_text_element(f"{label}: ", bold=True), _text_element(value)] for label, value in facts]
    elements: list[Block] = []
    for line in lines:
        elements += [_text_element("\n"), *line]
    return [{"type": "rich_text_section", "elements": elements}] if elements else []


def _render_section(section: Section) -> list[Block]:
    """Render a section as a bold heading and a bullet list in Slack rich text."""
    points = [{"type": "rich_text_section", "elements": _render_point(point)} for point in section.points]
    heading = {"type": "rich_text_section", "elements": [_text_element(f"\n{section.heading}", bold=True)]}
    return [heading, {"type": "rich_text_list", "style": "bullet", "elements": points}] if points else [heading]


def _render_point(point: Point) -> list[Block]:
    """Render a bullet point of a notification as Slack rich text, with an emoji if it is good, bad or unsure."""
    mark = [] if point.tone == "neutral" else [_text_element(f"{MARKS[point.tone]} ")]
    if point.url:
        return [*mark, {"type": "link", "url": point.url, "text": point.text}]
    return [*mark, _text_element(point.text)]


def _render_links(links: Sequence[Link]) -> list[Block]:
    """Render links as one line of Slack rich text."""
    elements: list[Block] = []
    for link in links:
        elements += [_text_element(" · ")] if elements else []
        elements.append({"type": "link", "url": link.url, "text": link.text} if link.url else _text_element(link.text))
    return elements
