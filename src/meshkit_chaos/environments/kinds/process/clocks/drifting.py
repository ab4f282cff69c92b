"""A background process that makes a member's clock drift by advancing its offset in small steps.

The clock condition starts it; users do not. ``libfaketime`` supports clock speeds, but with one set, waits on the monotonic
clock never end. The offset therefore moves in steps of about a millisecond. The process exits when the clock stops drifting,
and is found by the environment's marker.
"""

import contextlib
import os
import sys
import time
from pathlib import Path
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.environments.kinds.process.clocks.libfaketime import ClockFile, ClockShift

_STEP_NS: Final = 10**6
_MIN_INTERVAL_S, _MAX_INTERVAL_S = 0.01, 0.2


def run_drift_loop(file: ClockFile) -> None:
    """Keep updating a clock file until no drift is requested or the file is gone.

    Write errors are ignored, because a full disk may have space again later.
    """
    clock = SystemClock()
    while True:
        try:
            shift = file.read_shift()
        except OSError, IndexError:
            return
        if not shift.gains:
            return
        with contextlib.suppress(OSError):
            file.move(shift, clock.monotonic_ns())
        time.sleep(step_interval_s(shift))


def step_interval_s(shift: ClockShift) -> float:
    """Return the seconds to sleep until a drifting clock has gained or lost one millisecond, within fixed bounds."""
    return min(max(_STEP_NS / abs(shift.gains), _MIN_INTERVAL_S), _MAX_INTERVAL_S)


def main() -> None:
    if not os.fork():  # so that the caller need not wait
        os.setsid()
        run_drift_loop(ClockFile(Path(sys.argv[1])))


if __name__ == "__main__":
    main()
