"""Parse the HTTP header ``Retry-After``."""

import re
from email.utils import parsedate_to_datetime

from meshkit_chaos.base.clock import Clock


def retry_after_seconds(header: str, clock: Clock) -> float | None:
    """Return how long the header asks to wait, whether it holds seconds or a date. Return None if it is empty or invalid."""
    if re.fullmatch(r"[0-9]{1,9}", header := header.strip()):
        return int(header)
    try:
        return max(0.0, parsedate_to_datetime(header).timestamp() - clock.wall_ns() / 10**9)
    except ValueError, TypeError, OverflowError:
        return None
