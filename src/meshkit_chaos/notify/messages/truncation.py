"""Sanitisation of untrusted text, and truncation of a message to a channel's size limit.

All texts are sanitised. The title, lead and cause always stay. The other parts, from most to least important, are the first
link, the facts, the command, the trend, the list items in order, and the other links. The least important parts go first, and a
shortened list ends with the number of omitted items.
"""

import re
from collections.abc import Callable, Mapping
from math import isfinite
from typing import Final, Literal, NamedTuple

from msgspec import Struct, structs

from meshkit_chaos.base.escaping import FLAG_EMOJI
from meshkit_chaos.notify.messages.content import Fact, Link, Message, Point, Section, Trend

# Sanitisation and truncation of untrusted text, which every channel applies before its own escaping.
#
# The result has no control characters, lone surrogates or bidirectional overrides. Lengths are in UTF-16 units, as browsers and
# chat services count them.

_BIDI_CONTROLS: Final = "\u202a-\u202e\u2066-\u2069"
_INVISIBLE: Final = "\u00ad\u180e\u200b\u2060-\u2064\u206a-\u206f\ufeff\ufff9-\ufffb\U000e0000-\U000e0fff"
_LINE_BREAKS: Final = re.compile("\r\n|[\r\x0b\x0c\x85\u2028\u2029]")
_FORBIDDEN: Final = re.compile(f"({FLAG_EMOJI})|[\x00-\x08\x0e-\x1f\x7f-\x9f{_BIDI_CONTROLS}{_INVISIBLE}]")
_SURROGATES: Final = re.compile("[\ud800-\udfff\ufffe\uffff]")
_SAFE_URL: Final = re.compile(
    r"https?://(?:[a-z0-9.-]+|\[[0-9a-f:.]+\])(?::[0-9]{1,5})?(?:[/?#][!#-;=?-\[\]_a-z~]*)?", re.IGNORECASE | re.ASCII
)
"""An HTTP or HTTPS URL without credentials, and without quotes or spaces that could end an attribute or a link."""
_SCAN_FACTOR: Final = 4
"""The multiple of the length limit that is read from a long text. The rest is ignored."""


def sanitise_text(text: str) -> str:
    """Remove control and invisible characters, normalise line breaks, and replace invalid code points."""
    text = _LINE_BREAKS.sub("\n", text).replace("\t", " ")
    return _SURROGATES.sub("\N{REPLACEMENT CHARACTER}", _FORBIDDEN.sub(lambda found: found[1] or "", text))


def sanitise_line(text: str, limit: int) -> str:
    """Sanitise text, join it into one line, and truncate it to ``limit`` UTF-16 units."""
    return truncate_utf16(
        " ".join(sanitise_text(text[: limit * _SCAN_FACTOR]).split()), limit, incomplete=len(text) > limit * _SCAN_FACTOR
    )


def sanitise_lines(text: str, limit: int) -> str:
    """Sanitise text, remove its blank lines, and truncate it to ``limit`` UTF-16 units."""
    lines = (" ".join(line.split()) for line in sanitise_text(text[: limit * _SCAN_FACTOR]).split("\n"))
    return truncate_utf16("\n".join(line for line in lines if line), limit, incomplete=len(text) > limit * _SCAN_FACTOR)


def utf16_length(text: str) -> int:
    return len(text.encode("utf-16-le", "surrogatepass")) // 2


def truncate_utf16(text: str, limit: int, *, incomplete: bool = False) -> str:
    """Truncate text to ``limit`` UTF-16 units, ending in an ellipsis. ``incomplete`` forces the ellipsis."""
    if utf16_length(text) <= limit and not incomplete:
        return text
    count, used = 0, 1
    for character in text:
        used += utf16_length(character)
        if used > limit:
            break
        count += 1
    return f"{text[:count]}…" if limit else ""


def sanitise_url(url: str, limit: int = 2000) -> str:
    """Return the URL if it is a safe HTTP or HTTPS link within the limit, and otherwise "".

    A long URL is not truncated, because it would then lead elsewhere.
    """
    return url if len(url) <= limit and _SAFE_URL.fullmatch(url) else ""


