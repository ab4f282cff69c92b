"""The text of tickets and comments as markup-free blocks, and the markers by which they are found again.

Blocks are ordered by importance, and are rendered as GitHub Markdown or in Jira's document format. ``fit_blocks`` omits blocks
from the end to fit a tracker's limit, except those that are ``needed``. Every text has two marker lines, one for the failure
cause and one for the notification, so that both can be found if our own records are lost.
"""

import re
from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.notify.messages.content import Message, Section, sparkline
from meshkit_chaos.notify.model import NotifyAction
from meshkit_chaos.notify.tickets.lifecycle import TicketStep, TrackerTicket

BlockKind = Literal["paragraph", "heading", "bullet", "code", "line", "hidden"]
MAX_SPAN_LENGTH: Final = 2000
MAX_TITLE_LENGTH: Final = 240
"""GitHub accepts titles of 256 characters, and Jira of 255."""
_KEY_DIGITS: Final = 16
_TICKET_MARKER: Final = "Chaos ticket: "
_DELIVERY_MARKER: Final = "Chaos delivery: "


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

    kind: BlockKind
    spans: tuple[TextSpan, ...]
    needed: bool = False


class TrackerOwner(Struct, frozen=True, kw_only=True):
    """The owner of a failure as an issue tracker knows them. ``assignee`` is empty if no one can be assigned."""

    name: str = ""
    assignee: str = ""
    mention: str = ""


def ticket_topic(action: NotifyAction) -> str:
    """Return the text that identifies what a notification's ticket is about, normally the failure's key.

    All test messages of a channel have the same topic, so that they create only one ticket.
    """
    if action.occasion == "test":
        return f"test message of {action.channel}"
    return action.qualify_key(action.message.cause or action.thread)


def ticket_key(action: NotifyAction) -> str:
    """Return the 16-digit hexadecimal key that marks the ticket of a notification's failure cause."""
    return sha256(ticket_topic(action).encode("utf-8", "replace")).hexdigest()[:_KEY_DIGITS]


def delivery_key(action: NotifyAction) -> str:
    """Return the 16-digit hexadecimal key that marks the description or comment that a notification wrote."""
    return sha256(action.qualify_key(action.key).encode("utf-8", "replace")).hexdigest()[:_KEY_DIGITS]


def ticket_label(key: str) -> str:
    """Return the tracker label for a ticket key."""
    return f"chaos-{key}"


def has_ticket_marker(text: str, key: str) -> bool:
    """Return whether a ticket's text has the footer line that identifies it as our ticket for the failure ``key``."""
    return _has_marker_line(text, _TICKET_MARKER, key)


def has_delivery_marker(text: str, key: str) -> bool:
    """Return whether a ticket's text or comment has the footer line that shows that the notification ``key`` wrote it."""
    return _has_marker_line(text, _DELIVERY_MARKER, key)


def _has_marker_line(text: str, label: str, key: str) -> bool:
    """Return whether a whole line of a ticket's text is our identifying footer line with this label and key.

    The line may be visible, or hidden in an HTML comment. A quoted line does not count.
    """
    name = label.split()[1].rstrip(":")
    visible = rf"{re.escape(label)}`?{key}`?"
    hidden = rf"<!-- meshkit-chaos(?: [a-z]+=[0-9a-f]+)*? {name}={key}(?: [a-z]+=[0-9a-f]+)* -->"
    line = re.compile(f"{visible}|{hidden}")
    return any(line.fullmatch(found.rstrip()) for found in text.splitlines())


def ticket_title(message: Message) -> str:
    """Return a message's title as one line that fits the title of a ticket."""
    return truncate(one_line(message.title), MAX_TITLE_LENGTH) or "(no title)"


def build_description(action: NotifyAction, step: TicketStep, owner: TrackerOwner) -> tuple[TextBlock, ...]:
    """Build the description of a new ticket: the message, the owner, why it was opened, and a footer with its keys."""
    blocks = [*_message_blocks(action.message)]
    if step.earlier is not None:
        blocks.insert(
            1, _paragraph(TextSpan(text="This failure was resolved before: "), _ticket_link(step.earlier), TextSpan(text="."))
        )
    if owner.name:
        owner_span = TextSpan(text=_clip_span(owner.name), mention=owner.mention)
        blocks.append(_paragraph(TextSpan(text="Owner: "), owner_span, needed=True))
    why = (
        f"Why this ticket was opened: {_clip_span(action.reason).rstrip('.')}. Updates are added as comments, and the "
        "ticket is "
        "closed when the failure is resolved."
    )
    return (*blocks, _footer_line(TextSpan(text=why)), *_marker_blocks(action))


def build_comment(action: NotifyAction, step: TicketStep) -> tuple[TextBlock, ...]:
    """Build the comment for an existing ticket: why it is updated, reopened or closed, the message, and a footer with keys."""
    prefix = {"reopen": "Reopened: ", "close": "Closed: "}.get(step.do, "")
    sentence = f"{prefix}{step.reason}."
    first = _paragraph(TextSpan(text=sentence[:1].upper() + sentence[1:], strong=True), needed=True)
    return (first, *_message_blocks(action.message), *_marker_blocks(action))


