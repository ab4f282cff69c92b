"""Retries for a database or bucket that is restarting, failing over, or out of connections.

Only idempotent operations may be retried, because a commit may have succeeded although its response was lost.
"""

import random
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from meshkit_chaos.base.clock import Clock, SystemClock
from meshkit_chaos.base.errors import HistoryProblem

WAIT_VARIABLE: Final = "MESHKIT_CHAOS_HISTORY_WAIT"
_FIRST_PAUSE_S: Final = 0.5
_LONGEST_PAUSE_S: Final = 10.0
_SLOW_FAILURE_NS: Final = 15 * 10**9
_silent: Final[dict[str, tuple[int, HistoryAway]]] = {}
"""The servers that did not answer, with the time at which to try them again."""


class HistoryAway(HistoryProblem):
    """A temporary failure to reach the history, unlike an authentication or permission error."""


@contextmanager
def one_timeout(where: str, clock: Clock = SystemClock()) -> Iterator[None]:  # noqa: B008  # the clock has no state
    """Make requests to a server fail at once after one has timed out, for as long again as that one took."""
    started = clock.monotonic_ns()
    if where in _silent and started < _silent[where][0]:
        raise _silent[where][1].with_traceback(None)
    try:
        yield
    except HistoryAway as problem:
        if (took := clock.monotonic_ns() - started) >= _SLOW_FAILURE_NS:
            _silent[where] = started + 2 * took, problem
        raise


@dataclass(frozen=True, slots=True, kw_only=True)
class Retry:
    """A retry policy that repeats a call while it raises HistoryAway, for ``wait_s`` after the first failure.

    By default, it does not retry.
    """

    wait_s: float = 0
    warn: Callable[[str], object] = str
    clock: Clock = field(default_factory=SystemClock)
    sleep: Callable[[float], object] = time.sleep

    def __call__[**Params, Value](
        self, function: Callable[Params, Value], /, *args: Params.args, **kwargs: Params.kwargs
    ) -> Value:
        """Call a function, retrying with backoff while the history is unavailable.

        When the time is up, this raises a plain HistoryProblem, so that an enclosing retry does not start again.
        """
        since, pause = None, _FIRST_PAUSE_S
        while True:
            try:
                return function(*args, **kwargs)
            except HistoryAway as error:
                now = self.clock.monotonic_ns() / 10**9
                since = now if since is None else since
                left = self.wait_s - (now - since)
                if left <= 0:
                    how = f"gave up after {self.wait_s:g} s" if self.wait_s else f"to wait for it, set {WAIT_VARIABLE}=5m"
                    raise HistoryProblem(error.message, hint=f"{error.hint}; {how}") from error
                self.warn(f"{error.message}; retrying for another {left:.0f} s")
            self.sleep(min(left, random.SystemRandom().uniform(pause / 2, pause)))  # jitter spreads out clients
            pause = min(2 * pause, _LONGEST_PAUSE_S)


NO_RETRY: Final = Retry()
