"""Read a user's history file: maps in EDN or JSON, one after another or inside one vector, list or array."""

import re
from array import array
from collections.abc import Callable, Iterator
from typing import Final

import msgspec

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.slo.consistency.edn import NAME, STRING, parse_edn
from meshkit_chaos.slo.consistency.jepsen_format import NEMESIS, Event, Places, not_an_event
from meshkit_chaos.slo.consistency.operations import format_value

MAX_DEPTH: Final = 100
MAX_EVENT_LENGTH: Final = 64 * 2**20
"""In characters. It is twice the largest response that a workload records."""
MAX_FILE_LENGTH: Final = 2**30
"""About ten million events, which need several GB of memory."""
SPLIT_HINT: Final = "split the history by key, and pass the parts as separate files"
_CHUNK_LENGTH: Final = 2**18

# Neither pattern backtracks, and both fail if the text ends too early. A tag is as in `#jepsen.history.Op{...}`.
_NEXT_ITEM: Final = re.compile(rf"(?:[\s,]++|;[^\n]*+\n|#[a-zA-Z]{NAME}*+)*+(#_|[^;#]|#(?=[^a-zA-Z]))")
_NEXT_BRACKET: Final = re.compile(rf'(?:[^"()\[\]{{}};\\]++|{STRING}|;[^\n]*+\n|\\.)*+([()\[\]{{}}])', re.DOTALL)
_JSON_OBJECT: Final = re.compile(r'\{\s*"')


class HistoryFile(Places):
    """A history that is parsed while it is read. An event's position is its number in the file, because lines may be shared.

    ``read`` returns up to that many characters, and an empty string at the end.
    """

    def __init__(self, name: str, read: Callable[[int], str]) -> None:
        super().__init__(name)
        self._read = read
        self._text, self._at, self._line, self._length = "", 0, 1, 0
        self._ended = False
        self._lines = array("L", [0])

    def line(self, position: int) -> int:
        """Return the line in which an event begins."""
        return self._lines[position]

    def shares_line(self, position: int) -> bool:
        """Return whether the line is not enough to find an event."""
        return self._lines[position - 1 : position + 2].count(self._lines[position]) > 1

    def events(self) -> Iterator[tuple[int, Event]]:
        """Yield each client's event with its position. Raises UsageError."""
        for text in self._split_maps():
            try:
                data = text.encode()  # fails for bytes that were not UTF-8
                fields = msgspec.json.decode(data) if _JSON_OBJECT.match(text) else parse_edn(text)
                event = None if fields.get("process") == NEMESIS else msgspec.convert(fields, Event)
            except (msgspec.MsgspecError, ValueError) as error:
                raise not_an_event(self.prefix(len(self._lines) - 1), error) from error
            if event is not None:
                yield len(self._lines) - 1, event

    def _split_maps(self) -> Iterator[str]:
        """Yield the text of each event, after recording its line."""
        closer, discards = "", 0
        while item := self._next_item():
            if item == "{":
                line, text = self._line, self._take_map()
                if discards:
                    discards -= 1
                else:
                    self._lines.append(line)
                    yield text
            elif item == "#_":
                discards += 1
            elif item in "[(" and not closer and len(self._lines) == 1:
                closer = "]" if item == "[" else ")"
            elif item == closer:
                if self._next_item():
                    raise self._error(f"the file goes on after the closing {closer}", "put each history in its own file")
                return
            else:
                found = self._text[self._at - len(item) : self._at + 40].partition("\n")[0]
                raise not_an_event(f"{self.name}:{self._line}", f"found {format_value(found)}, but expected a map")
        if closer:
            raise self._error(f"the file ends without the closing {closer}", "check that the file was copied completely")

    def _next_item(self) -> str:
        """Skip spaces, commas, comments and tags. Take what follows them, or return an empty string at the end."""
        while (found := _NEXT_ITEM.match(self._text, self._at)) is None:
            if not self._read_more():
                return ""
        self._advance(found.end())
        return found[1]

    def _take_map(self) -> str:
        """Take the rest of the map whose opening brace was just taken, and return all of it."""
        depth, length = 1, 0
        while depth:
            if found := _NEXT_BRACKET.match(self._text, self._at + length):
                depth, length = depth + (1 if found[1] in "([{" else -1), found.end() - self._at
            elif not self._read_more():
                raise self._error("this event does not end", "check its quotes and brackets, and that the file is complete")
            if depth > MAX_DEPTH:
                raise self._error(f"this event is nested more than {MAX_DEPTH} levels deep", "replace such values by ids")
        text = "{" + self._text[self._at : self._at + length]
        self._advance(self._at + length)
        return text

    def _advance(self, to: int) -> None:
        self._line += self._text.count("\n", self._at, to)
        self._at = to

    def _read_more(self) -> bool:
        """Extend the text that has not been taken, and return whether there was more. Doubling it keeps the time linear."""
        rest = self._text[self._at :]
        if len(rest) >= MAX_EVENT_LENGTH:
            problem = f"this event does not end within {MAX_EVENT_LENGTH:,} characters"
            raise self._error(problem, f"check its quotes and brackets, or {SPLIT_HINT}")
        more = "" if self._ended else self._read(min(max(_CHUNK_LENGTH, len(rest)), MAX_EVENT_LENGTH - len(rest)))
        self._length += len(more)
        check_length(self.name, self._length)
        if not more and not self._ended:
            self._ended, more = True, "\n"  # ends a final comment
        self._text, self._at = rest + more, 0
        return bool(more)

    def _error(self, problem: str, hint: str) -> UsageError:
        return UsageError(f"{self.name}:{self._line}: {problem}", hint=hint)


def check_length(name: str, length: int) -> None:
    """Raise UsageError if a history is too large to check."""
    if length > MAX_FILE_LENGTH:
        raise UsageError(f"{name} is larger than the limit of {MAX_FILE_LENGTH:,} bytes", hint=SPLIT_HINT)
