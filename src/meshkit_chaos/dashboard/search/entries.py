"""The entries of the search page, grouped by kind. Entries that do not fit on the page are counted."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.report.escape import clipped, one_line
from meshkit_chaos.scenario.names import name_key

MAX_ANSWERS: Final = 200
"""The maximum number of search results of one kind."""
VISIBLE: Final = 12
"""The number of entries in a group that are initially visible. The rest are collapsed."""
_LONGEST: Final = 120
_MARKUP: Final = 40


class SearchEntry(Struct, frozen=True, kw_only=True):
    """A searchable link on the search page. ``detail`` holds additional text that searches match against."""

    title: str
    href: str
    detail: str = ""

    @property
    def text(self) -> str:
        """The normalized title and detail, which search words are matched against."""
        return name_key(f"{self.title} {self.detail}")

    @property
    def size(self) -> int:
        """The approximate size of the entry on the page, in bytes."""
        return (
            len(self.title.encode("utf-8", "replace")) + len(self.detail.encode("utf-8", "replace")) + len(self.href) + _MARKUP
        )


class SearchGroup(Struct, frozen=True, kw_only=True):
    """The search entries of one kind. ``left`` is the number of entries that did not fit on the page."""

    noun: str
    entries: tuple[SearchEntry, ...]
    left: int = 0

    @property
    def in_sight(self) -> tuple[SearchEntry, ...]:
        """The entries that are visible without expanding the group."""
        return self.entries[: len(self.entries) - len(self.behind)]

    @property
    def behind(self) -> tuple[SearchEntry, ...]:
        """The collapsed entries. A single entry is never collapsed, because the toggle also takes up a line."""
        return self.entries[VISIBLE:] if len(self.entries) > VISIBLE + 1 else ()


def matching(noun: str, ones: Iterable[SearchEntry], words: Sequence[str]) -> SearchGroup:
    """Return a group of the entries that contain all the words, limited to ``MAX_MATCHES``."""
    fitting = [one for one in ones if all(word in one.text for word in words)]
    return SearchGroup(noun=noun, entries=tuple(fitting[:MAX_ANSWERS]), left=max(0, len(fitting) - MAX_ANSWERS))


def fitting(noun: str, ones: Iterable[SearchEntry], room: int) -> SearchGroup:
    """Return a group of the leading entries that fit into ``max_bytes``, with a count of the rest."""
    entries: list[SearchEntry] = []
    left = 0
    for one in ones:
        room -= one.size
        if room >= 0:
            entries.append(one)
        else:
            left += 1
    return SearchGroup(noun=noun, entries=tuple(entries), left=left)


def shortened(text: str) -> str:
    """Reduce text to one line that is short enough for a search entry."""
    return clipped(one_line(text), _LONGEST)


def joined(parts: Iterable[str]) -> str:
    """Shorten the non-empty parts and join them with middle dots."""
    return " · ".join(shortened(part) for part in parts if part)
