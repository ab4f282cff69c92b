"""Bounds on the offset between a remote clock and the local monotonic clock.

Each reading narrows the bounds, and elapsed time widens them, because a disciplined clock may be slewed by 500 ppm (the limit
of adjtime(3) and NTP). A reading outside the bounds means that the clock was stepped.
"""

from dataclasses import dataclass
from typing import Final

_SLEW_PPM: Final = 500


def _max_slew(elapsed_ns: int) -> int:
    """Return how many ns a clock may be slewed in the elapsed time, rounded up."""
    return -(-max(0, elapsed_ns) * _SLEW_PPM // 10**6)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClockReading:
    """One reading of a remote clock, taken between the local times ``sent_at`` and ``received_at``.

    ``remote_time`` is truncated to ``resolution``. All values are in ns.
    """

    sent_at: int
    received_at: int
    remote_time: int
    resolution: int

    @property
    def bounds(self) -> tuple[int, int]:
        """The lowest and highest possible clock offset when the response arrived, allowing for slew during the request."""
        slewed = _max_slew(self.received_at - self.sent_at)
        return self.remote_time - self.received_at - slewed, self.remote_time + self.resolution - self.sent_at + slewed


@dataclass(frozen=True, slots=True, kw_only=True)
class ClockOffset:
    """The bounds ``[lo, hi]`` on a remote clock minus the local monotonic clock, at the local time ``at``.

    ``stepped`` is true if the last reading contradicted the previous bounds.
    """

    lo: int
    hi: int
    at: int
    stepped: bool = False

    @classmethod
    def first(cls, reading: ClockReading) -> ClockOffset:
        """Return the bounds that a single reading establishes."""
        lo, hi = reading.bounds
        return cls(lo=lo, hi=hi, at=reading.received_at)

    def refine(self, reading: ClockReading) -> ClockOffset:
        """Return the bounds after another reading. A reading that contradicts them replaces them and sets ``stepped``."""
        lo, hi = reading.bounds
        now = self.project_to(reading.received_at)
        if hi < now.lo or lo > now.hi:
            return ClockOffset(lo=lo, hi=hi, at=reading.received_at, stepped=True)
        return ClockOffset(lo=max(lo, now.lo), hi=min(hi, now.hi), at=reading.received_at)

    def project_to(self, at_ns: int) -> ClockOffset:
        """Return the bounds at a later time, widened by the possible slew."""
        slewed = _max_slew(at_ns - self.at)
        return ClockOffset(lo=self.lo - slewed, hi=self.hi + slewed, at=max(self.at, at_ns))

    @property
    def middle(self) -> int:
        """The midpoint of the bounds, which is the best estimate of the offset."""
        return (self.lo + self.hi) // 2

    def max_error(self, offset: int) -> int:
        """Return the maximum error of a timestamp that was converted with ``offset``."""
        return max(abs(self.lo - offset), abs(self.hi - offset))
