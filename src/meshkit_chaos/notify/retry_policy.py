"""The outbox's retry policy: exponential backoff with jitter, when to give up, and a worker's lease time.

The source of randomness is a parameter, so that tests can control it. Delays are in nanoseconds.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo import Duration

RandomSource = Callable[[], float]
"""A function that returns a random number from 0 to 1, like ``random.random``."""
SECOND: Final = 10**9
"""One second in nanoseconds."""
_MAX_DOUBLINGS: Final = 40


class RetryPolicy(Struct, frozen=True, kw_only=True):
    """The backoff delays and limits for retrying a notification.

    ``first`` is the delay after the first attempt, and ``most`` is the longest delay. A notification is given up after
    ``attempts`` attempts, or ``age`` after it was due if at least ``enough`` attempts were made. ``lease``: a worker that has
    not renewed its claim for this time counts as dead.
    """

    first: Duration = Duration(2 * SECOND)
    most: Duration = Duration(15 * 60 * SECOND)
    attempts: int = 60
    enough: int = 5
    age: Duration = Duration(3 * 24 * 3600 * SECOND)
    lease: Duration = Duration(30 * SECOND)

    def backoff_ns(self, attempts: int, rng: RandomSource) -> int:
        """Return the delay before the next retry. It doubles with each attempt, and is jittered to 50–100%."""
        delay = min(self.first.ns << min(max(attempts - 1, 0), _MAX_DOUBLINGS), self.most.ns)
        return delay // 2 + int(delay / 2 * rng())

    def is_exhausted(self, *, attempts: int, age: int) -> bool:
        """Return whether to give up on a notification, given its attempts and the nanoseconds since it was due."""
        return attempts >= self.attempts or (attempts >= self.enough and age >= self.age.ns)
