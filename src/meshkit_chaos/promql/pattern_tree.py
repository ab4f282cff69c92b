"""The tree of a regular expression, and sets of characters as ranges of code points."""

from __future__ import annotations

from msgspec import Struct

LAST = 0x10FFFF

Range = tuple[int, int]
DIGIT: tuple[Range, ...] = ((48, 57),)
WORD: tuple[Range, ...] = ((48, 57), (65, 90), (95, 95), (97, 122))
SPACE: tuple[Range, ...] = ((9, 10), (12, 13), (32, 32))
PERL = {"d": DIGIT, "w": WORD, "s": SPACE}
POSIX: dict[str, tuple[Range, ...]] = {
    "alnum": ((48, 57), (65, 90), (97, 122)),
    "alpha": ((65, 90), (97, 122)),
    "ascii": ((0, 127),),
    "blank": ((9, 9), (32, 32)),
    "cntrl": ((0, 31), (127, 127)),
    "digit": DIGIT,
    "graph": ((33, 126),),
    "lower": ((97, 122),),
    "print": ((32, 126),),
    "punct": ((33, 47), (58, 64), (91, 96), (123, 126)),
    "space": ((9, 13), (32, 32)),
    "upper": ((65, 90),),
    "word": WORD,
    "xdigit": ((48, 57), (65, 70), (97, 102)),
}
CONTROL = {"a": 7, "f": 12, "t": 9, "n": 10, "r": 13, "v": 11}
ASSERTIONS = {"A": "begin-text", "z": "end-text", "b": "word", "B": "not-word"}


class PatternError(ValueError):
    pass


class Chars(Struct, frozen=True):
    ranges: tuple[Range, ...]
    fold: bool = False

    def has(self, char: str) -> bool:
        if self._has(ord(char)):
            return True
        return self.fold and any(self._has(ord(c)) for c in (char.lower(), char.upper()) if len(c) == 1)

    def _has(self, code: int) -> bool:
        return any(low <= code <= high for low, high in self.ranges)


class Assertion(Struct, frozen=True):
    name: str


class Sequence(Struct, frozen=True):
    parts: tuple[Tree, ...]


class Choice(Struct, frozen=True):
    parts: tuple[Tree, ...]


class Repeat(Struct, frozen=True):
    body: Tree
    least: int
    most: int | None
    greedy: bool


class CaptureGroup(Struct, frozen=True):
    index: int
    body: Tree


Tree = Chars | Assertion | Sequence | Choice | Repeat | CaptureGroup


def negated(ranges: tuple[Range, ...]) -> tuple[Range, ...]:
    out, start = [], 0
    for low, high in sorted(ranges):
        if low > start:
            out.append((start, low - 1))
        start = max(start, high + 1)
    return (*out, (start, LAST)) if start <= LAST else tuple(out)
