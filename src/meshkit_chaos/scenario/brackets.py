"""Editing of YAML lists and mappings that are written in flow style, with brackets."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import yaml
from yaml.events import Event, MappingEndEvent, MappingStartEvent, SequenceEndEvent, SequenceStartEvent

_OPENING: Final = (MappingStartEvent, SequenceStartEvent)
_CLOSING: Final = (MappingEndEvent, SequenceEndEvent)
_Loader: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class Brackets(NamedTuple):
    """The position of a YAML list or mapping that is written in flow style, with brackets.

    Positions are character offsets into ``whole``. ``last`` is the start and end of the last item, or None if there are no
    items.
    """

    whole: str
    start: int
    end: int
    last: tuple[int, int] | None

    @classmethod
    def of(cls, text: str, key: str | None = None) -> Brackets | None:
        """Locate the value of a top-level key, or the whole document. Return None if it is not in flow style."""
        events: Iterator[Any] = iter(yaml.parse(text, Loader=_Loader))
        first = next(event for event in events if type(event) in _OPENING)
        while key is not None:
            name, first = next(events), next(events)
            if name.value == key:
                break
            _end_of(first, events)
        if type(first) not in _OPENING or text[first.start_mark.index] not in "[{":
            return None
        last = None
        for begins in events:
            if type(begins) in _CLOSING:
                return cls(text, first.start_mark.index, begins.end_mark.index, last)
            ends = _end_of(begins if text[first.start_mark.index] == "[" else next(events), events)
            last = (begins.start_mark.index, ends.end_mark.index)
        return None

    @property
    def text(self) -> str:
        """The source text of the collection, including its brackets."""
        return self.whole[self.start : self.end]

    def with_more(self, added: Any) -> str:
        """Return the YAML text with items appended to this collection, on separate lines if the last item has its own."""
        items = [json.dumps(item, ensure_ascii=False) for item in added] if isinstance(added, list) else _pairs(added)
        if self.last is None:
            return self.whole[: self.start + 1] + ", ".join(items) + self.whole[self.start + 1 :]
        begins, ends = self.last
        before = self.whole[:begins]
        own_line = before[len(before.rstrip(" \t")) - 1 :]
        between = ("\r" if "\r\n" in self.whole else "") + own_line if own_line.startswith("\n") else " "
        return self.whole[:ends] + "".join(f",{between}{item}" for item in items) + self.whole[ends:]


def _pairs(added: dict[str, Any]) -> list[str]:
    """Format each entry of a mapping as ``"key": value``."""
    return [f"{json.dumps(name, ensure_ascii=False)}: {json.dumps(value, ensure_ascii=False)}" for name, value in added.items()]


def _end_of(begins: Event, events: Iterator[Any]) -> Any:
    """Consume parser events up to the end of the YAML node that begins with ``start``, and return the last event."""
    depth, event = int(type(begins) in _OPENING), begins
    while depth:
        event = next(events)
        depth += (type(event) in _OPENING) - (type(event) in _CLOSING)
    return event