def build_duplicate_comment(action: NotifyAction, kept: TrackerTicket) -> tuple[TextBlock, ...]:
    """Build the comment for a ticket that is closed as a duplicate of ``kept``."""
    text = "This ticket duplicates an older ticket for the same failure. Updates continue in "
    return (_paragraph(TextSpan(text=text), _ticket_link(kept), TextSpan(text="."), needed=True), *_marker_blocks(action))


def _message_blocks(message: Message) -> list[TextBlock]:
    """Convert a notification's first paragraph, facts, trend, links, command and lists to blocks of ticket text."""
    blocks = [_paragraph(TextSpan(text=_clip_span(message.lead) or ticket_title(message)), needed=True)]
    for fact in message.facts:
        value = TextSpan(text=_clip_span(fact.value), code=True) if fact.value.strip() else TextSpan(text="(nothing)")
        blocks.append(_bullet(TextSpan(text=_clip_span(fact.label), strong=True), TextSpan(text=": "), value))
    if message.trend is not None:
        blocks.append(_paragraph(TextSpan(text=_clip_span(sparkline(message.trend)), code=True)))
    for link in message.links:
        blocks.append(_bullet(TextSpan(text=_clip_span(link.text), url=safe_url(link.url))))
    if message.command.strip() and len(message.command) <= MAX_SPAN_LENGTH:  # a truncated command is unsafe to run
        blocks.append(_heading(message.command_label))
        blocks.append(TextBlock(kind="code", spans=(TextSpan(text=_break_markers(message.command)),)))
    for section in message.sections:
        blocks.extend(_section_blocks(section))
    return blocks


def _section_blocks(section: Section) -> list[TextBlock]:
    """Convert a message section to a heading and bullets, or to nothing if it has no items."""
    points = [_bullet(TextSpan(text=_clip_span(point.text), url=safe_url(point.url))) for point in section.points]
    return [_heading(_clip_span(section.heading)), *points] if points else []


def _marker_blocks(action: NotifyAction) -> tuple[TextBlock, ...]:
    """Return the footer of a ticket or comment, with the keys by which the ticket and the notification are found again.

    The keys appear both as visible lines and in a hidden HTML comment.
    """
    ticket, delivery = ticket_key(action), delivery_key(action)
    hidden = TextSpan(text=f"<!-- meshkit-chaos ticket={ticket} delivery={delivery} -->")
    return (
        TextBlock(kind="hidden", spans=(hidden,), needed=True),
        _footer_line(
            TextSpan(text="Cause: "), TextSpan(text=truncate(_sanitise(ticket_topic(action)), 500), code=True), needed=True
        ),
        _footer_line(TextSpan(text=_TICKET_MARKER), TextSpan(text=ticket, code=True), needed=True),
        _footer_line(TextSpan(text=_DELIVERY_MARKER), TextSpan(text=delivery, code=True), needed=True),
    )


def safe_url(url: str) -> str:
    """Return the URL if it is HTTP or HTTPS and has no character that could end a link, and otherwise ""."""
    return url if re.fullmatch(r"https?://[A-Za-z0-9\-._~:/?#@!$&+,;=%]{1,1900}", url) else ""


def fit_blocks(
    blocks: Sequence[TextBlock], *, size: Callable[[TextBlock], int], budget: int
) -> tuple[tuple[TextBlock, ...], tuple[str, ...]]:
    """Omit optional blocks from the end until the text fits ``budget``. Return the blocks, and what was omitted.

    ``size`` measures one block, including its separator. A note in the text gives the number of omitted blocks.
    """
    note = _footer_line(TextSpan(text=f"{len(blocks)} parts were omitted to fit the size limit."))
    remaining = budget - size(note) - sum(size(block) for block in blocks if block.needed)
    kept: list[TextBlock] = []
    dropped: list[str] = []
    for block in blocks:
        if block.needed:
            kept.append(block)
        elif not dropped and size(block) <= remaining:
            remaining -= size(block)
            kept.append(block)
        else:
            dropped.append("".join(span.text for span in block.spans)[:60])
    if not dropped:
        return tuple(kept), ()
    below = [*(block.kind for block in kept[1:]), "line"]
    kept = [block for block, after in zip(kept, below, strict=True) if block.kind != "heading" or after in {"bullet", "code"}]
    final_note = structs.replace(note, spans=(TextSpan(text=f"{len(dropped)} parts were omitted to fit the size limit."),))
    last = next((index for index, block in enumerate(kept) if block.kind in {"line", "hidden"}), len(kept))
    return (*kept[:last], final_note, *kept[last:]), tuple(dropped)


def _clip_span(text: str) -> str:
    """Sanitise text for a ticket, and truncate it to the maximum length of a span."""
    return truncate(_sanitise(text), MAX_SPAN_LENGTH)


def _sanitise(text: str) -> str:
    """Return text as one printable line that cannot be mistaken for the footer lines that identify our tickets."""
    return _break_markers(one_line(text))


def _break_markers(text: str) -> str:
    """Alter untrusted text so that it cannot imitate the footer lines by which we recognise our tickets and comments."""
    return re.sub(r"(?i)(chaos (?:ticket|delivery)):", r"\1 :", text.replace("<!--", "<! --"))


def _ticket_link(ticket: TrackerTicket) -> TextSpan:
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


def _footer_line(*spans: TextSpan, needed: bool = False) -> TextBlock:
    """Return a footer line of ticket text. A ``needed`` block is never omitted to fit a size limit."""
    return TextBlock(kind="line", spans=spans, needed=needed)
