"""How many examples a property test tries: a tenth in `make test`, a quarter in `make ci`, and all in `make nightly`.

The examples are the same each time.
"""

import os
from collections.abc import Iterable, Sequence
from typing import Final

THOROUGH: Final = "MESHKIT_CHAOS_THOROUGH"
"""Set it to ``sample`` for CI's share, and to anything else for all examples."""
SWEEP: Final = "MESHKIT_CHAOS_SWEEP"
"""A number that chooses which tenth of each long sweep of seeds ``make nightly`` runs."""
_LEAST: Final = 3


def thorough() -> bool:
    """Return whether all examples should be tried."""
    return os.environ.get(THOROUGH, "") not in {"", "sample"}


def examples(full_count: int) -> int:
    """Return how many of a property test's ``full_count`` examples to try at the current level of thoroughness."""
    one_in = 1 if thorough() else 4 if os.environ.get(THOROUGH) else 10
    return min(full_count, max(_LEAST, full_count // one_in))


def sample_cases[T](cases: Iterable[T]) -> list[T]:
    """Return every third case of a table of similar, expensive cases, or all cases in a thorough run."""
    return list(cases)[:: 1 if thorough() else 3]


def sweep_batches[T](batches: Sequence[T]) -> Sequence[T]:
    """Return the tenth of a sweep that ``SWEEP`` chooses. Any ten consecutive numbers cover the whole sweep."""
    return batches[int(os.environ.get(SWEEP) or 0) % 10 :: 10]
