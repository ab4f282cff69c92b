"""The channel-independent content of a notification, which each channel renders, escapes and shortens itself.

Texts contain no markup and no secrets. Lists are ordered by importance, so a channel that lacks space omits items from the end.
"""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

Tone = Literal["good", "bad", "unsure", "neutral"]
"""The colour and mark of a message or item. ``unsure`` is never shown as ``good``, because a pass needs evidence."""


class Link(Struct, frozen=True, kw_only=True):
    """A link to more information. It is shown as a link only if ``url`` uses http or https."""

    text: str
    url: str


class Fact(Struct, frozen=True, kw_only=True):
    """A name and its value, such as *commit* and *4f2a91c*."""

    label: str
    value: str


class Point(Struct, frozen=True, kw_only=True):
    """One bullet point of a list in a notification, with an optional link. ``count``: how many items it names."""

    text: str
    tone: Tone = "neutral"
    url: str = ""
    count: int = 1


class Section(Struct, frozen=True, kw_only=True):
    """A list of bullet points under a heading in a notification."""

    heading: str
    points: tuple[Point, ...]


class Trend(Struct, frozen=True, kw_only=True):
    """A series of values for a sparkline, oldest first. None is a nightly run without a value. ``limit`` is in the same
    unit.
    """

    label: str
    values: tuple[float | None, ...]
    limit: float | None = None
    unit: str = "s"


class Message(Struct, frozen=True, kw_only=True):
    """The content of one notification.

    ``title`` and ``lead`` (the first paragraph) are always shown, shortened if necessary. ``command`` is a command to run,
    shown under ``command_label``. ``cause`` is the failure's key, which is used to find its ticket. ``mention`` lists owners by
    the names that scenarios use, which each channel maps to its own accounts.
    """

    title: str
    lead: str
    tone: Tone
    facts: tuple[Fact, ...] = ()
    sections: tuple[Section, ...] = ()
    trend: Trend | None = None
    command: str = ""
    links: tuple[Link, ...] = ()
    cause: str = ""
    mention: tuple[str, ...] = ()
    command_label: str = "To reproduce"
