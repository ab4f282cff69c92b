"""Polling for conditions that take a request or a command to check."""

import time
from collections.abc import Callable


def eventually[T](check: Callable[[], T | None], *, what: str | Callable[[], str], within: float = 180) -> T:
    """Poll ``check`` until it returns a true value, and return that. A failed command or request counts as false."""
    deadline, failure = time.monotonic() + within, ""
    while True:
        try:
            if found := check():
                return found
        except (AssertionError, OSError) as error:
            failure = str(error)
        assert time.monotonic() < deadline, f"not within {within:g} s: {what if isinstance(what, str) else what()}\n{failure}"
        time.sleep(0.2)
