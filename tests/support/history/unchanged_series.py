"""Series of measurements for the tests of change points."""

import random
from collections.abc import Sequence

from meshkit_chaos.history.trends.change_points import (
    find_failure_rate_changes,
    find_time_changes,
)
from meshkit_chaos.history.trends.statistics import TimeInterval

MS = 10**6
NIGHTS = 60


def to_sampled_intervals(times: Sequence[float], every: int = 250 * MS) -> list[TimeInterval]:
    """Convert times in seconds to the intervals between two samples that a run would observe."""
    rounds = [int(one * 1e9) // every for one in times]
    return [TimeInterval(one * every, (one + 1) * every) for one in rounds]


def draw_typical_times(chance: random.Random, count: int, scale: float = 1.0) -> list[float]:
    """Draw ``count`` random recovery times in seconds, with a mean of about 1.4 s times ``scale``."""
    return [chance.gammavariate(40, 0.034) * scale for _ in range(count)]


def has_false_alarm(seed: int, kind: str, level: float) -> bool:
    """Return whether a change is detected in a simulated series that has none."""
    chance = random.Random(seed)
    if kind == "failures":
        return bool(find_failure_rate_changes([chance.random() < 0.2 for _ in range(NIGHTS)], level=level))
    times = to_sampled_intervals(draw_typical_times(chance, NIGHTS), every=(10 if kind == "fine" else 500) * MS)
    if kind == "open":
        times = [TimeInterval(one.lo, None) if chance.random() < 0.2 else one for one in times]
    return bool(find_time_changes(times, level=level))
