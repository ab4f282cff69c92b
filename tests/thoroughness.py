"""How often a law is tried: with a few examples in `make test`, with all in `make ci`. The examples are the same each time."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Final, TypeVar

THOROUGH: Final = "MESHKIT_CHAOS_THOROUGH"
_ONE_IN: Final = 10
_LEAST: Final = 3


T = TypeVar("T")


def thorough() -> bool:
    """Whether every example is to be tried."""
    return bool(os.environ.get(THOROUGH))


def examples(all_of_them: int) -> int:
    """The examples of a law that has so many."""
    return all_of_them if thorough() else min(all_of_them, max(_LEAST, all_of_them // _ONE_IN))


def some(cases: Iterable[T]) -> list[T]:
    """Every third case of a table whose cases are dear and alike."""
    return list(cases)[:: 1 if thorough() else 3]
