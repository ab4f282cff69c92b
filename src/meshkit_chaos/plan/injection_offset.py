"""The choice of a run's injection offset from its seed, so that consecutive seeds cover the window evenly.

It uses the fractional parts of multiples of the golden ratio. For any number of consecutive seeds, these leave no gap much
longer than an even share of the window, whereas random choices leave far longer gaps.

Source: S. Świerczkowski, *On successive settings of an arc on the circumference of a circle*, Fundamenta Mathematicae 46
(1958).
"""

from typing import Final

from meshkit_chaos.slo import Duration

_GOLDEN_FRACTION: Final = 0x9E3779B97F4A7C15  # (√5 - 1) / 2, scaled by 2^64
_MILLISECOND_NS: Final = 10**6


NIGHTLY_SEED_STRIDE: Final = 159
"""The distance between the first seeds of consecutive nightly runs. Repeats use the seeds in between.

The value was found by experiment: for any number of repeats, all nightly runs together cover the window nearly as evenly as
consecutive seeds do. Most values do not. With 100, the sixth night injects next to the first.
"""


def seed_of_night(number: int) -> int:
    """Return the first seed of the nightly run with the given number."""
    return number * NIGHTLY_SEED_STRIDE


def seeded_injection_offset(spread: Duration, *, seed: int) -> Duration:
    """Return how long a run waits after its baseline before the first injection, as determined by its seed.

    The delay is from 0 up to but excluding ``spread``, in whole milliseconds.
    """
    return Duration(seed * _GOLDEN_FRACTION % 2**64 * spread.ns // 2**64 // _MILLISECOND_NS * _MILLISECOND_NS)