_PartKind = Literal["link", "fact", "command", "trend", "point"]


class MessageLimits(Struct, frozen=True, kw_only=True):
    """The maximum length of each text in a message, in UTF-16 units, and the maximum number of each kind of part."""

    title: int = 140
    lead: int = 1000
    label: int = 60
    value: int = 300
    heading: int = 140
    point: int = 500
    command: int = 1000
    facts: int = 12
    points: int = 200
    sections: int = 12
    links: int = 5
    values: int = 100
    mentions: int = 50


class FittedMessage(NamedTuple):
    """A message that fits a size limit, with short descriptions of the omitted parts in ``dropped``."""

    message: Message
    dropped: tuple[str, ...]


DEFAULT_LIMITS: Final = MessageLimits()


def fit_message(
    message: Message, *, budget: int, size: Callable[[Message], int], limits: MessageLimits = DEFAULT_LIMITS
) -> FittedMessage:
    """Sanitise and shorten a message until its rendered size, as measured by ``size``, is within ``budget``."""
    whole, dropped = _apply_limits(message, limits)
    order = _rank_parts(whole)
    kept, low = len(order), 0
    if size(whole) > budget:
        while low < kept:  # binary search for the most parts that fit
            middle = (low + kept + 1) // 2
            low, kept = (middle, kept) if size(_keep_parts(whole, order[:middle])) <= budget else (low, middle - 1)
    result = whole if kept == len(order) else _keep_parts(whole, order[:kept])
    while size(result) > budget and (result.lead or result.title):
        dropped = (*dropped, "the end of the introduction")
        result = structs.replace(result, lead=truncate_utf16(result.lead, len(result.lead) // 2), title=_shorten_title(result))
    return FittedMessage(result, (*_describe_omitted(whole, order[kept:]), *dict.fromkeys(dropped)))


def _shorten_title(message: Message) -> str:
    """Return the message's title cut in half if its first paragraph (``lead``) is already empty, or else unchanged."""
    return message.title if message.lead else truncate_utf16(message.title, len(message.title) // 2)


class _Part(NamedTuple):
    """The position of a message part that may be omitted to save space: its kind, its section and its index (``at``)."""

    kind: _PartKind
    section: int
    at: int


def _rank_parts(message: Message) -> list[_Part]:
    """Return the parts of a message that may be omitted, the most important first."""
    order = [_Part("link", 0, 0)] if message.links else []
    order += [_Part("fact", 0, index) for index in range(len(message.facts))]
    order += [_Part("command", 0, 0)] if message.command else []
    order += [_Part("trend", 0, 0)] if message.trend is not None else []
    order += [
        _Part("point", index, item) for index, section in enumerate(message.sections) for item in range(len(section.points))
    ]
    return order + [_Part("link", 0, index) for index in range(1, len(message.links))]


def _keep_parts(message: Message, parts: list[_Part]) -> Message:
    """Return the message with only these optional parts. A shortened section states how many items are missing."""
    counts: dict[tuple[_PartKind, int], int] = {}
    for kind, section, _ in parts:
        counts[kind, section] = counts.get((kind, section), 0) + 1
    sections = tuple(_truncate_section(section, counts.get(("point", at), 0)) for at, section in enumerate(message.sections))
    return structs.replace(
        message,
        links=message.links[: counts.get(("link", 0), 0)],
        facts=message.facts[: counts.get(("fact", 0), 0)],
        command=message.command if ("command", 0) in counts else "",
        trend=message.trend if ("trend", 0) in counts else None,
        sections=tuple(section for section in sections if section.points),
    )


def _truncate_section(section: Section, kept: int) -> Section:
    """Keep the first ``kept`` items of a section, followed by "… and N more" if some but not all were omitted."""
    omitted = sum(point.count for point in section.points[kept:])
    if not omitted or not kept:
        return structs.replace(section, points=section.points[:kept])
    return structs.replace(section, points=(*section.points[:kept], Point(text=f"… and {omitted} more", count=omitted)))


def _describe_omitted(message: Message, parts: list[_Part]) -> tuple[str, ...]:
    """Describe the parts omitted from a message, with one phrase for each kind of part and section."""
    names = {"link": "links", "fact": "facts", "command": "the command", "trend": "the trend", "point": "points"}
    counts: dict[tuple[_PartKind, int], int] = {}
    for kind, section, _ in parts:
        counts[kind, section] = counts.get((kind, section), 0) + 1
    return tuple(_describe_omission(message, kind, section, names[kind], count) for (kind, section), count in counts.items())


def _describe_omission(message: Message, kind: _PartKind, section: int, name: str, count: int) -> str:
    """Return a phrase for the parts of one kind that were omitted to fit a message's size limit, such as "3 links"."""
    if kind == "point":
        return f"{count} of {len(message.sections[section].points)} points of {message.sections[section].heading!r}"
    return name if kind in {"command", "trend"} else f"{count} {name}"


def _apply_limits(message: Message, limits: MessageLimits) -> tuple[Message, tuple[str, ...]]:
    """Sanitise a message and cut each text and list to its limit. Return the message and what was omitted."""
    dropped: Mapping[str, int] = {
        "facts": len(message.facts) - limits.facts,
        "sections": len(message.sections) - limits.sections,
        "links": len(message.links) - limits.links,
        "points": sum(max(0, len(section.points) - limits.points) for section in message.sections[: limits.sections]),
    }
    trend = message.trend
    return (
        Message(
            title=sanitise_line(message.title, limits.title) or "(no title)",
            lead=sanitise_lines(message.lead, limits.lead),
            tone=message.tone,
            facts=tuple(_limit_fact(fact, limits) for fact in message.facts[: limits.facts]),
            sections=tuple(_limit_section(section, limits) for section in message.sections[: limits.sections]),
            trend=None if trend is None else _limit_trend(trend, limits),
            command="" if len(message.command) > limits.command else sanitise_lines(message.command, limits.command),
            links=tuple(_limit_link(link, limits) for link in message.links[: limits.links]),
            command_label=sanitise_line(message.command_label, limits.label),
            cause=sanitise_line(message.cause, 200),
            mention=tuple(sanitise_line(name, limits.label) for name in message.mention[: limits.mentions]),
        ),
        (
            *(f"{count} {name}" for name, count in dropped.items() if count > 0),
            *(("the command",) if len(message.command) > limits.command else ()),  # a truncated command is unsafe to run
        ),
    )


def _limit_trend(trend: Trend, limits: MessageLimits) -> Trend:
    """Cut a message's sparkline to its newest values, replace non-finite numbers with None, and shorten its labels."""
    values = tuple(value if value is not None and isfinite(value) else None for value in trend.values[-limits.values :])
    limit = trend.limit if trend.limit is not None and isfinite(trend.limit) else None
    return Trend(label=sanitise_line(trend.label, limits.label), values=values, limit=limit, unit=sanitise_line(trend.unit, 10))


def _limit_fact(fact: Fact, limits: MessageLimits) -> Fact:
    """Sanitise a fact's label and value, and cut them to their maximum lengths."""
    return Fact(label=sanitise_line(fact.label, limits.label) or "—", value=sanitise_line(fact.value, limits.value) or "—")


def _limit_link(link: Link, limits: MessageLimits) -> Link:
    """Sanitise and shorten a link's text, and remove its URL unless that is a safe HTTP or HTTPS URL."""
    url = sanitise_url(link.url)
    return Link(text=sanitise_line(link.text, limits.label) or url or "—", url=url)


def _limit_section(section: Section, limits: MessageLimits) -> Section:
    """Sanitise a section, and cut its texts and its list of items to the limits."""
    points = tuple(
        structs.replace(point, text=sanitise_line(point.text, limits.point) or "—", url=sanitise_url(point.url))
        for point in _truncate_section(section, limits.points).points
    )
    return Section(heading=sanitise_line(section.heading, limits.heading) or "—", points=points)
