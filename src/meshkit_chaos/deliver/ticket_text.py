"""The text of tickets and comments as markup-free blocks, and the markers by which they are found again.

Blocks are ordered by importance, and are rendered as GitHub Markdown or in Jira's document format. ``fit_blocks`` omits blocks
from the end to fit a tracker's limit, except those that are ``needed``. Every text has two marker lines, one for the failure
cause and one for the notification, so that both can be found if our own records are lost.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.deliver.action import Action
from meshkit_chaos.deliver.message import Message, Section
from meshkit_chaos.deliver.sparkline import sparkline
from meshkit_chaos.deliver.ticket_life import Shown, TicketStep
from meshkit_chaos.report.escape import clipped, one_line

Kind = Literal["paragraph", "heading", "bullet", "code", "line", "hidden"]
LONGEST_SPAN: Final = 2000
LONGEST_TITLE: Final = 240
"""GitHub accepts titles of 256 characters, and Jira of 255."""
_DIGITS: Final = 16
_TICKET: Final = "Chaos ticket: "
_DELIVERY: Final = "Chaos delivery: "


class TextSpan(Struct, frozen=True, kw_only=True):
    """A piece of inline ticket text. ``url`` makes it a link, and ``mention`` is a tracker account to notify."""

    text: str
    strong: bool = False
    code: bool = False
    url: str = ""
    mention: str = ""


class TextBlock(Struct, frozen=True, kw_only=True):
    """A block of ticket text: a paragraph, heading, bullet, code block, footer line or hidden marker.

    A ``needed`` block is never omitted to fit a size limit.
    """

    kind: Kind
    spans: tuple[TextSpan, ...]
    needed: bool = False


class Owned(Struct, frozen=True, kw_only=True):
    """The owner of a failure as an issue tracker knows them. ``assignee`` is empty if no one can be assigned."""

    name: str = ""
    assignee: str = ""
    mention: str = ""


def cause_of(action: Action) -> str:
    """Return the text that identifies what a notification's ticket is about, normally the failure's key.

    All test messages of a channel have the same topic, so that they create only one ticket.
    """
    if action.occasion == "test":
        return f"test message of {action.channel}"
    return action.scoped(action.message.cause or action.thread)


def ticket_key(action: Action) -> str:
    """Return the 16-digit hexadecimal key that marks the ticket of a notification's failure cause."""
    return sha256(cause_of(action).encode("utf-8", "replace")).hexdigest()[:_DIGITS]


def delivery_key(action: Action) -> str:
    """Return the 16-digit hexadecimal key that marks the description or comment that a notification wrote."""
    return sha256(action.scoped(action.key).encode("utf-8", "replace")).hexdigest()[:_DIGITS]


def ticket_label(key: str) -> str:
    """Return the tracker label for a ticket key."""
    return f"chaos-{key}"


def marks_ticket(text: str, key: str) -> bool:
    """Return whether a whole line of the text is the marker of the ticket with this key."""
    return _has_line(text, _TICKET, key)


def marks_delivery(text: str, key: str) -> bool:
    """Return whether a whole line of the text is the marker of the notification with this key."""
    return _has_line(text, _DELIVERY, key)


def _has_line(text: str, label: str, key: str) -> bool:
    """Return whether a whole line of the text is the visible or hidden marker. A quoted line does not count."""
    name = label.split()[1].rstrip(":")
    visible = rf"{re.escape(label)}`?{key}`?"
    hidden = rf"<!-- meshkit-chaos(?: [a-z]+=[0-9a-f]+)*? {name}={key}(?: [a-z]+=[0-9a-f]+)* -->"
    line = re.compile(f"{visible}|{hidden}")
    return any(line.fullmatch(found.rstrip()) for found in text.splitlines())


def title_of(message: Message) -> str:
    """Return a message's title as one line that fits the title of a ticket."""
    return clipped(one_line(message.title), LONGEST_TITLE) or "(no title)"


def opening(action: Action, step: TicketStep, owned: Owned) -> tuple[TextBlock, ...]:
    """Build the description of a new ticket: the message, the owner, the reason and the markers."""
    blocks = [*_told(action.message)]
    if step.earlier is not None:
        blocks.insert(
            1, _paragraph(TextSpan(text="This failure was resolved before: "), _ticket_link(step.earlier), TextSpan(text="."))
        )
    if owned.name:
        who = TextSpan(text=_short(owned.name), mention=owned.mention)
        blocks.append(_paragraph(TextSpan(text="Owner: "), who, needed=True))
    why = (
        f"Why this ticket was opened: {_short(action.reason).rstrip('.')}. Updates are added as comments, and the ticket is "
        "closed when the failure is resolved."
    )
    return (*blocks, _line(TextSpan(text=why)), *_signature(action))


def answer(action: Action, step: TicketStep) -> tuple[TextBlock, ...]:
    """Build the comment for an existing ticket: the reason for the step, the message and the markers."""
    said = {"reopen": "Reopened: ", "close": "Closed: "}.get(step.do, "")
    sentence = f"{said}{step.reason}."
    first = _paragraph(TextSpan(text=sentence[:1].upper() + sentence[1:], strong=True), needed=True)
    return (first, *_told(action.message), *_signature(action))


def farewell(action: Action, kept: Shown) -> tuple[TextBlock, ...]:
    """Build the comment for a ticket that is closed as a duplicate of ``kept``."""
    text = "This ticket duplicates an older ticket for the same failure. Updates continue in "
    return (_paragraph(TextSpan(text=text), _ticket_link(kept), TextSpan(text="."), needed=True), *_signature(action))


