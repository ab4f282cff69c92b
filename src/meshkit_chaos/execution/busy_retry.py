"""Waits for a resource that another command is using."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.errors import EnvironmentBusy
from meshkit_chaos.logs import logger
from meshkit_chaos.slo import Duration

T = TypeVar("T")


def retry_while_busy(operation: Callable[[], T], wait: Duration, *, interval_s: float = 0.2) -> T:
    """Return the result of ``operation``, retrying on EnvironmentBusy. The error is raised once ``wait`` has passed."""
    clock = SystemClock()
    deadline = clock.monotonic_ns() + wait.ns
    warned = False
    while True:
        try:
            return operation()
        except EnvironmentBusy as error:
            if clock.monotonic_ns() >= deadline:
                raise
            if not warned:
                logger.warning(f"{error.message}; waiting for up to {wait}")
            warned = True
            time.sleep(interval_s)
