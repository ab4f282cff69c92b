"""The entries of the search page, grouped by kind. Entries that do not fit on the page are counted."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.report.text_escaping import one_line, truncate
from meshkit_chaos.scenario.owner_and_tag_matching import name_key

MAX_MATCHES: Final = 200
"""The maximum number of search results of one kind."""
VISIBLE_ENTRIES: Final = 12
"""The number of entries in a group that are initially visible. The rest are collapsed."""
_MAX_TEXT_LENGTH: Final = 120
_ENTRY_MARKUP_BYTES: Final = 40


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
            len(self.title.encode("utf-8", "replace"))
            + len(self.detail.encode("utf-8", "replace"))
            + len(self.href)
            + _ENTRY_MARKUP_BYTES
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
        return self.entries[VISIBLE_ENTRIES:] if len(self.entries) > VISIBLE_ENTRIES + 1 else ()


def group_matching_entries(noun: str, entries: Iterable[SearchEntry], words: Sequence[str]) -> SearchGroup:
    """Return a group of the entries that contain all the words, limited to ``MAX_MATCHES``."""
    matches = [one for one in entries if all(word in one.text for word in words)]
    return SearchGroup(noun=noun, entries=tuple(matches[:MAX_MATCHES]), left=max(0, len(matches) - MAX_MATCHES))


def group_fitting_entries(noun: str, candidates: Iterable[SearchEntry], max_bytes: int) -> SearchGroup:
    """Return a group of the leading entries that fit into ``max_bytes``, with a count of the rest."""
    entries: list[SearchEntry] = []
    omitted = 0
    for entry in candidates:
        max_bytes -= entry.size
        if max_bytes >= 0:
            entries.append(entry)
        else:
            omitted += 1
    return SearchGroup(noun=noun, entries=tuple(entries), left=omitted)


def shorten_text(text: str) -> str:
    """Reduce text to one line that is short enough for a search entry."""
    return truncate(one_line(text), _MAX_TEXT_LENGTH)


def join_details(parts: Iterable[str]) -> str:
    """Shorten the non-empty parts and join them with middle dots."""
    return " · ".join(shorten_text(part) for part in parts if part)
