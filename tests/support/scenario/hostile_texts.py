"""Hostile YAML texts: alias bombs, deep nesting and huge files.

Each repeats one construct a given number of times. They are built only on demand, because tests measure memory use.
"""

from collections.abc import Callable
from typing import Final, NamedTuple


def _bomb(levels: int) -> str:
    lines = (f"a{level}: &a{level} [{','.join([f'*a{level - 1}'] * 9)}]\n" for level in range(1, levels))
    return f"a0: &a0 [{','.join('x' * 9)}]\n{''.join(lines)}"


class Hostile(NamedTuple):
    """A function from a repetition count to a text, and the count (``usual``) that an attacker would send."""

    text: Callable[[int], str]
    usual: int


REFUSED_EARLY: Final = {
    "flow lists": Hostile(lambda times: "[" * times, 1_900_000),
    "flow mappings": Hostile(lambda times: "{a: " * times, 480_000),
    "block lists": Hostile(lambda times: "- " * times, 950_000),
    "block mappings": Hostile(lambda times: "\n".join(" " * depth + "a:" for depth in range(times)), 1_900),
    "billion laughs": Hostile(_bomb, 1_000),
    "empty lists": Hostile(lambda times: "[" + "[]," * times + "]", 660_000),
    "colons": Hostile(lambda times: "a: " * times, 600_000),
    "duplicates": Hostile(lambda times: "a: 1\n" * times, 380_000),
    "anchors": Hostile(lambda times: "- &a\n" * times, 380_000),
    "question marks": Hostile(lambda times: "? " * times, 950_000),
}
"""Texts that can be rejected before they are read to the end."""
FEW_VALUES: Final = {
    "a number": Hostile(lambda times: "a: " + "9" * times, 5_000),
    "an endless text": Hostile(lambda times: "a: '" + "x" * times, 1_900_000),
    "quotes": Hostile(lambda times: "'" * (2 * times + 1), 900_000),
    "escapes": Hostile(lambda times: 'a: "' + "\\x41" * times, 450_000),
}
"""Texts that hold only one or two values, however long they are."""
TOO_LARGE: Final = Hostile(lambda times: "a" * times, 30_000_000)
