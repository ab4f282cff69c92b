"""Detects that someone else has replaced the resource limit of a fault."""

from collections.abc import Hashable
from typing import Final

OUTSIDE_LIMIT: Final = "from outside the run; the revert keeps that limit only if it is higher than the original one"


class ExpectedLimits:
    """The values that each limit may have: the last one observed, and those that this process has requested since."""

    def __init__(self) -> None:
        self._values: dict[Hashable, list[float]] = {}

    def announce(self, key: Hashable, limit: float, *, original: float) -> None:
        """Record a limit before requesting it."""
        self._values.setdefault(key, [original]).append(limit)

    def admit(self, key: Hashable, observed: float) -> bool:
        """Return whether an observed limit is expected. Once it has been observed, earlier values no longer are."""
        values = self._values.get(key, [observed])
        if observed not in values:
            return False
        del values[: values.index(observed)]
        if observed == values[-1]:
            del values[:-1]
        return True
