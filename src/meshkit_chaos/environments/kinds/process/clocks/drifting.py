"""The process that keeps a member's clock drifting: it moves it on, a little at a time. A condition starts it, not people.

``libfaketime`` knows speeds, but with one of them whoever waits by the monotonic clock waits for ever. So the clock is moved in
steps of a millisecond, as far as that can be done. It ends when the clock is right, and is found by the environment's marker.
"""

from __future__ import annotations

import contextlib
import os
import sys
import time
from pathlib import Path
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.kinds.process.clocks.file import ClockFile, ClockShift

_STEP_NS: Final = 10**6
_OFTEN_S, _SELDOM_S = 0.01, 0.2


def keep(file: ClockFile) -> None:
    """Until nothing is asked for any more, or the file is gone. A disk that is full now may have room again."""
    clock = SystemClock()
    while True:
        try:
            moved = file.moved()
        except (OSError, IndexError):
            return
        if not moved.gains:
            return
        with contextlib.suppress(OSError):
            file.move(moved, clock.monotonic_ns())
        time.sleep(pause(moved))


def pause(moved: ClockShift) -> float:
    """Seconds until it is a step further."""
    return min(max(_STEP_NS / abs(moved.gains), _OFTEN_S), _SELDOM_S)


def main() -> None:
    if not os.fork():  # who started it need not wait for its end
        os.setsid()
        keep(ClockFile(Path(sys.argv[1])))


if __name__ == "__main__":
    main()
