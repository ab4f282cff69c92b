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

from meshkit_chaos.deliver.escaping import cut, few_lines, one_line, web_address
from meshkit_chaos.deliver.message import Fact, Link, Message, Point, Section, Trend

_Kind = Literal["link", "fact", "command", "trend", "point"]


class Room(Struct, frozen=True, kw_only=True):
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


class Fitted(NamedTuple):
    """A message that fits a size limit, with short descriptions of the omitted parts in ``dropped``."""

    message: Message
    dropped: tuple[str, ...]


ROOM: Final = Room()


def fitted(message: Message, *, budget: int, size: Callable[[Message], int], room: Room = ROOM) -> Fitted:
    """Sanitise and shorten a message until its rendered size, as measured by ``size``, is within ``budget``."""
    whole, dropped = _plain(message, room)
    order = _order(whole)
    kept, low = len(order), 0
    if size(whole) > budget:
        while low < kept:  # binary search for the most parts that fit
            middle = (low + kept + 1) // 2
            low, kept = (middle, kept) if size(_with(whole, order[:middle])) <= budget else (low, middle - 1)
    found = whole if kept == len(order) else _with(whole, order[:kept])
    while size(found) > budget and (found.lead or found.title):
        dropped = (*dropped, "the end of the introduction")
        found = structs.replace(found, lead=cut(found.lead, len(found.lead) // 2), title=_shorter(found))
    return Fitted(found, (*_left_out(whole, order[kept:]), *dict.fromkeys(dropped)))


def _shorter(message: Message) -> str:
    """Return the title cut in half if the lead is already empty, and otherwise unchanged."""
    return message.title if message.lead else cut(message.title, len(message.title) // 2)


class _Part(NamedTuple):
    """The position of an optional part of a message: its kind, its section and its index."""

    kind: _Kind
    section: int
    at: int


def _order(message: Message) -> list[_Part]:
    """Return the parts of a message that may be omitted, the most important first."""
    order = [_Part("link", 0, 0)] if message.links else []
    order += [_Part("fact", 0, at) for at in range(len(message.facts))]
    order += [_Part("command", 0, 0)] if message.command else []
    order += [_Part("trend", 0, 0)] if message.trend is not None else []
    order += [_Part("point", at, of) for at, section in enumerate(message.sections) for of in range(len(section.points))]
    return order + [_Part("link", 0, at) for at in range(1, len(message.links))]


def _with(message: Message, parts: list[_Part]) -> Message:
    """Return the message with only these optional parts. A shortened section states how many items are missing."""
    counts: dict[tuple[_Kind, int], int] = {}
    for kind, section, _ in parts:
        counts[kind, section] = counts.get((kind, section), 0) + 1
    sections = tuple(_cut(section, counts.get(("point", at), 0)) for at, section in enumerate(message.sections))
    return structs.replace(
        message,
        links=message.links[: counts.get(("link", 0), 0)],
        facts=message.facts[: counts.get(("fact", 0), 0)],
        command=message.command if ("command", 0) in counts else "",
        trend=message.trend if ("trend", 0) in counts else None,
        sections=tuple(section for section in sections if section.points),
    )


def _cut(section: Section, kept: int) -> Section:
    """Keep the first ``kept`` items of a section, followed by "… and N more" if some but not all were omitted."""
    left = len(section.points) - kept
    if not left or not kept:
        return structs.replace(section, points=section.points[:kept])
    return structs.replace(section, points=(*section.points[:kept], Point(text=f"… and {left} more")))


def _left_out(message: Message, parts: list[_Part]) -> tuple[str, ...]:
    """Describe the parts omitted from a message, with one phrase for each kind of part and section."""
    names = {"link": "links", "fact": "facts", "command": "the command", "trend": "the trend", "point": "points"}
    counts: dict[tuple[_Kind, int], int] = {}
    for kind, section, _ in parts:
        counts[kind, section] = counts.get((kind, section), 0) + 1
    return tuple(_named(message, kind, section, names[kind], count) for (kind, section), count in counts.items())


def _named(message: Message, kind: _Kind, section: int, name: str, count: int) -> str:
    """Return a phrase for the omitted parts of one kind, such as "3 links"."""
    if kind == "point":
        return f"{count} of {len(message.sections[section].points)} points of {message.sections[section].heading!r}"
    return name if kind in {"command", "trend"} else f"{count} {name}"


def _plain(message: Message, room: Room) -> tuple[Message, tuple[str, ...]]:
    """Sanitise a message and cut each text and list to its limit. Return the message and what was omitted."""
    dropped: Mapping[str, int] = {
        "facts": len(message.facts) - room.facts,
        "sections": len(message.sections) - room.sections,
        "links": len(message.links) - room.links,
        "points": sum(max(0, len(section.points) - room.points) for section in message.sections[: room.sections]),
    }
    trend = message.trend
    return (
        Message(
            title=one_line(message.title, room.title) or "(no title)",
            lead=few_lines(message.lead, room.lead),
            tone=message.tone,
            facts=tuple(_fact(fact, room) for fact in message.facts[: room.facts]),
            sections=tuple(_section(section, room) for section in message.sections[: room.sections]),
            trend=None if trend is None else _trend(trend, room),
            command="" if len(message.command) > room.command else few_lines(message.command, room.command),
            links=tuple(_link(link, room) for link in message.links[: room.links]),
            command_label=one_line(message.command_label, room.label),
            cause=one_line(message.cause, 200),
            mention=tuple(one_line(name, room.label) for name in message.mention[: room.mentions]),
        ),
        (
            *(f"{count} {name}" for name, count in dropped.items() if count > 0),
            *(("the command",) if len(message.command) > room.command else ()),  # a truncated command is unsafe to run
        ),
    )


def _trend(trend: Trend, room: Room) -> Trend:
    """Keep a trend's newest values, replace non-finite numbers with None, and shorten its labels."""
    values = tuple(value if value is not None and isfinite(value) else None for value in trend.values[-room.values :])
    limit = trend.limit if trend.limit is not None and isfinite(trend.limit) else None
    return Trend(label=one_line(trend.label, room.label), values=values, limit=limit, unit=one_line(trend.unit, 10))


def _fact(fact: Fact, room: Room) -> Fact:
    """Sanitise a fact's label and value, and cut them to their maximum lengths."""
    return Fact(label=one_line(fact.label, room.label) or "—", value=one_line(fact.value, room.value) or "—")


def _link(link: Link, room: Room) -> Link:
    """Sanitise and shorten a link's text, and remove its URL unless that is a safe HTTP or HTTPS URL."""
    url = web_address(link.url)
    return Link(text=one_line(link.text, room.label) or url or "—", url=url)


def _section(section: Section, room: Room) -> Section:
    """Sanitise a section, and cut its texts and its list of items to the limits."""
    points = tuple(
        structs.replace(point, text=one_line(point.text, room.point) or "—", url=web_address(point.url))
        for point in section.points[: room.points]
    )
    whole = Section(heading=one_line(section.heading, room.heading) or "—", points=points)
    left = len(section.points) - len(points)
    return whole if left <= 0 else structs.replace(whole, points=(*points, Point(text=f"… and {left} more")))
