"""Truncation of a message to a channel's size limit, with a list of what was omitted.

All texts are sanitised. The title, lead and cause always stay. The other parts, from most to least important, are the first
link, the facts, the command, the trend, the list items in order, and the other links. The least important parts go first, and a
shortened list ends with the number of omitted items.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import isfinite
from typing import Final, Literal, NamedTuple

from msgspec import Struct, structs

from meshkit_chaos.notify.message_content import Fact, Link, Message, Point, Section, Trend
from meshkit_chaos.notify.text_sanitisation import sanitise_line, sanitise_lines, sanitise_url, truncate_utf16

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
