"""Comparison of user-written names of owners, teams, modules and tags.

Names are the same if they differ only in case, Unicode form or white space. Names such as *mesh-team* and *Mesh Team*, or
*Jörg* and *Joerg*, are only similar: they count as different, and lint warns about them.
"""

import unicodedata
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Final

_INVISIBLE_CATEGORIES: Final = frozenset({"Cc", "Cf"})
_VARIATION_SELECTORS: Final = range(0xFE00, 0xFE10)
"""Code points that only select how the previous character is drawn."""
_TRANSLITERATIONS: Final = str.maketrans(
    {"ä": "ae", "ö": "oe", "ü": "ue", "å": "aa", "ø": "oe", "æ": "ae", "œ": "oe", "ı": "i"}
)


def name_key(name: str) -> str:
    """Normalise a name's case, Unicode form and white space, so that equal keys mean the same name."""
    if name.isascii() and name.isprintable():
        return " ".join(name.split()).lower()
    words = " ".join(unicodedata.normalize("NFKC", name).split())
    visible = "".join(
        char
        for char in words
        if unicodedata.category(char) not in _INVISIBLE_CATEGORIES and ord(char) not in _VARIATION_SELECTORS
    )
    folded = unicodedata.normalize("NFKC", visible.casefold())
    return folded.replace("i\N{COMBINING DOT ABOVE}", "i").strip()  # case folding of the Turkish İ


def same_name(first: str, second: str) -> bool:
    """Return whether two names are equal, ignoring case, Unicode form and white space."""
    return name_key(first) == name_key(second)


def have_common_name(names: Iterable[str], others: Iterable[str]) -> bool:
    """Return whether any name is in both collections, ignoring case, Unicode form and white space."""
    return not {name_key(name) for name in names}.isdisjoint(name_key(other) for other in others)


def name_matches_glob(name: str, pattern: str) -> bool:
    """Return whether a name matches a glob pattern, ignoring case, Unicode form and white space."""
    return fnmatchcase(name_key(name), name_key(pattern))


def first_spellings(names: Iterable[str]) -> dict[str, str]:
    """Map the normalised key of each name to the first spelling of it in ``names``."""
    found: dict[str, str] = {}
    for name in names:
        found.setdefault(name_key(name), name)
    return found


def are_similar_names(first: str, second: str) -> bool:
    """Return whether two different names match once accents, punctuation and word order are ignored."""
    return not same_name(first, second) and not _simplified_forms(first).isdisjoint(_simplified_forms(second))


def _simplified_forms(name: str) -> set[str]:
    """Return a name's forms without accents and punctuation, with its words in original and in sorted order."""
    key = name_key(name)
    found = set()
    for written in (key, key.translate(_TRANSLITERATIONS)):
        plain = unicodedata.normalize("NFD", written)
        bare = "".join(char for char in plain if not unicodedata.combining(char)).translate(_TRANSLITERATIONS)
        words = "".join(char if unicodedata.category(char)[0] in "LNM" else " " for char in bare).split()
        found |= {"".join(words), "".join(sorted(words))}
    return found - {""}