def _told(message: Message) -> list[TextBlock]:
    """Convert a message's lead, facts, trend, links, command and sections to ticket text blocks."""
    blocks = [_paragraph(TextSpan(text=_short(message.lead) or title_of(message)), needed=True)]
    for fact in message.facts:
        value = TextSpan(text=_short(fact.value), code=True) if fact.value.strip() else TextSpan(text="(nothing)")
        blocks.append(_bullet(TextSpan(text=_short(fact.label), strong=True), TextSpan(text=": "), value))
    if message.trend is not None:
        blocks.append(_paragraph(TextSpan(text=_short(sparkline(message.trend)), code=True)))
    for link in message.links:
        blocks.append(_bullet(TextSpan(text=_short(link.text), url=safe_url(link.url))))
    if message.command.strip() and len(message.command) <= LONGEST_SPAN:  # a truncated command is unsafe to run
        blocks.append(_heading(message.command_label))
        blocks.append(TextBlock(kind="code", spans=(TextSpan(text=_unmarked(message.command)),)))
    for section in message.sections:
        blocks.extend(_section(section))
    return blocks


def _section(section: Section) -> list[TextBlock]:
    """Convert a message section to a heading and bullets, or to nothing if it has no items."""
    points = [_bullet(TextSpan(text=_short(point.text), url=safe_url(point.url))) for point in section.points]
    return [_heading(_short(section.heading)), *points] if points else []


def _signature(action: Action) -> tuple[TextBlock, ...]:
    """Return the footer of a ticket text, with the hidden and visible markers of the ticket and the notification."""
    ticket, delivery = ticket_key(action), delivery_key(action)
    hidden = TextSpan(text=f"<!-- meshkit-chaos ticket={ticket} delivery={delivery} -->")
    return (
        TextBlock(kind="hidden", spans=(hidden,), needed=True),
        _line(TextSpan(text="Cause: "), TextSpan(text=clipped(_plain(cause_of(action)), 500), code=True), needed=True),
        _line(TextSpan(text=_TICKET), TextSpan(text=ticket, code=True), needed=True),
        _line(TextSpan(text=_DELIVERY), TextSpan(text=delivery, code=True), needed=True),
    )


def safe_url(url: str) -> str:
    """Return the URL if it is HTTP or HTTPS and has no character that could end a link, and otherwise ""."""
    return url if re.fullmatch(r"https?://[A-Za-z0-9\-._~:/?#@!$&+,;=%]{1,1900}", url) else ""


def fitted(
    blocks: Sequence[TextBlock], *, size: Callable[[TextBlock], int], budget: int
) -> tuple[tuple[TextBlock, ...], tuple[str, ...]]:
    """Omit optional blocks from the end until the text fits ``budget``. Return the blocks, and what was omitted.

    ``size`` measures one block, including its separator. A note in the text gives the number of omitted blocks.
    """
    note = _line(TextSpan(text=f"{len(blocks)} parts were omitted to fit the size limit."))
    room = budget - size(note) - sum(size(block) for block in blocks if block.needed)
    kept: list[TextBlock] = []
    dropped: list[str] = []
    for block in blocks:
        if block.needed:
            kept.append(block)
        elif not dropped and size(block) <= room:
            room -= size(block)
            kept.append(block)
        else:
            dropped.append("".join(span.text for span in block.spans)[:60])
    if not dropped:
        return tuple(kept), ()
    below = [*(block.kind for block in kept[1:]), "line"]
    kept = [block for block, after in zip(kept, below, strict=True) if block.kind != "heading" or after in {"bullet", "code"}]
    told = structs.replace(note, spans=(TextSpan(text=f"{len(dropped)} parts were omitted to fit the size limit."),))
    last = next((place for place, block in enumerate(kept) if block.kind in {"line", "hidden"}), len(kept))
    return (*kept[:last], told, *kept[last:]), tuple(dropped)


def _short(text: str) -> str:
    """Sanitise text for a ticket, and truncate it to the maximum length of a span."""
    return clipped(_plain(text), LONGEST_SPAN)


def _plain(text: str) -> str:
    """Return text as one printable line that cannot be mistaken for one of our markers."""
    return _unmarked(one_line(text))


def _unmarked(text: str) -> str:
    """Alter untrusted text so that none of its lines can be mistaken for one of our ticket markers."""
    return re.sub(r"(?i)(chaos (?:ticket|delivery)):", r"\1 :", text.replace("<!--", "<! --"))


def _ticket_link(ticket: Shown) -> TextSpan:
    """Return a text span that links to a ticket."""
    return TextSpan(text=f"ticket {ticket.reference}", url=safe_url(ticket.url))


def _paragraph(*spans: TextSpan, needed: bool = False) -> TextBlock:
    """Return a paragraph block. A ``needed`` block is never omitted to fit a size limit."""
    return TextBlock(kind="paragraph", spans=spans, needed=needed)


def _bullet(*spans: TextSpan) -> TextBlock:
    """Return a bullet list item of ticket text."""
    return TextBlock(kind="bullet", spans=spans)


def _heading(text: str) -> TextBlock:
    """Return a heading block of ticket text."""
    return TextBlock(kind="heading", spans=(TextSpan(text=text),))


def _line(*spans: TextSpan, needed: bool = False) -> TextBlock:
    """Return a footer line of ticket text. A ``needed`` block is never omitted to fit a size limit."""
    return TextBlock(kind="line", spans=spans, needed=needed)
