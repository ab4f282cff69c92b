"""Fuzzy matching of an unknown name against known names, for "did you mean" hints."""

import difflib
from typing import Any


def close_names(written: str, names: Any, *, cutoff: float = 0.6) -> list[str]:
    """Return a list with the name most similar to ``written``, or an empty list if none is similar enough."""
    return difflib.get_close_matches(written, names, n=1, cutoff=cutoff)
